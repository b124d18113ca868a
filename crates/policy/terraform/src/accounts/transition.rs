//! Computes the states before and after a plan.
//!
//! The state before is the export, overlaid with what Terraform has recorded. The state after is
//! the result of the writes and removals that Terraform performs.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_policy_analysis::review::{Change, Origin};

pub(super) use self::declarations::{Declarations, IdentityReference, ResourceChange};
use super::{
    attributes::{is_created, json, text},
    state::{Entry, ObjectId, ObjectKind, Property, State},
    unexamined,
};
use crate::value::Text;

mod declarations;

/// The states before and after a plan, and the resources that cause their differences.
#[derive(Debug)]
pub(super) struct Transition<'a> {
    /// The export alone.
    pub(super) exported: State,
    pub(super) before: State,
    pub(super) after: State,
    /// The managed resources, including unchanged ones.
    pub(super) resources: Vec<ResourceChange<'a>>,
    /// The objects that the plan creates, and that Terraform did not manage before.
    pub(super) created: BTreeSet<ObjectId>,
}

impl<'a> Transition<'a> {
    /// Applies `resources` to the export. Writes whose result is uncertain are added to `change`.
    pub(super) fn new(
        exported: State,
        resources: Vec<ResourceChange<'a>>,
        change: &mut Change,
    ) -> Self {
        let (data_sources, resources): (Vec<_>, Vec<_>) =
            resources.into_iter().partition(|planned| planned.resource.is_data);
        let recorded = recorded_state(&resources);
        let created = created_objects(&resources, &recorded);

        let mut before = exported.clone();
        for declarations in data_sources.iter().flat_map(|source| [&source.before, &source.after]) {
            for entry in declarations.managed.iter().chain(&declarations.observed) {
                // A deferred data source describes the time after the plan.
                if !created.contains(&entry.object) && entry.is_known() {
                    before.insert(entry.clone());
                }
            }
        }
        for list in resources.iter().flat_map(|planned| &planned.before.exclusive) {
            before.retain(&list.object, |entry| !list.excludes(entry));
        }
        for entry in recorded.entries() {
            before.insert(entry.clone());
        }

        let after = apply_resources(before.clone(), &resources);
        let mut transition = Self { exported, before, after, resources, created };
        transition.undo_applied_writes(&recorded, change);
        transition.report_conflicts(change);
        transition
    }

    /// Returns the states before and after the plan, in this order.
    pub(super) fn states(&self) -> [&State; 2] {
        [&self.before, &self.after]
    }

    /// Removes from `before` what the plan adds, in case the export is newer than the plan.
    fn undo_applied_writes(&mut self, recorded: &State, change: &mut Change) {
        for planned in &self.resources {
            for entry in planned.written().filter(|entry| recorded.stored_value(entry).is_none()) {
                let Some(exported) = self.before.stored_value(entry) else { continue };
                let is_existence = entry.property == Property::Exists;
                if is_existence || json::is_equivalent(exported, &entry.value) {
                    // Entities outside the plan can refer to a policy or group.
                    let is_shared = entry.object.kind == ObjectKind::Policy
                        || (entry.object.kind == ObjectKind::Group && is_existence);
                    // Without its `Deny`, the old state would seem to have the new access already.
                    if !is_shared && !self.before.may_deny(entry) {
                        self.before.remove(entry);
                    }
                } else if entry.property == Property::Document
                    && self.created.contains(&entry.object)
                {
                    let reason = "it already exists with another policy, which remains if its \
                                  creation fails; import it, or update the export";
                    let policies = [&json::canonical(exported), &json::canonical(&entry.value)];
                    let content = text::join(&policies, "");
                    change.unexamined.push(unexamined::new(planned.resource, reason, &content));
                }
            }
        }
    }

