//! Copies the cluster-wide minimum for controls into each account, where it is enforced.

use std::time::Duration;

use tidegate_cluster::Cluster;
use tidegate_model::{Envelope, compliance::ControlOperation};
use tidegate_replica::GroupId;

use crate::{
    error::ControllerError,
    proposal::{STEP_TIMEOUT, system_envelope},
    runner::{Controller, RECHECK_INTERVAL, Requeue},
};

/// The shortest delay between scans while the minimum is unchanged. They find the accounts that
/// were being created or migrated, and those of Raft groups that this node has begun to lead.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of concurrent copies.
const BATCH_SIZE: usize = 64;

/// Updates the accounts in the Raft groups that this node leads.
#[derive(Default)]
pub(crate) struct ControlMinimumCopy {
    /// The version of the minimum at the last complete scan.
    version: u64,
    /// The earliest monotonic time of the next scan.
    next_scan: Duration,
}

impl Controller for ControlMinimumCopy {
    const NAME: &'static str = "control_minimum";
    const VOTERS_ONLY: bool = true;
    const DEBOUNCE: Duration = Duration::from_millis(50);

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let now = cluster.platform.monotonic();
        let version = cluster.views.load().directory.control_minimum().version;
        if version == 0 {
            return Ok(Requeue::on_view(None));
        }
        if version == self.version && now < self.next_scan {
            return Ok(Requeue::on_view(Some(self.next_scan.saturating_sub(now))));
        }
        let copies = copies(cluster);
        for batch in copies.chunks(BATCH_SIZE) {
            let proposals = batch.iter().map(|(group, copy)| propose(cluster, *group, copy));
            futures::future::join_all(proposals).await;
        }
        self.version = version;
        self.next_scan = now + SCAN_INTERVAL;
        Ok(Requeue::on_view(Some(if copies.is_empty() { RECHECK_INTERVAL } else { SCAN_INTERVAL })))
    }
}

/// Returns a command for each account with an outdated minimum.
fn copies(cluster: &Cluster) -> Vec<(GroupId, Envelope)> {
    let view = cluster.views.load();
    let minimum = view.directory.control_minimum();
    let copy = |account: u64| {
        let (group, state) = cluster.led_account(&view, account)?;
        let command = || ControlOperation::CopyMinimum(minimum.clone());
        let is_outdated = state.control_minimum().version < minimum.version;
        is_outdated.then(|| (group, system_envelope(account, command())))
    };
    view.directory.accounts().filter_map(|placement| copy(placement.account)).collect()
}

async fn propose(cluster: &Cluster, group: GroupId, copy: &Envelope) {
    if cluster.propose_locally(group, copy.to_bytes(), STEP_TIMEOUT.get()).await.is_err() {
        tracing::debug!(account = copy.account, "failed to copy the control minimum; will retry");
    }
}
