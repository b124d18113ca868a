//! The `pure` world: replication state machines on a single-threaded event loop, without tasks or
//! sockets.
//!
//! The state machines are the real ones from `tidegate_replica`. Their drivers, disks, network,
//! clocks and Raft groups are minimal models that are as adversarial as their contracts allow.
//! Invariants, one per file, are checked as events occur.

mod account;
mod base;
pub mod bug;
pub(crate) mod clocks;
pub mod counts;
mod disk;
mod group_log;
pub mod invariants;
pub mod layout;
pub mod net;
mod node;
pub mod plan;
mod quarantine;
pub mod repair;
pub mod run;
pub mod scale;
mod state;
pub mod urgent;
mod world;
