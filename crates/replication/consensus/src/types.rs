//! Type configuration for openraft.

use core::fmt;

use bytes::Bytes;
use openraft::{EmptyNode, EntryPayload, alias};
use openraft_rt::deterministic_rng::DeterministicRng;
use openraft_rt_tokio::TokioRuntime;

use crate::machine::SnapshotData;

/// Maximum size in bytes of the commands that share an entry, and that fit in one row of the store.
pub const ENTRY_MAX: usize = 56 << 10;
/// Maximum size of a command in bytes. One that exceeds [`ENTRY_MAX`] has an entry of its own,
/// which takes several rows.
pub const COMMAND_BYTES_MAX: usize = 8 << 20;
/// Maximum number of commands in one entry.
pub(crate) const ENTRY_COMMANDS_MAX: usize = 64;

/// The content of an entry: a timestamp, and commands that only the state machine interprets.
#[derive(Clone, PartialEq, Eq)]
pub struct Payload {
    pub(crate) time: u64,
    /// Whether `time` replaces the Raft group's time even if it is earlier.
    pub(crate) resets_time: bool,
    /// Never empty.
    pub(crate) commands: Vec<Bytes>,
}

impl Payload {
    fn bytes(&self) -> usize {
        self.commands.iter().map(Bytes::len).sum()
    }

    /// Returns `true` if the commands of `next` fit in this entry. A time reset stays on its own.
    pub(crate) fn has_room_for(&self, next: &Self) -> bool {
        !self.resets_time
            && !next.resets_time
            && self.commands.len() + next.commands.len() <= ENTRY_COMMANDS_MAX
            && self.bytes() + next.bytes() <= ENTRY_MAX
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The outcome of a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// The command's position in the log.
    pub index: u64,
    /// The state machine's response.
    pub response: Bytes,
}

/// The outcome of each command of an entry.
#[derive(Clone, PartialEq, Eq)]
pub struct Reply(pub(crate) Vec<Proposed>);

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} responses", self.0.len())
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Tokio, with a random number generator derived from the Raft group's seed.
pub(crate) type Runtime = DeterministicRng<TokioRuntime>;

openraft::declare_raft_types!(
    /// The openraft type configuration shared by all Raft groups.
    pub Types:
        D = Payload,
        R = Reply,
        NodeId = u64,
        Node = EmptyNode,
        AsyncRuntime = Runtime,
);

pub(crate) type LogId = alias::LogIdOf<Types>;
pub(crate) type Vote = alias::VoteOf<Types>;
pub(crate) type Entry = alias::EntryOf<Types>;
pub(crate) type LeaderId = alias::CommittedLeaderIdOf<Types>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<Types>;
pub(crate) type Membership = openraft::Membership<u64, EmptyNode>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<Types>;
pub(crate) type GroupSnapshot = alias::SnapshotOf<Types, SnapshotData>;

/// Upper bound on an entry's size without its payload, assuming few voters.
const ENTRY_OVERHEAD: usize = 64;

/// Returns the number of positions that an entry occupies.
pub(crate) fn position_count(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(payload) => payload.commands.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 1,
    }
}

/// Estimates the encoded size of an entry in bytes.
pub(crate) fn size(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(payload) => payload.bytes() + ENTRY_OVERHEAD,
        EntryPayload::Blank | EntryPayload::Membership(_) => ENTRY_OVERHEAD,
    }
}
