//! Recovery of Raft groups that have lost their quorum, by an operator who has an access key or the
//! recovery key.

use std::sync::Arc;

use prost::Message as _;
use serde_json::json;
use tidegate_audit::Identity;
use tidegate_authn::{RECOVERY_REQUEST_PURPOSE, verify_signature};
use tidegate_controllers::recovery::{
    coordinator::{self, RecoveryRequest},
    signed_plan::SignedPlan,
};
use tidegate_model::{CallerRef, command::caller_kind};
use tidegate_proto::membership::v1 as pb;
use tidegate_service::{Reason, ServiceError};

use crate::{context::ClusterContext, error::ApiError};

pub(crate) async fn recover_cluster(
    cx: &ClusterContext,
    request: pb::RecoverClusterRequest,
) -> Result<pb::RecoverClusterResponse, ApiError> {
    // There is no quorum that could confirm the caller, so the local view has to suffice.
    cx.authorize_operator("tidegate:RecoverCluster", "*")?;
    recover(cx, cx.caller()?.reference.clone(), request).await
}

/// The recovery key authenticates the request, because no access key may be usable any more.
pub(crate) async fn recover_cluster_with_key(
    cx: &ClusterContext,
    request: pb::RecoverClusterWithKeyRequest,
) -> Result<pb::RecoverClusterWithKeyResponse, ApiError> {
    let api = cx.api()?;
    let rejected = |reason: &str| {
        let message = format!("{} rejected the recovery: {reason}", cx.node());
        ServiceError::new(Reason::AccessDenied, message)
    };
    let key = api.cluster.recovery_key().ok_or_else(|| rejected("it has no `recovery_key`"))?;
    let signed = request.clone();
    let verify = move || {
        let parts = [&signed.challenge[..], &signed.request[..]];
        verify_signature(&key, RECOVERY_REQUEST_PURPOSE, &parts, &signed.signature)
    };
    let is_signed = api.limits.parsers.run(cx.head().source.address, verify).await;
    if !is_signed.ok_or_else(ApiError::throttled)? {
        return Err(rejected("the request is not signed by the configured recovery key").into());
    }
    if let Err(challenge) = api.recovery_challenge.redeem(&request.challenge, cx.random()) {
        let challenge = challenge.to_vec().into();
        return Ok(pb::RecoverClusterWithKeyResponse { recovery: None, challenge });
    }
    // A flood of other events must not be able to block a recovery.
    cx.audit().exempt_from_limits();
    let identity = Identity {
        kind: "RecoveryKey".to_owned(),
        principal_id: hex::encode(key),
        name: "recovery-key".to_owned(),
        ..Identity::default()
    };
    cx.audit().identify_as(api.audit_log.operator(), identity)?;
    let request = pb::RecoverClusterRequest::decode(request.request)
        .map_err(|error| ApiError::invalid(format!("invalid recovery request: {error}")))?;
    cx.audit().request(|_| {
        let members = [
            ("voters", json!(request.voters)),
            ("execute", json!(request.execute)),
            ("withoutSealingKey", json!(request.without_sealing_key)),
        ];
        members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    });
    let caller = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    let recovery = Some(recover(cx, caller, request).await?);
    Ok(pb::RecoverClusterWithKeyResponse { recovery, ..Default::default() })
}

/// Plans or executes a recovery. Its steps have their own timeouts, not the request's deadline.
async fn recover(
    cx: &ClusterContext,
    caller: CallerRef,
    request: pb::RecoverClusterRequest,
) -> Result<pb::RecoverClusterResponse, ApiError> {
    let api = cx.api()?;
    let recovery = RecoveryRequest {
        voters: request.voters,
        caller,
        request_id: cx.next_idempotency_key()?,
        signed: SignedPlan { plan: request.plan, signature: request.plan_signature },
        without_sealing_key: request.without_sealing_key,
    };
    if request.execute {
        cx.run_to_completion();
    }
    let recovered = Box::pin(coordinator::recover(
        Arc::clone(&api.cluster),
        Arc::clone(&api.controllers.recovery_lock),
        recovery,
        request.execute,
    ));
    Ok(recovered.await?)
}
