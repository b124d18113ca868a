//! Per-policy-type checks, as in AWS's access troubleshooter.

use std::sync::Arc;

use crate::{
    CompiledPolicy, Effect, PolicySet, PolicySource, PolicyType, Request,
    combine::{Exemption, evaluation_order},
    document::StatementEffect,
};

use super::compare::{NearMiss, StatementAnalysis, StatementMatch, analyze_statements, applies};

/// The outcome of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CheckOutcome {
    Allow,
    ExplicitDeny,
    /// An allow is required, but no statement matches.
    ImplicitDeny,
    /// No statement matches, and no allow is required.
    NotRequired(Exemption),
}

impl CheckOutcome {
    /// Returns `true` if this outcome denies the request.
    pub fn blocks(self) -> bool {
        matches!(self, Self::ExplicitDeny | Self::ImplicitDeny)
    }
}

/// The result for one policy type.
#[derive(Clone, Debug)]
pub struct Check {
    pub policy_type: PolicyType,
    pub outcome: CheckOutcome,
    /// The results: one entry, or one per organization level. Empty if the type is absent and not
    /// required, does not apply to the caller, or is not disclosed.
    pub groups: Vec<PolicyGroupResult>,
}

impl Check {
    /// Returns `true` if SCPs or RCPs that are not disclosed deny the request.
    pub fn is_hidden_guardrail(&self) -> bool {
        self.policy_type.is_guardrail() && self.outcome.blocks() && self.groups.is_empty()
    }
}

/// The result for a group of policies that are evaluated together.
#[derive(Clone, Debug)]
pub struct PolicyGroupResult {
    /// The organization level, where 0 is the root. `None` except for SCPs and RCPs.
    pub level: Option<usize>,
    /// The effect of these policies on their own.
    pub effect: Effect,
    /// All policies in the group, whether or not they match.
    pub policies: Vec<PolicySource>,
    /// The total number of statements in these policies.
    pub statements: usize,
    /// The matching statements, denies first.
    pub matched: Vec<StatementMatch>,
    /// The statements that almost matched, closest first.
    pub near_misses: Vec<NearMiss>,
}

impl PolicyGroupResult {
    fn new(
        set: &PolicySet,
        level: Option<usize>,
        policies: &[Arc<CompiledPolicy>],
        request: &Request<'_>,
    ) -> Self {
        let StatementAnalysis { matched, near_misses } =
            analyze_statements(policies, set.eval_context(request));
        Self {
            level,
            // Denies are sorted first.
            effect: match matched.first().map(|found| found.effect) {
                Some(StatementEffect::Deny) => Effect::ExplicitDeny,
                Some(StatementEffect::Allow) => Effect::Allow,
                None => Effect::ImplicitDeny,
            },
            policies: policies.iter().map(|policy| policy.source().clone()).collect(),
            statements: policies.iter().map(|policy| policy.len()).sum(),
            matched,
            near_misses,
        }
    }
}

/// Returns the checks in AWS's evaluation order, which is also the order in which denials are
/// reported.
pub(super) fn checks(set: &PolicySet, request: &Request<'_>) -> Vec<Check> {
    let outcomes = outcomes(set, request);
    let check = |(policy_type, outcome)| {
        let is_applicable = !matches!(
            outcome,
            CheckOutcome::NotRequired(Exemption::NotApplicable | Exemption::Absent)
        );
        let groups = set.groups(policy_type).filter(|_| is_applicable);
        let groups =
            groups.map(|(level, policies)| PolicyGroupResult::new(set, level, policies, request));
        Check { policy_type, outcome, groups: groups.collect() }
    };
    outcomes.into_iter().map(check).collect()
}

/// Counts the matching deny statements and the policy groups that lack a required allow. Both are
/// zero if the request is allowed.
pub(super) fn count_blockers(set: &PolicySet, request: &Request<'_>) -> (usize, usize) {
    let eval = set.eval_context(request);
    let count = |policies: &[Arc<CompiledPolicy>], effect: StatementEffect| {
        let statements = policies.iter().flat_map(|policy| policy.statements());
        statements.filter(|s| s.effect == effect && applies(s, eval)).count()
    };
    let (mut denying, mut missing_allows) = (0, 0);
    for (policy_type, outcome) in outcomes(set, request) {
        for (_, policies) in set.groups(policy_type) {
            if outcome == CheckOutcome::ExplicitDeny {
                denying += count(policies, StatementEffect::Deny);
            }
            if outcome == CheckOutcome::ImplicitDeny && count(policies, StatementEffect::Allow) == 0
            {
                missing_allows += 1;
            }
        }
    }
    (denying, missing_allows)
}

/// Returns the outcome of every policy type. A decision reports only the first that denies.
pub(super) fn outcomes(set: &PolicySet, request: &Request<'_>) -> [(PolicyType, CheckOutcome); 7] {
    let results = set.evaluate(request);
    let relation = results.relation(request);
    evaluation_order(results.resource_type).map(|policy_type| {
        let exemption = relation.exemption(policy_type, set.has(policy_type));
        let outcome = match results.get(policy_type) {
            Some(result) if result.deny.is_some() => CheckOutcome::ExplicitDeny,
            Some(result) if result.allow.is_some() => CheckOutcome::Allow,
            _ => exemption.map_or(CheckOutcome::ImplicitDeny, CheckOutcome::NotRequired),
        };
        (policy_type, outcome)
    })
}
