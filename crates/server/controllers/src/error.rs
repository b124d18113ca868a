//! The error type of a reconcile pass.

use std::io;

use tidegate_consensus::StartError as GroupStartError;
use tidegate_service::ServiceError;
use tidegate_store::StoreError;

/// The reason why a reconcile pass failed. The runner retries it.
#[derive(Debug, thiserror::Error)]
pub enum ControllerError {
    /// The local store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A Raft group failed to start.
    #[error("failed to start a Raft group")]
    Group(#[from] GroupStartError),
    /// The stored state of a Raft group is unreadable.
    #[error("failed to read the state of a Raft group")]
    State(#[from] io::Error),
    /// A proposal or a read failed.
    #[error(transparent)]
    Service(#[from] ServiceError),
    /// The gossip driver is no longer running.
    #[error("the gossip driver has stopped")]
    GossipStopped,
    /// An error that is specific to one controller.
    #[error(transparent)]
    Other(Box<dyn core::error::Error + Send + Sync>),
}

impl ControllerError {
    /// Returns the underlying store failure, if any. Retrying does not fix those.
    pub(crate) fn store_failure(&self) -> Option<StoreError> {
        let error = match self {
            Self::Store(error) => return Some(error.clone()),
            Self::Group(GroupStartError::Store(error)) | Self::State(error) => error,
            _ => return None,
        };
        match error.get_ref().and_then(|inner| inner.downcast_ref::<StoreError>()) {
            Some(inner) => Some(inner.clone()),
            None if error.kind() == io::ErrorKind::InvalidData => {
                Some(StoreError::Corrupt(error.to_string()))
            }
            None => None,
        }
    }
}
