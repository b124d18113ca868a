//! The reasons why a node fails to start or has to stop.

use tidegate_cluster::{OpenError, config::ConfigError};
use tidegate_controllers::ControllerError;
use tidegate_net::tls::TlsError;
use tidegate_replica::{GroupId, NodeId};
use tidegate_store::StoreError;

use crate::supervisor::TaskFailure;

/// The reason why a running node must be stopped.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NodeFailure {
    /// The disk failed, or stored data is corrupt.
    #[error("store failure: {0}")]
    Store(StoreError),
    /// A supervised task failed. This is always a bug.
    #[error(transparent)]
    Task(TaskFailure),
}

impl NodeFailure {
    /// Returns true if the store is damaged. The node's next run replaces it if it can.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Store(StoreError::Corrupt(_)))
    }
}

/// The reason why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is invalid.
    #[error("invalid configuration")]
    Config(#[from] ConfigError),
    /// A certificate or its key is unusable.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A key is unusable, or the store belongs to another node.
    #[error(transparent)]
    Open(OpenError),
    /// The store failed.
    #[error("failed to open the store")]
    Store(#[from] StoreError),
    /// The store turned out to be damaged, and is now marked. The next start does not load it.
    #[error("the store is damaged: {0}; start the node again to replace it")]
    Untrusted(String),
    /// The audit log could not be opened.
    #[error(transparent)]
    AuditLog(#[from] tidegate_audit_log::OpenError),
    /// A listener could not be bound.
    #[error("failed to listen on `{address}`")]
    Listen {
        /// The configured address.
        address: String,
        /// The cause.
        source: std::io::Error,
    },
    /// The node's Raft groups could not be started.
    #[error(transparent)]
    Topology(ControllerError),
    /// A Raft group uses a newer apply version than this build supports.
    #[error(
        "{group} uses apply version {version}, but this node supports at most {max}: start a \
         newer build"
    )]
    Version {
        /// The Raft group.
        group: GroupId,
        /// The group's apply version.
        version: u32,
        /// The highest supported version.
        max: u32,
    },
    /// A running node already uses this node's ID.
    #[error(
        "another node is already running as {0}: each node needs its own ID and store, and a \
         copied store cannot be used as a new node"
    )]
    DuplicateNode(NodeId),
    /// The directory would reject `--revoke-node`.
    #[error("--revoke-node rejected: {0}")]
    RevokeNode(String),
    /// The console's host name differs from the one that its passkeys are bound to.
    #[error("{0}")]
    ConsoleName(String),
}

// Store errors end up in one variant, whichever layer reports them, so callers can match on it.

impl From<OpenError> for StartError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Store(error) => Self::Store(error),
            other => Self::Open(other),
        }
    }
}

impl From<ControllerError> for StartError {
    fn from(error: ControllerError) -> Self {
        match error {
            ControllerError::Store(error) => Self::Store(error),
            other => Self::Topology(other),
        }
    }
}
