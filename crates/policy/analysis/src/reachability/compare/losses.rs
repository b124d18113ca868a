//! Summarizes the access that a change takes away.

use core::cmp::Reverse;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_base::AccountId;
use tidegate_policy::iam_arn;

use super::{
    AccessChange, AccessKind, Comparison, Difference, OrganizationComparison, extend_unique,
};
use crate::reachability::witness::Witness;

mod wording;

/// Maximum actions that a summary names.
const ACTIONS_MAX: usize = 6;
/// Maximum services that a summary names.
const SERVICES_MAX: usize = 12;

/// Access that some principals lose. Its texts come from policies, and are not escaped.
#[derive(Clone, Debug)]
pub struct Loss {
    /// True if the input allowed the actions on some resources, and now denies every such request.
    pub is_certain: bool,
    pub principals: Vec<Arc<str>>,
    /// A one-line summary by service.
    pub actions: String,
    /// The context of a possible loss, including its `assumption`. A phrase such as "when
    /// aws:RequestedRegion is not eu-west-1".
    pub condition: Option<String>,
    /// The policy outside the input without which there was no access to lose.
    pub assumption: Option<&'static str>,
    /// Examples of the affected resources.
    pub resources: Vec<String>,
    /// A request that is newly denied, by one of the principals or by another with this condition.
    pub witness: Witness,
    /// Always [`AccessKind::Identity`], unless organizations were compared.
    pub kind: AccessKind,
    /// See [`super::DifferenceGroup::resource_accounts`].
    pub resource_accounts: BTreeSet<AccountId>,
}

impl Comparison {
    /// Returns the certain losses, followed by the possible ones in order of their conditions.
    pub fn losses(&self) -> Vec<Loss> {
        let narrowed = self.differences.iter().filter(|d| d.change == AccessChange::Narrowed);
        summarize(narrowed.map(|found| (Loss::new(found, found.assumption), found)))
    }
}

impl OrganizationComparison {
    /// Returns the certain losses, followed by the possible ones in order of their conditions.
    pub fn losses(&self) -> Vec<Loss> {
        let narrowed = self.groups.iter().filter(|g| g.difference.change == AccessChange::Narrowed);
        summarize(narrowed.map(|group| {
            let loss = Loss {
                kind: group.kind.clone(),
                resource_accounts: group.resource_accounts.clone(),
                ..Loss::new(&group.difference, group.assumption())
            };
            (loss, &group.difference)
        }))
    }
}

impl Loss {
    fn new(difference: &Difference, assumption: Option<&'static str>) -> Self {
        let when = (!difference.is_total).then(|| wording::loss_condition(difference));
        let parts: Vec<&str> = when.as_deref().into_iter().chain(assumption).collect();
        Self {
            is_certain: parts.is_empty(),
            principals: difference.callers.clone(),
            actions: summarize_actions(&difference.actions.iter().collect()),
            condition: (!parts.is_empty()).then(|| parts.join(", ")),
            assumption,
            resources: difference.resources.clone(),
            witness: difference.witness.clone(),
            kind: AccessKind::Identity,
            resource_accounts: BTreeSet::new(),
        }
    }

    /// Returns a key that is equal for losses that happen in the same context.
    pub fn context(&self) -> impl Ord {
        (self.assumption, &self.kind, &self.resource_accounts, &self.condition)
    }
}

fn summarize<'a>(all: impl Iterator<Item = (Loss, &'a Difference)>) -> Vec<Loss> {
    let (certain, mut possible): (Vec<_>, Vec<_>) = all.partition(|(loss, _)| loss.is_certain);
    possible.sort_by(|(a, _), (b, _)| a.context().cmp(&b.context()));
    let possible = possible.chunk_by(|(a, _), (b, _)| a.context() == b.context());
    certain.into_iter().map(|(loss, _)| loss).chain(possible.flat_map(merge)).collect()
}

/// Merges losses with the same context, so that each principal is in only one.
fn merge(losses: &[(Loss, &Difference)]) -> Vec<Loss> {
    let mut by_principal = BTreeMap::<_, Vec<usize>>::new();
    for (index, (loss, _)) in losses.iter().enumerate() {
        for principal in &loss.principals {
            by_principal.entry(principal).or_default().push(index);
        }
    }
    let mut by_indexes = BTreeMap::<_, Vec<_>>::new();
    for (principal, indexes) in by_principal {
        by_indexes.entry(indexes).or_default().push(Arc::clone(principal));
    }
    let merged = by_indexes.into_iter().filter_map(|(indexes, principals)| {
        let parts = || indexes.iter().filter_map(|index| losses.get(*index));
        let actions = summarize_actions(&parts().flat_map(|(_, found)| &found.actions).collect());
        let mut loss = Loss { principals, actions, ..parts().next()?.0.clone() };
        parts().for_each(|(part, _)| extend_unique(&mut loss.resources, part.resources.clone()));
        Some(loss)
    });
    let mut merged: Vec<Loss> = merged.collect();
    merged.sort_by_key(|loss| loss.principals.iter().all(|arn| iam_arn::is_root(arn)));
    merged
}

/// Names a few actions, and counts more of them by service. The count is a lower bound, because a
/// wildcard also covers actions that a comparison does not list.
fn summarize_actions(actions: &BTreeSet<&String>) -> String {
    if actions.len() <= ACTIONS_MAX {
        return actions.iter().map(|action| action.as_str()).collect::<Vec<_>>().join(", ");
    }
    let mut counts = BTreeMap::<&str, usize>::new();
    for service in actions.iter().filter_map(|action| action.split(':').next()) {
        *counts.entry(service).or_default() += 1;
    }
    let services = match Vec::from_iter(counts).as_mut_slice() {
        [(only, _)] => (*only).to_owned(),
        counts if counts.len() > SERVICES_MAX => format!("{} services", counts.len()),
        counts => {
            counts.sort_by_key(|(_, count)| Reverse(*count));
            let each = counts.iter().map(|(service, count)| format!("{service} ({count})"));
            each.collect::<Vec<_>>().join(", ")
        }
    };
    format!("at least {} actions in {services}", actions.len())
}

#[cfg(test)]
mod tests;
