//! Decisions for the clients of Envoy and of the Kubernetes API server.
//!
//! Neither can sign requests. Each passes on its client's credentials, and the client is then the
//! caller of [`Api::decide`](crate::Api::decide).

pub mod envoy;
pub mod kubernetes;

use tidegate_service::{AuthorizationResponse, Caller, ServiceError};

use crate::{
    consistency::{Consistency, ConsistencyMetadata},
    context::ClusterContext,
    decide::{AuthorizationRequest, Decisions},
    error::ApiError,
    pipeline::count_error,
};

/// Decides `request` for an authenticated client, within the limits of the client's tenant.
async fn decide(
    cx: &ClusterContext,
    client: &mut Caller,
    request: AuthorizationRequest,
    consistency: &Consistency,
) -> Result<(AuthorizationResponse, ConsistencyMetadata), ApiError> {
    let (api, tenancy) = (cx.api()?, cx.tenancy(client.account));
    cx.hold(api.limits.signed_clients.try_acquire(tenancy).ok_or_else(ApiError::throttled)?);
    api.charge_to(&cx.head().source, client);
    let Decisions { mut results, metadata } =
        api.decide(client, vec![request], consistency, cx.remaining()).await?;
    let outcome = results.pop().ok_or_else(|| ApiError::internal("a decision has no result"))??;
    Ok((outcome, metadata))
}

/// Counts an error that the pipeline does not see, because the protocol reports it as a result.
fn count_rejection(cx: &ClusterContext, error: &ApiError) -> Result<(), ServiceError> {
    count_error(cx.api()?, error);
    Ok(())
}

/// Adds a failed authentication to the audit log's aggregated failures.
fn count_failure(cx: &ClusterContext, access_key: &str, error: &ApiError) {
    if let Ok(api) = cx.api() {
        let address = cx.head().source.address.to_string();
        let access_key = tidegate_audit::truncate_text(access_key);
        api.audit_log.count_failure(&address, &access_key, error.aws().code);
    }
}
