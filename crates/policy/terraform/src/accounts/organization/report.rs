//! Attributes the changes to an organization to its accounts, and reports those that reach beyond
//! the input.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::AccountId;
use tidegate_policy_analysis::review::{Change, Origin, UnexaminedChange, UnplacedPolicy};

use super::{Guardrail, GuardrailType, Hierarchy, hierarchy::Extent, policy_object, settings_node};
use crate::{
    accounts::{
        attributes::{json, policy},
        state::{Entry, ObjectId, ObjectKind, Property, State},
        transition::Transition,
        unexamined,
    },
    resource::Resource,
    value::Text,
};

/// Where a changed policy applies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Target<'a> {
    Node(&'a ObjectId),
    /// The input has none of the policy's attachments.
    Unknown,
}

/// The versions of one guardrail that apply at one target.
struct GuardrailChange<'a> {
    old: Option<Guardrail<'a>>,
    new: Option<Guardrail<'a>>,
}

/// Adds the origins, unexamined changes and unplaced policies for the changes to the organization.
pub(crate) fn report(hierarchy: &Hierarchy, transition: &Transition<'_>, change: &mut Change) {
    let accounts_by_node = accounts_by_node(hierarchy, transition, change);
    let mut reported = BTreeSet::new();
    for planned in &transition.resources {
        let address = &planned.resource.address;
        for entry in transition.changed_entries(planned) {
            if entry.object.account.is_some() {
                continue;
            }
            change.unexamined.extend(check_entry(hierarchy, transition, planned.resource, entry));

            let id = policy_id(entry);
            for target in targets(hierarchy, transition, entry) {
                let accounts = match target {
                    Target::Node(node) => accounts_by_node.get(&node.name),
                    Target::Unknown => None,
                };
                for account in accounts.into_iter().flatten() {
                    let subject = account.to_string();
                    change.origins.push(Origin { address: address.clone(), subject, part: None });
                }

                let Some(guardrail) = GuardrailChange::at(target, id, transition) else { continue };
                // The assumed `FullAWSAccess` would hide a change to what a level allows.
                let is_masked = assumes_full_access(hierarchy, target) && guardrail.has_allow();
                if (accounts.is_none() || is_masked) && reported.insert((id, target)) {
                    change.unplaced.extend(guardrail.to_unplaced(address, target));
                }
            }
        }
    }

    if matches!(hierarchy.extent, Extent::Account { .. }) {
        change.assumptions.push(
            "the account is not the management account, and each level of the organization that \
             --scp does not list has FullAWSAccess"
                .into(),
        );
    }
}

/// Returns the accounts of the review that are below each node, before or after the plan.
fn accounts_by_node(
    hierarchy: &Hierarchy,
    transition: &Transition<'_>,
    change: &Change,
) -> BTreeMap<Text, BTreeSet<AccountId>> {
    let mut accounts = BTreeMap::<_, BTreeSet<_>>::new();
    for id in change.after.accounts.keys() {
        let mut nodes = vec![settings_node().name];
        for state in transition.states() {
            nodes.extend(hierarchy.path(state, &id.as_str().into()).unwrap_or_default());
        }
        for node in nodes {
            accounts.entry(node).or_default().insert(*id);
        }
    }
    accounts
}

/// Returns the ID of the policy that an entry describes or attaches. For any other entry, the
/// result is the ID of no policy.
fn policy_id(entry: &Entry) -> &Text {
    if entry.object.kind == ObjectKind::OrganizationPolicy {
        &entry.object.name
    } else {
        &entry.item
    }
}

/// Returns the places where a changed entry takes effect.
fn targets<'a>(
    hierarchy: &Hierarchy,
    transition: &'a Transition<'_>,
    entry: &'a Entry,
) -> Vec<Target<'a>> {
    let object = &entry.object;
    if object.kind != ObjectKind::OrganizationPolicy {
        return vec![Target::Node(object)];
    }

    let mut targets = Vec::new();
    for state in transition.states() {
        let attachments = state.references(Property::AttachedPolicies, object);
        targets.extend(attachments.map(|attachment| Target::Node(&attachment.object)));
    }
    // A policy that is edited in place can be attached outside of the plan.
    let is_edited = transition.before.exists(object) && transition.after.exists(object);
    if targets.is_empty() && is_edited && !hierarchy.is_complete() {
        targets.push(Target::Unknown);
    }
    targets
}

fn assumes_full_access(hierarchy: &Hierarchy, target: Target<'_>) -> bool {
    let Target::Node(node) = target else { return false };
    !hierarchy.is_complete() && !hierarchy.complete_nodes.contains(&node.name)
}

