//! The questions that a review asks the prover. An undecided one always counts as "possibly".

use tidegate_policy::{PolicyKind, PolicySet};

use crate::{
    reachability::{
        Outcome,
        documents::DocumentCache,
        prove::{Budget, CallerClass, Query, all_classes},
    },
    snapshot::{Account, Member},
};

/// Searches for a request by one class of callers that meets `query`.
pub(super) fn search(query: &Query<'_>, class: &CallerClass) -> Outcome {
    query.prove([class], &Budget::new(&|| true)).outcome()
}

/// Returns `true` unless it is proved that no request by `class` meets `query`.
pub(super) fn is_possible(query: &Query<'_>, class: &CallerClass) -> bool {
    search(query, class) != Outcome::Proved
}

/// Returns `true` unless `first` is proved to allow no request of any caller that `second` denies.
pub(super) fn may_allow_more(first: &PolicySet, second: &PolicySet) -> bool {
    let documents = DocumentCache::new(&[first, second]);
    let query = Query { denied_by: Some(second), ..Query::new(&documents, first) };
    let Some(classes) = all_classes(&documents.all(), &[], &[]) else { return true };
    classes.iter().any(|class| is_possible(&query, class))
}

/// Like [`may_allow_more`], for the requests of one class of callers.
pub(super) fn may_allow_class_more(
    first: &PolicySet,
    second: &PolicySet,
    class: &CallerClass,
) -> bool {
    let documents = DocumentCache::new(&[first, second]);
    let query = Query { denied_by: Some(second), ..Query::new(&documents, first) };
    is_possible(&query, class)
}

/// Returns a member's policies under the SCPs of `account`. Unlike [`Account::policy_set`], it
/// includes those that test an organization which is not known.
pub(super) fn policy_set(account: &Account, member: Option<&Member>) -> PolicySet {
    let mut set =
        PolicySet { service_control: account.service_control.clone(), ..PolicySet::default() };
    for (slot, policy) in member.into_iter().flat_map(Member::slots) {
        let Ok(compiled) = policy.compiled().cloned() else { continue };
        if slot.kind == PolicyKind::Boundary {
            set.boundary = Some(compiled);
        } else {
            set.identity.push(compiled);
        }
    }
    set
}
