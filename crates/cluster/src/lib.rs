//! TODO

pub mod attestation;
pub mod audit_outbox;
pub mod clock;
mod cluster;
pub mod config;
pub mod forks;
pub mod gossip;
pub mod join_token;
pub mod local_log;
pub mod peer_authz;
pub mod peers;
pub mod propagation_delay;
pub mod recovery;
pub mod router;
pub mod sealing;
mod startup;
pub mod state_machine;
mod storage;
pub mod views;

pub use cluster::{Cluster, NodeStatus, OwnHealth};
pub use startup::GossipTask;
pub use storage::{OpenError, Storage, read_keys};