    /// Reports the resources that write an entry for which another resource has another value.
    fn report_conflicts(&self, change: &mut Change) {
        let mut declared_values = BTreeMap::<_, Vec<_>>::new();
        for entry in self.resources.iter().flat_map(|planned| &planned.after.managed) {
            declared_values.entry((&entry.object, entry.key())).or_default().push(&entry.value);
        }
        let has_conflict = |entry: &Entry| {
            let values = declared_values.get(&(&entry.object, entry.key()));
            values.into_iter().flatten().any(|value| !json::is_equivalent(value, &entry.value))
        };

        for planned in &self.resources {
            if planned.written().any(has_conflict) {
                let reason = "another resource sets a different policy or value on the same \
                              object, and either may win; keep only one";
                change.unexamined.push(unexamined::undetermined(planned.resource, reason));
            }
        }
    }

    /// Iterates over the entries that differ between the states because of `planned`.
    pub(super) fn changed_entries<'s>(
        &'s self,
        planned: &'s ResourceChange<'_>,
    ) -> impl Iterator<Item = &'s Entry> {
        let excluded = planned.enforced().flat_map(|list| {
            self.before.entries_of(&list.object).filter(|entry| list.excludes(entry))
        });
        planned.written().chain(planned.removed()).chain(excluded).filter(|entry| {
            self.created.contains(&entry.object)
                || self.before.stored_value(entry) != self.after.stored_value(entry)
        })
    }

    /// Returns the latest ARN of an object, or its name if neither state has it.
    pub(super) fn arn<'s>(&'s self, object: &'s ObjectId) -> &'s Text {
        self.after
            .get(object, Property::Exists)
            .or_else(|| self.before.get(object, Property::Exists))
            .unwrap_or(&object.name)
    }

    /// Returns the origins of the changes within accounts.
    pub(super) fn origins(&self) -> Vec<Origin> {
        let mut origins = Vec::new();
        for planned in &self.resources {
            for entry in self.changed_entries(planned) {
                if entry.object.account.is_some() {
                    origins.push(self.origin(&planned.resource.address, entry));
                }
            }
        }
        origins
    }

    fn origin(&self, address: &str, entry: &Entry) -> Origin {
        let Entry { object, property, item, value } = entry;
        let subject = if *property == Property::Exists { value } else { self.arn(object) };
        let part = match property {
            Property::InlinePolicies | Property::Statements => Some(item.render()),
            Property::AttachedPolicies => Some(self.after.policy_arn(object, item).render()),
            Property::Groups => Some(self.arn(&object.sibling(ObjectKind::Group, item)).render()),
            _ => None,
        };
        Origin { address: address.to_owned(), subject: subject.render(), part }
    }
}

/// Returns the entries in Terraform's state. A managed entry takes precedence over a mirror of it.
fn recorded_state(resources: &[ResourceChange<'_>]) -> State {
    let observed = resources.iter().flat_map(|planned| &planned.before.observed);
    let managed = resources.iter().flat_map(|planned| &planned.before.managed);
    let mut state = State::default();
    for entry in observed.chain(managed) {
        state.insert(entry.clone());
    }
    state
}

fn created_objects(resources: &[ResourceChange<'_>], recorded: &State) -> BTreeSet<ObjectId> {
    resources
        .iter()
        .filter(|planned| is_created(planned.resource))
        .filter_map(|planned| planned.after.own_object())
        .filter(|object| !recorded.exists(object))
        .cloned()
        .collect()
}

/// Applies the removals and then the writes, so that an entry can pass to another resource.
fn apply_resources(mut state: State, resources: &[ResourceChange<'_>]) -> State {
    for entry in resources.iter().flat_map(ResourceChange::removed) {
        state.remove(entry);
    }

    let remaining: BTreeSet<_> =
        resources.iter().filter_map(|planned| planned.after.own_object()).collect();
    for planned in resources {
        if let Some(old) = planned.before.own_object()
            && !state.exists(old)
            && !remaining.contains(old)
        {
            // Only an update in place is a rename. A replacement starts empty.
            let successor =
                if planned.resource.is_replaced { None } else { planned.after.own_object() };
            state.remove_object(old, successor);
        }
    }

    for list in resources.iter().flat_map(ResourceChange::enforced) {
        state.retain(&list.object, |entry| !list.excludes(entry));
    }
    for entry in resources.iter().flat_map(ResourceChange::written) {
        state.insert(entry.clone());
    }
    state
}
