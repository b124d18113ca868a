//! Reports how fresh a page is and how far the other nodes have replicated, according to gossip.

use std::time::Duration;

use tidegate_base::Timeout;
use tidegate_console::node::{Member, PermissionHint, ReplicationState};
use tidegate_replica::{Clock, NodeId};
use tidegate_service::{Token, View};
use tokio::sync::oneshot;

use super::agent::ConsoleAgent;
use tidegate_cluster::{
    Cluster,
    gossip::{GossipInput, GossipStatus},
};

/// How long a page waits for the user's last write to become visible, and for the gossip status.
const STATUS_TIMEOUT: Timeout = Timeout::from_secs(2);
/// A node that has sent nothing for this long is shown as partitioned.
const PARTITIONED_AFTER: Duration = Duration::from_secs(3);

pub(super) async fn gossip_status(cluster: &Cluster) -> Option<GossipStatus> {
    let (reply, status) = oneshot::channel();
    cluster.gossip().try_send(GossipInput::GossipStatus(reply));
    tokio::time::timeout(STATUS_TIMEOUT.get(), status).await.ok()?.ok()
}

fn covers(clock: &Clock, required: &Clock) -> bool {
    required.iter().all(|(origin, position)| clock.get(origin) >= position)
}

impl ConsoleAgent<'_> {
    pub(super) async fn replication_status(&self, token: &str) -> ReplicationState {
        let (cluster, caller) = (self.cluster, &self.user.caller);
        let token = Token::decode_in_view(cluster.cluster_key(), &cluster.views.load(), token);
        let saved = token.ok().map(|token| token.positions);
        if let Some(saved) = &saved {
            cluster.views.wait_for(saved, STATUS_TIMEOUT.get()).await;
        }
        let (view, now) = (cluster.views.load(), cluster.platform.monotonic());
        let mut summary = ReplicationState {
            node: cluster.me.0,
            region: cluster.region.to_string(),
            staleness: cluster.gossip().staleness(now, &view.groups_of(caller.account)),
            has_saved_change: saved.as_ref().map(|saved| covers(&view.positions, saved)),
            ..ReplicationState::default()
        };
        let is_authorized =
            self.predict("tidegate:GetReplicationStatus", Some("*")) == PermissionHint::Allowed;
        if is_authorized && let Some(status) = gossip_status(cluster).await {
            let placement = view.directory.placement(caller.group);
            summary.home = placement.map_or_default(|p| p.region.clone());
            summary.leader =
                cluster.group(caller.group).and_then(|group| group.leader()).map(|n| n.0);
            summary.position = view.positions.get(view.origin(caller.group));
            summary.token =
                cluster.token(&view, view.positions_of(&[caller.group])).unwrap_or_default();
            let saved = saved.unwrap_or_default();
            let member = |(node, reported)| self.member(&view, node, &reported, &saved);
            summary.members = status.peers.into_iter().filter_map(member).collect();
            summary.sort();
        }
        summary.peers_unknown = is_authorized && summary.members.is_empty();
        summary
    }

    fn member(&self, view: &View, node: NodeId, reported: &Clock, saved: &Clock) -> Option<Member> {
        let (cluster, group) = (self.cluster, self.user.caller.group);
        let (origin, is_local) = (view.origin(group), node == cluster.me);
        let published = if is_local { &view.positions } else { reported };
        let position = published.get(origin);
        let behind = (position < view.positions.get(origin)).then(|| {
            let since =
                self.history.current_at(origin, position).unwrap_or(cluster.health().started);
            cluster.platform.monotonic().saturating_sub(since)
        });
        let missing = view.positions.iter().filter(|(origin, at)| published.get(*origin) < *at);
        Some(Member {
            node: node.0,
            region: view.directory.node(node.0)?.region.clone(),
            is_voter: view.directory.is_trusted_voter(node.0, group),
            unreachable_for: Some(cluster.peers().contact(node).silence)
                .filter(|time| !is_local && *time >= PARTITIONED_AFTER),
            lag: behind,
            position,
            has_saved_change: covers(published, saved),
            unconfirmed_origins: missing.filter_map(|(origin, _)| Some(origin.node()?.0)).collect(),
        })
    }
}
