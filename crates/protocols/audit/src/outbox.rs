//! Events that are durable in a log entry or the outbox, but not yet in the audit log.

use bytes::Bytes;
use prost::Message as _;

use crate::{Event, InvalidBlock, block, codec, id_term};

/// Uncompressed size of a row with several events.
const ROW_BYTES: usize = 48 << 10;
/// Maximum compressed size of a request's parameters. The rest of an outbox row is left for the
/// other fields of the event.
const PARAMETERS_BYTES_MAX: usize = 40 << 10;

crate::messages! {
    /// An event that must not be lost.
    OutboxEvent {
        /// The encoded event.
        event: Bytes = (bytes = "bytes", tag = "1");
        /// The node that received the request. It writes the event itself unless it crashes.
        node: u64 = (uint64, tag = "2");
        /// The Raft group and log index of a change; empty if the event is already complete.
        log_position: String = (string, tag = "3");
        /// The error code, if the command was rejected when it was applied.
        error_code: String = (string, tag = "4");
        /// The corresponding error message.
        error_message: String = (string, tag = "5");
        /// True if the command only repeated an earlier one, and changed nothing.
        is_replay: bool = (bool, tag = "6");
        /// True if `event` still has the form of a log entry, because it would not fit in a row
        /// otherwise. [`OutboxRow::unpack`] expands it.
        is_compressed: bool = (bool, tag = "7");
    }
    /// An outbox row in the store.
    OutboxRow {
        /// The row's events.
        events: Vec<OutboxEvent> = (message, repeated, tag = "1");
    }
}

/// The fields of an [`Event`] that identify it. Decoding them allocates none of its text.
#[derive(prost::Message)]
struct EventKey {
    #[prost(bytes = "bytes", tag = "1")]
    id: Bytes,
    #[prost(uint64, tag = "3")]
    account: u64,
}

/// Splits events into outbox rows of bounded size.
#[derive(Debug, Default)]
pub struct OutboxRowBuilder {
    full: Vec<Bytes>,
    open: OutboxRow,
    open_bytes: usize,
}

impl OutboxRowBuilder {
    /// Adds an event.
    pub fn push(&mut self, outbox_event: OutboxEvent) {
        // A compressed event gets its own row, which bounds the size of a row's events.
        let bytes = if outbox_event.is_compressed { ROW_BYTES } else { outbox_event.encoded_len() };
        if self.open_bytes + bytes >= ROW_BYTES {
            self.close();
        }
        self.open.events.push(outbox_event);
        self.open_bytes += bytes;
    }

    fn close(&mut self) {
        if !self.open.events.is_empty() {
            self.full.push(codec::compress(&core::mem::take(&mut self.open)));
            self.open_bytes = 0;
        }
    }

    /// Returns the compressed rows.
    pub fn finish(mut self) -> Vec<Bytes> {
        self.close();
        self.full
    }
}

impl OutboxRow {
    /// Returns the uncompressed size of a row, or 0 if it is too short to have one.
    pub fn bytes(row: &[u8]) -> usize {
        lz4_flex::block::uncompressed_size(row).map_or(0, |(size, _)| size)
    }

    /// Decodes the events of a row.
    pub fn unpack(row: &[u8]) -> Result<Vec<OutboxEvent>, InvalidBlock> {
        let mut events = codec::decompress::<Self>(row, block::BYTES_MAX)?.events;
        for large in events.iter_mut().filter(|event| event.is_compressed) {
            let entry: OutboxEvent = codec::decompress(&large.event, block::EVENT_BYTES_MAX)?;
            (large.event, large.is_compressed) = (entry.event, false);
        }
        Ok(events)
    }
}

impl OutboxEvent {
    /// Returns true if an event with these request parameters can be stored in the outbox.
    pub fn has_room_for(request: &str) -> bool {
        request.len() <= PARAMETERS_BYTES_MAX
            || lz4_flex::block::compress(request.as_bytes()).len() <= PARAMETERS_BYTES_MAX
    }

    /// Encodes a whole event and the node that received its request for a log entry. Returns `None`
    /// if that takes more than `bytes_max` bytes.
    pub fn to_entry(event: &Event, node: u64, bytes_max: usize) -> Option<Bytes> {
        let whole = Self { event: event.encode_to_vec().into(), node, ..Self::default() };
        let entry =
            (whole.encoded_len() <= block::EVENT_BYTES_MAX).then(|| codec::compress(&whole));
        entry.filter(|entry| entry.len() <= bytes_max)
    }

    /// Reverses [`Self::to_entry`], for an [`OutboxRowBuilder`]. Returns `None` if the input is
    /// empty, malformed, or longer than `bytes_max`. The proposer cannot set the outcome: only
    /// `event` and `node` are read.
    pub fn from_entry(audit: &[u8], bytes_max: usize) -> Option<Self> {
        let Self { event, node, .. } = codec::decompress(audit, block::EVENT_BYTES_MAX).ok()?;
        if event.is_empty() || audit.len() > bytes_max {
            return None;
        }
        // Compressing it again could give a longer result, which the store would reject.
        let is_compressed = event.len() >= ROW_BYTES;
        let event = if is_compressed { Bytes::copy_from_slice(audit) } else { event };
        Some(Self { event, node, is_compressed, ..Self::default() })
    }

    /// Returns the [`id_term`] of the event, or `None` if the event has no valid ID.
    pub fn event_term(&self) -> Option<i64> {
        let EventKey { id, account } = EventKey::decode(self.event.clone()).ok()?;
        (id.len() == 16).then(|| id_term(account, &id))
    }

