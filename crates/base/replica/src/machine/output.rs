//! The outputs of the state machine. Effects are data, which the driver executes.

use core::fmt;
use std::collections::BTreeSet;

use bytes::Bytes;

use crate::{Clock, Dot, GroupId, Message, NodeId, Origin, PropagationEvent, Record};

/// One of the two channels for gossip on the link to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Channel {
    /// Latency-sensitive traffic: acknowledgments, digests, requests and node-local records.
    Urgent,
    /// Pushes and pages of Raft groups.
    Bulk,
}

/// The ID of a merge. IDs increase.
pub type MergeId = u64;
/// The ID of a confirmation.
pub type ConfirmId = u64;

/// Records to store atomically with a clock.
#[derive(Clone, Debug, PartialEq)]
pub struct MergeBatch {
    /// The merge's ID.
    pub id: MergeId,
    /// Records to write if they are newer than the stored ones.
    pub writes: Vec<Record>,
    /// The dots of the `writes` that the validator rejected. They are stored, so that peers can
    /// fetch them and a later build can read them, but never affect decisions.
    pub rejected: Vec<Dot>,
    /// The positions that the stored clock advances to. Empty during a catch-up.
    pub clock: Clock,
    /// Set if this batch ends a full state transfer.
    pub replaced: Option<Replacement>,
    /// Whether these records may be published now.
    ///
    /// Only `false` during a catch-up that does not fit in memory, or one that follows a
    /// [rewind](crate::Replica::rewind). The records then stay out of the view until a batch of the
    /// same origin has `true`. A node that restarts in between has records beyond its clock, but
    /// never a clock beyond its records.
    pub publish: bool,
    /// The W3C `traceparent` of the change.
    pub trace: Option<String>,
    /// The opaque proof of the origin's state at the clock's position, to be stored with it.
    pub proof: Option<Bytes>,
}

/// A completed catch-up that must be verified before it is merged.
#[derive(Clone, Debug, PartialEq)]
pub struct CaughtUp {
    /// The node that sent the records.
    pub from: NodeId,
    /// The origin of the records.
    pub origin: Origin,
    /// The position of the state that the proof attests.
    pub upto: u64,
    /// The records that lead from the stored state to that state.
    pub writes: Vec<Record>,
    /// Set for a full state transfer.
    pub replaced: Option<Replacement>,
    /// The proof of the state.
    pub proof: Bytes,
    /// True if earlier records of this catch-up were spilled to the store.
    pub spilled: bool,
}

/// The end of a full state transfer. The origin's stored records that were not part of it must be
/// deleted, because their tombstones have been collected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// The origin whose state is replaced.
    pub origin: Origin,
    /// Keys that arrived in earlier batches of the transfer.
    pub kept: BTreeSet<Bytes>,
}

/// A condition that needs an operator's attention. Replication continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Alarm {
    /// The validator rejected a record, which was set aside.
    Poison {
        /// The sender, which may not be the writer.
        from: NodeId,
        /// The rejected write.
        dot: Dot,
        /// The validator's message.
        reason: String,
    },
    /// A peer sent a forged record or state, which was discarded.
    Forged {
        /// The sender.
        from: NodeId,
        /// The claimed write, or the claimed position of the state.
        dot: Dot,
        /// Why verification failed.
        reason: String,
    },
    /// A group's state differs from a peer's at the same position. Raised once per peer and
    /// position.
    DigestMismatch {
        /// The peer.
        peer: NodeId,
        /// The Raft group.
        group: GroupId,
    },
    /// Two writes to one key have the same stamp, which indicates a bug.
    StampConflict {
        /// The incoming write.
        incoming: Dot,
        /// The stored write.
        stored: Dot,
    },
    /// A peer has a write by this node that the local store has lost, although it was durable.
    /// Appends are not sent until the driver calls
    /// [`Replica::set_incarnation`](crate::Replica::set_incarnation) with a new incarnation.
    LostWrite {
        /// The peer that has the write.
        from: NodeId,
        /// The lost write.
        dot: Dot,
    },
    /// The driver published a position that it had not reported as durable, which is a bug. The
    /// position is not acknowledged.
    NotDurable {
        /// The write that was published too early.
        dot: Dot,
    },
}

impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Poison { from, dot, reason } => {
                write!(f, "set aside invalid record {dot} from {from}: {reason}")
            }
            Self::Forged { from, dot, reason } => {
                write!(f, "{from} sent a forgery of {dot}: {reason}")
            }
            Self::DigestMismatch { peer, group } => {
                write!(f, "the state of {group} differs from that of {peer} at the same position")
            }
            Self::StampConflict { incoming, stored } => {
                write!(f, "{incoming} and {stored} write the same key with the same stamp")
            }
            Self::LostWrite { from, dot } => {
                write!(f, "{from} has {dot}, which this node wrote but its store has lost")
            }
            Self::NotDurable { dot } => write!(f, "{dot} was published before it was durable"),
        }
    }
}

/// The remainder of a response to a peer's pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PullResponse {
    /// The requesting peer.
    pub to: NodeId,
    /// The requested origin.
    pub origin: Origin,
    pub(super) nonce: u64,
    pub(super) response_id: u64,
    /// The peer does not need tombstones collected up to here.
    pub(super) base: u64,
    /// Where the next page begins.
    pub(super) after: u64,
    /// The highest position that this node has published during the response.
    pub(super) published: u64,
    /// The number of pages left to send.
    pub(super) pages: usize,
    pub(super) page_bytes: usize,
    pub(super) replaces: bool,
}

/// An action for the driver to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Send a message.
    Send {
        /// The recipient.
        to: NodeId,
        /// The channel to use.
        channel: Channel,
        /// The message.
        message: Message,
    },
    /// Make a batch durable, then call [`Replica::persisted`](crate::Replica::persisted).
    Merge(MergeBatch),
    /// Store all pending batches, including those after this output. Verify that the store plus
    /// these records matches the proof. Then pass the value to
    /// [`Replica::checked`](crate::Replica::checked) before any other input.
    Check(CaughtUp),
    /// Pass the value to [`Replica::send_next_page`](crate::Replica::send_next_page) soon, after
    /// any urgent work.
    ContinueResponse(PullResponse),
    /// Start a `ReadIndex` for the groups that this node leads, then call
    /// [`Replica::confirmed`](crate::Replica::confirmed).
    Confirm {
        /// The confirmation's ID.
        id: ConfirmId,
        /// The requested groups.
        groups: Vec<GroupId>,
    },
    /// A change from this node has become visible on a peer.
    Propagated(PropagationEvent),
    /// Report a condition to the operator.
    Alarm(Alarm),
}

/// Event counts since startup, which tests and the simulator read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaCounters {
    /// Records that the validator rejected.
    pub poisoned: u64,
    /// Forged messages and states.
    pub forged: u64,
    /// Messages that could not be verified, for example because the signer's key has not arrived.
    pub unverified: u64,
    /// Messages from non-members.
    pub from_non_members: u64,
    /// Out-of-order frames dropped because the buffer was full.
    pub reorder_dropped: u64,
    /// Pulls started.
    pub pulls: u64,
    /// Pulls restarted with another source after a timeout.
    pub pulls_rerouted: u64,
    /// Full state transfers, needed because tombstones had been collected.
    pub full_states: u64,
}
