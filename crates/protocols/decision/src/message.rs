//! Conversions between the decision API's messages and `service` types.

use core::fmt::Write as _;

use tidegate_base::UnixMillis;
use tidegate_policy::{Decision, Effect, StatementRef};
use tidegate_proto::decision::v1 as pb;
use tidegate_service::{AuthorizationResponse, ExternalSubject, Reason, ServiceError};

use crate::{request::AuthorizationRequest, time::timestamp};

/// Returns the error for a message without a request.
pub fn missing_request() -> ServiceError {
    ServiceError::new(Reason::ValidationError, "the message contains no authorization request")
}

/// Converts a request without validating it.
pub fn to_request(request: pb::AuthorizationRequest) -> AuthorizationRequest {
    AuthorizationRequest {
        principal: request.principal,
        as_caller: request.as_caller,
        action: request.action,
        resource: request.resource,
        context: request.context.into_iter().map(|entry| (entry.key, entry.values)).collect(),
        unknown_keys: None,
        subject: request.subject.map(|subject| ExternalSubject {
            id: subject.id,
            attributes: subject.attributes.into_iter().collect(),
        }),
        web_identity_token: request.web_identity_token,
        resource_policy: request.resource_policy,
        resource_owner: request.resource_owner,
        omit_message: !request.include_message,
    }
}

/// Converts the requests of a message.
pub fn to_requests(
    requests: impl IntoIterator<Item = pb::AuthorizationRequest>,
) -> Vec<AuthorizationRequest> {
    requests.into_iter().map(to_request).collect()
}

fn to_statement(statement: &StatementRef) -> pb::StatementRef {
    let narrow = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let (line, column) = statement.start();
    let source = statement.policy.source();
    // `to_string` would grow the text piece by piece.
    let describe = || {
        let mut text = String::with_capacity(64);
        let _ = write!(text, "{source}");
        text
    };
    pb::StatementRef {
        policy: source.arn().map_or_else(describe, str::to_owned),
        index: narrow(statement.index),
        sid: statement.sid().unwrap_or_default().to_owned(),
        line: narrow(line),
        column: narrow(column),
    }
}

/// Converts the result of evaluating policies.
pub fn policy_decision(decision: &Decision, message: Option<String>) -> pb::Decision {
    let effect = match decision.effect {
        Effect::Allow => pb::Effect::Allow,
        Effect::ImplicitDeny => pb::Effect::ImplicitDeny,
        Effect::ExplicitDeny => pb::Effect::ExplicitDeny,
    };
    pb::Decision {
        effect: effect.into(),
        statements: decision.statements.iter().map(to_statement).collect(),
        policy_type: decision.policy_type.map_or_default(|kind| kind.name().to_owned()),
        message: message.unwrap_or_default(),
        error: None,
        quarantine: None,
    }
}

/// Converts the outcome of a request.
pub fn to_wire_decision(outcome: AuthorizationResponse) -> pb::Decision {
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
        expire_date: quarantine.expiry().map(|expiry| timestamp(UnixMillis(expiry))),
    });
    pb::Decision { quarantine, ..policy_decision(&decision, message) }
}

/// Converts the error of a single request.
pub fn to_wire_error(error: ServiceError) -> pb::DecisionError {
    let (reason, retryable) = (error.reason as i32, error.is_retryable());
    pb::DecisionError { reason, retryable, message: error.message }
}

/// Returns the decision on a request that could not be evaluated.
pub fn failed_decision(error: ServiceError) -> pb::Decision {
    pb::Decision { error: Some(to_wire_error(error)), ..pb::Decision::default() }
}

/// Converts one result of a batch or stream, where an error does not affect the others.
pub fn to_wire_decision_or_error(
    result: Result<AuthorizationResponse, ServiceError>,
) -> pb::Decision {
    result.map_or_else(failed_decision, to_wire_decision)
}
