//! Announces this node's latest roster, and exchanges rosters with the peers that have another.

use std::time::Duration;

use futures::future::{join, join_all};
use tidegate_cluster::{Cluster, rosters};
use tidegate_model::record::Node;
use tidegate_replica::{GroupId, NodeId, search_interval};

use crate::{
    error::ControllerError,
    leader_loss::LeaderLoss,
    runner::{Controller, Requeue},
};

/// The shortest time between two rounds of exchanges.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// The shortest delay between passes.
const DEBOUNCE: Duration = Duration::from_millis(250);

/// Exchanges rosters when an announcement calls for it. While this node cannot reach the
/// directory's leader, it also tries the unlinked peers in turn, because all voters that it knows
/// may have been replaced.
#[derive(Default)]
pub(crate) struct RosterExchange {
    leader_loss: LeaderLoss,
    /// The monotonic time before which no round starts.
    next_round: Duration,
    /// The monotonic time before which no round includes a peer without a link.
    next_search: Duration,
    /// The peer without a link that was contacted last.
    last_unlinked: Option<NodeId>,
}

impl RosterExchange {
    fn next_unlinked(&self, cluster: &Cluster) -> Option<NodeId> {
        let (linked, last) = (cluster.peers().linked(), self.last_unlinked.unwrap_or(cluster.me));
        let unlinked = cluster.peers().known().into_iter().filter(|peer| !linked.contains(peer));
        unlinked.min_by_key(|peer| (*peer <= last, *peer))
    }
}

/// Returns the evicted nodes that this node must notify, as the leader of the directory.
fn evicted_nodes(cluster: &Cluster) -> Vec<Node> {
    if !cluster.leads(GroupId::DIRECTORY) {
        return Vec::new();
    }
    let view = cluster.views.load();
    let departed = view.directory.departed_nodes();
    let evicted = departed.filter(|(id, node)| node.can_rejoin && !view.directory.is_revoked(*id));
    evicted.filter_map(|(_, departed)| departed.node.clone()).collect()
}

impl Controller for RosterExchange {
    const NAME: &'static str = "roster_exchange";
    const DEBOUNCE: Duration = DEBOUNCE;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        rosters::announce(cluster);
        let may_lose_leader = self.leader_loss.is_possible(cluster);
        let has_leader = rosters::has_leader(cluster, GroupId::DIRECTORY);
        let now = cluster.platform.monotonic();
        let is_searching = !has_leader && now >= self.next_search;
        let unlinked = is_searching.then(|| self.next_unlinked(cluster)).flatten();
        let mut peers = rosters::peers_out_of_step(cluster);
        peers.extend(unlinked);
        let evicted = evicted_nodes(cluster);
        let has_work = !peers.is_empty() || !evicted.is_empty();
        if has_work && now >= self.next_round {
            self.next_round = now + ROUND_INTERVAL;
            if unlinked.is_some() {
                self.last_unlinked = unlinked;
                self.next_search = now + search_interval(cluster.peers().known().len());
            }
            let exchanges = peers.iter().map(|peer| rosters::exchange(cluster, *peer));
            let notices = evicted.iter().map(|node| rosters::notify_evicted(cluster, node));
            join(join_all(exchanges), join_all(notices)).await;
        }
        let within = if has_work {
            Some(self.next_round.saturating_sub(cluster.platform.monotonic()).max(DEBOUNCE))
        } else {
            (may_lose_leader || !has_leader).then_some(ROUND_INTERVAL)
        };
        Ok(Requeue::On { view: true, peers: true, within })
    }
}
