//! Releases a node from a recovery that only halted it, once the Raft group works without it.

use std::{sync::Arc, time::Duration};

use tidegate_cluster::{Cluster, recovery::phase, rosters::has_leader};
use tidegate_consensus::LogIdentity;
use tidegate_replica::GroupId;
use tidegate_store::Batch;

use super::RecoveryLock;
use crate::{
    error::ControllerError,
    runner::{Controller, RECHECK_INTERVAL, Requeue},
};

/// The delay between passes during a halt, and the timeout of a read.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Ends halts that are no longer needed. A node that has applied its whole log or closed the
/// generation cannot go back, so that recovery must be finished.
pub(crate) struct HaltRelease(pub(crate) Arc<RecoveryLock>);

impl Controller for HaltRelease {
    const NAME: &'static str = "halt_release";
    const DEBOUNCE: Duration = POLL_INTERVAL;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let view = cluster.views.load();
        let mut delay = RECHECK_INTERVAL;
        for placement in view.directory.placements() {
            let group = GroupId(placement.group);
            let is_halted = || {
                let row = cluster.recoveries().row(group).map(|row| (row.phase, row.generation));
                row == Some((phase::HALTED, placement.generation()))
            };
            if !is_halted() {
                continue;
            }
            delay = POLL_INTERVAL;
            if !has_leader(cluster, group)
                || cluster.read_index(group, POLL_INTERVAL).await.is_err()
            {
                continue;
            }
            let _guard = self.0.0.lock().await;
            if is_halted() {
                let mut batch = Batch::default();
                // Gossip has advanced the state past the log.
                if let Some(log) = LogIdentity::read(group, cluster.store())? {
                    log.abandoned().write(group, &mut batch);
                }
                cluster.recoveries().delete(cluster.store(), group, batch).await?;
                cluster.request_reconcile();
                cluster.note_group_change();
                tracing::warn!(%group, "the Raft group has a quorum again; leaving the recovery");
            }
        }
        Ok(Requeue::on_view(Some(delay)))
    }
}
