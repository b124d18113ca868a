//! Edits the policy of a function.

use serde_json::{Value, json};

fn statements(policy: &str) -> Vec<Value> {
    let policy = serde_json::from_str::<Value>(policy).unwrap_or_default();
    policy.get("Statement").and_then(Value::as_array).cloned().unwrap_or_default()
}

/// Adds, replaces or removes a statement of a function's policy. Returns `None` if none is left.
pub fn with_statement(policy: &str, id: &str, statement: Option<&str>) -> Option<String> {
    let mut all = statements(policy);
    all.retain(|statement| statement.get("Sid").and_then(Value::as_str) != Some(id));
    all.extend(statement.and_then(|text| serde_json::from_str::<Value>(text).ok()));
    let policy = || json!({"Version": "2012-10-17", "Id": "default", "Statement": all}).to_string();
    (!all.is_empty()).then(policy)
}
