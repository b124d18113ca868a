//! Finds the statements that differ between two versions.

use std::sync::Arc;

use tidegate_policy::{CompiledPolicy, PolicySet, StatementRef};

use crate::reachability::documents::DocumentCache;

/// Returns the statements that are in only one version, or `None` if the sets also differ in
/// structure.
pub(super) fn changed_statements(
    documents: &DocumentCache,
    old: &PolicySet,
    new: &PolicySet,
) -> Option<Vec<StatementRef>> {
    let shape = |set: &PolicySet| {
        let source = set.resource.as_ref().map(|policy| policy.source().clone());
        (
            (set.boundary.is_some(), set.session.is_some(), set.endpoint.is_some(), source),
            (set.service_control.len(), set.resource_control.len()),
        )
    };
    if shape(old) != shape(new) {
        return None;
    }
    let slots = |set: &PolicySet| {
        let single = [&set.boundary, &set.resource, &set.endpoint];
        let mut slots: Vec<Vec<_>> =
            single.into_iter().map(|policy| policy.iter().cloned().collect()).collect();
        slots.push(set.identity.clone());
        slots.push(set.session.clone().unwrap_or_default());
        slots.extend(set.service_control.iter().chain(&set.resource_control).cloned());
        slots
    };
    let mut changed_statements = Vec::new();
    for (before, after) in slots(old).into_iter().zip(slots(new)) {
        let all = |policies: &[Arc<CompiledPolicy>]| -> Vec<StatementRef> {
            let each = policies.iter().flat_map(|policy| {
                (0..policy.len()).map(|index| StatementRef { policy: policy.clone(), index })
            });
            each.collect()
        };
        let (before, after) = (all(&before), all(&after));
        let is_in = |one: &StatementRef, others: &[StatementRef]| {
            others.iter().any(|other| {
                match (documents.statement(one), documents.statement(other)) {
                    (Some((a, variables)), Some((b, same))) => {
                        variables == same && a.eq_ignoring_span(b)
                    }
                    _ => false,
                }
            })
        };
        changed_statements.extend(before.iter().filter(|one| !is_in(one, &after)).cloned());
        changed_statements.extend(after.iter().filter(|one| !is_in(one, &before)).cloned());
    }
    Some(changed_statements)
}
