//! Tells a controller that waits for events when it must look for the loss of a leader.

use std::time::Duration;

use tidegate_cluster::{Cluster, rosters::LEADER_TIMEOUT};
use tokio::sync::watch;

/// A leader's confirmation expires without an event, some seconds after the change in the peer
/// table that caused the loss.
#[derive(Debug, Default)]
pub(crate) struct LeaderLoss {
    changes: Option<watch::Receiver<()>>,
    /// The monotonic time by which the last change has had its effect.
    settled_at: Duration,
}

impl LeaderLoss {
    /// Returns true if a confirmation may still expire because of a recent change.
    pub(crate) fn is_possible(&mut self, cluster: &Cluster) -> bool {
        let now = cluster.platform.monotonic();
        let seen = self.changes.replace(cluster.peers().changes());
        if seen.is_none_or(|changes| changes.has_changed().unwrap_or(false)) {
            self.settled_at = now + LEADER_TIMEOUT;
        }
        now < self.settled_at
    }
}
