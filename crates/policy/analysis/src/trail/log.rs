//! Streams the events in a log, without holding more than one in memory.
//!
//! A log is a sequence of JSON values. Each is an event, a list, or an *envelope*: an object such
//! as `{"Records": [...]}` that contains events. A record of a gateway's access log also counts as
//! an event.

use std::{
    cell::Cell,
    fmt,
    io::{self, BufRead, Read},
};

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value, json};

/// Maximum size of an event, four times `CloudTrail`'s. A small gzip file can contain gigabytes.
const EVENT_BYTES_MAX: usize = 4 << 20;

/// Passes each record in a sequence of JSON values to `add`. Digests are skipped.
pub(super) fn read(input: impl BufRead, add: &mut dyn FnMut(&Value)) -> serde_json::Result<()> {
    let event_bytes = &Cell::new(0);
    // The parser reads one byte at a time, which is fast only from a `BufReader`.
    let input = io::BufReader::new(SizeLimitedReader { input, event_bytes });
    let mut json = serde_json::Deserializer::from_reader(input);
    let mut add = |event: &Value| {
        event_bytes.set(0);
        add(event);
    };

    loop {
        EventVisitor(&mut add).deserialize(&mut json)?;
        event_bytes.set(0);
        match json.end() {
            // Another value follows.
            Err(error) if error.is_syntax() => {}
            result => return result,
        }
    }
}

/// A reader that fails once an event is too large.
struct SizeLimitedReader<'a, R> {
    input: R,
    /// The number of bytes read since the last event.
    event_bytes: &'a Cell<usize>,
}

impl<R: Read> Read for SizeLimitedReader<'_, R> {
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
struct EventVisitor<'a>(&'a mut dyn FnMut(&Value));

impl<'de> DeserializeSeed<'de> for EventVisitor<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for EventVisitor<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CloudTrail events")
    }

    /// Parses an event that is encoded as a string, as in the output of `lookup-events`.
    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<(), E> {
        self.0(&serde_json::from_str(text).map_err(E::custom)?);
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(EventVisitor(self.0))?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let mut record = Map::new();
        let mut is_envelope = false;
        while let Some(name) = members.next_key::<String>()? {
            match name.as_str() {
                "Records" | "Events" | "CloudTrailEvent" => {
                    is_envelope = true;
                    members.next_value_seed(EventVisitor(self.0))?;
                }
                // The response can be large, and no decision depends on it.
                "responseElements" => {
                    members.next_value::<IgnoredAny>()?;
                }
                _ => {
                    record.insert(name, members.next_value()?);
                }
            }
        }

        let is_digest = record.contains_key("digestStartTime");
        if let Some(event) = from_access_log(&record) {
            self.0(&event);
        } else if !is_envelope && !is_digest {
            self.0(&Value::Object(record));
        }
        Ok(())
    }
}

/// Converts a record of a gateway's access log to an event.
fn from_access_log(record: &Map<String, Value>) -> Option<Value> {
    let outcome = record.get("outcome")?.as_str()?;
    let is_failure = matches!(outcome, "denied" | "rejected" | "failed");
    Some(json!({
        "eventSource": record.get("service")?,
        "eventName": record.get("operation"),
        "eventTime": record.get("time"),
        "sourceIPAddress": record.get("source_ip"),
        "userIdentity": {"arn": record.get("principal")},
        "errorCode": is_failure.then_some(outcome),
        "additionalEventData": {
            "decisions": record.get("permissions"),
            "truncated": record.get("lost_records"),
        },
    }))
}
