//! Describes the decisions and the IAM and STS requests that nodes serve as access log records.

use tidegate_gateway_protocol::access_log::{Effect, Outcome, PermissionRecord, Record, Statement};
use tidegate_node::{ApiError, AuthorizationResponse, ObservedRequest, ServiceError};
use tidegate_policy::{Decision, Effect as PolicyEffect};

/// Returns the record of a request that a node has executed.
pub(super) fn record(request: &ObservedRequest<'_>) -> Record {
    let error = request.error.map(|error| (error.aws().code.row().1, &error.aws().message));
    let error_code = request.error.map(|error| error.aws().code.row().0);
    let status = error.map_or(200, |(status, _)| status);
    let is_denied = error.is_some() && request.checks.iter().any(|c| !c.decision.is_allowed());
    let permissions = request.checks.iter().map(|check| PermissionRecord {
        needed: is_denied || check.decision.is_allowed(),
        ..permission(&check.action, &check.resource, &check.decision)
    });
    Record {
        time: tidegate_cli::clock::now().to_string(),
        request_id: request.request_id.to_owned(),
        source_ip: request.address.to_string(),
        principal: request.principal.map(str::to_owned),
        service: request.operation.service.name().to_owned(),
        operation: request.operation.name.to_owned(),
        permissions: permissions.collect(),
        outcome: match status {
            _ if is_denied => Outcome::Denied,
            500.. => Outcome::Failed,
            403 if request.principal.is_none() && error_code != Some("AccessDenied") => {
                Outcome::Rejected
            }
            // As in `AssumeRole` for a role that does not exist.
            403 => Outcome::Denied,
            _ if error.is_some() && request.checks.is_empty() => Outcome::Rejected,
            _ => Outcome::Forwarded,
        },
        status,
        error: error.map(|(_, message)| message.clone()),
        error_code: error_code.map(str::to_owned),
        ..Record::default()
    }
}

/// Returns the record of a request whose caller and operation are unknown.
pub(super) fn rejection(service: &str, error: &ApiError) -> Record {
    let (code, status, _) = error.aws().code.row();
    Record {
        service: service.to_owned(),
        outcome: Outcome::Rejected,
        status,
        error: Some(error.aws().message.clone()),
        error_code: Some(code.to_owned()),
        ..Record::default()
    }
}

/// Returns the record of a decision, as if its subject had made the request.
pub(super) fn decision(
    action: &str,
    resource: &str,
    result: &Result<AuthorizationResponse, ServiceError>,
) -> Record {
    let (service, operation) = action.split_once(':').unwrap_or(("", action));
    let mut record = Record {
        service: service.to_owned(),
        operation: operation.to_owned(),
        ..Record::default()
    };
    match result {
        Ok(response) => {
            let is_allowed = response.decision.is_allowed();
            record.outcome = if is_allowed { Outcome::Forwarded } else { Outcome::Denied };
            record.status = 200;
            record.principal = Some(response.subject.principal.arn.to_string());
            record.permissions.push(permission(action, resource, &response.decision));
            record.error.clone_from(&response.message);
        }
        Err(error) => {
            record.status = 400;
            record.error = Some(error.message.clone());
        }
    }
    record
}

fn permission(action: &str, resource: &str, decision: &Decision) -> PermissionRecord {
    let statements = decision.statements.iter().map(|statement| Statement {
        policy: statement.policy.source().to_string(),
        index: u32::try_from(statement.index).unwrap_or(u32::MAX),
        sid: statement.sid().unwrap_or_default().to_owned(),
    });
    PermissionRecord {
        action: action.to_owned(),
        resource: resource.to_owned(),
        effect: match decision.effect {
            PolicyEffect::Allow => Effect::Allow,
            PolicyEffect::ImplicitDeny => Effect::ImplicitDeny,
            PolicyEffect::ExplicitDeny => Effect::ExplicitDeny,
        },
        needed: true,
        statements: statements.collect(),
    }
}
