//! Searches for a minimal change that allows a request. Candidate fixes are generated for one
//! blocker at a time and verified by reevaluating the request.

use crate::{Effect, PolicySet, PolicyType, Request, authorize, document::StatementEffect};

use super::{
    change::{Change, WhatIf},
    check::{Check, CheckOutcome, PolicyGroupResult, checks, count_blockers},
    explicit_deny::explicit_deny_fixes,
    implicit_deny::implicit_deny_fixes,
};

/// A set of changes that together allow the request.
#[derive(Clone, Debug)]
pub struct Suggestion {
    /// The changes, all of which are required.
    pub changes: Vec<Change>,
}

/// Longer suggestions are not useful.
const MAX_CHANGES: usize = 12;

/// Maximum number of candidates tried per blocker.
const MAX_CANDIDATES: usize = 24;

/// A policy group that denies the request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Blocker<'a> {
    pub(super) set: &'a PolicySet,
    pub(super) request: &'a Request<'a>,
    pub(super) policy_type: PolicyType,
    pub(super) group: &'a PolicyGroupResult,
}

/// Searches for changes that allow a denied request. Returns `None` if there are none or the
/// request is already allowed.
pub(super) fn suggest(set: &PolicySet, request: &Request<'_>) -> Option<Suggestion> {
    let mut changes: Vec<Change> = Vec::new();
    let mut what_if = WhatIf::new(set, request, &changes)?;
    while !authorize(&what_if.set, &what_if.request(request)).is_allowed() {
        if changes.len() > MAX_CHANGES {
            return None;
        }
        (changes, what_if) = extend_changes(set, request, &changes, &what_if)?;
    }
    // Drop changes that later ones made redundant. For example, a principal named in a
    // resource-based policy needs no other allow.
    for index in (0..changes.len()).rev() {
        let mut fewer = changes.clone();
        fewer.remove(index);
        if let Some(without) = WhatIf::new(set, request, &fewer)
            && authorize(&without.set, &without.request(request)).is_allowed()
        {
            (changes, what_if) = (fewer, without);
        }
    }
    (!changes.is_empty()).then(|| Suggestion { changes: what_if.attach_documents(changes) })
}

/// Extends `changes` with a candidate that reduces the number of blockers.
fn extend_changes(
    set: &PolicySet,
    request: &Request<'_>,
    changes: &[Change],
    what_if: &WhatIf,
) -> Option<(Vec<Change>, WhatIf)> {
    let modified = what_if.request(request);
    let before = count_blockers(&what_if.set, &modified);
    let checks = checks(&what_if.set, &modified);
    let candidates = checks.iter().filter(|check| check.outcome.blocks()).flat_map(|check| {
        let groups = check.groups.iter().filter(|group| is_blocking(check, group));
        groups.flat_map(|group| {
            let (policy_type, set) = (check.policy_type, &what_if.set);
            let blocker = Blocker { set, request: &modified, policy_type, group };
            if check.outcome == CheckOutcome::ExplicitDeny {
                explicit_deny_fixes(&blocker)
            } else {
                implicit_deny_fixes(&blocker)
            }
        })
    });
    candidates.take(MAX_CANDIDATES).find_map(|candidate| {
        let candidate = candidate.into_iter().map(|change| what_if.map_to_original(change));
        let more: Vec<Change> = changes.iter().cloned().chain(candidate).collect();
        let what_if = WhatIf::new(set, request, &more)?;
        let after = count_blockers(&what_if.set, &what_if.request(request));
        (after < before).then_some((more, what_if))
    })
}

/// Returns `true` if this policy group is responsible for the check's denial.
pub(super) fn is_blocking(check: &Check, group: &PolicyGroupResult) -> bool {
    match check.outcome {
        CheckOutcome::ExplicitDeny => {
            group.matched.iter().any(|found| found.effect == StatementEffect::Deny)
        }
        CheckOutcome::ImplicitDeny => group.effect == Effect::ImplicitDeny,
        CheckOutcome::Allow | CheckOutcome::NotRequired(_) => false,
    }
}
