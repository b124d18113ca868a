//! Bounds what a rejected request adds to the audit log.
//!
//! Sending such a request needs no permission, so its event keeps only enough of the caller's text
//! to show what was attempted. The caller's identity is never shortened.

use prost::Message as _;
use serde_json::{Map, Value};

use crate::{Check, Event, alarms, redaction::serialize_members};

/// The size of an event's caller-controlled text above which the next [`LIMITS`] apply.
const TEXT_BYTES_MAX: usize = 640;
/// Maximum number of resources, not counting the denied one.
const RESOURCES_MAX: usize = 2;
const ELLIPSIS: &str = "...";
/// The facts that repeat a parameter.
const PARAMETER_FACTS: [&str; 3] = [alarms::CREDENTIAL_OWNER, alarms::SINK, alarms::SINK_HOST];

/// Limits on the parts of an event. Sizes are in bytes.
struct Limits {
    parameters: usize,
    /// The user agent and the host.
    header: usize,
    /// An ARN, a statement's name, or a word of the error message.
    name: usize,
    message: usize,
    /// The caller controls only the resource in the message of a denial.
    denial: usize,
    /// The number of checks, and of statements per check.
    items: usize,
}

/// Increasingly strict limits. Names are shortened last, so that padding a header cannot obscure
/// the request's target.
const LIMITS: [Limits; 3] = [
    Limits { parameters: 256, header: 128, name: 160, message: 256, denial: 640, items: 2 },
    Limits { parameters: 128, header: 48, name: 160, message: 128, denial: 320, items: 1 },
    Limits { parameters: 64, header: 24, name: 96, message: 80, denial: 80, items: 1 },
];

/// Replaces the middle of a long text with an ellipsis. The end of an ARN is the entity's name.
pub fn elide(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let kept = bytes_max.saturating_sub(ELLIPSIS.len()) / 2;
    let head = text.get(..text.floor_char_boundary(kept));
    let tail = text.get(text.ceil_char_boundary(text.len() - kept)..);
    [head.unwrap_or_default(), ELLIPSIS, tail.unwrap_or_default()].concat()
}

impl Event {
    /// Shortens the event of a request that changed nothing. A parameter is either kept whole or
    /// omitted.
    pub fn abridge(&mut self) {
        if self.resources.len() > RESOURCES_MAX {
            self.resources.truncate(RESOURCES_MAX);
            self.mark_truncated();
        }
        self.add_denied_resource();
        let items = self.item_count();
        for limits in &LIMITS {
            self.shorten(limits);
            if self.text_bytes() <= TEXT_BYTES_MAX {
                break;
            }
        }
        if self.item_count() < items {
            self.mark_truncated();
        }
    }

    /// Returns the number of resources, checks and statements.
    fn item_count(&self) -> usize {
        self.resources.len() + self.checks.iter().map(|c| 1 + c.statements.len()).sum::<usize>()
    }

    /// Returns the size of the fields that [`Self::shorten`] limits.
    fn text_bytes(&self) -> usize {
        let texts = [&self.request, &self.user_agent, &self.host, &self.error_message];
        let facts = PARAMETER_FACTS.iter().filter_map(|name| self.facts.get(*name));
        let texts: usize =
            texts.into_iter().chain(&self.resources).chain(facts).map(String::len).sum();
        texts + self.checks.iter().map(Check::encoded_len).sum::<usize>()
    }

    fn shorten(&mut self, limits: &Limits) {
        if self.request.len() > limits.parameters {
            let members: Map<String, Value> =
                serde_json::from_str(&self.request).unwrap_or_default();
            self.request = serialize_members(&members, limits.parameters).0;
        }
        self.user_agent = elide(&self.user_agent, limits.header);
        self.host = elide(&self.host, limits.header);
        // The last check and the last resource may be the denied ones.
        self.checks.drain(..self.checks.len().saturating_sub(limits.items));
        self.resources.drain(..self.resources.len().saturating_sub(limits.items + 1));
        let mut names: Vec<&mut String> = self.resources.iter_mut().collect();
        let facts =
            self.facts.iter_mut().filter(|(name, _)| PARAMETER_FACTS.contains(&name.as_str()));
        names.extend(facts.map(|(_, value)| value));
        for check in &mut self.checks {
            check.statements.truncate(limits.items);
            names.push(&mut check.resource);
            names.extend(&mut check.statements);
        }
        for name in names {
            *name = elide(name, limits.name);
        }
        self.resources.dedup();
        let words: Vec<_> =
            self.error_message.split(' ').map(|word| elide(word, limits.name)).collect();
        let bytes_max = if self.is_denied() { limits.denial } else { limits.message };
        self.error_message = elide(&words.join(" "), bytes_max);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn padded(padding: &str) -> Event {
        let arn = |n| format!("arn:aws:iam::000000000001:user/{padding}/ada{n}");
        let check = |n| Check { resource: arn(n), ..Check::default() };
        Event {
            request: json!({ "userName": "ada", "description": padding }).to_string(),
            user_agent: padding.to_owned(),
            host: padding.to_owned(),
            facts: [(alarms::CREDENTIAL_OWNER.to_owned(), format!("user/{padding}"))].into(),
            resources: (0..2).map(arn).collect(),
            checks: (0..2).map(check).collect(),
            error_code: "ValidationError".to_owned(),
            error_message: format!("Value '{padding}' is invalid"),
            ..Event::default()
        }
    }

    #[test]
    fn ordinary_rejection_is_unchanged() {
        let mut event = padded("staff");
        event.abridge();
        assert_eq!(event, padded("staff"));
    }

    #[test]
    fn padding_is_removed_but_names_remain() {
        for unit in ["x", "é", "\u{1f30a}", "a ", "\n"] {
            let mut event = padded(&unit.repeat(9_000));
            event.abridge();
            assert!(event.encoded_len() < 750, "{unit}: {}", event.encoded_len());
            assert_eq!(event.request, r#"{"omitted":true,"userName":"ada"}"#);
            assert!(event.resources[1].ends_with("/ada1"));
            assert!(event.error_message.ends_with("is invalid"));
        }
    }

    #[test]
    fn no_amount_of_padding_exceeds_the_bound() {
        for length in 0..400 {
            let mut event = padded(&"x".repeat(length));
            event.abridge();
            assert!(event.text_bytes() <= TEXT_BYTES_MAX, "{length}: {event:?}");
        }
    }

    #[test]
    fn denied_resource_is_kept() {
        let mut event = padded("staff");
        event.fail("AccessDenied", "not authorized on resource: arn:aws:iam::1:role/x because");
        event.abridge();
        assert_eq!(event.resources.last().unwrap(), "arn:aws:iam::1:role/x");
    }
}
