//! The denied permissions in a development cluster's access log.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tidegate_gateway_protocol::access_log::{Effect, Outcome, PermissionRecord, Record};

/// The start of the `AccessDenied` message for a request such as one to a disabled service.
const UNSUPPORTED: &str = "The gateway cannot determine the required permissions";

/// Parses a log, whose last line may be incomplete.
pub(crate) fn records(log: &[u8]) -> impl Iterator<Item = Record> {
    log.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok())
}

/// Returns the body of `GET /denials`: the distinct denials in order, including those that
/// audit-only mode forwarded, and the number of requests that the log no longer has.
pub(super) fn list(log: &[u8]) -> Value {
    let (mut denials, mut seen, mut lost) = (Vec::new(), BTreeSet::new(), 0_u64);
    for record in records(log) {
        lost = lost.saturating_add(record.lost_records.unwrap_or(0));
        let Record { principal, outcome, service, operation, .. } = &record;
        let error = record.error.as_deref().unwrap_or_default();
        // The client got only AWS's message for such an error, which does not name the cause.
        let hint = record.hint.as_ref().map(|hint| format!(" ({hint})")).unwrap_or_default();
        if !matches!(outcome, Outcome::Denied | Outcome::AuditOnly)
            && hint.is_empty()
            && !error.starts_with(UNSUPPORTED)
        {
            continue;
        }
        let mut add = |action: &str, resource: Option<&str>, effect: Effect, detail: String| {
            if seen.insert(json!([principal, outcome, action, resource, effect]).to_string()) {
                let caller = principal.as_deref().unwrap_or("anonymous");
                denials.push(json!({
                    "principal": principal,
                    "outcome": outcome,
                    "action": action,
                    "resource": resource,
                    "effect": effect,
                    "error": record.error,
                    "message": format!("{caller}: {action}{detail}"),
                }));
            }
        };
        let mut denied = (record.permissions.iter())
            .filter(|p| p.needed && matches!(p.effect, Effect::ImplicitDeny | Effect::ExplicitDeny))
            .peekable();
        // A request such as AssumeRole for a missing role is denied without an evaluation.
        if denied.peek().is_none() {
            let operation = if operation.is_empty() { "*" } else { operation.as_str() };
            add(
                &format!("{service}:{operation}"),
                None,
                Effect::ImplicitDeny,
                format!(": {error}{hint}"),
            );
        }
        let mode =
            if *outcome == Outcome::AuditOnly { "; forwarded in audit-only mode" } else { "" };
        for permission in denied {
            let detail =
                format!(" on {} ({}{mode})", permission.resource, reason(permission, error));
            add(&permission.action, Some(&permission.resource), permission.effect, detail);
        }
    }
    json!({ "denials": denials, "lost_records": lost })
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
