//! Chooses the members of requests and answers that a record may hold.
//!
//! AWS's models don't mark every secret, so the list names the harmless texts: a new member stays out
//! until somebody adds it. Numbers, times and flags are never secret.

use std::{collections::BTreeSet, sync::LazyLock};

use serde_json::{Map, Value, json};
use tidegate_policy::UnixMillis;

/// Bytes of a request's members, and of an answer's. The longest policy fits beside the other members.
const BYTES_MAX: usize = 24 << 10;
/// A longer text loses its runs of white space, so that padding can't push a policy out of its record.
const PADDED_BYTES: usize = 8 << 10;
/// A message repeats a withheld text if it holds so many of its first characters.
const ECHO_CHARACTERS: usize = 12;
/// Withheld texts that a message is searched for. With more of them, every message is hidden.
const WITHHELD_MAX: usize = 64;
/// AWS's words for a text that it does not write.
const HIDDEN: &str = "HIDDEN_DUE_TO_SECURITY_REASONS";

static HARMLESS: LazyLock<BTreeSet<&str>> =
    LazyLock::new(|| include_str!("harmless.txt").split_whitespace().collect());

/// The name of a member in a record: the API's, with a small first letter.
pub fn name(member: &str) -> String {
    let mut name = member.to_owned();
    if let Some(first) = name.get_mut(..1) {
        first.make_ascii_lowercase();
    }
    name
}

/// Formats a time as the records of IAM do. Those of STS have one more comma.
pub fn date(time: UnixMillis, service: &str) -> Value {
    let text = time.to_string();
    let mut parts = text.split(['-', 'T', ':', 'Z']).map(|part| part.parse().unwrap_or(0));
    let [year, month, day, hour, minute, second]: [usize; 6] =
        [(); 6].map(|()| parts.next().unwrap_or(0));
    let month = "- Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec"
        .split(' ')
        .nth(month)
        .unwrap_or_default();
    let comma = if service == "sts" { "," } else { "" };
    let (hour, half) = ((hour + 11) % 12 + 1, if hour < 12 { "AM" } else { "PM" });
    json!(format!("{month} {day}, {year}{comma} {hour}:{minute:02}:{second:02} {half}"))
}

/// Lets harmless texts through, and remembers the start of the others.
#[derive(Default)]
pub struct Sieve {
    withheld: Vec<String>,
}

impl core::fmt::Debug for Sieve {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Sieve").finish_non_exhaustive()
    }
}

impl Sieve {
    /// The text of a member, if a record may hold it. `name` is the one that the record would use.
    pub fn text(&mut self, name: &str, text: &str) -> Option<Value> {
        // A principal may also be a sealed caller.
        if !HARMLESS.contains(name) || name == "principal" && !text.starts_with("arn:") {
            if !text.is_empty() && self.withheld.len() < WITHHELD_MAX {
                self.withheld.push(text.chars().take(ECHO_CHARACTERS).collect());
            }
            return None;
        }
        if text.len() > PADDED_BYTES {
            let words: Vec<_> = text.split_whitespace().collect();
            let spaced = Some(words.join(" ")).filter(|text| text.len() <= BYTES_MAX / 2);
            return Some(json!(spaced.unwrap_or_else(|| words.concat())));
        }
        Some(json!(text))
    }

    /// The harmless part of a JSON request.
    pub fn json(&mut self, member: &str, value: &Value) -> Option<Value> {
        match value {
            Value::String(text) => self.text(member, text),
            Value::Array(items) => {
                Some(items.iter().filter_map(|item| self.json(member, item)).collect())
            }
            Value::Object(members) => Some(
                members
                    .iter()
                    .filter_map(|(k, v)| Some((name(k), self.json(&name(k), v)?)))
                    .collect(),
            ),
            other => Some(other.clone()),
        }
    }

    /// True if a text was withheld.
    pub fn has_withheld(&self) -> bool {
        !self.withheld.is_empty()
    }

    /// An error message, unless it repeats a withheld text.
    pub fn message<'m>(&self, message: &'m str) -> &'m str {
        let echoes = self.withheld.iter().any(|start| message.contains(start));
        if echoes || self.withheld.len() == WITHHELD_MAX { HIDDEN } else { message }
    }
}

/// Writes members as JSON. The longest ones go if they don't fit, and `omitted` says so.
pub fn written(members: &Map<String, Value>) -> String {
    if members.is_empty() {
        return String::new();
    }
    let whole = serde_json::to_string(members).unwrap_or_default();
    if whole.len() <= BYTES_MAX {
        return whole;
    }
    let mut sized: Vec<_> =
        members.iter().map(|(k, v)| (json!([k, v]).to_string().len(), k, v)).collect();
    sized.sort_by_key(|(bytes, ..)| *bytes);
    let (mut kept, mut room) = (Map::new(), BYTES_MAX);
    for (bytes, name, value) in sized {
        let Some(left) = room.checked_sub(bytes) else { break };
        room = left;
        kept.insert(name.clone(), value.clone());
    }
    kept.insert("omitted".to_owned(), json!(true));
    Value::Object(kept).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_member_stays_out_of_record_and_message() {
        let mut sieve = Sieve::default();
        let given = json!({"UserName": "ada", "Later": {"Pin": "4711", "Tries": 3}});
        assert_eq!(sieve.json("", &given), Some(json!({"userName": "ada", "later": {"tries": 3}})));
        assert_eq!(sieve.message("Value '4711' is wrong"), HIDDEN);
        assert_eq!(sieve.message("ada is unknown"), "ada is unknown");
    }

    #[test]
    fn padding_does_not_push_a_policy_out() {
        assert_eq!(
            Sieve::default().text("policy", &"é ".repeat(9_000)),
            Some(json!("é".repeat(9_000)))
        );
        let policy = format!("{{{}\"Action\": \"*\"}}", " ".repeat(120_000));
        let given = json!({"PolicyDocument": policy, "Description": "x".repeat(30_000)});
        let text = written(Sieve::default().json("", &given).unwrap().as_object().unwrap());
        assert_eq!(text, r#"{"omitted":true,"policyDocument":"{ \"Action\": \"*\"}"}"#);
    }

    #[test]
    fn dates_have_the_form_of_their_service() {
        assert_eq!(date(UnixMillis(1_722_519_208_000), "iam"), "Aug 1, 2024 1:33:28 PM");
        assert_eq!(date(UnixMillis(0), "sts"), "Jan 1, 1970, 12:00:00 AM");
    }
}
