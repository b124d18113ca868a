//! Audit log data types: events, `CloudTrail` records, signed blocks, log files and alarm rules.
//!
//! A node records each request as a compact [`Event`] and signs batches of events as a [`Block`].
//! `CloudTrail` records, log files and digests are generated from blocks on demand. This crate does
//! no I/O.
//!
//! ```
//! use tidegate_audit::{Event, LoggedEvent};
//!
//! let event = Event { service: "iam".into(), name: "CreateUser".into(), ..Event::default() };
//! let record = LoggedEvent { event, node: 1, sequence: 7, is_recovered: false }.record();
//! assert_eq!(record["eventSource"], "iam.amazonaws.com");
//! ```
//!
//! # Invariants
//!
//! - A request or response string is recorded only if its member name is on the allowlist in
//!   [`redaction`].
//! - A recorded request or response string is never altered.
//! - The node that a record names is the one that signed its block.
//! - Decoding a block takes bounded memory, even if the block is malicious.

mod access_change;
pub mod alarms;
mod block;
mod codec;
mod cost;
mod event;
mod failures;
pub mod files;
mod filter;
#[cfg(test)]
mod golden;
mod issued;
mod outbox;
mod outcome;
mod record;
pub mod redaction;
mod rejection;

pub use access_change::{AccessChange, QuarantineTarget};
pub use block::{
    Block, BlockContents, BlockId, BlockKind, DecodedBlock, DigestRecord, SinkStatus,
    UnsealedEvents,
};
pub use codec::InvalidBlock;
pub use event::{
    Check, DISPLAY_NAME, Event, Identity, OUTCOME, PermissionChange, Pool, resource_type,
    truncate_text, uuid, with_display_name,
};
pub use failures::{AuthenticationFailure, FailureCounts};
pub use filter::{Attribute, BlockIndex, Filter, id_term};
pub use outbox::{OutboxEvent, OutboxRow, OutboxRowBuilder};
pub use outcome::{NOT_RECORDED_EVENT_NAME, Outcome};
pub use record::LoggedEvent;
pub use rejection::elide;

/// Defines the protobuf messages that are stored.
macro_rules! messages {
    ($(
        $(#[$doc:meta])*
        $name:ident { $($(#[$field_doc:meta])* $field:ident : $type:ty = $attr:tt;)* }
    )*) => {
        $($(#[$doc])* #[derive(Clone, PartialEq, Eq, prost::Message)]
        pub struct $name { $($(#[$field_doc])* #[prost $attr] pub $field: $type,)* })*
    };
}
use messages;
