//! Explanations of decisions: each policy type's outcome, matching statements, near misses, AWS's
//! access denied message, and a minimal change that would allow the request.
//!
//! This adds no cost to [`crate::authorize`]. An explanation reevaluates the request and reparses
//! the policies to quote their values. Its structure follows AWS's access troubleshooter (IAM User
//! Guide, "Troubleshoot access denied error messages with authorization ID"; IAM Toolbox API
//! reference): one check for each of seven policy types, with the policies evaluated and the
//! statements that matched.

use std::collections::BTreeSet;

use crate::{
    Decision, Guardrails, PolicySet, Request, authorize, decide::combine, guardrails::omit_allows,
};

mod change;
mod check;
mod compare;
mod denied_message;
mod display;
mod explicit_deny;
mod hint;
mod implicit_deny;
mod location;
mod request_change;
mod suggest;
mod text;

pub use crate::combine::Exemption;
pub use change::{Change, Edit, KeySource, PolicyChange, RequestChange, ValueList};
pub use check::{Check, CheckOutcome, PolicyGroupResult};
pub use compare::{ConditionName, ElementComparison, FailedElement, NearMiss, StatementMatch};
pub use hint::Hint;
pub use location::SourceRange;
pub use suggest::Suggestion;
pub use text::{Line, LineStyle};

/// The work that the search for a suggestion may do if the request has a budget. A search that
/// needs more is abandoned, and the explanation has no suggestion.
const SUGGESTION_STEPS: u64 = 500_000_000;

/// The explanation of a decision. Displays as human-readable text, starting with the decision.
#[derive(Clone, Debug)]
pub struct Explanation {
    pub decision: Decision,
    /// AWS's access denied message. `None` if allowed.
    pub message: Option<String>,
    /// One check per policy type, in the order in which denials are reported.
    pub checks: Vec<Check>,
    /// Condition keys that a statement references but the request lacks, as spelled in the
    /// policies.
    pub missing_keys: Vec<String>,
    /// Changes that would allow the request. `None` if it is allowed or no changes were found.
    pub suggestion: Option<Suggestion>,
}

/// Evaluates a request and explains the decision. A denied request is reevaluated a bounded number
/// of times with candidate changes, each costing about as much as compiling the changed policy.
pub fn explain(set: &PolicySet, request: &Request<'_>) -> Explanation {
    let decision = combine(&set.evaluate(request), request);
    let checks = check::checks(set, request);
    let suggestion = request.budget.optional(SUGGESTION_STEPS, |budget| {
        (!decision.is_allowed()).then(|| suggest::suggest(set, &Request { budget, ..*request }))?
    });
    Explanation {
        message: decision.access_denied_message(request),
        missing_keys: missing_keys(&checks),
        decision,
        checks,
        suggestion,
    }
}

impl Guardrails<'_> {
    /// Like [`explain`], within these guardrails. Unless `is_disclosed`, their checks have only an
    /// outcome, and nothing else is derived from their text.
    pub fn explain(
        &self,
        set: &PolicySet,
        request: &Request<'_>,
        is_disclosed: bool,
    ) -> Explanation {
        let (all, request) = (self.add_to(set), &self.request(request));
        if is_disclosed || self.is_empty() {
            let mut explanation = explain(&all, request);
            omit_allows(&mut explanation.decision);
            return explanation;
        }
        let Explanation { mut checks, missing_keys, suggestion, .. } = explain(set, request);
        for (check, (_, outcome)) in checks.iter_mut().zip(check::outcomes(&all, request)) {
            check.outcome = outcome;
        }
        let suggestion = suggestion.filter(|suggestion| {
            change::WhatIf::new(&all, request, &suggestion.changes).is_some_and(|changed| {
                authorize(&changed.set, &changed.request(request)).is_allowed()
            })
        });
        let decision = self.authorize(set, request);
        let message = decision.access_denied_message(request);
        Explanation { decision, message, checks, missing_keys, suggestion }
    }
}

/// Returns the missing condition keys, deduplicated ignoring case.
fn missing_keys(checks: &[Check]) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let parts = checks.iter().flat_map(|check| &check.groups);
    let compared = parts.flat_map(|part| {
        let failures = part.near_misses.iter().flat_map(|miss| &miss.failures);
        part.matched.iter().flat_map(|found| &found.conditions).chain(failures)
    });
    let keys = compared.flat_map(|compared| &compared.missing_keys);
    keys.filter(|key| seen.insert(key.to_ascii_lowercase())).cloned().collect()
}

#[cfg(test)]
mod tests;
