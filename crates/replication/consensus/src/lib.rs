//! One Raft group on one node: a durable, ordered log applied to a state machine. This is the only
//! crate that depends on openraft.
//!
//! openraft runs the protocol, but this crate defines all disk and wire formats, so upgrading the
//! library needs no data migration. [`Group`] is the main type. It reaches peers through
//! [`Transport`] and applies entries through [`StateMachine`].
//!
//! # Invariants
//!
//! - An append is reported as flushed only after the fsync that covers it, and a vote is durable
//!   before it is sent.
//! - An entry is durable in this node's log before its state is published. The state becomes
//!   durable later; see [`unsynced_tails`].
//! - An entry can contain several commands. Each has its own *position*, and positions are
//!   consecutive, so code outside this crate never sees the batching.
//! - Entries are applied in log order, exactly once relative to the durable store, and applying
//!   never reads a clock.
//! - A proposal is timestamped only with a time that [`EntryClock`] has confirmed for the voters.
//! - A Raft ID names one log. A message for another ID is rejected.
//! - Every log starts after a purged entry, so a new member always starts from a snapshot.
//! - A request to a peer times out when it stops advancing, and only then.

mod compaction;
mod durability;
mod entry_rows;
#[cfg(test)]
mod golden;
mod group;
mod history;
mod identity;
mod log;
mod machine;
mod network;
mod piggyback;
mod receive;
mod recovery;
mod row;
mod serve;
mod stored;
mod tail;
mod ticks;
mod types;
mod wire;

pub use durability::unsynced_tails;
pub use group::{
    EntryClock, Group, GroupConfig, GroupSnapshot, GroupStatus, Members, MembershipError,
    ObservedMembers, ProposeError, ReadError, StartError, Timings,
};
pub use history::History;
pub use identity::{LogIdentity, delete_log, initialize_log, is_log_blank};
pub use machine::{ApplyResult, CommittedEntry, EntryPosition, FrozenState, StateMachine};
pub use network::{Transport, TransportError};
pub use recovery::{commit_tail, unapplied_entries};
pub use stored::{LogEnd, applied_index, applied_time, log_end};
pub use types::{COMMAND_BYTES_MAX, ENTRY_MAX, Proposed};
pub use wire::RaftMessage;
