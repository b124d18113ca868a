//! Makes up for the identities and attachments that the input does not show.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tidegate_policy::iam_arn;
use tidegate_policy_analysis::review::{Change, Placeholders, UnexaminedChange};

use super::{
    attributes::{canonical, gap, has_deny},
    facts::{Edit, Fact, Facts, Kind, Object, Slot, Transition},
    iam::PERMISSION_SET,
};

const TRUST_NO_ONE: &str = r#"{"Version": "2012-10-17", "Statement":
  {"Effect": "Deny", "Principal": {"AWS": "*"}, "Action": "sts:*"}}"#;

/// Adds stubs and stand-ins, and reports the changes that depend on something unseen.
pub(super) fn complete(plan: &mut Transition<'_>, change: &mut Change) {
    for edit in &plan.edits {
        change
            .unexamined
            .extend(unknown_target(plan, edit).map(|why| gap(edit.resource, why, None)));
    }
    add_stubs(plan, change);
    for edit in &plan.edits {
        change
            .unexamined
            .extend(plan.changes(edit).filter_map(|fact| unseen_effect(plan, edit, fact)));
        change.unexamined.extend(dropped_denies(plan, edit));
        change.unexamined.extend(unseen_removals(plan, edit, &change.partial));
    }
    add_stand_ins(plan, change);
}

/// Returns the reason why the facts that `edit` changes cannot be determined.
fn unknown_target(plan: &Transition<'_>, edit: &Edit<'_>) -> Option<&'static str> {
    let Transition { before, after, .. } = plan;
    let renamed = edit.before.declared().zip(edit.after.declared()).filter(|(old, new)| old != new);
    if !edit.resource.is_replaced && renamed.is_some_and(|(old, _)| after.has(old)) {
        return Some("it is renamed, and another resource takes its name; do this in two steps");
    }
    let named = edit.after.named.iter().map(|(object, _)| object);
    for object in named.filter(|o| edit.resource.before != edit.resource.after && !after.has(o)) {
        if !Placeholders::is_known(&object.name) {
            return Some("the user, group or role that it changes is not known until apply");
        } else if before.has(object) {
            return Some("it changes a user, group or role that the plan also deletes");
        }
    }
    for list in edit.enforced().filter(|list| list.slot == Slot::Inline) {
        let unknown = list.items.iter().filter(|item| Placeholders::is_arbitrary(item));
        let mut kept = unknown.map(|item| Fact::new(&list.object, list.slot, item, ""));
        if kept.any(|fact| after.current(&fact).is_none()) {
            return Some("the policies that it keeps are not known until apply");
        }
    }
    edit.written().find_map(|fact| uncertain_write(plan, fact))
}

