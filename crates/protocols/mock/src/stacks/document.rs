//! Applies an `AWS::Lambda::Permission` resource, which is one statement of a function's policy.

use serde_json::{Value, json};

fn statements(policy: &str) -> Vec<Value> {
    let policy = serde_json::from_str::<Value>(policy).unwrap_or_default();
    policy.get("Statement").and_then(Value::as_array).cloned().unwrap_or_default()
}

/// Returns a function's policy in which `statement` replaces the statement with this ID. Without a
/// `statement`, the old one is only removed. Returns `None` if no statement is left.
pub fn with_statement(policy: &str, id: &str, statement: Option<&str>) -> Option<String> {
    let mut statements = statements(policy);
    statements.retain(|old| old.get("Sid").and_then(Value::as_str) != Some(id));
    if let Some(text) = statement
        && let Ok(new) = serde_json::from_str(text)
    {
        statements.push(new);
    }
    if statements.is_empty() {
        return None;
    }
    Some(json!({"Version": "2012-10-17", "Id": "default", "Statement": statements}).to_string())
}
