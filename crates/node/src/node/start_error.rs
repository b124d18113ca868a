//! Why a node does not start.

use std::path::PathBuf;

use tidegate_consensus::StartError as GroupStartError;
use tidegate_replica::{GroupId, NodeId, RegionNameError};
use tidegate_store::StoreError;

use tidegate_net::tls::TlsError;

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The node's copy of the audit trail can't be opened.
    #[error("`{}`: {why}. If it is damaged, move it and the files `-wal` and `-shm` away: the node then fetches the trail from the others", path.display())]
    Trail {
        /// The file.
        path: PathBuf,
        /// The reason.
        why: String,
    },
    /// Its settings.
    #[error("the configuration can't be used")]
    Config(#[from] tidegate_cluster::config::ConfigError),
    /// The region's name.
    #[error(transparent)]
    Region(#[from] RegionNameError),
    /// Its certificates.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The cluster key.
    #[error("the cluster key in `{path}` can't be used: {why}")]
    ClusterKey {
        /// The file.
        path: PathBuf,
        /// Why.
        why: String,
    },
    /// The recovery key.
    #[error("the recovery key in `{path}` can't be used: {why}")]
    RecoveryKey {
        /// The file.
        path: PathBuf,
        /// Why.
        why: String,
    },
    /// Its store.
    #[error("the store can't be opened")]
    Store(#[from] StoreError),
    /// An address.
    #[error("`{address}` can't be listened on")]
    Listen {
        /// Which.
        address: String,
        /// Why.
        source: std::io::Error,
    },
    /// A Raft group.
    #[error("a Raft group did not start")]
    Group(#[from] GroupStartError),
    /// A group is at a later apply version than this build knows.
    #[error(
        "{group} is applied by version {version}, and this node knows {max} at most: start a newer build"
    )]
    Version {
        /// Which.
        group: GroupId,
        /// Its version.
        version: u32,
        /// What is known here.
        max: u32,
    },
    /// Another node has its number.
    #[error(
        "another node runs as {0}: each needs a number and a store of its own, and a copy of a store is no new node"
    )]
    Runs(NodeId),
    /// The store is another node's.
    #[error(
        "the store in `{path}` is that of {owner}, and this node is {me}: give each node its own disk, or an empty one"
    )]
    Foreign {
        /// The folder.
        path: PathBuf,
        /// The node that wrote the store.
        owner: NodeId,
        /// The node of the settings.
        me: NodeId,
    },
    /// The state of a group.
    #[error("the state of a group can't be read")]
    State(#[from] std::io::Error),
    /// It can't carry out `--distrust`.
    #[error("--distrust is refused: {0}")]
    Distrust(String),
    /// The console has another name than its passkeys.
    #[error("{0}")]
    ConsoleName(String),
}

impl StartError {
    /// What the store has to do with it: what can't be read now can't be read at a second try either.
    pub(crate) fn of_the_store(&self) -> Option<StoreError> {
        let error = match self {
            Self::Store(error) => return Some(error.clone()),
            Self::Group(GroupStartError::Store(error)) | Self::State(error) => error,
            _ => return None,
        };
        match error.get_ref().and_then(|inner| inner.downcast_ref::<StoreError>()) {
            Some(inner) => Some(inner.clone()),
            None if error.kind() == std::io::ErrorKind::InvalidData => {
                Some(StoreError::Corrupt(error.to_string()))
            }
            None => None,
        }
    }
}
