//! Authorization decisions.
//!
//! Each policy type is evaluated separately into [`TypeResults`]. [`combine`] then applies AWS's
//! policy evaluation logic to those results.

use std::sync::Arc;

use smallvec::SmallVec;

use crate::{
    CompiledPolicy, PolicySet, PolicyType, PrincipalKind, Request,
    document::line_and_column,
    injected_bugs::{Bug, bug},
    principal_element::PrincipalMatch,
    type_results::{AppliedStatement, TypeResult, TypeResults},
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

    /// Returns the one-based line and column at which the statement starts.
    pub fn start(&self) -> (usize, usize) {
        let found = self.policy.statements().get(self.index).map(|statement| {
            let start = || line_and_column(self.policy.text(), statement.span.start);
            *statement.start.get_or_init(start)
        });
        found.unwrap_or((1, 1))
    }

    /// Returns the one-based line and column of the statement's start and end.
    pub fn position(&self) -> ((usize, usize), (usize, usize)) {
        let span = self.policy.statements().get(self.index).map(|s| s.span).unwrap_or_default();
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
    pub statements: SmallVec<[StatementRef; MAX_POLICY_TYPES]>,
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
/// 1. An explicit deny in any policy denies the request.
/// 2. Every RCP level, every SCP level and the VPC endpoint policy must allow.
/// 3. The resource-based policy must allow for cross-account access, trust policies, resources
///    flagged as requiring it, and callers without an account.
/// 4. A caller without an account needs nothing else.
/// 5. Every other applicable type must allow, unless the resource-based policy waives it by naming
///    the caller. The root user needs no identity policy and has no permissions boundary.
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
    // An absent policy type imposes no restriction.
    let mut require =
        |policy_type, result: Option<&TypeResult<'a>>| match result.map(|result| result.allow) {
            None => Ok(()),
            Some(Some((_, found))) => {
                record(found);
                Ok(())
            }
            Some(None) => Err(policy_type),
        };
    require(PolicyType::ResourceControl, results.resource_control.as_ref())?;
    require(PolicyType::ServiceControl, results.service_control.as_ref())?;
    require(PolicyType::VpcEndpoint, results.endpoint.as_ref())?;
    let resource_allow = results.resource.as_ref().filter(|result| result.allow.is_some());
    if resource_allow.is_none() && results.requires_resource_allow(request) {
        return Err(results.resource_type);
    }
    require(results.resource_type, resource_allow)?;
    let kind = request.principal.kind;
    if kind.is_accountless() {
        return Ok(());
    }
    let waived = Waived::from_resource_result(resource_allow, request);
    let root = kind == PrincipalKind::Root;
    if !root && !waived.identity {
        require(PolicyType::Identity, Some(&results.identity))?;
    }
    if !root && !waived.boundary {
        require(PolicyType::Boundary, results.boundary.as_ref())?;
    }
    if waived.session {
        return Ok(());
    }
    // A federated user session without a session policy has no permissions of its own.
    if results.session.is_none()
        && kind == PrincipalKind::FederatedUser
        && !bug(Bug::FederatedSessionNeedsNoPolicy)
    {
        return Err(PolicyType::Session);
    }
    require(PolicyType::Session, results.session.as_ref())
}

/// The policy types that need not allow when a same-account resource-based policy does. This
/// depends on which principal it names (AWS, "Evaluating identity-based and resource-based policies
/// with permissions boundaries").
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waived {
    /// Identity policies need not allow.
    pub identity: bool,
    /// The permissions boundary need not allow.
    pub boundary: bool,
    /// Session policies need not allow.
    pub session: bool,
}

impl Waived {
    pub(crate) fn from_resource_result(
        resource_allow: Option<&TypeResult<'_>>,
        request: &Request<'_>,
    ) -> Self {
        match resource_allow.and_then(|result| result.allow) {
            Some((named, _))
                if !request.is_cross_account() || bug(Bug::NamingWaivesAcrossAccounts) =>
            {
                Self::for_match(named, request.principal.kind)
            }
            _ => Self::NOTHING,
        }
    }

    const NOTHING: Self = Self { identity: false, boundary: false, session: false };
    const IDENTITY: Self = Self { identity: true, boundary: false, session: false };
    const EVERYTHING: Self = Self { identity: true, boundary: true, session: true };

    /// Returns the policy types waived when a resource policy names the principal this way.
    pub fn for_match(named: PrincipalMatch, kind: PrincipalKind) -> Self {
        match (named, kind) {
            (PrincipalMatch::Account, _) => Self::NOTHING,
            (PrincipalMatch::Anyone, _) if bug(Bug::StarWaivesOnlyIdentity) => Self::IDENTITY,
            (PrincipalMatch::Identity, _) if bug(Bug::RoleArnWaivesBoundary) => Self::EVERYTHING,
            (PrincipalMatch::Identity, PrincipalKind::User)
            | (PrincipalMatch::Session | PrincipalMatch::Anyone, _) => Self::EVERYTHING,
            // The session's role, or the user that created the federated session.
            (PrincipalMatch::Identity, _) => Self::IDENTITY,
        }
    }
}

#[cfg(test)]
mod tests;
