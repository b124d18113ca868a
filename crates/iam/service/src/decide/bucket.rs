//! A caller's permission on a bucket, for requests that reach a node without a gateway.

use std::sync::Arc;

use tidegate_base::UnixMillis;
use tidegate_policy::{Budget, Context, UnknownKeys};

use super::{AuthorizationRequest, GatewayDecision, decide_for_gateway};
use crate::{Caller, ServiceError, View, authenticate::ENFORCEMENT_STEPS};

/// Decides whether a filtered list shows a bucket to `caller`.
///
/// A caller chooses its session policies, so they are evaluated only on the buckets that the other
/// policies allow. Otherwise, a costly statement would reveal whether it matches a hidden name.
///
/// # Errors
/// As for [`decide_for_gateway`].
pub fn decide_visibility(
    view: &View,
    caller: &Caller,
    request: AuthorizationRequest<'_>,
    unknown_keys: &Arc<UnknownKeys>,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<GatewayDecision, ServiceError> {
    if let Some(resolved) = caller.resolved.with_unrestricted_session() {
        let (caller, request) =
            (Caller { resolved: Arc::new(resolved), ..caller.clone() }, request.clone());
        let outcome =
            decide_for_gateway(view, Some(&caller), request, unknown_keys, None, now, budget)?;
        if !outcome.decision.is_allowed() {
            return Ok(outcome);
        }
    }
    decide_for_gateway(view, Some(caller), request, unknown_keys, None, now, budget)
}

/// An S3 action, with what is known about its condition keys.
#[derive(Debug)]
pub struct BucketAction {
    /// The action, such as `s3:ListBucket`.
    pub action: &'static str,
    /// The condition keys that have values.
    pub context: Context,
    /// The condition keys that only a gateway can determine.
    pub unknown_keys: Arc<UnknownKeys>,
}

impl BucketAction {
    /// Decides the action on `resource` as for a gateway, and records nothing. `s3:ListBucket` is
    /// decided as for a [filtered list](decide_visibility).
    ///
    /// # Errors
    /// As for [`decide_for_gateway`].
    pub fn decide(
        &self,
        view: &View,
        caller: &Caller,
        resource: &str,
        now: UnixMillis,
        budget: Budget<'_>,
    ) -> Result<GatewayDecision, ServiceError> {
        let (action, context) = (self.action, self.context.clone());
        let request = AuthorizationRequest { action, resource, context, ..Default::default() };
        if action == "s3:ListBucket" {
            return decide_visibility(view, caller, request, &self.unknown_keys, now, budget);
        }
        decide_for_gateway(view, Some(caller), request, &self.unknown_keys, None, now, budget)
    }

    /// Enforces the action on `resource`, and adds the check to the request's audit record.
    ///
    /// # Errors
    /// `AccessDenied`, and the errors of [`decide_for_gateway`].
    pub fn check(
        &self,
        view: &View,
        caller: &Caller,
        resource: &str,
        now: UnixMillis,
    ) -> Result<(), ServiceError> {
        let GatewayDecision { decision, message, .. } = caller
            .metered(ENFORCEMENT_STEPS, |budget| {
                self.decide(view, caller, resource, now, budget)
            })?;
        if let Some(checks) = &caller.checks {
            checks.record(self.action, resource, &decision);
        }
        if decision.is_allowed() {
            return Ok(());
        }
        Err(ServiceError::denied(message.unwrap_or_default()))
    }
}
