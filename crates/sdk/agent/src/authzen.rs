//! The `AuthZEN` endpoints. `tidegate_authzen` has the mapping.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode, request::Parts};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use serde_json::Value;
use tidegate_authzen::{
    Account, CONTENT_TYPE, Endpoint, Evaluation, Metadata, Outcome, Principal, Request, Route,
    Statement, check_content_type, discovery_document, encode_response, error_header, http_status,
};
use tidegate_decision_protocol::{duration, parse_duration};
use tidegate_follower::Follower;
use tidegate_net::http_server::RequestBody;
use tidegate_policy::Effect;
use tidegate_proto::{
    common::v1::{Consistency, ConsistencyMetadata, consistency::Mode},
    decision::v1 as pb,
};
use tidegate_service::{Reason, ServiceError};

use crate::{
    access::authority,
    decisions::{MESSAGE_BYTES_MAX, decide_batch, from_call, header_tokens},
    response::{Response, full, set_header},
};

const BODY_TIMEOUT: Duration = Duration::from_secs(30);

fn invalid(message: impl Into<String>) -> ServiceError {
    ServiceError::new(Reason::ValidationError, message)
}

fn header<'a>(parts: &'a Parts, name: &str) -> Option<&'a str> {
    // A value that is not text is invalid, not absent.
    parts.headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Encodes an error as the specification requires: a status, and the message as a JSON string.
pub(crate) fn encode_error(error: &ServiceError) -> Response {
    let code = http_status(error);
    let status = StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = full(status, CONTENT_TYPE, Value::from(error.to_string()).to_string());
    set_header(&mut response, "x-tidegate-error", error.reason.row().0);
    if let Some((name, value)) = error_header(code) {
        set_header(&mut response, name, value);
    }
    response
}

/// Returns the metadata of a base URL, if that is what the request asks for.
pub(crate) fn discover(parts: &Parts) -> Option<Response> {
    let route = (parts.method == Method::GET).then(|| Route::parse(parts.uri.path()).ok())??;
    let host = authority(parts).filter(|_| route.endpoint == Endpoint::Discovery)?;
    let document = discovery_document(&format!("http://{host}{}", route.base));
    Some(full(StatusCode::OK, CONTENT_TYPE, document.to_string()))
}

/// Responds to an authenticated request for one or more evaluations.
pub(crate) async fn evaluate(
    follower: &Follower,
    parts: &Parts,
    body: RequestBody,
) -> Result<Response, ServiceError> {
    let route = Route::parse(parts.uri.path())?;
    let is_discovery = route.endpoint == Endpoint::Discovery;
    if is_discovery || parts.method != Method::POST {
        let allowed = if is_discovery { "GET" } else { "POST" };
        let mut response = encode_error(&invalid(format!("the method must be {allowed}")));
        *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
        set_header(&mut response, "allow", allowed);
        return Ok(response);
    }
    let body = read_body(body).await?;
    check_content_type(header(parts, "content-type"))?;
    let (tokens, consistency) = (header_tokens(&parts.headers)?, consistency(parts, &route)?);
    let account = || {
        let message = "the agent has not received its account's state";
        follower.account().ok_or_else(|| ServiceError::new(Reason::NotReady, message))
    };
    let state = account()?;
    let scope = Account { id: state.id(), partition: state.partition() };
    let Request { mode, evaluations } = Request::parse(&body, route.endpoint, &route.scope, scope)?;
    drop(state);

    if evaluations.iter().flatten().any(|e| !matches!(e.principal, Principal::Identifier(_))) {
        catch_up(follower, &tokens, consistency.as_ref()).await?;
    }
    let state = account()?;
    let convert = |evaluation| to_request(evaluation, |principal| principal.resolve(&state));
    let items: Vec<_> = evaluations.into_iter().map(|item| item.map(convert)).collect();
    let batch = decide_batch(follower, &tokens, items, consistency).await?;

    let results: Vec<_> = batch.decisions.into_iter().map(to_outcome).collect();
    let ConsistencyMetadata { token, staleness_bound, node, decision_id, .. } =
        batch.consistency_metadata.unwrap_or_default();
    let staleness = staleness_bound.and_then(|bound| parse_duration(&bound).ok());
    let headers = [
        ("x-tidegate-token", Some(token.clone())),
        ("x-tidegate-decision-id", Some(decision_id.clone())),
        ("x-tidegate-node", Some(node.clone())),
        ("x-tidegate-staleness-ms", staleness.map(|age| age.as_millis().to_string())),
    ];
    let body = encode_response(mode, results, Metadata { decision_id, node, staleness, token })?;
    let mut response = full(StatusCode::OK, CONTENT_TYPE, body.to_string());
    for (name, value) in headers {
        if let Some(value) = value {
            set_header(&mut response, name, &value);
        }
    }
    Ok(response)
}

