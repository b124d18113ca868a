//! Recovery of Raft groups that have permanently lost their quorum.
//!
//! [`conduct`] runs on the node that the operator asked and drives [`steps`] on every reachable
//! node. `tidegate_cluster::recovery` describes the steps and stores their progress.

pub mod conduct;
pub mod order;
mod plan;
pub mod steps;

/// Serializes the recovery steps that change this node's state.
#[derive(Debug, Default)]
pub struct RecoveryLock(tokio::sync::Mutex<()>);
