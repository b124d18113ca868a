//! The rules and conversions that the agent applies around the follower, for every protocol.

use http::HeaderMap;
use tidegate_client::CallError;
use tidegate_decision_protocol::failed_decision;
use tidegate_follower::Follower;
use tidegate_proto::{
    common::v1::Consistency,
    decision::v1::{AuthorizationRequest, BatchAuthorizeRequest, BatchAuthorizeResponse},
};
use tidegate_service::{Reason, ServiceError};
use tonic::Code;

/// The size of a request, as on a node with default settings.
pub(crate) const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// Consistency tokens in a request's headers.
pub(crate) const TOKENS_MAX: usize = 32;
/// The keys of `ErrorInfo.metadata` that `common.proto` defines.
const DETAIL_KEYS: [&str; 8] =
    ["base", "group", "node", "origin", "position", "quarantine", "required", "until"];

/// Returns the consistency tokens in a request's headers.
pub(crate) fn header_tokens(headers: &HeaderMap) -> Result<Vec<String>, ServiceError> {
    let values = ["x-tidegate-token", "x-tidegate-at-least"].map(|name| headers.get_all(name));
    let tokens = values.iter().flatten().flat_map(|value| value.as_bytes().split(|b| *b == b','));
    let tokens: Vec<String> = tokens
        .take(TOKENS_MAX + 1)
        .map(|token| String::from_utf8_lossy(token.trim_ascii()).into_owned())
        .collect();
    let message = if tokens.len() > TOKENS_MAX {
        format!("the request has more than {TOKENS_MAX} consistency tokens")
    } else if tokens.iter().any(|token| token.is_empty() || !token.is_ascii()) {
        "a consistency token is malformed".to_owned()
    } else {
        return Ok(tokens);
    };
    Err(ServiceError::new(Reason::InvalidToken, message))
}

/// Rejects a request without a principal, even with `as_caller`. The application has no identity
/// here, so it would get the agent's permissions.
pub(crate) fn check_principal(request: &AuthorizationRequest) -> Result<(), ServiceError> {
    if request.principal.is_empty() {
        let message = "a request to an agent must name its principal: pass a user's or role's ARN";
        return Err(ServiceError::new(Reason::ValidationError, message));
    }
    Ok(())
}

/// Decides a batch on state that covers `tokens`. An invalid item keeps its error and position.
pub(crate) async fn decide_batch(
    follower: &Follower,
    tokens: &[String],
    items: impl IntoIterator<Item = Result<AuthorizationRequest, ServiceError>>,
    consistency: Option<Consistency>,
) -> Result<BatchAuthorizeResponse, ServiceError> {
    let (mut requests, mut errors) = (Vec::new(), Vec::new());
    for (index, item) in items.into_iter().enumerate() {
        match item.and_then(|request| check_principal(&request).map(|()| request)) {
            Ok(request) => requests.push(request),
            Err(error) => errors.push((index, error)),
        }
    }
    let batch = BatchAuthorizeRequest { requests, consistency };
    let mut response = follower.batch_authorize_after(tokens, &batch).await.map_err(from_call)?;
    if response.decisions.len() != batch.requests.len() {
        let message = "a node returned the wrong number of decisions";
        return Err(ServiceError::new(Reason::Internal, message));
    }
    for (index, error) in errors {
        response.decisions.insert(index, failed_decision(error));
    }
    Ok(response)
}

/// Converts an error of the follower or a node. If no node answered, the agent is not ready.
#[expect(clippy::needless_pass_by_value, reason = "it is the argument of `map_err`")]
pub(crate) fn from_call(error: CallError) -> ServiceError {
    let CallError::Rpc { status, details, retryable, .. } = &error else {
        return ServiceError::new(Reason::Internal, error.to_string());
    };
    let mut converted = match Reason::from_number(error.kind().into()) {
        Some(reason) => ServiceError::new(reason, status.message()),
        None if *retryable => {
            let message = format!("the request needs a node, but none answered: {error}");
            ServiceError::new(Reason::NotReady, message)
        }
        None if status.code() == Code::OutOfRange => {
            ServiceError::new(Reason::TooLarge, status.message())
        }
        None => ServiceError::new(Reason::Internal, error.to_string()),
    };
    converted.may_be_stale = *retryable;
    let known = DETAIL_KEYS.into_iter().filter_map(|key| Some((key, details.get(key)?.clone())));
    converted.details.extend(known);
    converted
}
