//! Encodes decisions and errors.

use core::time::Duration;

use serde_json::{Map, Value, json};
use tidegate_policy::Effect;
use tidegate_service::{AuthorizationResponse, Reason, ServiceError};

use crate::Mode;

/// The parts of a decision that a response reports.
#[derive(Debug)]
pub struct Outcome {
    /// The effect.
    pub effect: Effect,
    /// True if a quarantine denied the request.
    pub is_quarantined: bool,
    /// The statements that determined the effect.
    pub statements: Vec<Statement>,
    /// The access denied message, for a deny.
    pub message: Option<String>,
}

/// A statement that determined a decision.
#[derive(Debug)]
pub struct Statement {
    /// The policy's ARN, or the path of an inline policy.
    pub policy: String,
    /// The zero-based index in the policy.
    pub index: usize,
    /// The statement's `Sid`.
    pub sid: Option<String>,
}

/// The origin and freshness of a response.
#[derive(Debug)]
pub struct Metadata {
    /// Identifies the response in logs and traces.
    pub decision_id: String,
    /// The name of the server that decided.
    pub node: String,
    /// An upper bound on the age of its state, if one is known.
    pub staleness: Option<Duration>,
    /// A consistency token that covers the response.
    pub token: String,
}

impl From<AuthorizationResponse> for Outcome {
    fn from(response: AuthorizationResponse) -> Self {
        let statements = response.decision.statements.iter().map(|statement| Statement {
            policy: {
                let source = statement.policy.source();
                source.arn().map_or_else(|| source.to_string(), str::to_owned)
            },
            index: statement.index,
            sid: statement.sid().map(str::to_owned),
        });
        Self {
            effect: response.decision.effect,
            is_quarantined: response.quarantine.is_some(),
            statements: statements.collect(),
            message: response.message,
        }
    }
}

/// Returns the name and value of the header that an error's HTTP status calls for, if any.
pub fn error_header(status: u16) -> Option<(&'static str, &'static str)> {
    match status {
        401 => Some(("www-authenticate", r#"Bearer realm="tidegate""#)),
        429 | 503 => Some(("retry-after", "1")),
        _ => None,
    }
}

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
/// The error of a single evaluation, unless its subject does not exist: an enforcement point would
/// mistake that status for a wrong URL.
pub fn encode_response(
    mode: Mode,
    results: Vec<Result<impl Into<Outcome>, ServiceError>>,
    metadata: Metadata,
) -> Result<Value, ServiceError> {
    let staleness = metadata.staleness.and_then(|age| u64::try_from(age.as_millis()).ok());
    let metadata: Map<String, Value> = Map::from_iter([
        ("decision_id".to_owned(), metadata.decision_id.into()),
        ("node".to_owned(), metadata.node.into()),
        ("staleness_ms".to_owned(), staleness.into()),
        ("token".to_owned(), metadata.token.into()),
    ]);
    let mut evaluations = Vec::with_capacity(results.len());
    for result in results {
        let result: Result<Outcome, _> = result.map(Into::into);
        let is_allowed = result.as_ref().is_ok_and(|outcome| outcome.effect == Effect::Allow);
        let mut context = match result {
            Ok(outcome) => describe(outcome),
            Err(error) if mode != Mode::Single || error.reason == Reason::NoSuchEntity => {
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

fn describe(outcome: Outcome) -> Map<String, Value> {
    let reason = match outcome.effect {
        Effect::Allow => "allowed",
        _ if outcome.is_quarantined => "quarantined",
        Effect::ImplicitDeny => "implicit_deny",
        Effect::ExplicitDeny => "explicit_deny",
    };
    let statements = outcome.statements.iter().map(
        |Statement { policy, index, sid }| json!({ "policy": policy, "index": index, "sid": sid }),
    );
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
