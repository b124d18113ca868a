//! Events that are durable in a node's store before they are in its trail.

use bytes::Bytes;
use prost::Message as _;

use crate::{BadBlock, Event, block, filter::id_term};

/// Bytes of a row that holds several events.
const ROW_BYTES: usize = 48 << 10;

crate::messages! {
    /// An event that must not be lost.
    Pending {
        /// The encoded event.
        event: Bytes = (bytes = "bytes", tag = "1");
        /// The node that was called. It writes the event itself, unless it dies.
        node: u64 = (uint64, tag = "2");
        /// The group and log index of a change; empty: the event is whole already.
        place: String = (string, tag = "3");
        /// The code of a refusal at apply.
        error_code: String = (string, tag = "4");
        /// Its message.
        error_message: String = (string, tag = "5");
    }
    /// A row of the store.
    PendingRow {
        /// Its events.
        events: Vec<Pending> = (message, repeated, tag = "1");
    }
}

impl PendingRow {
    /// Packs events into as many rows as they need.
    pub fn pack(events: Vec<Pending>) -> Vec<Bytes> {
        let (mut rest, mut rows) = (events.into_iter().peekable(), Vec::new());
        while let Some(first) = rest.next() {
            let mut bytes = first.encoded_len();
            let mut events = vec![first];
            while let Some(next) = rest.next_if(|next| bytes + next.encoded_len() < ROW_BYTES) {
                bytes += next.encoded_len();
                events.push(next);
            }
            rows.push(block::pack(&Self { events }));
        }
        rows
    }

    /// The events of a row.
    pub fn unpack(row: &[u8]) -> Result<Vec<Pending>, BadBlock> {
        block::unpack::<Self>(row).map(|row| row.events)
    }
}

/// The fields of an [`Event`] that name it.
#[derive(prost::Message)]
struct Head {
    #[prost(bytes = "bytes", tag = "1")]
    id: Bytes,
    #[prost(uint64, tag = "3")]
    account: u64,
}

impl Pending {
    /// The event's entry in [`Index::ids`](crate::Index::ids); `None`: it can't be read.
    pub fn id_term(&self) -> Option<i64> {
        Head::decode(self.event.clone()).ok().map(|head| id_term(head.account, &head.id))
    }

    /// Adds the outcome from the log to the decoded event. A refusal gets an id of its own: the same
    /// call may have succeeded with another command.
    pub fn complete(&self, event: &mut Event) {
        if self.place.is_empty() {
            return;
        }
        event.note("position", &self.place);
        event.note("calledNode", format!("n{}", self.node));
        if !self.error_code.is_empty() {
            event.id = event.derived_id(b"refused");
            event.fail(&self.error_code, &self.error_message);
        }
    }
}