    /// Adds the outcome from the Raft log to the decoded event. A rejection gets a separate id,
    /// because the same request may have succeeded with another command.
    pub fn complete(&self, event: &mut Event) {
        if self.log_position.is_empty() {
            return;
        }
        event.set_fact("position", &self.log_position);
        event.set_fact("receivingNode", format!("n{}", self.node));
        if self.is_replay {
            event.set_fact("replayed", "true");
        }
        if !self.error_code.is_empty() {
            event.id = event.derived_id(b"refused");
            event.fail(&self.error_code, &self.error_message);
            event.abridge();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns an event with `hashes` times 16 bytes that do not compress.
    fn incompressible(hashes: u32) -> Event {
        let noise = (0..hashes).flat_map(|n| Event::default().derived_id(&n.to_be_bytes()));
        Event { id: vec![1; 16].into(), shared_id: noise.collect(), ..Event::default() }
    }

    /// Stores an entry's event in a row, which must be about as small, and reads it back.
    fn through_row(entry: &[u8], limit: usize) -> OutboxEvent {
        let mut rows = OutboxRowBuilder::default();
        rows.push(OutboxEvent::from_entry(entry, limit).unwrap());
        let row = rows.finish().remove(0);
        assert!(row.len() <= entry.len() + 512, "{} bytes", row.len());
        OutboxRow::unpack(&row).unwrap().remove(0)
    }

    #[test]
    fn entry_round_trips_within_its_limit() {
        for hashes in [0, 16, 4_000] {
            let event = Event { time: 5, account: 7, ..incompressible(hashes) };
            let entry = |limit| Some((limit, OutboxEvent::to_entry(&event, u64::MAX, limit)?));
            let (limit, entry) = (event.encoded_len()..).step_by(64).find_map(entry).unwrap();
            assert!(entry.len() <= limit, "{} exceeds {limit}", entry.len());
            let outbox_event = through_row(&entry, limit);
            assert_eq!(outbox_event.node, u64::MAX);
            assert_eq!(outbox_event.event_term(), Some(id_term(7, &event.id)));
            assert_eq!(Event::decode_checked(&outbox_event.event), Ok(event));
        }
    }

    #[test]
    fn event_is_stored_whole_or_not_at_all() {
        for length in [2_000, ROW_BYTES, crate::redaction::REQUEST_BYTES_MAX] {
            let event = Event { request: "x".repeat(length), ..incompressible(4) };
            let entry = OutboxEvent::to_entry(&event, 2, 1_000).unwrap();
            assert_eq!(OutboxEvent::to_entry(&event, 2, entry.len() - 1), None);
            assert_eq!(Event::decode_checked(&through_row(&entry, 1_000).event), Ok(event));
        }
        let event = Event { request: "x".repeat(block::EVENT_BYTES_MAX), ..incompressible(0) };
        assert_eq!(OutboxEvent::to_entry(&event, 2, usize::MAX), None);
    }

    #[test]
    fn recovered_rejection_is_abridged() {
        let request = serde_json::json!({ "policy": "x".repeat(9_000) }).to_string();
        let recovered = |error_code: &str| {
            let (log_position, error_code) = ("g1:7".to_owned(), error_code.to_owned());
            let mut event = Event { request: request.clone(), ..Event::default() };
            OutboxEvent { log_position, error_code, ..OutboxEvent::default() }.complete(&mut event);
            event.request
        };
        assert_eq!(recovered(""), request);
        assert_eq!(recovered("LimitExceededException"), r#"{"omitted":true}"#);
    }

    #[test]
    fn malformed_and_oversized_entries_are_rejected() {
        let event = Event { request: "x".repeat(2_000), ..incompressible(0) };
        let entry = OutboxEvent::to_entry(&event, 2, 3_000).unwrap();
        assert!(entry.len() < 100 && OutboxEvent::from_entry(&entry, 3_000).is_some());
        assert_eq!(OutboxEvent::from_entry(&entry, entry.len() - 1), None);
        let size = u32::try_from(OutboxRow::bytes(&entry)).unwrap();
        let claiming = |size: u32| [&size.to_le_bytes(), &entry[4..]].concat();
        for bad in [
            Vec::new(),
            entry[..8].to_vec(),
            claiming(size - 1),
            claiming(size + 1),
            claiming(u32::MAX),
            codec::compress(&OutboxEvent::default()).to_vec(),
        ] {
            assert_eq!(OutboxEvent::from_entry(&bad, 3_000), None, "{bad:?}");
        }
    }

    #[test]
    fn entry_cannot_set_its_own_outcome() {
        let honest = OutboxEvent { event: "event".into(), node: 2, ..OutboxEvent::default() };
        let forged =
            OutboxEvent { log_position: "g1:7".into(), error_code: "No".into(), ..honest.clone() };
        assert_eq!(OutboxEvent::from_entry(&codec::compress(&forged), 100), Some(honest));
    }

    #[test]
    fn events_are_split_into_bounded_rows() {
        let event =
            |node| OutboxEvent { event: vec![7; 256].into(), node, ..OutboxEvent::default() };
        let mut rows = OutboxRowBuilder::default();
        (0..600).for_each(|node| rows.push(event(node)));
        let rows = rows.finish();
        assert!(rows.iter().all(|row| (1..50 << 10).contains(&OutboxRow::bytes(row))));
        let events: Vec<_> = rows.iter().flat_map(|row| OutboxRow::unpack(row).unwrap()).collect();
        assert_eq!((rows.len(), events), (4, (0..600).map(event).collect()));
    }
}
