//! TODO

pub mod attestation;
pub mod audit_outbox;
pub mod clock;
pub mod cluster;
pub mod config;
pub mod forks;
pub mod gossip;
pub mod join_token;
pub mod local_log;
pub mod peer_authz;
pub mod peers;
pub mod propagation_delay;
pub mod recovery;
pub mod state_machine;
pub mod views;
