//! Reports the changes whose effect depends on something that the input does not show.
//!
//! The input can be partial in two ways. A name or value can be unknown until apply, and a user,
//! group, role or attachment can be in neither the plan nor the export.

use std::collections::BTreeSet;

use tidegate_policy_analysis::review::{Change, UnexaminedChange};

use super::{
    attributes::{is_created, json, policy, text},
    state::{Entry, ObjectKind, Property},
    transition::{ResourceChange, Transition},
    unexamined,
};
use crate::value::{Text, Value};

mod stand_ins;

/// Adds the identities that the input lacks, and reports the changes that remain uncertain.
pub(super) fn complete(transition: &mut Transition<'_>, change: &mut Change) {
    // This precedes the stubs, after which every identity that is referred to seems to exist.
    for planned in &transition.resources {
        if let Some(reason) = undetermined_reason(transition, planned) {
            change.unexamined.push(unexamined::undetermined(planned.resource, reason));
        }
    }

    let mut partial = stand_ins::add_stubs(transition, change);
    for planned in &transition.resources {
        for entry in transition.changed_entries(planned) {
            change.unexamined.extend(match (entry.object.kind, entry.property) {
                (ObjectKind::User, Property::Groups) => missing_group(transition, planned, entry),
                (ObjectKind::Policy, Property::Document) => {
                    missing_attachments(transition, planned, entry)
                }
                _ => None,
            });
        }
        change.unexamined.extend(denies_lost_by_recreation(transition, planned));
        change.unexamined.extend(takeover_of_policies(transition, planned, &partial));
    }

    stand_ins::add_users(transition, &mut partial, change);
    change.partial.extend(partial.iter().map(Text::render));
}

/// Returns the reason why the entries that `planned` changes cannot be determined.
fn undetermined_reason(
    transition: &Transition<'_>,
    planned: &ResourceChange<'_>,
) -> Option<&'static str> {
    let Transition { before, after, .. } = transition;
    let resource = planned.resource;

    if let (Some(old), Some(new)) = (planned.before.own_object(), planned.after.own_object())
        && old != new
        && !resource.is_replaced
        && after.exists(old)
    {
        return Some("it is renamed, and another resource takes its name; do this in two steps");
    }

    for reference in &planned.after.references {
        if after.exists(&reference.object) || resource.before == resource.after {
            continue;
        }
        if reference.object.name.known().is_none() {
            return Some("the user, group or role that it changes is not known until apply");
        }
        if before.exists(&reference.object) {
            return Some("it changes a user, group or role that the plan also deletes");
        }
    }

    for list in planned.enforced().filter(|list| list.property == Property::InlinePolicies) {
        for name in list.items.iter().filter(|name| name.is_arbitrary()) {
            let kept = Entry::link(&list.object, list.property, name.clone());
            if after.stored_value(&kept).is_none() {
                return Some("the policies that it keeps are not known until apply");
            }
        }
    }

    planned.written().find_map(|entry| match entry.property {
        Property::Tags => undetermined_tag(transition, entry),
        Property::InlinePolicies | Property::AttachedPolicies => {
            undetermined_policy(transition, entry)
        }
        _ => None,
    })
}

