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
        summarize(self.of(AccessChange::Narrowed).map(|difference| Part {
            loss: Loss::new(difference, difference.assumption),
            actions: &difference.actions,
        }))
    }
}

impl OrganizationComparison {
    /// Returns the certain losses, followed by the possible ones in order of their conditions.
    pub fn losses(&self) -> Vec<Loss> {
        summarize(self.of(AccessChange::Narrowed).map(|group| {
            let loss = Loss {
                kind: group.kind.clone(),
                resource_accounts: group.resource_accounts.clone(),
                ..Loss::new(&group.difference, group.assumption())
            };
            Part { loss, actions: &group.difference.actions }
        }))
    }
}

impl Loss {
    fn new(difference: &Difference, assumption: Option<&'static str>) -> Self {
        let mut conditions = Vec::new();
        if !difference.is_total {
            conditions.push(wording::loss_condition(difference));
        }
        conditions.extend(assumption.map(str::to_owned));

        let is_certain = conditions.is_empty();
        Self {
            is_certain,
            principals: difference.callers.clone(),
            actions: summarize_actions(&difference.actions.iter().collect()),
            condition: if is_certain { None } else { Some(conditions.join(", ")) },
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

/// The loss in one difference, before it is merged with others.
struct Part<'a> {
    loss: Loss,
    /// The actions that `loss` summarizes.
    actions: &'a [String],
}

fn summarize<'a>(parts: impl Iterator<Item = Part<'a>>) -> Vec<Loss> {
    let (certain, mut possible): (Vec<_>, Vec<_>) = parts.partition(|part| part.loss.is_certain);
    let mut losses: Vec<Loss> = certain.into_iter().map(|part| part.loss).collect();

    possible.sort_by(|a, b| a.loss.context().cmp(&b.loss.context()));
    for same_context in possible.chunk_by(|a, b| a.loss.context() == b.loss.context()) {
        losses.extend(merge(same_context));
    }
    losses
}

/// Merges losses with the same context, so that each principal is in only one.
fn merge(parts: &[Part<'_>]) -> Vec<Loss> {
    let mut indexes_by_principal = BTreeMap::<_, Vec<usize>>::new();
    for (index, part) in parts.iter().enumerate() {
        for principal in &part.loss.principals {
            indexes_by_principal.entry(principal).or_default().push(index);
        }
    }

    // Principals that are in the same parts share a loss.
    let mut principals_by_indexes = BTreeMap::<_, Vec<_>>::new();
    for (principal, indexes) in indexes_by_principal {
        principals_by_indexes.entry(indexes).or_default().push(Arc::clone(principal));
    }

    let mut merged = Vec::new();
    for (indexes, principals) in principals_by_indexes {
        let shared: Vec<&Part<'_>> = indexes.iter().filter_map(|index| parts.get(*index)).collect();
        let Some(first) = shared.first() else { continue };
        let actions = summarize_actions(&shared.iter().flat_map(|part| part.actions).collect());
        let mut loss = Loss { principals, actions, ..first.loss.clone() };
        for part in shared {
            extend_unique(&mut loss.resources, part.loss.resources.clone());
        }
        merged.push(loss);
    }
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