fn uncertain_write(plan: &Transition<'_>, fact: &Fact) -> Option<&'static str> {
    let Fact { object, slot, item, value } = fact;
    let is_any_name = Placeholders::is_arbitrary(item);
    match slot {
        Slot::Inline | Slot::Attached => {}
        Slot::Tag if is_any_name || Placeholders::is_arbitrary(value) => {
            let key = format!("tag/{}", if is_any_name { "" } else { item }).to_lowercase();
            let is_tested =
                plan.after.iter().any(|f| canonical(&f.value).to_lowercase().contains(&key));
            return is_tested.then_some("a tag that a policy tests is not known until apply");
        }
        _ => return None,
    }
    let mut others = plan.after.items(object, *slot).filter(|other| *other != fact);
    if is_any_name && others.any(|other| has_deny(&other.value)) {
        return Some("its name is not known until apply, so it may overwrite a policy that denies");
    }
    let mut lists = plan.edits.iter().flat_map(|edit| &edit.after.exclusive);
    (lists.any(|list| list.excludes(fact)) && plan.after.may_deny(fact))
        .then_some("its policy may deny access, but an exclusive list omits it and may remove it")
}

fn add_stubs(plan: &mut Transition<'_>, change: &mut Change) {
    let Transition { exported, before, after, edits, created } = plan;
    for (object, arn) in edits.iter().flat_map(|e| e.before.named.iter().chain(&e.after.named)) {
        if !before.has(object) && !after.has(object) {
            before.set(object, Slot::Exists, "", arn);
            after.set(object, Slot::Exists, "", arn);
        }
    }
    // A role's state lists all of its policies.
    let listed = edits.iter().filter(|edit| {
        edit.resource.kind == "aws_iam_role"
            || edit.before.declared().is_some_and(|old| exported.has(old))
    });
    let listed = listed.flat_map(|edit| [edit.before.declared(), edit.after.declared()]);
    let complete: BTreeSet<_> = listed.flatten().chain(&*created).collect();
    for facts in [before, after] {
        let identities = facts.iter().filter(|fact| {
            fact.slot == Slot::Exists
                && fact.object.kind.is_identity()
                && !exported.has(&fact.object)
        });
        for Fact { object, value: arn, .. } in identities.cloned().collect::<Vec<_>>() {
            if object.kind == Kind::Role && facts.get(&object, Slot::Document).is_none() {
                facts.set(&object, Slot::Document, "", TRUST_NO_ONE);
            }
            if facts.get(&object, Slot::UniqueId).is_none() {
                facts.set(&object, Slot::UniqueId, "", &unique_id(&object));
            }
            if let Some(name) = iam_arn::name(&arn).strip_prefix(PERMISSION_SET) {
                change.stand_ins.insert(arn.clone(), format!("permission set {name}"));
            }
            if !complete.contains(&object) {
                change.partial.insert(arn);
            }
        }
    }
}

/// Derives a stable unique ID with FNV-1a.
fn unique_id(object: &Object) -> String {
    let account = object.account.iter().flat_map(|id| id.as_str().bytes());
    let hash = account.chain(object.name.bytes()).fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    });
    format!("{}{hash:017X}", if object.kind == Kind::Role { "AROA" } else { "AIDA" })
}

/// Returns a gap if a changed fact involves policies or holders that are not in the input.
fn unseen_effect(plan: &Transition<'_>, edit: &Edit<'_>, fact: &Fact) -> Option<UnexaminedChange> {
    let Transition { exported, before, after, created, edits } = plan;
    let Fact { object, slot, item, .. } = fact;
    let (reason, content) = match (object.kind, slot) {
        (Kind::User, Slot::Group) if after.has(object) => {
            let group = object.sibling(Kind::Group, item);
            let owner = edits.iter().find(|edit| {
                [edit.before.declared(), edit.after.declared()].contains(&Some(&group))
            });
            let is_managed = owner.and_then(|edit| edit.before.declared()).is_some_and(|old| {
                before.items(old, Slot::Inline).chain(before.items(old, Slot::Attached)).count() > 0
            });
            if is_managed || exported.has(&group) || created.contains(&group) {
                return None;
            }
            let verb = if after.current(fact).is_some() { "joins" } else { "leaves" };
            let content = format!("{} {verb} {}", plan.arn(object), plan.arn(&group));
            (format!("{content}, whose policies are not in the input"), content)
        }
        (Kind::Policy, Slot::Document) => {
            let count = edit.resource.before.as_ref()?.get("attachment_count");
            let count = usize::try_from(count.and_then(Value::as_u64)?).ok()?;
            let (old, new) = (canonical(before.current(fact)?), canonical(after.current(fact)?));
            if old == new || count <= before.references(Slot::Attached, object).count() {
                return None;
            }
            ("it is attached to users, groups or roles outside the input".to_owned(), old + &new)
        }
        _ => return None,
    };
    let reason = format!("{reason}; pass a current export with --account");
    Some(gap(edit.resource, &reason, Some(content)))
}

