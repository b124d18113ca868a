//! Exchanges rosters with the peers, and logs when this node is stuck.

use std::time::Duration;

use futures::future::{join, join_all};
use tidegate_cluster::{Cluster, health, rosters};
use tidegate_replica::{GroupId, NodeId};

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The delay between passes.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Contacts all peers if this node votes in the directory, because they may not know its address.
/// Any other node contacts its linked peers while it cannot reach the directory's leader, and one
/// other peer in each pass, because all voters that it knows may have been replaced.
#[derive(Default)]
pub(crate) struct RosterExchange {
    /// The last logged reason why this node is stuck.
    stuck: Option<String>,
    /// The peer without a link that was contacted last.
    last_unlinked: Option<NodeId>,
}

impl RosterExchange {
    fn next_peers(&mut self, cluster: &Cluster) -> Vec<NodeId> {
        let peers = cluster.peers().known().into_iter();
        let (mut linked, unlinked): (Vec<_>, Vec<_>) =
            peers.partition(|peer| cluster.peers().is_linked(*peer));
        let last = self.last_unlinked.unwrap_or(cluster.me);
        self.last_unlinked = unlinked.into_iter().min_by_key(|peer| (*peer <= last, *peer));
        linked.extend(self.last_unlinked);
        linked
    }
}

impl Controller for RosterExchange {
    const NAME: &'static str = "roster_exchange";

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let progress = rosters::sign_progress(cluster);
        if progress.is_some() || !rosters::has_leader(cluster, GroupId::DIRECTORY) {
            let peers = self.next_peers(cluster).into_iter();
            let exchanges = peers.map(|peer| rosters::exchange(cluster, peer, progress.clone()));
            let view = cluster.views.load();
            let evicted = view.directory.departed_nodes().filter_map(|(id, departed)| {
                let is_due = cluster.leads(GroupId::DIRECTORY)
                    && departed.can_rejoin
                    && !view.directory.is_revoked(id);
                Some(rosters::notify_evicted(cluster, departed.node.as_ref().filter(|_| is_due)?))
            });
            join(join_all(exchanges), join_all(evicted)).await;
        }
        let stuck = health::describe_stuck(cluster);
        if let Some(reason) = stuck.as_ref().filter(|_| stuck != self.stuck) {
            tracing::error!(%reason, "this node is not ready; run `tidegate doctor`");
        }
        self.stuck = stuck;
        Ok(Requeue::Every(POLL_INTERVAL))
    }
}
