//! Authorization decisions.
//!
//! Each policy type is evaluated separately into [`TypeResults`]. [`combine`] then applies the
//! rule in `combine.rs` to those results.

use std::sync::Arc;

use smallvec::SmallVec;

use crate::{
    CompiledPolicy, PolicySet, PolicyType, Request,
    combine::{Exemption, evaluation_order},
    document::line_and_column,
    type_results::{AppliedStatement, TypeResults},
};

/// The outcome of evaluating a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Effect {
    /// The request is allowed.
    Allow,
    /// A required allow is missing.
    ImplicitDeny,
    /// A deny statement applies.
    ExplicitDeny,
}

/// A reference to a statement in a compiled policy.
#[derive(Clone, Debug)]
pub struct StatementRef {
    pub policy: Arc<CompiledPolicy>,
    /// The zero-based index of the statement.
    pub index: usize,
}

impl StatementRef {
    /// Returns the statement's `Sid`.
    pub fn sid(&self) -> Option<&str> {
        self.policy.statements().get(self.index).and_then(|s| s.sid.as_deref())
    }

    /// Returns the one-based line and column at which the statement starts, or zeros if it is
    /// [concealed](Self::conceal_guardrail).
    pub fn start(&self) -> (usize, usize) {
        let found = self.policy.statements().get(self.index).map(|statement| {
            let start = || line_and_column(self.policy.text(), statement.span.start);
            *statement.start.get_or_init(start)
        });
        found.unwrap_or_default()
    }

    /// Returns the one-based line and column of the statement's start and end.
    pub fn position(&self) -> ((usize, usize), (usize, usize)) {
        let span = self.policy.statements().get(self.index).map_or_default(|s| s.span);
        let locate = |offset| line_and_column(self.policy.text(), offset);
        (locate(span.start), locate(span.end))
    }
}

/// Maximum number of policy types that must allow a request.
const MAX_POLICY_TYPES: usize = 7;

/// An authorization decision and the statements that determined it.
#[derive(Clone, Debug)]
pub struct Decision {
    pub effect: Effect,
    /// The policy type that denied the request or lacked an allow. `None` if allowed.
    pub policy_type: Option<PolicyType>,
    /// The matching deny, or one allow from each policy type that had to allow.
    pub statements: SmallVec<StatementRef, MAX_POLICY_TYPES>,
}

impl Decision {
    /// Returns `true` if the request is allowed.
    pub fn is_allowed(&self) -> bool {
        self.effect == Effect::Allow
    }
}

/// Evaluates `request` against `set`. An explicit deny always wins. Otherwise, some policy must
/// grant access and every restricting policy type must allow it.
///
/// Does not allocate. Time grows with the number of policies rather than statements. Use
/// [`crate::ComposedPolicies`] for large sets.
pub fn authorize(set: &PolicySet, request: &Request<'_>) -> Decision {
    combine(&set.evaluate(request), request)
}

/// Combines per-type results into a decision that includes the determining statements.
pub(crate) fn combine(results: &TypeResults<'_>, request: &Request<'_>) -> Decision {
    let mut decision =
        Decision { effect: Effect::Allow, policy_type: None, statements: SmallVec::new() };
    let record = |found: AppliedStatement<'_>| {
        let policy = Arc::clone(found.policy);
        decision.statements.push(StatementRef { policy, index: found.number });
    };
    (decision.effect, decision.policy_type) = apply_rules(results, request, record);
    if decision.effect == Effect::ImplicitDeny {
        // Allows are irrelevant to an implicit deny.
        decision.statements.clear();
    }
    decision
}

/// Applies AWS's rules ("Policy evaluation logic"), in the order in which AWS reports denials.
///
/// Returns the effect and the denying policy type. Calls `record` with the deny, or with one allow
/// per required type.
pub(crate) fn apply_rules<'a>(
    results: &TypeResults<'a>,
    request: &Request<'_>,
    mut record: impl FnMut(AppliedStatement<'a>),
) -> (Effect, Option<PolicyType>) {
    if request.budget.is_exhausted() {
        // A deny may have been skipped. The caller must discard this result; if it forgets to,
        // the request still fails closed.
        return (Effect::ImplicitDeny, Some(PolicyType::Identity));
    }
    if results.any_denies() {
        let denials =
            results.all().find_map(|(policy_type, result)| Some((policy_type, result.deny?)));
        if let Some((policy_type, found)) = denials {
            record(found);
            return (Effect::ExplicitDeny, Some(policy_type));
        }
    }
    match find_allows(record, results, request) {
        Ok(()) => (Effect::Allow, None),
        Err(policy_type) => (Effect::ImplicitDeny, Some(policy_type)),
    }
}

/// Records an allow from each required policy type. Fails with the first type that lacks one.
fn find_allows<'a>(
    mut record: impl FnMut(AppliedStatement<'a>),
    results: &TypeResults<'a>,
    request: &Request<'_>,
) -> Result<(), PolicyType> {
    let relation = results.relation(request);
    for policy_type in evaluation_order(results.resource_type) {
        let result = results.get(policy_type);
        let exemption = relation.exemption(policy_type, result.is_some());
        match (exemption, result.and_then(|result| result.allow)) {
            // A resource-based policy's allow is reported even if it is optional.
            (None | Some(Exemption::SameAccount), Some((_, found))) => record(found),
            (None, None) => return Err(policy_type),
            (Some(_), _) => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
