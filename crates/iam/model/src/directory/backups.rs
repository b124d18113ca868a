//! The cluster's last backup, and the state that a restore leaves behind.

use super::DirectoryState;
use crate::{Key, Reply, apply::Changes, record::Cluster, rejection::Rejection};

impl DirectoryState {
    /// Returns `true` if the cluster was restored and its audit sinks have not been resumed.
    pub fn are_sinks_paused(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.sinks_paused)
    }

    /// Returns `true` if the node that signed an audit event at `time` has been revoked, in this
    /// cluster or in one that it was restored from.
    pub fn is_signer_revoked(&self, node: u64, time: u64) -> bool {
        let was_revoked = |cluster: &Cluster| {
            cluster.formerly_revoked.contains(&node)
                && cluster.audit_gaps.last().is_some_and(|gap| time <= gap.end)
        };
        self.is_revoked(node) || self.cluster().is_some_and(was_revoked)
    }

    /// Returns the node of each revoked signing key.
    pub fn revoked_nodes(&self) -> impl Iterator<Item = u64> {
        self.signing_keys.values().filter(|key| key.revoked).map(|key| key.node)
    }

    fn bootstrapped(&self) -> Result<Cluster, Rejection> {
        self.cluster().cloned().ok_or_else(|| Rejection::invalid("The cluster does not exist yet."))
    }

    pub(super) fn record_backup(
        &self,
        time: u64,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        changes.put(Key::Cluster, &Cluster { last_backup: time, ..self.bootstrapped()? });
        Ok(Reply::Done(true))
    }

    pub(super) fn resume_sinks(&self, changes: &mut Changes) -> Result<Reply, Rejection> {
        changes.put(Key::Cluster, &Cluster { sinks_paused: false, ..self.bootstrapped()? });
        Ok(Reply::Done(true))
    }
}
