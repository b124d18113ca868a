//! Per-policy-type checks, as in AWS's access troubleshooter.

use std::sync::Arc;

use crate::{
    CompiledPolicy, Effect, PolicySet, PolicySource, PolicyType, PrincipalKind, Request,
    decide::Waived,
    document::StatementEffect,
    type_results::{TypeResult, TypeResults, rcps_apply, scps_apply},
};

use super::compare::{NearMiss, StatementAnalysis, StatementMatch, analyze_statements, applies};

/// The reason why a policy type does not need to allow the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Exemption {
    /// There is no policy of this type.
    Absent,
    /// The type does not apply to the caller. Organization policies do not affect service-linked
    /// roles, and SCPs do not affect callers without an account.
    NotApplicable,
    /// The root user needs no allow in its own account.
    Root,
    /// Services, identity providers and anonymous callers have no policies of their own.
    NoAccount,
    /// A same-account resource-based policy names the caller directly, which is sufficient.
    Named,
    /// Within one account, an allow in the caller's policies is sufficient.
    SameAccount,
    /// The role does not exist or the caller cannot read it, so its trust policy is not shown.
    /// Unlike the other variants, this policy does have to allow.
    Undisclosed,
    /// The resource belongs to another account, so its policy was not evaluated. It has to allow.
    OtherAccount,
}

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
    /// required, or does not apply to the caller.
    pub groups: Vec<PolicyGroupResult>,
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
    let outcomes = outcomes(set, &set.evaluate(request), request);
    let check = |(policy_type, outcome)| {
        let is_applicable = !matches!(
            outcome,
            CheckOutcome::NotRequired(Exemption::NotApplicable | Exemption::Absent)
        );
        let groups = policy_groups(set, policy_type).filter(|_| is_applicable);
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
    for (policy_type, outcome) in outcomes(set, &set.evaluate(request), request) {
        for (_, policies) in policy_groups(set, policy_type) {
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
fn outcomes(
    set: &PolicySet,
    results: &TypeResults<'_>,
    request: &Request<'_>,
) -> [(PolicyType, CheckOutcome); 7] {
    let kind = request.principal.kind;
    let resource_allow = results.resource.as_ref().filter(|result| result.allow.is_some());
    let waived = Waived::from_resource_result(resource_allow, request);
    let own = |result: Option<&TypeResult<'_>>, waived: bool| {
        let exemption = match kind {
            _ if kind.is_accountless() => Some(Exemption::NoAccount),
            PrincipalKind::Root => Some(Exemption::Root),
            _ => waived.then_some(Exemption::Named),
        };
        outcome(result, exemption)
    };
    let session = match (&results.session, kind) {
        // A federated user session has no permissions of its own without a session policy.
        (None, PrincipalKind::FederatedUser) if waived.session => {
            CheckOutcome::NotRequired(Exemption::Named)
        }
        (None, PrincipalKind::FederatedUser) => CheckOutcome::ImplicitDeny,
        (None, _) => CheckOutcome::NotRequired(Exemption::Absent),
        (result, PrincipalKind::Root) => {
            outcome(result.as_ref(), waived.session.then_some(Exemption::Named))
        }
        (result, _) => own(result.as_ref(), waived.session),
    };
    let resource = match &results.resource {
        None if results.requires_resource_allow(request) => CheckOutcome::ImplicitDeny,
        result => {
            let decides = results.requires_resource_allow(request);
            outcome(result.as_ref(), (!decides).then_some(Exemption::SameAccount))
        }
    };
    let organization = |levels: &[Vec<_>], result: &Option<TypeResult<'_>>, bound: bool| {
        if bound || levels.is_empty() {
            outcome(result.as_ref(), None)
        } else {
            CheckOutcome::NotRequired(Exemption::NotApplicable)
        }
    };
    [
        (
            PolicyType::ResourceControl,
            organization(&set.resource_control, &results.resource_control, rcps_apply(request)),
        ),
        (
            PolicyType::ServiceControl,
            organization(&set.service_control, &results.service_control, scps_apply(request)),
        ),
        (PolicyType::VpcEndpoint, outcome(results.endpoint.as_ref(), None)),
        (results.resource_type, resource),
        (PolicyType::Identity, own(Some(&results.identity), waived.identity)),
        (PolicyType::Boundary, own(results.boundary.as_ref(), waived.boundary)),
        (PolicyType::Session, session),
    ]
}

/// Returns one policy type's outcome. `exemption` is the reason it need not allow, if any.
fn outcome(result: Option<&TypeResult<'_>>, exemption: Option<Exemption>) -> CheckOutcome {
    match (result, exemption) {
        (Some(result), _) if result.deny.is_some() => CheckOutcome::ExplicitDeny,
        (Some(result), _) if result.allow.is_some() => CheckOutcome::Allow,
        (None, _) => CheckOutcome::NotRequired(Exemption::Absent),
        (Some(_), Some(exemption)) => CheckOutcome::NotRequired(exemption),
        (Some(_), None) => CheckOutcome::ImplicitDeny,
    }
}

/// Returns the policy groups of a type, with the organization level for SCPs and RCPs.
pub(super) fn policy_groups(
    set: &PolicySet,
    policy_type: PolicyType,
) -> impl Iterator<Item = (Option<usize>, &[Arc<CompiledPolicy>])> {
    let (levels, list): (&[Vec<_>], Option<&[_]>) = match policy_type {
        PolicyType::ServiceControl => (&set.service_control, None),
        PolicyType::ResourceControl => (&set.resource_control, None),
        PolicyType::Identity => (&[], Some(&set.identity)),
        PolicyType::Boundary => (&[], Some(set.boundary.as_slice())),
        PolicyType::Session => (&[], Some(set.session.as_deref().unwrap_or_default())),
        PolicyType::Resource | PolicyType::Trust => (&[], Some(set.resource.as_slice())),
        PolicyType::VpcEndpoint => (&[], Some(set.endpoint.as_slice())),
    };
    let levels = levels.iter().enumerate().map(|(level, list)| (Some(level), &**list));
    levels.chain(list.map(|list| (None, list)))
}
