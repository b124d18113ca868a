//! Recovery of Raft groups that have permanently lost their quorum.
//!
//! [`coordinator`] runs on the node that received the operator's request and drives [`steps`] on
//! every reachable node. `tidegate_cluster::recovery` describes the steps and stores their
//! progress.

pub mod coordinator;
pub(crate) mod halt_release;
mod plan;
pub mod signed_plan;
pub mod steps;

use std::sync::Arc;

/// Serializes the recovery steps that change this node's state, and the topology controller.
#[derive(Debug, Default)]
pub struct RecoveryLock(pub(crate) Arc<tokio::sync::Mutex<()>>);
