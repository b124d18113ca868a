//! Parses saved API responses.

use tidegate_yaml::Value;

/// Parses a complete JSON response. The result is a YAML value, because that type rejects duplicate
/// keys and keeps the order of a policy's elements.
pub(crate) fn parse_response(text: &str) -> Result<Value, String> {
    let text = text.trim_start_matches('\u{feff}');
    let response: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let has_token = response.get("NextToken").is_some_and(|token| !token.is_null());
    if has_token || response.get("IsTruncated").and_then(Value::as_bool) == Some(true) {
        return Err("it is truncated; export all pages".to_owned());
    }
    Ok(response)
}
