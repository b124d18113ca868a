//! Decisions on the calls that an AWS service makes for a resource, as itself or as a role.

use std::sync::Arc;

use tidegate_base::{AccountId, ArnRef, UnixMillis};
use tidegate_model::{AccountState, CallerRef, EntityKind, ResolvedCaller};
use tidegate_policy::{
    Budget, Context, Decision, Effect, PolicySet, Principal, UnknownKeys, global_keys,
};

use super::{
    AuthorizationRequest, GatewayDecision, decide_for_gateway, default_context_keys,
    evaluate::implicit_deny,
};
use crate::{
    Caller, ServiceError, View,
    quarantine_status::check_not_quarantined,
    sts::trust::{ASSUME_ROLE, CROSS_ACCOUNT_STEPS, service_can_assume},
};

/// A service that acts for a resource, such as S3 for a bucket or Lambda for a function.
#[derive(Clone, Debug)]
pub struct Actor {
    /// The service principal, such as `s3.amazonaws.com`.
    pub service: String,
    /// The resource's ARN. If it is empty, the request has no `aws:Source*` keys.
    pub source_arn: String,
    /// The resource's account.
    pub account: AccountId,
    /// The ARN of a role of that account which the service assumes. Empty if it acts as itself.
    pub role: String,
    /// The name of the role's session.
    pub session_name: String,
}

impl Actor {
    /// Decides a permission as [`decide_for_gateway`] does for a signer. If the service cannot
    /// assume its role, everything is denied. `sts:AssumeRole` on that role tests nothing else.
    ///
    /// # Errors
    /// Those of [`decide_for_gateway`], or the account is not available on this node.
    pub fn decide(
        &self,
        view: &View,
        mut request: AuthorizationRequest<'_>,
        unknown_keys: &Arc<UnknownKeys>,
        now: UnixMillis,
        budget: Budget<'_>,
    ) -> Result<GatewayDecision, ServiceError> {
        let state = view.account(self.account)?;
        let outcome = |effect, message| GatewayDecision {
            decision: Decision { effect, ..implicit_deny(None) },
            message,
            owner: None,
            missing_keys: Vec::new(),
        };
        let (resolved, membership) = if self.role.is_empty() {
            self.add_source_keys(view, &mut request.context);
            let principal = Principal::service(&self.service);
            (Arc::new(ResolvedCaller::new(principal, PolicySet::default())), None)
        } else {
            // The trust policy is evaluated without a budget.
            budget.spend(CROSS_ACCOUNT_STEPS as usize);
            budget.check()?;
            match self.assume_role(view, state, now) {
                Err(message) => return Ok(outcome(Effect::ImplicitDeny, Some(message))),
                Ok(_) if request.action == ASSUME_ROLE && request.resource == self.role => {
                    return Ok(outcome(Effect::Allow, None));
                }
                Ok(session) => (session, view.membership(self.account)),
            }
        };
        resolved.charge_compilation(budget);
        request.context.insert(global_keys::SECURE_TRANSPORT, true);
        if let Some(ArnRef { region, .. }) = ArnRef::parse(request.resource)
            && !region.is_empty()
        {
            request.context.insert(global_keys::REQUESTED_REGION, region);
        }
        let caller = Caller {
            reference: CallerRef::default(),
            account: self.account,
            group: view.group_of(self.account)?,
            state: Arc::clone(state),
            resolved,
            context: Context::default(),
            membership,
            checks: None,
            bearer: None,
        };
        decide_for_gateway(view, Some(&caller), request, unknown_keys, None, now, budget)
    }

    fn add_source_keys(&self, view: &View, context: &mut Context) {
        if self.source_arn.is_empty() {
            return;
        }
        context.insert(global_keys::SOURCE_ARN, self.source_arn.as_str());
        context.insert(global_keys::SOURCE_ACCOUNT, self.account.as_str());
        view.add_source_organization(self.account, context);
    }

    /// Returns the role's session, or the reason why the service gets none.
    fn assume_role(
        &self,
        view: &View,
        state: &AccountState,
        now: UnixMillis,
    ) -> Result<Arc<ResolvedCaller>, String> {
        let Self { service, source_arn, account, role: arn, session_name } = self;
        let missing = || format!("The role {arn} does not exist in the account {account}");
        let found = state.find_entity_by_arn(arn).filter(|(kind, _)| *kind == EntityKind::Role);
        let role = &found.and_then(|(_, name)| state.role(name)).ok_or_else(missing)?.value;
        let context = default_context_keys(now)
            .with(global_keys::SECURE_TRANSPORT, true)
            .with("sts:RoleSessionName", session_name.as_str());
        if !service_can_assume(view, state, role, service, source_arn, context)
            .map_err(|error| error.message)?
        {
            return Err(format!(
                "The trust policy of {arn} does not allow {service} to perform {ASSUME_ROLE}"
            ));
        }
        check_not_quarantined(view, state, &role.id, now)
            .map_err(|_| format!("The role {arn} is quarantined"))?;
        state.resolve_role_session(&role.id, session_name).ok_or_else(missing)
    }
}
