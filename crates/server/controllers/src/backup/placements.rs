//! Detects the steps of an account migration that would leave the account out of a backup.
//!
//! Raft groups are read in turn. While an account is in transit, its source has a complete copy,
//! and afterward its destination has one. A backup is therefore complete if no account enters or
//! leaves transit while it is taken. The restored cluster finishes the migration.

use std::collections::BTreeMap;

use tidegate_base::Timeout;
use tidegate_cluster::Cluster;
use tidegate_model::DirectoryState;
use tidegate_replica::{GroupId, sha256};
use tidegate_service::{Reason, ServiceError};

/// The error of a backup that overlapped such a step. Another attempt can succeed at once.
pub const ACCOUNT_MOVED: &str = "an account was migrated between Raft groups during the backup";

/// How long to wait for the directory's position, and again to reach it.
const DIRECTORY_TIMEOUT: Timeout = Timeout::from_secs(2);

/// The placement epoch of each account that has migrated, and whether it is in transit.
#[derive(Debug, PartialEq, Eq)]
pub struct Placements(BTreeMap<u64, (u64, bool)>);

impl Placements {
    /// Reads the placements at the start of a part.
    pub fn read(directory: &DirectoryState) -> Self {
        let migrated = directory.accounts().filter(|placement| placement.epoch > 0);
        Self(migrated.map(|p| (p.account, (p.epoch, p.is_in_transit()))).collect())
    }

    /// Returns a hash, which the client compares between parts.
    pub fn hash(&self) -> [u8; 32] {
        let mut bytes = Vec::new();
        for (account, (epoch, is_in_transit)) in &self.0 {
            bytes.extend(account.to_be_bytes());
            bytes.extend(epoch.to_be_bytes());
            bytes.push(u8::from(*is_in_transit));
        }
        sha256(&bytes)
    }

    /// Fails at the end of a part if the placements have changed.
    pub(super) async fn check_unchanged(
        &self,
        cluster: &Cluster,
        unconfirmed: bool,
    ) -> Result<(), ServiceError> {
        // This node can see a step in its own Raft group before it sees it in the directory. A
        // directory without a quorum starts no step.
        let timeout = DIRECTORY_TIMEOUT.get();
        if !unconfirmed
            && let Ok(position) = cluster.read_index(GroupId::DIRECTORY, timeout).await
            && cluster.views.wait_for(&position, timeout).await.is_none()
        {
            let message = format!("{} is still catching up with the directory", cluster.me);
            return Err(ServiceError::new(Reason::NotReady, message));
        }
        if Self::read(&cluster.views.load().directory) != *self {
            return Err(ServiceError::new(Reason::NotReady, format!("{ACCOUNT_MOVED}; retry")));
        }
        Ok(())
    }
}
