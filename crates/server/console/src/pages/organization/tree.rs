//! Flattens an organization's tree into pages. Each page repeats the ancestors of its entries.

use std::collections::BTreeMap;

use tidegate_model::organization::{ControlPolicyType, Target};

use crate::node::OrganizationSnapshot;

/// Entries per page, not counting the ancestors that are shown for context.
const ENTRIES_MAX: usize = 50;
const LIST_UNITS: &str = "organizations:ListOrganizationalUnitsForParent";
pub(super) const LIST_POLICIES: &str = "organizations:ListPoliciesForTarget";

/// The root, a unit or an account.
pub(super) struct Entry {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) is_account: bool,
    /// True for a unit that the user may not list.
    is_hidden: bool,
    /// An account's role or state, if it is not an ordinary member.
    pub(super) note: &'static str,
    /// Set only for the entries of a [`TreePage`].
    pub(super) attached: Vec<Attached>,
}

/// The policies of one type that are attached directly to an entry.
pub(super) struct Attached {
    pub(super) label: &'static str,
    /// The ID and name of each policy, except for the default one that allows everything.
    pub(super) policies: Vec<(String, String)>,
    pub(super) note: &'static str,
}

impl Attached {
    const NOT_PERMITTED: &'static str = "not shown";

    /// Returns `None` if the type is disabled, or if only its default policy is attached.
    fn new(
        snapshot: &OrganizationSnapshot,
        id: &str,
        policy_type: ControlPolicyType,
    ) -> Option<Self> {
        if !snapshot.state.record().is_enabled(policy_type) {
            return None;
        }
        let target = snapshot.state.target(id)?;
        let label = match policy_type {
            ControlPolicyType::ServiceControl => "SCPs",
            ControlPolicyType::ResourceControl => "RCPs",
        };
        if !snapshot.is_allowed(LIST_POLICIES, id, Some(policy_type)) {
            return Some(Self { label, policies: Vec::new(), note: Self::NOT_PERMITTED });
        }
        let all = snapshot.state.attached_policies(target, policy_type);
        let custom = all.iter().filter(|policy| policy.id != policy_type.full_access_id());
        let policies: Vec<_> = custom.map(|p| (p.id.clone(), p.name.clone())).collect();
        let note = match target {
            _ if all.is_empty() => "unknown at this node",
            _ if policies.is_empty() => return None,
            Target::Account(member) if member.account == member.management_account => {
                "no effect on this account"
            }
            _ if policies.len() == all.len() => "the default policy is detached",
            _ => "",
        };
        Some(Self { label, policies, note })
    }
}

impl Entry {
    pub(super) fn new(snapshot: &OrganizationSnapshot, target: Target<'_>) -> Self {
        let may_list_units = |parent: &str| snapshot.is_allowed(LIST_UNITS, parent, None);
        let is_hidden = matches!(target, Target::Unit(unit) if !may_list_units(&unit.parent));
        let (name, note) = match target {
            Target::Root(_) => ("Root", ""),
            Target::Unit(unit) if !is_hidden => (unit.name.as_str(), ""),
            // `ListAccounts` reveals the IDs of the units above an account, but not their names.
            Target::Unit(_) => ("Hidden unit", ""),
            Target::Account(member) => {
                let placement = snapshot.placement(member);
                let note = match placement {
                    _ if member.account == member.management_account => "management account",
                    Some(account) if account.is_suspended() => "closed",
                    Some(account) if account.closing => "being closed",
                    Some(account) if !account.active => "being created",
                    _ => "",
                };
                (placement.map_or("Unknown account", |account| account.name.as_str()), note)
            }
        };
        let is_account = matches!(target, Target::Account(_));
        Self {
            id: target.id(),
            name: name.to_owned(),
            is_account,
            is_hidden,
            note,
            attached: Vec::new(),
        }
    }
}

/// One page of the tree, in depth-first order.
#[derive(Default)]
pub(super) struct TreePage {
    /// Each entry with its depth, which is 0 for the root.
    pub(super) entries: Vec<(usize, Entry)>,
    /// The ID of the next page's first entry.
    pub(super) next: Option<String>,
    /// True if the organization has units that the user may not list.
    pub(super) has_hidden_units: bool,
}

impl TreePage {
    /// Returns the entries whose name or ID contains `text`, with everything below them. Starts at
    /// the ID `from`, or at the root if there is no such entry.
    pub(super) fn new(snapshot: &OrganizationSnapshot, text: &str, from: &str) -> Self {
        let (all, text) = (flatten(snapshot), text.to_lowercase());
        let has_hidden_units = all.iter().any(|(_, entry)| entry.is_hidden);
        let all = without_hidden_units(all);
        let start = all.iter().position(|(_, entry)| entry.id == from).unwrap_or(0);
        let (mut page, mut found) = (Self { has_hidden_units, ..Self::default() }, 0);
        // The current entry and those of its ancestors that are not on the page yet.
        let mut unlisted: Vec<(usize, Entry)> = Vec::new();
        // The depth of the highest match among the current entry and its ancestors.
        let mut matched: Option<usize> = None;
        for (index, (depth, entry)) in all.into_iter().enumerate() {
            let is_match = entry.id.contains(&text) || entry.name.to_lowercase().contains(&text);
            matched = matched.filter(|above| *above < depth).or(is_match.then_some(depth));
            let is_listed = index >= start && matched.is_some();
            if is_listed && found == ENTRIES_MAX {
                page.next = Some(entry.id);
                break;
            }
            unlisted.retain(|(above, _)| *above < depth);
            unlisted.push((depth, entry));
            if is_listed {
                page.entries.append(&mut unlisted);
                found += 1;
            }
        }
        for (_, entry) in &mut page.entries {
            let types = ControlPolicyType::ALL.into_iter();
            entry.attached = types.filter_map(|t| Attached::new(snapshot, &entry.id, t)).collect();
        }
        page
    }

    /// Returns `true` if the user may not list the policies of some entry on the page.
    pub(super) fn has_hidden_policies(&self) -> bool {
        let mut attached = self.entries.iter().flat_map(|(_, entry)| &entry.attached);
        attached.any(|of_type| of_type.note == Attached::NOT_PERMITTED)
    }
}

/// Returns all entries with their depths. A parent's accounts precede its units, each by name.
fn flatten(snapshot: &OrganizationSnapshot) -> Vec<(usize, Entry)> {
    let mut children: BTreeMap<&str, Vec<Entry>> = BTreeMap::new();
    let mut pending = Vec::new();
    for target in snapshot.state.targets() {
        let entry = Entry::new(snapshot, target);
        match target.parent() {
            Some(parent) => children.entry(parent).or_default().push(entry),
            None => pending.push((0, entry)),
        }
    }
    let mut all = Vec::new();
    while let Some((depth, entry)) = pending.pop() {
        let mut below = children.remove(entry.id.as_str()).unwrap_or_default();
        below.sort_by_cached_key(|child| (!child.is_account, child.name.to_lowercase()));
        pending.extend(below.into_iter().rev().map(|child| (depth + 1, child)));
        all.push((depth, entry));
    }
    all
}

/// Removes the units that the user may not list, unless a visible entry is below them.
fn without_hidden_units(all: Vec<(usize, Entry)>) -> Vec<(usize, Entry)> {
    let mut kept: Vec<(usize, Entry)> = Vec::new();
    for (depth, entry) in all.into_iter().rev() {
        if !entry.is_hidden || kept.last().is_some_and(|(next, _)| *next > depth) {
            kept.push((depth, entry));
        }
    }
    kept.reverse();
    kept
}
