//! Announces this node's positions, and keeps it from serving a Raft group in which it is stuck.

use std::time::Duration;

use tidegate_cluster::{
    Cluster,
    health::list,
    progress::{self, Lags},
};

use crate::{
    error::ControllerError,
    leader_loss::LeaderLoss,
    runner::{Controller, Requeue},
};

/// The shortest delay between passes, and so between signatures.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs [`tidegate_cluster::progress`]. It has no timer while the cluster is idle and healthy.
#[derive(Default)]
pub(crate) struct Progress {
    lags: Lags,
    leader_loss: LeaderLoss,
}

impl Controller for Progress {
    const NAME: &'static str = "progress";
    const DEBOUNCE: Duration = INTERVAL;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let may_lose_leader = !cluster.is_read_replica() && self.leader_loss.is_possible(cluster);
        let has_leaders = progress::announce(cluster);
        if self.lags.update(cluster) {
            let (me, stuck) = (cluster.me, cluster.serving().stuck_groups());
            if stuck.is_empty() {
                tracing::info!("this node serves all Raft groups again");
            } else {
                let groups = list(&stuck);
                tracing::error!(%groups, "{me} is stuck; run `tidegate doctor`");
            }
        }
        let needs_timer = may_lose_leader || !has_leaders || !self.lags.is_empty();
        Ok(Requeue::On { view: true, peers: true, within: needs_timer.then_some(INTERVAL) })
    }
}