/// Returns a gap if `edit` recreates an object, and nothing restores a policy that limits it.
fn dropped_denies(plan: &Transition<'_>, edit: &Edit<'_>) -> Option<UnexaminedChange> {
    let object = &edit.written().find(|fact| fact.slot == Slot::Exists)?.object;
    let is_new = edit.resource.before.is_none() || edit.resource.is_replaced;
    if !is_new || plan.created.contains(object) {
        return None;
    }
    let is_restored = |fact: &Fact| plan.edits.iter().flat_map(Edit::written).any(|f| f == fact);
    let kept = plan.after.iter().filter(|fact| fact.object == *object);
    let dropped = kept.filter(|fact| plan.after.may_deny(fact) && !is_restored(fact));
    let dropped: Vec<_> = dropped.map(|fact| (&fact.item, canonical(&fact.value))).collect();
    let reason = "recreating it removes a policy that may deny access, and the plan does not \
                  restore that policy; use `replace_triggered_by`";
    let content = json!([object.name, dropped]).to_string();
    (!dropped.is_empty()).then(|| gap(edit.resource, reason, Some(content)))
}

/// Returns a gap if `edit` takes over all policies of an identity that is only partly visible.
fn unseen_removals(
    plan: &Transition<'_>,
    edit: &Edit<'_>,
    partial: &BTreeSet<String>,
) -> Option<UnexaminedChange> {
    let list = edit.enforced().find(|list| matches!(list.slot, Slot::Inline | Slot::Attached))?;
    let arn = plan.arn(&list.object);
    let is_listed = edit.before.exclusive.iter().any(|old| old.object == list.object);
    let reason = "it removes any policies that are not in the input, even those that deny access; \
                  pass a current export with --account";
    (!is_listed && partial.contains(arn) && Placeholders::is_known(arn))
        .then(|| gap(edit.resource, reason, Some(json!([arn, list.items]).to_string())))
}

/// Adds a user for each changed policy or group whose effect would otherwise not be visible.
fn add_stand_ins(plan: &mut Transition<'_>, change: &mut Change) {
    let mut changed = BTreeMap::new();
    for edit in &plan.edits {
        for Fact { object, .. } in plan.changes(edit) {
            let is_policy = object.kind == Kind::Policy;
            let holders = is_policy.then(|| plan.after.references(Slot::Attached, object));
            let all = holders.into_iter().flatten().map(|fact| &fact.object).chain([object]);
            changed.extend(all.map(|object| (object.clone(), edit.resource)));
        }
    }
    for (object, resource) in changed {
        let (slot, noun) = match object.kind {
            Kind::Policy => (Slot::Attached, "holder"),
            Kind::Group => (Slot::Group, "member"),
            _ => continue,
        };
        let is_used = |facts: &Facts| {
            let uses = facts.references(slot, &object);
            uses.chain(facts.references(Slot::Boundary, &object)).any(|f| facts.has(&f.object))
        };
        let target = plan.arn(&object).to_owned();
        let is_partial = change.partial.contains(&target);
        // The members in the plan say nothing about the group's other members.
        let is_visible = is_used(&plan.after) && !is_partial;
        if is_visible || !plan.after.has(&object) {
            continue;
        }
        let name = format!("{noun}~{}", iam_arn::name(&target));
        let arn = format!("arn:{}:iam::{}:user/{name}", resource.partition, resource.account);
        let user = object.sibling(Kind::User, &name);
        let existed = plan.before.has(&object) && !plan.created.contains(&object);
        for (facts, is_held) in [(&mut plan.before, existed), (&mut plan.after, true)] {
            facts.set(&user, Slot::Exists, "", &arn);
            facts.set(&user, Slot::UniqueId, "", &unique_id(&user));
            if is_held {
                facts.set(&user, slot, &object.name, "");
            }
        }
        change.partial.extend(is_partial.then(|| arn.clone()));
        change.stand_ins.insert(arn, format!("any {noun} of {target}"));
    }
}
