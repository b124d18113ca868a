//! Redacts request and response members before they are recorded.
//!
//! AWS's models do not mark every secret, so an allowlist names the string members that are safe to
//! record; a new member is omitted until it is added. Numbers, times and booleans are always
//! recorded.

use std::{collections::BTreeSet, sync::LazyLock};

use serde_json::{Map, Value, json};
use tidegate_base::UnixMillis;

/// Maximum size of the parameters of a change or a session, as JSON. A request with more is
/// rejected. The longest policy fits even if every character is escaped.
pub const REQUEST_BYTES_MAX: usize = 128 << 10;
/// Maximum size of the parameters of a read, as JSON. The longest ones are omitted.
pub const READ_BYTES_MAX: usize = 24 << 10;
/// Maximum size of response elements, as JSON. The largest entity fits when percent-encoded.
pub const RESPONSE_BYTES_MAX: usize = 192 << 10;
/// An error message leaks a redacted string if it contains a prefix of this length.
const REDACTED_PREFIX_CHARS: usize = 12;
/// Maximum number of redacted strings tracked. Once it is reached, every message is hidden.
const REDACTED_MAX: usize = 64;
/// AWS's placeholder for a redacted value.
const HIDDEN: &str = "HIDDEN_DUE_TO_SECURITY_REASONS";

static ALLOWLIST: LazyLock<BTreeSet<&str>> =
    LazyLock::new(|| include_str!("allowlist.txt").split_whitespace().collect());

/// Converts an API member name to its name in a record, with a lowercase first letter.
pub fn member_name(member: &str) -> String {
    let mut field_name = member.to_owned();
    if let Some(first) = field_name.get_mut(..1) {
        first.make_ascii_lowercase();
    }
    field_name
}

/// Formats a time as IAM records do. STS records have an extra comma.
pub fn format_date(time: UnixMillis, service: &str) -> Value {
    let format =
        if service == "sts" { "%b %-d, %Y, %-I:%M:%S %p" } else { "%b %-d, %Y %-I:%M:%S %p" };
    json!(time.to_utc().strftime(format).to_string())
}

/// Passes allowlisted strings through, and tracks the others so that error messages cannot leak
/// them.
#[derive(Default)]
pub struct Redactor {
    redacted: Vec<String>,
}

impl core::fmt::Debug for Redactor {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Redactor").finish_non_exhaustive()
    }
}

impl Redactor {
    /// Returns a string member's value if it can be recorded. `field_name` is its name in the
    /// record.
    pub fn filter_text(&mut self, field_name: &str, text: &str) -> Option<Value> {
        // A principal can also be a caller token.
        if !ALLOWLIST.contains(field_name) || field_name == "principal" && !text.starts_with("arn:")
        {
            if !text.is_empty() && self.redacted.len() < REDACTED_MAX {
                self.redacted.push(text.chars().take(REDACTED_PREFIX_CHARS).collect());
            }
            return None;
        }
        Some(json!(text))
    }

    /// Returns the redacted copy of a JSON request.
    pub fn filter_json(&mut self, member: &str, value: &Value) -> Option<Value> {
        match value {
            Value::String(text) => self.filter_text(member, text),
            Value::Array(items) => {
                Some(items.iter().filter_map(|item| self.filter_json(member, item)).collect())
            }
            Value::Object(members) => Some(
                members
                    .iter()
                    .filter_map(|(k, v)| {
                        Some((member_name(k), self.filter_json(&member_name(k), v)?))
                    })
                    .collect(),
            ),
            other => Some(other.clone()),
        }
    }

    /// Returns true if any string was redacted.
    pub fn has_redacted(&self) -> bool {
        !self.redacted.is_empty()
    }

    /// Returns `message`, or a placeholder if it might leak a redacted string.
    pub fn filter_message<'m>(&self, message: &'m str) -> &'m str {
        let leaks = self.redacted.iter().any(|start| message.contains(start));
        if leaks || self.redacted.len() == REDACTED_MAX { HIDDEN } else { message }
    }
}

/// Serializes members as JSON, and returns whether it contains all of them. If they exceed
/// `bytes_max`, the longest are dropped and `omitted` is set.
pub fn serialize_members(members: &Map<String, Value>, bytes_max: usize) -> (String, bool) {
    if members.is_empty() {
        return (String::new(), true);
    }
    let json = serde_json::to_string(members).unwrap_or_default();
    if json.len() <= bytes_max {
        return (json, true);
    }
    let mut sized: Vec<_> =
        members.iter().map(|(k, v)| (json!([k, v]).to_string().len(), k, v)).collect();
    sized.sort_by_key(|(bytes, ..)| *bytes);
    let (mut retained, mut remaining) = (Map::new(), bytes_max);
    for (bytes, field_name, value) in sized {
        let Some(left) = remaining.checked_sub(bytes) else { break };
        remaining = left;
        retained.insert(field_name.clone(), value.clone());
    }
    retained.insert("omitted".to_owned(), json!(true));
    (Value::Object(retained).to_string(), false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redacts_unknown_member_from_record_and_message() {
        let mut redactor = Redactor::default();
        let input = json!({"UserName": "ada", "Later": {"Pin": "4711", "Tries": 3}});
        assert_eq!(
            redactor.filter_json("", &input),
            Some(json!({"userName": "ada", "later": {"tries": 3}}))
        );
        assert_eq!(redactor.filter_message("Value '4711' is wrong"), HIDDEN);
        assert_eq!(redactor.filter_message("ada is unknown"), "ada is unknown");
    }

    #[test]
    fn allowlisted_text_is_never_altered() {
        for text in ["é ".repeat(9_000), format!("{{{}\" *\"}}", "\n".repeat(120_000))] {
            assert_eq!(Redactor::default().filter_text("policy", &text), Some(json!(text)));
        }
    }

    #[test]
    fn reports_omitted_members() {
        let input = json!({"description": "x".repeat(100), "roleName": "r"});
        let serialize = |bytes_max| serialize_members(input.as_object().unwrap(), bytes_max);
        assert_eq!(serialize(200), (input.to_string(), true));
        assert_eq!(serialize(100), (r#"{"omitted":true,"roleName":"r"}"#.to_owned(), false));
    }

    #[test]
    fn formats_dates_per_service() {
        assert_eq!(format_date(UnixMillis(1_722_519_208_000), "iam"), "Aug 1, 2024 1:33:28 PM");
        assert_eq!(format_date(UnixMillis(0), "sts"), "Jan 1, 1970, 12:00:00 AM");
    }
}
