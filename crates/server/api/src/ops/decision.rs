//! The gRPC decision service: converts between protobuf and [`crate::decide`].

mod filter;
mod stream;

use std::sync::Arc;

use futures::StreamExt as _;
use tidegate_decision_protocol::{
    missing_request, to_request, to_requests, to_wire_decision, to_wire_decision_or_error,
};
use tidegate_proto::{common::v1::Consistency as WireConsistency, decision::v1 as pb};
use tidegate_service::ServiceError;

use super::wire::{self, MessageStream};
use crate::{
    context::ClusterContext,
    decide::{self, AuthorizationRequest, Decisions, ExplainedDecision},
    error::ApiError,
};

pub(crate) async fn authorize(
    cx: &ClusterContext,
    input: pb::AuthorizeRequest,
) -> Result<pb::AuthorizeResponse, ApiError> {
    let Decisions { mut results, metadata } =
        decide_all(cx, to_requests(input.request), input.consistency.as_ref()).await?;
    let decision = to_wire_decision(results.pop().ok_or_else(missing_request)??);
    let consistency_metadata = wire::to_wire_metadata(cx.cluster()?, metadata);
    Ok(pb::AuthorizeResponse {
        decision: Some(decision),
        consistency_metadata: Some(consistency_metadata),
    })
}

pub(crate) async fn batch_authorize(
    cx: &ClusterContext,
    input: pb::BatchAuthorizeRequest,
) -> Result<pb::BatchAuthorizeResponse, ApiError> {
    let Decisions { results, metadata } =
        decide_all(cx, to_requests(input.requests), input.consistency.as_ref()).await?;
    Ok(pb::BatchAuthorizeResponse {
        decisions: results.into_iter().map(to_wire_decision_or_error).collect(),
        consistency_metadata: Some(wire::to_wire_metadata(cx.cluster()?, metadata)),
    })
}

pub(crate) async fn authorize_stream(
    cx: &ClusterContext,
    input: MessageStream<pb::AuthorizeStreamRequest>,
) -> Result<MessageStream<pb::AuthorizeStreamResponse>, ApiError> {
    let (api, caller) = (Arc::clone(cx.api()?), cx.caller()?.clone());
    Ok(stream::responses(api, caller, cx.token_positions(), input).boxed())
}

pub(crate) async fn explain(
    cx: &ClusterContext,
    input: pb::ExplainRequest,
) -> Result<pb::ExplainResponse, ApiError> {
    let request = to_request(input.request.ok_or_else(missing_request)?);
    let ExplainedDecision { outcome, explanation, .. } = decide::explain(cx, &request).await?;
    let cause = if outcome.quarantine.is_some() { "the quarantine" } else { "this rejection" };
    let text = match outcome.message.as_ref().filter(|_| outcome.is_vetoed) {
        Some(veto) => format!("{veto}\n\nWithout {cause}:\n\n{explanation}"),
        None => explanation.to_string(),
    };
    Ok(pb::ExplainResponse {
        decision: Some(to_wire_decision(outcome)),
        text,
        missing_keys: explanation.missing_keys,
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn plan_resources(
    cx: &ClusterContext,
    input: pb::PlanResourcesRequest,
) -> Result<pb::PlanResourcesResponse, ApiError> {
    let request = to_request(input.request.ok_or_else(missing_request)?);
    let (api, mut caller) = (cx.api()?, cx.caller()?.clone());
    let consistency = wire::consistency(&api.cluster, input.consistency.as_ref())?;
    let (plan, metadata) =
        api.plan(&mut caller, request, input.absent_keys, &consistency, cx.remaining()).await?;
    Ok(pb::PlanResourcesResponse {
        filter: Some(filter::to_wire_filter(plan)),
        consistency_metadata: Some(wire::to_wire_metadata(&api.cluster, metadata)),
    })
}

async fn decide_all(
    cx: &ClusterContext,
    requests: Vec<AuthorizationRequest>,
    consistency: Option<&WireConsistency>,
) -> Result<Decisions, ServiceError> {
    // The box keeps this future small.
    let (api, mut caller) = (cx.api()?, Box::new(cx.caller()?.clone()));
    let consistency = cx.consistency_with_tokens(wire::consistency(&api.cluster, consistency)?);
    api.decide(&mut caller, requests, &consistency, cx.remaining()).await
}
