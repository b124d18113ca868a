//! The audit trail as values: events, their `CloudTrail` records, signed blocks, files and alarms.
//!
//! The one idea: a node keeps a call as a small [`Event`], and signs many of them at once as a [`Block`].
//! Records, log files and digests are made from blocks when somebody asks for them.
//!
//! ```
//! use tidegate_audit::{Event, Found};
//!
//! let event = Event { service: "iam".into(), name: "CreateUser".into(), ..Event::default() };
//! let record = Found { event, node: 1, sequence: 7, is_recovered: false }.record();
//! assert_eq!(record["eventSource"], "iam.amazonaws.com");
//! ```
//!
//! Invariants:
//! - a text enters an event only under a name that [`members`] knows to be harmless;
//! - the node that a record names is the one that signed its block;
//! - opening a block takes bounded memory, whoever made it.

pub mod alarms;
mod block;
mod codec;
mod event;
mod failures;
pub mod files;
mod filter;
#[cfg(test)]
mod golden;
pub mod members;
mod pending;
mod record;

pub use block::{Block, Contents, DigestNote, Kind, Name, Opened, SinkStatus, Unsealed};
pub use codec::BadBlock;
pub use event::{Check, Event, Identity, PermissionChange, cut, resource_type, uuid};
pub use failures::{Failure, Failures};
pub use filter::{Attribute, Filter, Index, id_term};
pub use pending::{Pending, PendingRow, PendingRows};
pub use record::Found;

/// Defines stored messages.
macro_rules! messages {
    ($($(#[$doc:meta])* $name:ident { $($(#[$field_doc:meta])* $field:ident : $type:ty = $attr:tt;)* })*) => {
        $($(#[$doc])* #[derive(Clone, PartialEq, Eq, prost::Message)]
        pub struct $name { $($(#[$field_doc])* #[prost $attr] pub $field: $type,)* })*
    };
}
use messages;
