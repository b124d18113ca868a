//! One node's replicated state, and the routing of writes to Raft group leaders.
//!
//! Raft groups order all writes: one for the cluster directory and many for accounts. Gossip sends
//! committed records to every node, which serves reads from an immutable snapshot (the *view*).
//! [`Cluster`] owns these components; [`Storage::open`] and [`Cluster::open`] build it. Code that
//! needs only the view, the clocks or the settings takes a [`ClusterHandle`].
//!
//! | area | modules |
//! |---|---|
//! | state | [`views`], [`state_machine`], [`local_log`], [`audit_outbox`], [`recovery`] |
//! | replication | [`router`], [`forwarding`], [`gossip`], [`peers`] |
//! | trust | [`trust`], [`peer_authz`], [`attestation`], [`forks`], [`sealing`], [`join_token`] |
//! | time | [`clock`], [`clock_status`] |
//! | serving | [`ServingState`], [`progress`], [`health`] |
//! | settings | [`config`]; in development mode, [`propagation_delay`] |
//!
//! # Invariants
//!
//! - A gossiped change is durable before it is published, and published before it is acknowledged.
//! - Every peer message passes [`peer_authz`] before it has any effect.
//! - A proposal whose outcome is unknown is retried only if it has a request id.
//! - The crate holds no per-request state, and takes wall-clock time and entropy from `Platform`.
//! - Components never import [`Cluster`]; modules that take a `&Cluster` sit above it.

// Components.
pub mod audit_outbox;
pub mod clock;
pub mod config;
mod freshness;
pub mod gossip;
mod gossip_driver;
mod histories;
pub mod join_token;
pub mod local_log;
mod peer_activity;
pub mod peers;
pub mod propagation_delay;
mod read_ahead;
pub mod recovery;
mod resync;
mod serving;
mod signing;
pub mod state_machine;
mod storage;
pub mod trust;
pub mod views;

// `Cluster`, and the operations on it.
pub mod attestation;
pub mod clock_status;
mod cluster;
mod cluster_keys;
pub mod forks;
pub mod forwarding;
#[cfg(test)]
mod golden;
pub mod health;
pub mod hubs;
pub mod peer_authz;
pub mod peer_choice;
pub mod progress;
mod replay;
pub mod rosters;
pub mod router;
pub mod sealing;
mod staleness;
mod startup;

pub use cluster::{Cluster, ClusterHandle, LocalHealth, YieldedGroups};
pub use serving::{NodeStatus, ServingState};
pub use startup::GossipTask;
pub use storage::{OpenError, Storage, read_keys};
