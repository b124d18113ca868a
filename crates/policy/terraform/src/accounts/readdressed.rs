//! Reports the policies and memberships that one resource removes while another one writes them.
//!
//! Terraform does not order the two calls. If the removal comes last, the plan applies without an
//! error, and the entry is gone although Terraform's state has it.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_policy_analysis::review::Change;

use super::{
    attributes::{is_created, json},
    state::{Entry, Property},
    transition::Transition,
    unexamined,
};
use crate::value::Text;

/// The properties that are written without an error if they exist.
const OVERWRITTEN: [Property; 4] =
    [Property::Document, Property::InlinePolicies, Property::AttachedPolicies, Property::Groups];

/// Adds an unexamined change if a `Deny` may be lost, and otherwise a possible loss of access.
pub(super) fn report(transition: &Transition<'_>, change: &mut Change) {
    let mut removers = BTreeMap::<_, Vec<_>>::new();
    let mut created = BTreeSet::new();
    for planned in &transition.resources {
        for entry in planned.removed().filter(|entry| OVERWRITTEN.contains(&entry.property)) {
            removers.entry((&entry.object, entry.key())).or_default().push(planned.resource);
        }
        if is_created(planned.resource) {
            created.extend(planned.after.own_object());
        }
    }

    for planned in &transition.resources {
        // An object cannot be created before its predecessor and all of its entries are gone.
        for entry in planned.written().filter(|entry| !created.contains(&entry.object)) {
            let mut others = removers.get(&(&entry.object, entry.key())).into_iter().flatten();
            let Some(remover) = others.find(|other| !std::ptr::eq(**other, planned.resource))
            else {
                continue;
            };
            let may_deny = transition.after.may_deny(entry);
            let effect = if may_deny { "and it may deny access" } else { "with its access" };
            let reason = format!(
                "{} removes the same policy or membership, so Terraform can delete it last, \
                 {effect}; use a `moved` block",
                remover.address
            );
            let found = unexamined::new(planned.resource, &reason, &content(entry));
            if may_deny {
                change.unexamined.push(found);
            } else {
                change.possible_losses.push(found);
            }
        }
    }
}

fn content(entry: &Entry) -> Text {
    let parts = [entry.object.name.clone(), entry.item.clone(), json::canonical(&entry.value)];
    json::to_text(&json::list(parts))
}
