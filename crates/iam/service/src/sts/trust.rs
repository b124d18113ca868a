//! Evaluates a role's trust policy for an IAM principal.
//!
//! `AssumeRole` and the decision API both use this module, so they cannot disagree.

use std::sync::Arc;

use tidegate_authn::SessionAttributes;
use tidegate_base::{AccountId, Arn};
use tidegate_model::{AccountState, EntityKind, record::Role, resource::trusts_service};
use tidegate_policy::{
    Action, Budget, CompiledPolicy, Context, Decision, Guardrails, PolicySet, PolicySource,
    Principal, Request, ResourceFacts, global_keys,
};

use crate::{
    Caller, Reason, ServiceError, View,
    authenticate::guardrails::{Memberships, role_guardrails},
    trusted::is_foreign_id,
};

/// The action that every `AssumeRole` request requires.
pub(crate) const ASSUME_ROLE: &str = "sts:AssumeRole";
const TAG_SESSION: &str = "sts:TagSession";
const SET_SOURCE_IDENTITY: &str = "sts:SetSourceIdentity";
/// The actions that `AssumeRole` evaluates against a trust policy.
pub(crate) const TRUST_ACTIONS: [&str; 3] = [ASSUME_ROLE, TAG_SESSION, SET_SOURCE_IDENTITY];

/// The work that one action on another account's role may take, in `AssumeRole` and in decisions.
///
/// A decision is charged all of it, because the actual cost would reveal the role. It is small
/// enough that a full batch with all of [`TRUST_ACTIONS`] fits into the batch's limit.
pub(crate) const CROSS_ACCOUNT_STEPS: u32 = 500_000;

/// Returns the actions that creating a session with `attributes` requires, in the order in which
/// they are checked. Inherited attributes count: each role in a chain must accept them.
pub(crate) fn required_actions(attributes: &SessionAttributes) -> Vec<&'static str> {
    let mut actions = vec![ASSUME_ROLE];
    actions.extend((!attributes.tags.is_empty()).then_some(TAG_SESSION));
    actions.extend((!attributes.source_identity.is_empty()).then_some(SET_SOURCE_IDENTITY));
    actions
}

/// Returns true if `decision` allows, and a trust policy is among the policies that do.
pub(crate) fn is_granted(decision: &Decision) -> bool {
    let mut sources = decision.statements.iter().map(|statement| statement.policy.source());
    decision.is_allowed() && sources.any(|source| matches!(source, PolicySource::Trust(_)))
}

/// Returns true if the role's trust policy allows `service` to assume it for the resource `source`.
/// The role's tags and the source's keys are added to `context`.
///
/// # Errors
///
/// `AccessDenied` if the trust policy allows it, but an RCP does not.
pub(crate) fn service_can_assume(
    view: &View,
    state: &AccountState,
    role: &Role,
    service: &str,
    source: &str,
    mut context: Context,
) -> Result<bool, ServiceError> {
    for (key, value) in super::role_facts(role, &mut context).tags {
        context.insert(&global_keys::tag_key(global_keys::RESOURCE_TAG, &key), &*value);
    }
    view.add_source_organization(state.id(), &mut context);
    let membership = view.membership(state.id());
    let guardrails = role_guardrails(membership.as_deref(), role);
    let trusts =
        |guardrails| trusts_service(state, role, service, source, context.clone(), &guardrails);
    let is_trusted = trusts(Guardrails { resource_control: &[], ..guardrails });
    if is_trusted && !guardrails.is_empty() && !trusts(guardrails) {
        let arn = state.arn(EntityKind::Role, &role.path, &role.name);
        let message = format!(
            "{service} is not authorized to perform: {ASSUME_ROLE} on resource: {arn} with an \
             explicit deny in a resource control policy"
        );
        return Err(ServiceError::denied(message));
    }
    Ok(is_trusted)
}

/// The role that a principal is trying to assume.
pub(crate) struct TargetRole<'a> {
    /// The role's account.
    pub(crate) state: &'a AccountState,
    pub(crate) role: &'a Role,
    arn: &'a str,
    trust: Arc<CompiledPolicy>,
}

impl<'a> TargetRole<'a> {
    /// Finds the role whose ARN is exactly `arn`, for a principal in `account`. Returns `None`,
    /// without a reason, if there is no role that the principal could assume.
    ///
    /// # Errors
    ///
    /// The principal's own account is unavailable at this node, or the role's is fenced.
    pub(crate) fn find(
        view: &'a View,
        account: AccountId,
        principal: &Principal,
        arn: &'a str,
    ) -> Result<Option<Self>, ServiceError> {
        let Some(owner) = Arn::parse(arn).ok().and_then(|arn| arn.account_id()) else {
            return Ok(None);
        };
        let state: &AccountState = match view.account(owner) {
            Ok(state) => state,
            Err(error) if owner == account || error.reason == Reason::AccountFenced => {
                return Err(error);
            }
            Err(_) => return Ok(None),
        };
        let find = || {
            let (EntityKind::Role, name) = state.find_entity_by_arn(arn)? else { return None };
            let role = &state.role(name)?.value;
            if owner != account && is_foreign_id(view, &role.trusted, account, &principal.entity_id)
            {
                return None;
            }
            Some(Self { state, role, arn, trust: state.trust(&role.name)? })
        };
        Ok(find())
    }

    /// Combines the role's trust policy and tags with a principal's policies and request context.
    /// The principal belongs to the account of `caller`.
    pub(crate) fn check(
        &self,
        view: &View,
        caller: &'a Caller,
        principal: &'a Principal,
        policies: &PolicySet,
        mut context: Context,
    ) -> TrustCheck<'a> {
        TrustCheck {
            policies: PolicySet { resource: Some(Arc::clone(&self.trust)), ..policies.clone() },
            memberships: Memberships::new(view, Some(caller), Some(self.state.id())),
            principal,
            role_arn: self.arn,
            role_account: self.state.id(),
            facts: super::role_facts(self.role, &mut context),
            context,
        }
    }
}

/// The inputs for evaluating one principal's attempt to assume one role.
pub(crate) struct TrustCheck<'a> {
    /// The principal's policies, with the trust policy as the resource policy.
    pub(crate) policies: PolicySet,
    pub(crate) memberships: Memberships<'a>,
    principal: &'a Principal,
    role_arn: &'a str,
    role_account: AccountId,
    facts: ResourceFacts,
    context: Context,
}

impl TrustCheck<'_> {
    /// Decides a [request](Self::request), with the principal's SCPs and the role's RCPs.
    pub(crate) fn authorize(&self, request: &Request<'_>) -> Decision {
        self.memberships.guardrails().authorize(&self.policies, request)
    }

    /// Returns the request to evaluate [`Self::policies`] against.
    pub(crate) fn request<'r>(&'r self, action: &'r Action, budget: Budget<'r>) -> Request<'r> {
        Request {
            resource_account: Some(self.role_account),
            resource_facts: Some(&self.facts),
            budget,
            ..Request::new(self.principal, action, self.role_arn, &self.context)
        }
    }
}