async fn read_body(body: RequestBody) -> Result<Bytes, ServiceError> {
    let read = Limited::new(body, MESSAGE_BYTES_MAX).collect();
    match tokio::time::timeout(BODY_TIMEOUT, read).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            let message = format!("the request exceeds the limit of {MESSAGE_BYTES_MAX} bytes");
            Err(ServiceError::new(Reason::TooLarge, message))
        }
        Ok(Err(error)) => Err(invalid(format!("failed to read the request: {error}"))),
        Err(_) => Err(invalid("timed out reading the request")),
    }
}

/// Returns the consistency that the header or else the path selects, as on a node.
fn consistency(parts: &Parts, route: &Route) -> Result<Option<Consistency>, ServiceError> {
    let is_strong = route.base.split('/').nth(1) == Some("strong");
    let default = if is_strong { "strong" } else { "eventual" };
    let name = header(parts, "x-tidegate-consistency").unwrap_or(default).trim();
    let mode = match (name, name.strip_prefix("bounded:").map(str::parse)) {
        ("eventual" | "read-your-writes", _) => return Ok(None),
        ("strong", _) => Mode::Strong(true),
        (_, Some(Ok(millis))) => Mode::Bounded(duration(Duration::from_millis(millis))),
        _ => {
            return Err(invalid(format!(
                "the consistency `{name}` is not eventual, read-your-writes, strong or \
                 bounded:MILLISECONDS"
            )));
        }
    };
    Ok(Some(Consistency { mode: Some(mode) }))
}

/// Waits until the follower is as fresh as the request requires. Names become ARNs in its state,
/// even if a node then decides.
async fn catch_up(
    follower: &Follower,
    tokens: &[String],
    consistency: Option<&Consistency>,
) -> Result<(), ServiceError> {
    if let Some(strong @ Consistency { mode: Some(Mode::Strong(true)) }) = consistency {
        let latest = decide_batch(follower, tokens, [], Some(strong.clone())).await?;
        let metadata = latest.consistency_metadata.ok_or_else(|| {
            ServiceError::new(Reason::Internal, "a node returned no consistency token")
        })?;
        follower.wait_for(&[metadata.token]).await.map_err(from_call)
    } else if tokens.is_empty() {
        Ok(())
    } else {
        follower.wait_for(tokens).await.map_err(from_call)
    }
}

fn to_request(
    evaluation: Evaluation,
    resolve: impl FnOnce(Principal) -> String,
) -> pb::AuthorizationRequest {
    let Evaluation { principal, subject_id, attributes, action, resource, context } = evaluation;
    let subject = (subject_id.is_some() || !attributes.is_empty()).then(|| pb::ExternalSubject {
        id: subject_id.unwrap_or_default(),
        attributes: attributes.into_iter().collect(),
    });
    let context = context.into_iter().map(|(key, values)| pb::ContextEntry { key, values });
    pb::AuthorizationRequest {
        principal: resolve(principal),
        action,
        resource,
        context: context.collect(),
        subject,
        include_message: true,
        ..pb::AuthorizationRequest::default()
    }
}

fn to_outcome(decision: pb::Decision) -> Result<Outcome, ServiceError> {
    let effect = match (&decision.error, decision.effect()) {
        (Some(error), _) => {
            let reason = Reason::from_number(error.reason).unwrap_or(Reason::Internal);
            let converted = ServiceError::new(reason, error.message.clone());
            return Err(if error.retryable { converted.possibly_stale() } else { converted });
        }
        (None, pb::Effect::Unspecified) => {
            return Err(ServiceError::new(Reason::Internal, "the decision has no known effect"));
        }
        (None, pb::Effect::Allow) => Effect::Allow,
        (None, pb::Effect::ImplicitDeny) => Effect::ImplicitDeny,
        (None, pb::Effect::ExplicitDeny) => Effect::ExplicitDeny,
    };
    let non_empty = |text: String| Some(text).filter(|text| !text.is_empty());
    let statements = decision.statements.into_iter().map(|statement| Statement {
        policy: statement.policy,
        index: statement.index as usize,
        sid: non_empty(statement.sid),
    });
    Ok(Outcome {
        effect,
        is_quarantined: decision.quarantine.is_some(),
        statements: statements.collect(),
        message: non_empty(decision.message),
    })
}
