//! Makes up the identities that a review needs in order to see a change.
//!
//! A *stub* is a user, group or role that a resource refers to, but that is not in the input. A
//! *stand-in* is a user who represents anyone with a changed policy, or in a changed group.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_policy_analysis::review::Change;

use crate::{
    accounts::{
        attributes::text,
        iam::{PERMISSION_SET_PREFIX, entity_arn},
        state::{Entry, ObjectId, ObjectKind, Property, State},
        transition::Transition,
    },
    resource::Resource,
    value::Text,
};

const TRUST_NO_ONE: &str = r#"{"Version": "2012-10-17", "Statement":
  {"Effect": "Deny", "Principal": {"AWS": "*"}, "Action": "sts:*"}}"#;

/// Adds the stubs, and completes all identities that are not in the export. Returns the ARNs of
/// those that may have more policies than the input shows.
pub(super) fn add_stubs(transition: &mut Transition<'_>, change: &mut Change) -> BTreeSet<Text> {
    let complete = complete_identities(transition);
    let Transition { exported, before, after, resources, .. } = transition;
    for planned in resources.iter() {
        for reference in planned.before.references.iter().chain(&planned.after.references) {
            if !before.exists(&reference.object) && !after.exists(&reference.object) {
                before.set(&reference.object, Property::Exists, reference.assumed_arn.clone());
                after.set(&reference.object, Property::Exists, reference.assumed_arn.clone());
            }
        }
    }

    let mut partial = BTreeSet::new();
    for state in [before, after] {
        let is_unexported_identity = |entry: &&Entry| {
            entry.property == Property::Exists
                && entry.object.kind.is_identity()
                && !exported.exists(&entry.object)
        };
        let identities: Vec<_> = state.entries().filter(is_unexported_identity).cloned().collect();
        for Entry { object, value: arn, .. } in identities {
            add_required_properties(&object, state);
            if let Some(name) = text::strip_prefix(&text::base_name(&arn), PERMISSION_SET_PREFIX) {
                change.stand_ins.insert(arn.render(), format!("permission set {}", name.render()));
            }
            if !complete.contains(&object) {
                partial.insert(arn);
            }
        }
    }
    partial
}

/// Returns the objects of the plan whose policies are all in the input.
fn complete_identities(transition: &Transition<'_>) -> BTreeSet<ObjectId> {
    let mut complete = transition.created.clone();
    for planned in &transition.resources {
        let old = planned.before.own_object();
        let is_exported = old.is_some_and(|old| transition.exported.exists(old));
        // Terraform's state lists all policies of a role, but not those of a user or group.
        if is_exported || planned.resource.kind == "aws_iam_role" {
            complete.extend(old.cloned());
            complete.extend(planned.after.own_object().cloned());
        }
    }
    complete
}

/// Gives an identity the properties that it would have in any export.
fn add_required_properties(identity: &ObjectId, state: &mut State) {
    if identity.kind == ObjectKind::Role && state.get(identity, Property::Document).is_none() {
        state.set(identity, Property::Document, TRUST_NO_ONE);
    }
    if state.get(identity, Property::UniqueId).is_none() {
        state.set(identity, Property::UniqueId, unique_id(identity).as_str());
    }
}

/// Derives a stable unique ID with FNV-1a.
fn unique_id(identity: &ObjectId) -> String {
    let account = identity.account.map_or_default(|id| id.to_string());
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    for byte in account.bytes().chain(identity.name.render().bytes()) {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    }
    let prefix = if identity.kind == ObjectKind::Role { "AROA" } else { "AIDA" };
    format!("{prefix}{hash:017X}")
}

/// Adds a stand-in for each changed policy or group whose effect would otherwise not be visible.
pub(super) fn add_users(
    transition: &mut Transition<'_>,
    partial: &mut BTreeSet<Text>,
    change: &mut Change,
) {
    for (object, resource) in changed_objects(transition) {
        let (property, noun) = match object.kind {
            ObjectKind::Policy => (Property::AttachedPolicies, "holder"),
            ObjectKind::Group => (Property::Groups, "member"),
            _ => continue,
        };
        let object_arn = transition.arn(&object).clone();
        // The members in the plan say nothing about the other members of a partial group.
        let is_partial = partial.contains(&object_arn);
        let is_visible = !is_partial && is_in_use(&transition.after, &object, property);
        if is_visible || !transition.after.exists(&object) {
            continue;
        }

        let name = text::prefixed(&format!("{noun}~"), &text::base_name(&object_arn));
        let arn = entity_arn(resource, ObjectKind::User, &Text::default(), &name);
        let user = object.sibling(ObjectKind::User, &name);
        for state in [&mut transition.before, &mut transition.after] {
            state.set(&user, Property::Exists, arn.clone());
            add_required_properties(&user, state);
        }
        let link = Entry::link(&user, property, object.name.clone());
        if transition.before.exists(&object) && !transition.created.contains(&object) {
            transition.before.insert(link.clone());
        }
        transition.after.insert(link);

        change.stand_ins.insert(arn.render(), format!("any {noun} of {}", object_arn.render()));
        if is_partial {
            partial.insert(arn);
        }
    }
}

/// Returns the objects that change, or that have a managed policy which changes. Each has one of
/// the resources that cause this.
fn changed_objects<'a>(transition: &Transition<'a>) -> BTreeMap<ObjectId, &'a Resource> {
    let mut changed = BTreeMap::new();
    for planned in &transition.resources {
        for Entry { object, .. } in transition.changed_entries(planned) {
            changed.insert(object.clone(), planned.resource);
            if object.kind == ObjectKind::Policy {
                for attachment in transition.after.references(Property::AttachedPolicies, object) {
                    changed.insert(attachment.object.clone(), planned.resource);
                }
            }
        }
    }
    changed
}

/// Returns `true` if an existing identity has `object` in `property`, or as its boundary.
fn is_in_use(state: &State, object: &ObjectId, property: Property) -> bool {
    let boundaries = state.references(Property::Boundary, object);
    state.references(property, object).chain(boundaries).any(|entry| state.exists(&entry.object))
}
