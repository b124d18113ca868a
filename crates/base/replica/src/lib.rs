//! Gossip replication: spreads records to every node and tracks each node's progress.
//!
//! Every record has a *dot* (origin, sequence) that identifies its write. A node's *clock* is a
//! version vector of the sequences that it has merged, and every frame declares the range
//! `(after, upto]` for which it is complete, so gaps are always detected.
//!
//! The crate does no I/O, never reads the time, and treats records as opaque. [`Replica`] is a
//! state machine that takes messages and timestamps and returns [`Output`]s for its driver.
//!
//! # Main types
//!
//! - [`Record`], [`Frame`], [`Clock`] and [`Message`]: the replicated data and the protocol.
//! - [`lattice`]: the CRDTs that define how records merge.
//! - [`Replica`]: the protocol state machine. Its docs specify the contract with the driver.
//!
//! # Invariants
//!
//! - A clock covers a dot only once everything that its origin wrote up to that dot is merged.
//! - Clocks and published positions never go backward.
//! - Merging is commutative, associative and idempotent, so equal clocks imply equal states and
//!   digests.
//! - A change is durable before it is published, and published before it is acknowledged.
//! - The staleness bound never underestimates, and never compares clocks of different machines.
//!
//! # Example
//!
//! One node pushes a change to another:
//!
//! ```
//! use core::time::Duration;
//! use tidegate_replica::*;
//!
//! /// An empty store.
//! struct Empty;
//! impl Records for Empty {
//!     fn header(&self, _key: &[u8]) -> Option<Header> { None }
//!     fn range(&self, _: Origin, _: u64, _: usize) -> RangePage { RangePage::default() }
//!     fn floor(&self, _: Origin) -> u64 { 0 }
//! }
//!
//! # fn main() -> Result<(), RegionNameError> {
//! let region = RegionName::new("eu-central-1")?;
//! let member = |node, voter_of| Member { node, region: region.clone(), voter_of };
//! let members = [member(NodeId(1), vec![GroupId(1)]), member(NodeId(2), vec![])];
//! let new_replica = |me: NodeId| {
//!     let config = ReplicaConfig::new(me, region.clone());
//!     let mut replica = Replica::new(config, Clock::default(), me.0);
//!     replica.set_members(members.clone());
//!     replica
//! };
//! let (mut voter, mut peer) = (new_replica(NodeId(1)), new_replica(NodeId(2)));
//! voter.set_own_groups([GroupId(1)]);
//!
//! // The voter's Raft group commits its first write.
//! let (now, origin) = (Duration::ZERO, Origin::Group { group: GroupId(1), generation: 0 });
//! let stamp = Stamp { epoch: 0, revision: 1 };
//! let dot = Dot { origin, sequence: 1 };
//! let record = Record { key: "user/alice".into(), value: Some("...".into()), stamp, dot };
//! let records = vec![record];
//! let frame = Frame { origin, after: 0, upto: 1, records, trace: None, proof: None };
//! voter.committed(now, frame, true);
//!
//! // The voter's driver sends the push. The peer's driver stores and publishes it.
//! let Some(Output::Send { to: NodeId(2), message, .. }) = voter.poll() else { panic!() };
//! peer.receive(now, NodeId(1), message, &Empty);
//! let Some(Output::Merge(batch)) = peer.poll() else { panic!() };
//! assert_eq!(batch.writes.len(), 1);
//! peer.persisted(batch.id);
//! peer.published(&batch.clock, &[]);
//!
//! // The acknowledgment lets the voter measure the propagation time.
//! let Some(Output::Send { to: NodeId(1), message, .. }) = peer.poll() else { panic!() };
//! let elapsed = Duration::from_millis(3);
//! voter.receive(now + elapsed, NodeId(2), message, &Empty);
//! let Some(Output::Propagated(event)) = voter.poll() else { panic!() };
//! assert_eq!((event.dot, event.node, event.upper), (dot, NodeId(2), elapsed));
//! # Ok(())
//! # }
//! ```

#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::indexing_slicing,
        reason = "tests panic on failure"
    )
)]

mod id;
mod members;

mod clock;
mod record;

pub mod lattice;

#[cfg(test)]
mod golden;
mod message;

mod machine;

mod catch_up;
mod reorder_buffer;

mod confirmations;
mod coverage;
mod digest;
mod exchange;
mod period;
mod propagation;
mod scheduler;
mod set_hash;
mod sha256;
mod staleness;

pub use clock::{Clock, INCARNATIONS_MAX};
pub use coverage::{Coverage, CoverageScope};
pub use digest::StateDigest;
pub use exchange::{Echo, Exchange, LocalHash, PeerReport, Probe};
pub use id::{Dot, GroupId, NodeId, Origin, RaftId, RegionName, RegionNameError};
pub use machine::{
    Alarm, CaughtUp, Channel, ConfirmId, MergeBatch, MergeId, Output, PullResponse, Replacement,
    Replica, ReplicaConfig, ReplicaCounters, search_interval,
};
pub use members::{Member, Members};
pub use message::{Continuation, DecodeError, Message};
pub use period::until_next_period;
pub use propagation::PropagationEvent;
pub use record::{Frame, Header, Proof, RangePage, Record, Records, Stamp, WRITE_BYTES_MAX};
pub use scheduler::{BatchScheduler, SchedulerStep, Weight};
pub use set_hash::SetHash;
pub use sha256::sha256;
