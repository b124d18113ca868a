//! The denied permissions in a development cluster's access log.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tidegate_gateway_protocol::access_log::{Effect, Outcome, PermissionRecord, Record};

/// The start of the `AccessDenied` message for a request such as one to a disabled service.
const UNSUPPORTED: &str = "The gateway cannot determine the required permissions";

/// A denied permission, or a request that was denied without an evaluation.
#[derive(Debug)]
pub(crate) struct Denial<'a> {
    pub(crate) action: String,
    pub(crate) resource: Option<&'a str>,
    pub(crate) effect: Effect,
    /// One line that names the caller, the permission and the reason.
    pub(crate) message: String,
}

/// Parses a log, whose last line may be incomplete.
fn records(log: &[u8]) -> impl Iterator<Item = Record> {
    log.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok())
}

/// Returns true if the gateway could not determine the permissions of a request.
pub(crate) fn is_unsupported(record: &Record) -> bool {
    record.error.as_ref().is_some_and(|error| error.starts_with(UNSUPPORTED))
}

/// Returns a request's `service:Operation`, with `*` for an unknown part.
pub(crate) fn operation(record: &Record) -> String {
    let parts = [&record.service, &record.operation];
    parts.map(|part| if part.is_empty() { "*" } else { part.as_str() }).join(":")
}

/// Returns the denials of a request, including those that audit-only mode forwarded.
pub(crate) fn of(record: &Record) -> Vec<Denial<'_>> {
    if record.outcome == Outcome::Forwarded && record.hint.is_none() {
        return Vec::new();
    }
    let caller = record.principal.as_deref().unwrap_or("anonymous");
    let error = record.error.as_deref().unwrap_or_default();
    let mode = match record.outcome {
        Outcome::AuditOnly => "; forwarded in audit-only mode",
        _ => "",
    };
    let mut denials = Vec::new();
    // A request that audit-only mode forwards can still fail, so its outcome is not enough.
    for permission in record.permissions.iter().filter(|permission| permission.needed) {
        let PermissionRecord { action, resource, effect, .. } = permission;
        if matches!(effect, Effect::ImplicitDeny | Effect::ExplicitDeny) {
            let reason = reason(permission, error);
            denials.push(Denial {
                action: action.clone(),
                resource: Some(resource),
                effect: *effect,
                message: format!("{caller}: {action} on {resource} ({reason}{mode})"),
            });
        }
    }
    // The client got only AWS's message for an error with a hint, which does not name the cause.
    let hint = record.hint.as_ref().map_or_default(|hint| format!(" ({hint})"));
    let is_listed = matches!(record.outcome, Outcome::Denied | Outcome::AuditOnly)
        || !hint.is_empty()
        || is_unsupported(record);
    // A request such as AssumeRole for a missing role is denied without an evaluation.
    if denials.is_empty() && is_listed {
        let action = operation(record);
        let message = format!("{caller}: {action}: {error}{hint}");
        denials.push(Denial { action, resource: None, effect: Effect::ImplicitDeny, message });
    }
    denials
}

/// Returns the body of `GET /denials`: the distinct denials in order, and the number of requests
/// that the log no longer has.
pub(super) fn list(log: &[u8]) -> Value {
    let (mut denials, mut seen, mut lost) = (Vec::new(), BTreeSet::new(), 0_u64);
    for record in records(log) {
        lost = lost.saturating_add(record.lost_records.unwrap_or(0));
        let Record { principal, outcome, error, .. } = &record;
        for Denial { action, resource, effect, message } in of(&record) {
            if seen.insert(json!([principal, outcome, action, resource, effect]).to_string()) {
                denials.push(json!({
                    "principal": principal,
                    "outcome": outcome,
                    "action": action,
                    "resource": resource,
                    "effect": effect,
                    "error": error,
                    "message": message,
                }));
            }
        }
    }
    json!({ "denials": denials, "lost_records": lost })
}

/// Returns the last line of a list of `count` denials.
pub(crate) fn total(count: usize) -> String {
    match count {
        0 => "No denials.\n".to_owned(),
        1 => "1 denial.\n".to_owned(),
        count => format!("{count} denials.\n"),
    }
}

/// Returns the cause in `error`, which names the type of policy to change, unless the error is
/// about another of the request's permissions.
fn reason<'a>(permission: &PermissionRecord, error: &'a str) -> &'a str {
    let cause = || {
        let (before, rest) = error.split_once(" on resource: ")?;
        before
            .rsplit(' ')
            .next()
            .filter(|action| action.eq_ignore_ascii_case(&permission.action))?;
        let rest = rest.trim_start_matches('"').strip_prefix(permission.resource.as_str())?;
        let rest = rest.trim_start_matches('"');
        rest.strip_prefix(" because ").or_else(|| rest.strip_prefix(" with "))
    };
    cause().unwrap_or(match permission.effect {
        Effect::ExplicitDeny => "a policy denies it",
        _ => "no policy allows it",
    })
}
