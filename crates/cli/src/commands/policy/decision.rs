//! Decision output shared by the offline policy commands.

use serde_json::{Value, json};
use tidegate_policy::{Decision, Effect, Request, StatementRef};

/// Returns the name that the AWS policy simulator uses for `effect`.
pub(super) fn effect_name(effect: Effect) -> &'static str {
    match effect {
        Effect::Allow => "allowed",
        Effect::ImplicitDeny => "implicitDeny",
        Effect::ExplicitDeny => "explicitDeny",
    }
}

/// Converts a statement reference to JSON.
pub(crate) fn statement_json(statement: &StatementRef) -> Value {
    let ((line, column), _) = statement.position();
    json!({
        "policy": statement.policy.source().to_string(),
        "sid": statement.sid(),
        "index": statement.index,
        "line": line, "column": column,
    })
}

pub(super) fn decision_json(decision: &Decision, request: &Request<'_>) -> Value {
    json!({
        "action": request.action.as_str(),
        "resource": request.named_resource(),
        "decision": effect_name(decision.effect),
        "policy_type": decision.policy_type.map(|policy_type| policy_type.to_string()),
        "statements": decision.statements.iter().map(statement_json).collect::<Vec<_>>(),
    })
}
