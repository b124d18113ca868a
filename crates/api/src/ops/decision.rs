//! The gRPC decision service: converts between protobuf and [`crate::decide`].

mod filter;
mod order;
mod stream;

use std::sync::Arc;

use futures::StreamExt as _;
use tidegate_policy::{Decision, Effect, StatementRef, UnixMillis};
use tidegate_proto::{common::v1::Consistency as WireConsistency, decision::v1 as pb};
use tidegate_service::{AuthorizationResponse, Reason, ServiceError};

use super::wire::{self, MessageStream};
use crate::{
    context::Context,
    decide::{self, AuthorizationRequest, Decisions, ExplainedDecision, ExternalSubject},
    error::ApiError,
};

pub(crate) async fn authorize(
    cx: &Context,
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
    cx: &Context,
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
    cx: &Context,
    input: MessageStream<pb::AuthorizeStreamRequest>,
) -> Result<MessageStream<pb::AuthorizeStreamResponse>, ApiError> {
    Ok(stream::responses(Arc::clone(cx.api()?), cx.caller()?.clone(), input).boxed())
}

pub(crate) async fn explain(
    cx: &Context,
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
    cx: &Context,
    input: pb::PlanResourcesRequest,
) -> Result<pb::PlanResourcesResponse, ApiError> {
    let request = to_request(input.request.ok_or_else(missing_request)?);
    let (api, mut caller) = (cx.api()?, cx.caller()?.clone());
    let consistency = wire::consistency(&api.cluster, input.consistency.as_ref())?;
    let (plan, metadata) = api.plan(&mut caller, request, &consistency, cx.remaining()).await?;
    Ok(pb::PlanResourcesResponse {
        filter: Some(filter::to_wire_filter(plan)),
        consistency_metadata: Some(wire::to_wire_metadata(&api.cluster, metadata)),
    })
}

async fn decide_all(
    cx: &Context,
    requests: Vec<AuthorizationRequest>,
    consistency: Option<&WireConsistency>,
) -> Result<Decisions, ServiceError> {
    let (api, mut caller) = (cx.api()?, cx.caller()?.clone());
    let consistency = wire::consistency(&api.cluster, consistency)?;
    api.decide(&mut caller, requests, &consistency, cx.remaining()).await
}

fn missing_request() -> ServiceError {
    ServiceError::new(Reason::ValidationError, "the message contains no authorization request")
}

fn to_request(request: pb::AuthorizationRequest) -> AuthorizationRequest {
    AuthorizationRequest {
        principal: request.principal,
        action: request.action,
        resource: request.resource,
        context: request.context.into_iter().map(|entry| (entry.key, entry.values)).collect(),
        subject: request.subject.map(|subject| ExternalSubject {
            id: subject.id,
            attributes: subject.attributes.into_iter().collect(),
        }),
        web_identity_token: request.web_identity_token,
        resource_policy: request.resource_policy,
        resource_owner: request.resource_owner,
    }
}

fn to_requests(
    requests: impl IntoIterator<Item = pb::AuthorizationRequest>,
) -> Vec<AuthorizationRequest> {
    requests.into_iter().map(to_request).collect()
}

fn to_statement(statement: &StatementRef) -> pb::StatementRef {
    let narrow = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let (line, column) = statement.start();
    pb::StatementRef {
        policy: statement.policy.source().to_string(),
        index: narrow(statement.index),
        sid: statement.sid().unwrap_or_default().to_owned(),
        line: narrow(line),
        column: narrow(column),
    }
}

/// Converts the result of evaluating policies.
pub(super) fn policy_decision(decision: &Decision, message: Option<String>) -> pb::Decision {
    let effect = match decision.effect {
        Effect::Allow => pb::Effect::Allow,
        Effect::ImplicitDeny => pb::Effect::ImplicitDeny,
        Effect::ExplicitDeny => pb::Effect::ExplicitDeny,
    };
    pb::Decision {
        effect: effect.into(),
        statements: decision.statements.iter().map(to_statement).collect(),
        policy_type: decision.policy_type.map(|kind| kind.to_string()).unwrap_or_default(),
        message: message.unwrap_or_default(),
        error: None,
        quarantine: None,
    }
}

fn to_wire_decision(outcome: AuthorizationResponse) -> pb::Decision {
    let AuthorizationResponse { decision, is_unknown, message, quarantine, .. } = outcome;
    if is_unknown {
        return failed_decision(ServiceError::new(
            Reason::AccessDenied,
            message.unwrap_or_default(),
        ));
    }
    let quarantine = quarantine.map(|quarantine| pb::QuarantineInfo {
        quarantine_id: quarantine.id.clone(),
        reason: quarantine.reason.clone(),
        expire_date: Some(wire::timestamp(UnixMillis(quarantine.until))),
    });
    pb::Decision { quarantine, ..policy_decision(&decision, message) }
}

pub(super) fn to_wire_error(error: ServiceError) -> pb::DecisionError {
    let (reason, retryable) = (error.reason as i32, error.is_retryable());
    pb::DecisionError { reason, retryable, message: error.message }
}

/// Returns the decision on a request that could not be evaluated.
pub(super) fn failed_decision(error: ServiceError) -> pb::Decision {
    pb::Decision { error: Some(to_wire_error(error)), ..pb::Decision::default() }
}

/// Converts one result of a batch or stream, where an error does not affect the others.
fn to_wire_decision_or_error(result: Result<AuthorizationResponse, ServiceError>) -> pb::Decision {
    result.map_or_else(failed_decision, to_wire_decision)
}
