//! Announces this node's positions, and keeps it from serving a Raft group in which it is stuck.

use std::time::Duration;

use tidegate_cluster::{
    Cluster,
    health::list,
    progress::{self, Lags},
};

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The shortest delay between passes, and so between signatures.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs [`tidegate_cluster::progress`]. A read replica has no timer unless it is behind.
#[derive(Default)]
pub(crate) struct Progress {
    lags: Lags,
}

impl Controller for Progress {
    const NAME: &'static str = "progress";
    const DEBOUNCE: Duration = INTERVAL;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        progress::announce(cluster);
        if self.lags.update(cluster) {
            let (me, stuck) = (cluster.me, cluster.serving().stuck_groups());
            if stuck.is_empty() {
                tracing::info!("this node serves all Raft groups again");
            } else {
                let groups = list(&stuck);
                tracing::error!(%groups, "{me} is stuck; run `tidegate doctor`");
            }
        }
        // A leader's confirmation arrives and expires without an event.
        let needs_timer = !cluster.is_read_replica() || !self.lags.is_empty();
        Ok(Requeue::On { view: true, peers: true, within: needs_timer.then_some(INTERVAL) })
    }
}