fn undetermined_tag(transition: &Transition<'_>, tag: &Entry) -> Option<&'static str> {
    if !tag.item.is_arbitrary() && !tag.value.is_arbitrary() {
        return None;
    }
    let is_read =
        transition.after.entries().any(|other| policy::reads_tag(&other.value, &tag.item));
    is_read.then_some("a tag that a policy tests is not known until apply")
}

fn undetermined_policy(transition: &Transition<'_>, entry: &Entry) -> Option<&'static str> {
    let after = &transition.after;
    let mut others = after.items(&entry.object, entry.property).filter(|other| *other != entry);
    if entry.item.is_arbitrary() && others.any(|other| policy::has_deny(&other.value)) {
        return Some("its name is not known until apply, so it may overwrite a policy that denies");
    }

    let mut lists = transition.resources.iter().flat_map(|planned| &planned.after.exclusive);
    if lists.any(|list| list.excludes(entry)) && after.may_deny(entry) {
        return Some(
            "its policy may deny access, but an exclusive list omits it and may remove it",
        );
    }
    None
}

/// Reports a user who joins or leaves a group whose policies are not in the input.
fn missing_group(
    transition: &Transition<'_>,
    planned: &ResourceChange<'_>,
    membership: &Entry,
) -> Option<UnexaminedChange> {
    let Transition { exported, before, after, created, resources } = transition;
    let user = &membership.object;
    let group = user.sibling(ObjectKind::Group, &membership.item);
    if !after.exists(user) || exported.exists(&group) || created.contains(&group) {
        return None;
    }

    // If Terraform manages the group and some of its policies, it is assumed to manage all.
    let group_resource = resources.iter().find(|other| {
        other.before.own_object() == Some(&group) || other.after.own_object() == Some(&group)
    });
    if let Some(old_group) = group_resource.and_then(|other| other.before.own_object())
        && before.identity_policies(old_group).next().is_some()
    {
        return None;
    }

    let verb = if after.stored_value(membership).is_some() { " joins " } else { " leaves " };
    let content = text::join(&[transition.arn(user), transition.arn(&group)], verb);
    let reason = format!(
        "{}, whose policies are not in the input; pass a current export with --account",
        content.render()
    );
    Some(unexamined::new(planned.resource, &reason, &content))
}

/// Reports a changed managed policy that has more attachments than the input shows.
fn missing_attachments(
    transition: &Transition<'_>,
    planned: &ResourceChange<'_>,
    document: &Entry,
) -> Option<UnexaminedChange> {
    let Value::Number(count) = planned.resource.before.as_ref()?.get("attachment_count") else {
        return None;
    };
    let count = usize::try_from(count.as_u64()?).ok()?;
    let old = json::canonical(transition.before.stored_value(document)?);
    let new = json::canonical(transition.after.stored_value(document)?);
    let visible = transition.before.references(Property::AttachedPolicies, &document.object);
    if old == new || count <= visible.count() {
        return None;
    }

    let reason = "it is attached to users, groups or roles outside the input; pass a current \
                  export with --account";
    Some(unexamined::new(planned.resource, reason, &text::join(&[&old, &new], "")))
}

/// Reports an object that is created again, if nothing restores a policy that limits it.
fn denies_lost_by_recreation(
    transition: &Transition<'_>,
    planned: &ResourceChange<'_>,
) -> Option<UnexaminedChange> {
    let object = &planned.written().find(|entry| entry.property == Property::Exists)?.object;
    if !is_created(planned.resource) || transition.created.contains(object) {
        return None;
    }

    let is_restored = |entry: &Entry| {
        transition.resources.iter().flat_map(ResourceChange::written).any(|other| other == entry)
    };
    let mut lost = Vec::new();
    for entry in transition.after.entries_of(object) {
        if transition.after.may_deny(entry) && !is_restored(entry) {
            lost.push(json::list([entry.item.clone(), json::canonical(&entry.value)]));
        }
    }
    if lost.is_empty() {
        return None;
    }

    let reason = "recreating it removes a policy that may deny access, and the plan does not \
                  restore that policy; use `replace_triggered_by`";
    let content = Value::List(vec![object.name.clone().into(), Value::List(lost)]);
    Some(unexamined::new(planned.resource, reason, &json::to_text(&content)))
}

/// Reports a new exclusive list of policies for one of the `partial` identities.
fn takeover_of_policies(
    transition: &Transition<'_>,
    planned: &ResourceChange<'_>,
    partial: &BTreeSet<Text>,
) -> Option<UnexaminedChange> {
    let list = planned.enforced().find(|list| {
        matches!(list.property, Property::InlinePolicies | Property::AttachedPolicies)
    })?;
    let arn = transition.arn(&list.object);
    let was_exclusive = planned.before.exclusive.iter().any(|old| old.object == list.object);
    // An unknown identity has already been reported.
    if was_exclusive || !partial.contains(arn) || arn.known().is_none() {
        return None;
    }

    let reason = "it removes any policies that are not in the input, even those that deny access; \
                  pass a current export with --account";
    let content = Value::List(vec![arn.clone().into(), json::list(list.items.iter().cloned())]);
    Some(unexamined::new(planned.resource, reason, &json::to_text(&content)))
}
