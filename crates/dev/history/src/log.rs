//! The events that `tidegate check` records from a live cluster, ordered by completion time on the
//! checker's clock.

use std::{collections::BTreeMap, fmt, time::Duration};

pub use crate::registers::WriteId;
use crate::{catch_up::Lag, changes::ChangeEvent, servers};

/// The value of a register.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// The value was never written or has been deleted.
    Absent,
    /// A value that identifies the write that produced it.
    WrittenBy(WriteId),
    /// A value that several writes may have produced.
    Literal(&'static str),
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent => f.write_str("nothing"),
            Self::WrittenBy(id) => write!(f, "write {id}"),
            Self::Literal(value) => f.write_str(value),
        }
    }
}

/// The consistency level of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadConsistency {
    /// The node's current state.
    Eventual,
    /// At least as fresh as the tokens of these writes, or of reads that observed them.
    AtLeast(Vec<WriteId>),
    /// No staler than this.
    Bounded(Duration),
    /// Linearizable.
    Strong,
}

/// An operation performed by a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// A write to a register.
    Write {
        /// Register number.
        register: u32,
        /// Unique ID of the write.
        id: WriteId,
        /// The resulting value.
        state: State,
        /// True if the value is an explicit deny.
        denies: bool,
        /// The write's revision. `None` if it was not acknowledged and may still take effect.
        revision: Option<u64>,
    },
    /// A read of a register.
    Read {
        /// Register number.
        register: u32,
        /// The value read.
        state: State,
        /// The requested consistency.
        consistency: ReadConsistency,
        /// The staleness bound in the response.
        staleness: Option<Duration>,
    },
    /// A report that a write has propagated to all nodes.
    Propagated {
        /// ID of the write.
        id: WriteId,
    },
    /// The end of a wait that covers a write and a follower.
    ReachedFollower {
        /// ID of the write.
        id: WriteId,
        /// The follower's number.
        follower: u64,
    },
    /// A node rejected a token that it had issued.
    TokenRejected {
        /// Log index of the response that contained the token.
        issued_at: usize,
    },
    /// A query of a node's replication status.
    Status {
        /// Position and digest by Raft group.
        groups: BTreeMap<u32, (u64, String)>,
    },
    /// A read after all faults and writes have stopped.
    FinalRead {
        /// Register number.
        register: u32,
        /// The value read.
        state: State,
    },
    /// An operation of the workload for change sets and watches.
    Change(ChangeEvent),
}

/// An operation with its session, node and timing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The client session.
    pub session: u32,
    /// Number of the responding node or follower, or 0 if several were tried.
    pub node: u64,
    /// Time when the request was sent.
    pub start: Duration,
    /// Time when the response arrived.
    pub end: Duration,
    /// The operation.
    pub kind: EventKind,
}

/// The record of one run.
#[derive(Clone, Debug, Default)]
pub struct Log {
    /// Events, ordered by completion time.
    pub events: Vec<Event>,
    /// Description of each register, by number.
    pub registers: Vec<String>,
    /// Time that the nodes took to converge after the faults stopped. `None` if they did not
    /// converge in time.
    pub converged: Option<Duration>,
    /// The nodes and followers whose final state is unknown. Their final reads are ignored.
    pub lagging: BTreeMap<u64, Lag>,
}

impl Log {
    /// Returns the name of the entity that backs a register.
    pub fn register_name(&self, register: u32) -> &str {
        let position = usize::try_from(register).unwrap_or(usize::MAX);
        self.registers.get(position).map_or("?", String::as_str)
    }

    /// Formats an event for a report.
    pub fn describe(&self, event: &Event) -> String {
        let name = |register: &u32| self.register_name(*register);
        let description = match &event.kind {
            EventKind::Write { register, id, state, revision, .. } => {
                let position = revision.map_or_else(
                    || "not acknowledged".to_owned(),
                    |r| format!("acknowledged at revision {r}"),
                );
                format!("write {id} of {}: {state}, {position}", name(register))
            }
            EventKind::Read { register, state, consistency, staleness } => {
                let consistency = match consistency {
                    ReadConsistency::Eventual => "an eventual read".to_owned(),
                    ReadConsistency::AtLeast(ids) if ids.is_empty() => {
                        "a read with a token issued by the same node".to_owned()
                    }
                    ReadConsistency::AtLeast(ids) => {
                        let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
                        format!("a read with the tokens of writes {}", ids.join(", "))
                    }
                    ReadConsistency::Bounded(bound) => format!("a read bounded by {bound:?}"),
                    ReadConsistency::Strong => "a strong read".to_owned(),
                };
                let bound = staleness.map_or(String::new(), |s| format!(", at most {s:?} old"));
                format!("{consistency} of {} saw {state}{bound}", name(register))
            }
            EventKind::Propagated { id } => {
                format!("write {id} was reported as propagated to all nodes")
            }
            EventKind::ReachedFollower { id, follower } => {
                format!("write {id} was reported as propagated to {}", servers::name(*follower))
            }
            EventKind::TokenRejected { .. } => "rejected a token that it had issued".to_owned(),
            EventKind::Status { groups } => {
                let groups: Vec<String> = groups
                    .iter()
                    .map(|(group, (position, digest))| {
                        format!(
                            "g{group} at {position} with digest {}",
                            digest.get(..8).unwrap_or(digest)
                        )
                    })
                    .collect();
                format!("reported {}", groups.join(", "))
            }
            EventKind::FinalRead { register, state } => {
                format!("final value of {} was {state}", name(register))
            }
            EventKind::Change(change) => change.to_string(),
        };
        let node = if event.node == 0 { "any node".to_owned() } else { servers::name(event.node) };
        format!(
            "{:.3}-{:.3} s, session {}, {node}: {description}",
            event.start.as_secs_f64(),
            event.end.as_secs_f64(),
            event.session,
        )
    }
}
