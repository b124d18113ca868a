//! Reports how fresh a page is and how far the other nodes have replicated, according to gossip.

use std::time::Duration;

use tidegate_console::node::{Member, Offer, Pulse};
use tidegate_replica::Clock;
use tidegate_service::{Token, View};
use tokio::sync::oneshot;

use super::agent::Agent;
use tidegate_cluster::{
    Cluster,
    gossip::{Input, PeerStatus, Status},
    peer_authz::silence,
};

/// How long a page waits for the user's own change, and for the gossip status.
const PULSE_WAIT_MAX: Duration = Duration::from_secs(2);
/// A node that has sent nothing for this long is shown as partitioned.
const CUT_OFF_AFTER: Duration = Duration::from_secs(3);

pub(super) async fn gossip_status(cluster: &Cluster) -> Option<Status> {
    let (reply, status) = oneshot::channel();
    cluster.gossip.offer(Input::Status(reply));
    tokio::time::timeout(PULSE_WAIT_MAX, status).await.ok()?.ok()
}

fn covers(clock: &Clock, wanted: &Clock) -> bool {
    wanted.iter().all(|(origin, position)| clock.get(origin) >= position)
}

impl Agent<'_> {
    pub(super) async fn replication_status(&self, token: &str) -> Pulse {
        let (cluster, caller) = (self.cluster, &self.person.caller);
        let token = Token::read_in(&cluster.cluster_key, &cluster.views.load(), token);
        let saved = token.ok().map(|token| token.positions);
        if let Some(saved) = &saved {
            cluster.views.covering(saved, PULSE_WAIT_MAX).await;
        }
        let (view, now) = (cluster.views.load(), cluster.platform.monotonic());
        let mut pulse = Pulse {
            node: cluster.me.0,
            region: cluster.region.to_string(),
            age: cluster.gossip.staleness(now, &view.groups_of(caller.account)),
            shows_saved: saved.as_ref().map(|saved| covers(&view.positions, saved)),
            ..Pulse::default()
        };
        let may_see = self.predict("tidegate:GetReplicationStatus", Some("*")) == Offer::Allowed;
        if may_see && let Some(status) = gossip_status(cluster).await {
            let placement = view.directory.placement(caller.group);
            pulse.home = placement.map(|p| p.region.clone()).unwrap_or_default();
            pulse.leader =
                cluster.group(caller.group).and_then(|group| group.leader()).map(|n| n.0);
            pulse.position = view.positions.get(view.origin(caller.group));
            pulse.token =
                cluster.token(&view, view.positions_of(&[caller.group])).unwrap_or_default();
            let saved = saved.unwrap_or_default();
            pulse.members =
                status.peers.iter().filter_map(|peer| self.member(&view, peer, &saved)).collect();
            pulse.sort();
        }
        pulse.is_blind = may_see && pulse.members.is_empty();
        pulse
    }

    fn member(&self, view: &View, peer: &PeerStatus, saved: &Clock) -> Option<Member> {
        let (cluster, group) = (self.cluster, self.person.caller.group);
        let (origin, is_here) = (view.origin(group), peer.node == cluster.me);
        let published = if is_here { &view.positions } else { &peer.published };
        let position = published.get(origin);
        let behind = (position < view.positions.get(origin)).then(|| {
            let since = self.history.current_at(origin, position).unwrap_or(cluster.own.started);
            cluster.platform.monotonic().saturating_sub(since)
        });
        let lacking = view.positions.iter().filter(|(origin, at)| published.get(*origin) < *at);
        Some(Member {
            node: peer.node.0,
            region: view.directory.node(peer.node.0)?.region.clone(),
            is_voter: view.directory.votes(peer.node.0, group),
            silent: Some(silence(cluster, peer.node))
                .filter(|time| !is_here && *time >= CUT_OFF_AFTER),
            behind,
            position,
            has_saved: covers(published, saved),
            lacks_writes_of: lacking.filter_map(|(origin, _)| Some(origin.node()?.0)).collect(),
        })
    }
}
