//! AWS's rule for combining policy types ("Policy evaluation logic").
//!
//! A request is allowed if no applicable policy denies it, and every policy type either allows it
//! or is exempt. [`Relation::exemption`] is the only definition of which types are exempt. It does
//! not depend on what the policies say, so it serves every kind of truth value: decisions and
//! explanations apply it to booleans, and `logic::requirements` applies it to symbolic conditions.

use std::sync::Arc;

use crate::{
    CompiledPolicy, PolicySource, PolicyType, PrincipalKind, Request,
    injected_bugs::{Bug, bug},
    principal_element::PrincipalMatch,
};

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

/// Returns the policy types in the order in which AWS evaluates them and reports denials.
pub(crate) fn evaluation_order(resource_type: PolicyType) -> [PolicyType; 7] {
    use PolicyType::{Boundary, Identity, ResourceControl, ServiceControl, Session, VpcEndpoint};
    [ResourceControl, ServiceControl, VpcEndpoint, resource_type, Identity, Boundary, Session]
}

/// Returns the policy type of a resource-based policy.
pub(crate) fn resource_type(resource: Option<&Arc<CompiledPolicy>>) -> PolicyType {
    match resource.map(|policy| policy.source()) {
        Some(PolicySource::Trust(_)) => PolicyType::Trust,
        _ => PolicyType::Resource,
    }
}

/// Returns `false` if policies of this type can neither allow nor deny the caller's requests.
#[inline]
pub(crate) fn applies_to_caller(policy_type: PolicyType, request: &Request<'_>) -> bool {
    let kind = request.principal.kind;
    let is_linked = request.principal.service_linked && !bug(Bug::ServiceLinkedRolesAreBound);
    match (policy_type, kind) {
        (PolicyType::ServiceControl, PrincipalKind::Root)
            if bug(Bug::RootEscapesServiceControl) =>
        {
            false
        }
        (PolicyType::ResourceControl, PrincipalKind::Service)
            if bug(Bug::ServicesEscapeResourceControl) =>
        {
            false
        }
        (PolicyType::ServiceControl, _) => !is_linked && !kind.is_accountless(),
        (PolicyType::ResourceControl, _) => !is_linked,
        _ => true,
    }
}

/// The relation between the caller and the resource: everything that the rule depends on, besides
/// the results of the policies.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Relation<'a> {
    pub(crate) request: &'a Request<'a>,
    /// How an allow in the resource-based policy names the caller, if one applies.
    pub(crate) named: Option<PrincipalMatch>,
}

impl Relation<'_> {
    /// Returns why `policy_type` need not allow the request, or `None` if it must. `is_present`
    /// says whether the set has that type. An exempt type can still deny, if it
    /// [applies](applies_to_caller).
    ///
    /// 1. RCPs, SCPs and the VPC endpoint policy must allow.
    /// 2. The resource-based policy must allow for cross-account access, trust policies, resources
    ///    flagged as requiring it, and callers without an account.
    /// 3. A caller without an account needs nothing else.
    /// 4. Every other type must allow, unless the resource-based policy waives it by naming the
    ///    caller. The root user needs no identity policy and has no permissions boundary.
    #[inline]
    pub(crate) fn exemption(self, policy_type: PolicyType, is_present: bool) -> Option<Exemption> {
        use PolicyType::{
            Boundary, Identity, Resource, ResourceControl, ServiceControl, Session, Trust,
            VpcEndpoint,
        };
        let kind = self.request.principal.kind;
        // A federated user session without a session policy has no permissions of its own.
        let needs_session_policy =
            kind == PrincipalKind::FederatedUser && !bug(Bug::FederatedSessionNeedsNoPolicy);
        match policy_type {
            Resource | Trust if self.resource_must_allow(policy_type) => None,
            _ if !(is_present || policy_type == Session && needs_session_policy) => {
                Some(Exemption::Absent)
            }
            ResourceControl | ServiceControl | VpcEndpoint => {
                (!applies_to_caller(policy_type, self.request)).then_some(Exemption::NotApplicable)
            }
            Resource | Trust => Some(Exemption::SameAccount),
            _ if kind.is_accountless() => Some(Exemption::NoAccount),
            Identity | Boundary if kind == PrincipalKind::Root => Some(Exemption::Root),
            Identity | Boundary | Session => self.waives(policy_type).then_some(Exemption::Named),
        }
    }

    fn resource_must_allow(self, resource_type: PolicyType) -> bool {
        let request = self.request;
        resource_type == PolicyType::Trust && !bug(Bug::TrustPolicyNeedNotAllow)
            || request.resource_facts.is_some_and(|facts| facts.policy_must_allow)
            || request.is_cross_account()
            || request.principal.kind.is_accountless()
    }

    /// Returns `true` if the resource-based policy's allow replaces one of the caller's own policy
    /// types. This depends on which principal it names (AWS, "Evaluating identity-based and
    /// resource-based policies with permissions boundaries"). A more direct match never waives
    /// less, so a decision needs only the most direct one.
    fn waives(self, policy_type: PolicyType) -> bool {
        let Some(named) = self.named else { return false };
        if self.request.is_cross_account() && !bug(Bug::NamingWaivesAcrossAccounts) {
            return false;
        }
        let is_identity = policy_type == PolicyType::Identity;
        match (named, self.request.principal.kind) {
            (PrincipalMatch::Account, _) => false,
            (PrincipalMatch::Anyone, _) if bug(Bug::StarWaivesOnlyIdentity) => is_identity,
            (PrincipalMatch::Identity, _) if bug(Bug::RoleArnWaivesBoundary) => true,
            (PrincipalMatch::Identity, PrincipalKind::User)
            | (PrincipalMatch::Session | PrincipalMatch::Anyone, _) => true,
            // The session's role, or the user that created the federated session.
            (PrincipalMatch::Identity, _) => is_identity,
        }
    }
}
