//! Encodes decisions and errors.

use serde_json::{Map, Value, json};
use tidegate_policy::Effect;
use tidegate_service::{AuthorizationResponse, Reason, ServiceError};

use crate::Mode;

/// Returns the HTTP status of an error.
pub fn http_status(error: &ServiceError) -> u16 {
    match error.reason {
        Reason::MissingAuthenticationToken
        | Reason::IncompleteSignature
        | Reason::SignatureDoesNotMatch
        | Reason::InvalidClientTokenId
        | Reason::RequestTimeTooSkewed
        | Reason::ExpiredToken
        | Reason::SessionRevoked => 401,
        Reason::AccessDenied | Reason::Quarantined => 403,
        Reason::NoSuchEntity => 404,
        Reason::TooLarge => 413,
        Reason::Overloaded => 429,
        Reason::Internal => 500,
        _ if error.is_retryable() => 503,
        _ => 400,
    }
}

/// Returns the body of a response. `results` has one entry per evaluation, and `metadata` is added
/// to the response's `context`.
///
/// # Errors
/// The error of a single evaluation, unless it concerns the subject rather than the request: an
/// enforcement point must not mistake an unknown subject for a wrong URL, or a subject's expired
/// session for its own.
pub fn encode_response(
    mode: Mode,
    results: Vec<Result<AuthorizationResponse, ServiceError>>,
    metadata: Map<String, Value>,
) -> Result<Value, ServiceError> {
    let mut evaluations = Vec::with_capacity(results.len());
    for result in results {
        let is_allowed = result.as_ref().is_ok_and(|outcome| outcome.decision.is_allowed());
        let mut context = match result {
            Ok(outcome) => describe(outcome),
            Err(error) if mode != Mode::Single || concerns_subject(&error) => {
                describe_error(&error)
            }
            Err(error) => return Err(error),
        };
        if mode == Mode::Single {
            context.extend(metadata);
            return Ok(json!({ "decision": is_allowed, "context": context }));
        }
        evaluations.push(json!({ "decision": is_allowed, "context": context }));
        let last = if is_allowed { Mode::PermitOnFirstPermit } else { Mode::DenyOnFirstDeny };
        if mode == last {
            break;
        }
    }
    Ok(json!({ "evaluations": evaluations, "context": metadata }))
}

/// The caller's own credentials are checked before any evaluation, so these are the subject's.
fn concerns_subject(error: &ServiceError) -> bool {
    matches!(http_status(error), 401 | 404) || error.reason == Reason::Quarantined
}

fn describe(outcome: AuthorizationResponse) -> Map<String, Value> {
    let reason = match outcome.decision.effect {
        Effect::Allow => "allowed",
        _ if outcome.quarantine.is_some() => "quarantined",
        Effect::ImplicitDeny => "implicit_deny",
        Effect::ExplicitDeny => "explicit_deny",
    };
    let statements = outcome.decision.statements.iter().map(|statement| {
        let policy = statement.policy.source().to_string();
        json!({ "policy": policy, "index": statement.index, "sid": statement.sid() })
    });
    let mut context = Map::new();
    context.insert("reason".to_owned(), reason.into());
    context.insert("statements".to_owned(), statements.collect());
    if let Some(message) = outcome.message {
        context.insert("message".to_owned(), message.into());
    }
    context
}

fn describe_error(error: &ServiceError) -> Map<String, Value> {
    let details = json!({
        "status": http_status(error),
        "code": error.reason.row().0,
        "message": error.to_string(),
        "retryable": error.is_retryable(),
    });
    Map::from_iter([("reason".to_owned(), "error".into()), ("error".to_owned(), details)])
}
