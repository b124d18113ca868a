//! Finds the statements that differ between two versions.

use std::sync::Arc;

use tidegate_policy::{CompiledPolicy, PolicySet, StatementRef};

use super::Versions;
use crate::reachability::documents::{DocumentCache, policy_statements};

/// Returns the statements that are in only one version, or `None` if the sets also differ in
/// structure.
pub(super) fn changed_statements(
    documents: &DocumentCache,
    sets: Versions<&PolicySet>,
) -> Option<Vec<StatementRef>> {
    if !has_same_structure(sets.old, sets.new) {
        return None;
    }

    let mut changed = Vec::new();
    for (old, new) in policy_lists(sets.old).zip(policy_lists(sets.new)) {
        let old: Vec<StatementRef> = old.iter().flat_map(policy_statements).collect();
        let new: Vec<StatementRef> = new.iter().flat_map(policy_statements).collect();
        changed.extend(old.iter().filter(|one| !contains(documents, &new, one)).cloned());
        changed.extend(new.iter().filter(|one| !contains(documents, &old, one)).cloned());
    }
    Some(changed)
}

/// Returns `true` if both sets have the same types and levels of policies. Even a policy without a
/// matching statement affects a request if it is, for example, a permissions boundary.
fn has_same_structure(old: &PolicySet, new: &PolicySet) -> bool {
    let source = |set: &PolicySet| set.resource.as_ref().map(|policy| policy.source().clone());
    old.boundary.is_some() == new.boundary.is_some()
        && old.session.is_some() == new.session.is_some()
        && old.endpoint.is_some() == new.endpoint.is_some()
        && source(old) == source(new)
        && old.service_control.len() == new.service_control.len()
        && old.resource_control.len() == new.resource_control.len()
}

/// Iterates over the lists of policies within which a statement can move without any effect.
fn policy_lists(set: &PolicySet) -> impl Iterator<Item = &[Arc<CompiledPolicy>]> {
    let types = [
        set.boundary.as_slice(),
        set.resource.as_slice(),
        set.endpoint.as_slice(),
        set.identity.as_slice(),
        set.session.as_deref().unwrap_or_default(),
    ];
    let levels = set.service_control.iter().chain(&set.resource_control).map(Vec::as_slice);
    types.into_iter().chain(levels)
}

/// Returns `true` if `list` has a statement that is equal to `statement`.
fn contains(documents: &DocumentCache, list: &[StatementRef], statement: &StatementRef) -> bool {
    let Some((wanted, has_variables)) = documents.statement(statement) else { return false };
    let mut sources = list.iter().filter_map(|other| documents.statement(other));
    sources.any(|(other, other_has_variables)| {
        has_variables == other_has_variables && wanted.eq_ignoring_span(other)
    })
}
