//! Streams the events in a log, and reads their fields (AWS, "`CloudTrail` record contents").

use std::{
    cell::Cell,
    fmt,
    io::{self, BufRead, Read},
};

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value, json};
use tidegate_base::{AccountId, ArnRef};

/// The event sources whose first label is not the prefix of their actions.
const PREFIXES: [(&str, &str); 8] = [
    ("amazonmq", "mq"),
    ("application-insights", "applicationinsights"),
    ("cloudcontrolapi", "cloudformation"),
    ("email", "ses"),
    ("monitoring", "cloudwatch"),
    ("pinpoint", "mobiletargeting"),
    ("servicecatalog-appregistry", "servicecatalog"),
    ("tagging", "tag"),
];

/// Maximum size of an event, four times `CloudTrail`'s. A small gzip file can contain gigabytes.
const EVENT_BYTES_MAX: usize = 4 << 20;

/// One event. Any field may be missing or have an unexpected type.
#[derive(Clone, Copy)]
pub(super) struct Event<'a>(pub(super) &'a Value);

impl<'a> Event<'a> {
    fn get(self, path: &[&str]) -> Option<&'a Value> {
        path.iter().try_fold(self.0, |value, name| value.get(name))
    }

    /// Returns the string at `path`, unless it is empty or redacted.
    pub(super) fn text(self, path: &[&str]) -> Option<&'a str> {
        self.get(path)?.as_str().filter(|text| {
            !matches!(*text, "" | "***" | "HIDDEN_DUE_TO_SECURITY_REASONS")
                && !text.ends_with("[truncated]")
        })
    }

    /// Iterates over the list at `path`.
    pub(super) fn items(self, path: &[&str]) -> impl Iterator<Item = Self> + use<'a> {
        self.get(path).and_then(Value::as_array).into_iter().flatten().map(Self)
    }

    pub(super) fn identity(self, name: &str) -> Option<&'a str> {
        self.text(&["userIdentity", name])
    }

    /// Iterates over the request parameters that are strings.
    pub(super) fn parameters(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let all = self.get(&["requestParameters"]).and_then(Value::as_object).into_iter().flatten();
        all.filter_map(|(name, value)| Some((name.as_str(), Self(value).text(&[])?)))
    }

    pub(super) fn parameter(self, name: &str) -> Option<&'a str> {
        self.parameters().find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    pub(super) fn has_parameter(self, name: &str) -> bool {
        self.get(&["requestParameters", name]).is_some_and(|value| !value.is_null())
    }

    /// Returns the service prefix and the event's name.
    pub(super) fn operation(self) -> Option<(&'a str, &'a str)> {
        let label = self.text(&["eventSource"])?.split('.').next()?;
        let prefix = PREFIXES.iter().find(|row| row.0 == label).map_or(label, |row| row.1);
        Some((prefix, self.text(&["eventName"])?))
    }

    /// Returns the account that logged the event.
    pub(super) fn account(self) -> Option<AccountId> {
        let recipient = self.text(&["recipientAccountId"]).and_then(|id| id.parse().ok());
        recipient.or_else(|| AccountId::in_arn(self.identity("arn")?))
    }

    pub(super) fn partition(self) -> &'a str {
        match (self.identity("arn").and_then(ArnRef::parse), self.text(&["awsRegion"])) {
            (Some(arn), _) => arn.partition,
            (_, Some(region)) if region.starts_with("cn-") => "aws-cn",
            (_, Some(region)) if region.starts_with("us-gov-") => "aws-us-gov",
            _ => "aws",
        }
    }

    /// Returns `true` if Tidegate left decisions out of the event, or records out of the log.
    pub(super) fn is_truncated(self) -> bool {
        let has = |name| self.get(&["additionalEventData", name]).is_some_and(|v| !v.is_null());
        has("truncated") || has("omittedDecisions")
    }
}

/// Passes each record in a sequence of JSON values to `add`. Digests are skipped.
pub(super) fn read(input: impl BufRead, add: &mut dyn FnMut(&Value)) -> serde_json::Result<()> {
    let event_bytes = &Cell::new(0);
    // The parser reads one byte at a time, which is fast only from a `BufReader`.
    let input = io::BufReader::new(Limited { input, event_bytes });
    let mut json = serde_json::Deserializer::from_reader(input);
    let mut add = |event: &Value| {
        event_bytes.set(0);
        add(event);
    };
    loop {
        Records(&mut add).deserialize(&mut json)?;
        event_bytes.set(0);
        match json.end() {
            // Another value follows.
            Err(error) if error.is_syntax() => {}
            result => return result,
        }
    }
}

/// A reader that fails once an event is too large.
struct Limited<'a, R> {
    input: R,
    /// The number of bytes read since the last event.
    event_bytes: &'a Cell<usize>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.event_bytes.get() > EVENT_BYTES_MAX {
            let message = format!("an event is larger than {} MiB", EVENT_BYTES_MAX >> 20);
            return Err(io::Error::other(message));
        }
        let count = self.input.read(buffer)?;
        self.event_bytes.set(self.event_bytes.get() + count);
        Ok(count)
    }
}

/// A visitor for an event, or for the lists and envelopes around events.
struct Records<'a>(&'a mut dyn FnMut(&Value));

impl<'de> DeserializeSeed<'de> for Records<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Records<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CloudTrail events")
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<(), E> {
        self.0(&serde_json::from_str(text).map_err(E::custom)?);
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(Records(self.0))?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let (mut record, mut is_envelope) = (Map::new(), false);
        while let Some(name) = members.next_key::<String>()? {
            match name.as_str() {
                "Records" | "Events" | "CloudTrailEvent" => {
                    is_envelope = true;
                    members.next_value_seed(Records(self.0))?;
                }
                "responseElements" => _ = members.next_value::<IgnoredAny>()?,
                _ => _ = record.insert(name, members.next_value()?),
            }
        }
        if let Some(event) = from_access_log(&record) {
            self.0(&event);
        } else if !is_envelope && !record.contains_key("digestStartTime") {
            self.0(&Value::Object(record));
        }
        Ok(())
    }
}

/// Converts a record of a gateway's access log to an event.
fn from_access_log(record: &Map<String, Value>) -> Option<Value> {
    let outcome = record.get("outcome")?.as_str()?;
    Some(json!({
        "eventSource": record.get("service")?,
        "eventName": record.get("operation"),
        "eventTime": record.get("time"),
        "sourceIPAddress": record.get("source_ip"),
        "userIdentity": {"arn": record.get("principal")},
        "errorCode": matches!(outcome, "denied" | "rejected" | "failed").then_some(outcome),
        "additionalEventData": {
            "decisions": record.get("permissions"),
            "truncated": record.get("lost_records"),
        },
    }))
}