/// Returns an unexamined change if the snapshots cannot express a changed entry.
fn check_entry(
    hierarchy: &Hierarchy,
    transition: &Transition<'_>,
    resource: &Resource,
    entry: &Entry,
) -> Option<UnexaminedChange> {
    let Entry { object, property, item, value } = entry;
    let old = transition.before.stored_value(entry);
    let new = transition.after.stored_value(entry);
    let id = policy_id(entry);
    let states = transition.states();
    let is_in_input = states.iter().any(|state| state.exists(&policy_object(id)));
    let versions: Vec<_> = states.iter().filter_map(|state| Guardrail::find(state, id)).collect();

    // `unexamined` reports the other types, if they can limit access.
    let is_other_type = is_in_input && versions.is_empty() && *property != Property::Exists;
    // A new account or unit has no principals yet, and only an empty unit can be deleted.
    let is_deleted_unit = new.is_none() && object.name.known_prefix().starts_with("ou-");
    let is_empty_node = *property == Property::Parent && (old.is_none() || is_deleted_unit);
    if is_other_type || is_empty_node {
        return None;
    }

    if object.name.is_arbitrary() || item.is_arbitrary() || value.is_arbitrary() {
        let reason = "its policy or target is not known until apply";
        return Some(unexamined::undetermined(resource, reason));
    }
    let mut known = versions.iter().filter(|version| !version.document.is_arbitrary());
    if known.any(|version| !policy::is_valid(version.document, version.kind)) {
        return Some(unexamined::undetermined(resource, "its policy is not a valid SCP or RCP"));
    }

    let affects_missing_policies = match property {
        Property::Parent => {
            !hierarchy.is_complete() || hierarchy.path(&transition.after, &object.name).is_none()
        }
        Property::AttachedPolicies => !is_in_input,
        Property::EnabledPolicyTypes => {
            !hierarchy.is_complete() && new.is_none() && GuardrailType::from_name(item).is_some()
        }
        _ => false,
    };
    if !affects_missing_policies {
        return None;
    }
    let reason = "the SCPs or RCPs that it adds or removes are not in the input; pass a current \
                  export of the organization with --account";
    if new.is_some_and(Text::is_arbitrary) {
        return Some(unexamined::undetermined(resource, reason));
    }
    let content = format!(
        "{} {} {:?} {:?}",
        object.name.render(),
        item.render(),
        old.map(Text::render),
        new.map(Text::render)
    );
    Some(unexamined::new(resource, reason, &content.as_str().into()))
}

impl<'a> GuardrailChange<'a> {
    /// Returns the change that the policy `id` makes at `target`, if it makes one that can be read.
    fn at(target: Target<'a>, id: &'a Text, transition: &'a Transition<'_>) -> Option<Self> {
        let before = guardrails_at(target, id, &transition.before);
        let after = guardrails_at(target, id, &transition.after);
        let change = Self { old: before.get(id).copied(), new: after.get(id).copied() };

        // A policy that takes the place of an equal one changes nothing.
        let is_among = |version: Guardrail<'_>, others: &BTreeMap<&Text, Guardrail<'_>>| {
            others.values().any(|other| json::is_equivalent(other.document, version.document))
        };
        let is_unchanged = change.old.is_none_or(|old| is_among(old, &after))
            && change.new.is_none_or(|new| is_among(new, &before));
        let is_readable = change.versions().all(|version| {
            !version.document.is_arbitrary() && policy::is_valid(version.document, version.kind)
        });
        (!is_unchanged && is_readable).then_some(change)
    }

    fn versions(&self) -> impl Iterator<Item = Guardrail<'a>> + use<'a> {
        self.old.into_iter().chain(self.new)
    }

    fn has_allow(&self) -> bool {
        self.versions().any(|version| policy::has_allow(version.document))
    }

    fn to_unplaced(&self, address: &str, target: Target<'_>) -> Option<UnplacedPolicy> {
        let target = match target {
            Target::Node(node) => node.name.render(),
            Target::Unknown => "the accounts that it is attached to".to_owned(),
        };
        let old = self.old.map(|version| version.document.render());
        let new = self.new.map(|version| version.document.render());
        let kind = self.new.or(self.old)?.kind;
        Some(UnplacedPolicy { address: address.to_owned(), kind, target, versions: [old, new] })
    }
}

/// Returns the guardrails at `target` by ID. An unknown target has only the changed policy.
fn guardrails_at<'a>(
    target: Target<'_>,
    changed_id: &'a Text,
    state: &'a State,
) -> BTreeMap<&'a Text, Guardrail<'a>> {
    let ids = match target {
        Target::Node(node) => {
            state.items(node, Property::AttachedPolicies).map(|entry| &entry.item).collect()
        }
        Target::Unknown => vec![changed_id],
    };
    ids.into_iter().filter_map(|id| Some((id, Guardrail::find(state, id)?))).collect()
}
