//! Removes the nodes that are leaving the cluster.
//!
//! A leaving node is drained: [`crate::leaders`] transfers the groups that it leads, and its health
//! check sends clients elsewhere. Meanwhile, another node takes over its votes. Once it has none,
//! it rejects all requests so that its node-local log ends. The directory's leader removes it when
//! that log has been replicated. A node that stays silent is evicted instead, so that it can still
//! hand over its log if it ever returns.

use std::{collections::BTreeMap, time::Duration};

use tidegate_cluster::{Cluster, NodeStatus, gossip::GossipStatus};
use tidegate_model::{
    Command,
    command::RemoveNode,
    membership::{EvictNode, MembershipChange},
    record::node_state,
    version::RETIREMENT_VERSION,
};
use tidegate_replica::{Clock, GroupId, NodeId, Origin};
use tidegate_service::View;

use crate::{
    error::ControllerError,
    proposal::{propose, system_envelope},
    runner::{Controller, Requeue},
};

/// The delay between passes while a node is leaving.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a node without votes has to hand over its log before it is evicted.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(10);

/// The progress of a leaving node that has no votes.
struct Handover {
    /// The running time at which this leader first saw it without votes.
    started: Duration,
    /// The directory's position at that time.
    position: u64,
    /// The last observed position of its node-local log.
    written: Clock,
}

type LeavingNodes = BTreeMap<u64, Handover>;

/// Stops serving once this node has left, and removes other nodes that have finished leaving.
#[derive(Default)]
pub(crate) struct Decommission {
    leaving: LeavingNodes,
}

impl Controller for Decommission {
    const NAME: &'static str = "decommission";
    const DEBOUNCE: Duration = Duration::from_millis(250);

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let view = cluster.views.load();
        let state = view.directory.node(cluster.me.0).map_or(node_state::ACTIVE, |n| n.state);
        let is_leader = cluster.leads(GroupId::DIRECTORY);
        let has_left =
            view.directory.departed(cluster.me.0).is_some_and(|departed| !departed.can_rejoin);
        let is_leaving = state == node_state::LEAVING && !is_member(&view, cluster.me.0);
        cluster.set_status(if has_left || is_leaving {
            NodeStatus::Leaving
        } else {
            NodeStatus::Serving
        });
        let departing = view.directory.nodes().any(|n| n.state == node_state::LEAVING);
        if !(is_leader && departing) {
            self.leaving.clear();
            return Ok(Requeue::on_view(None));
        }
        let status = cluster.gossip().status().await.ok_or(ControllerError::GossipStopped)?;
        remove_departed(cluster, &view, &status, &mut self.leaving).await;
        Ok(Requeue::After(POLL_INTERVAL))
    }
}

fn is_member(view: &View, node: u64) -> bool {
    view.directory.placements().any(|p| p.members().any(|n| n == node))
}

/// Removes the leaving nodes that have no votes, once they have handed over or are overdue.
async fn remove_departed(
    cluster: &Cluster,
    view: &View,
    status: &GossipStatus,
    leaving: &mut LeavingNodes,
) {
    let directory = view.positions.get(cluster.origin(GroupId::DIRECTORY));
    let candidates = view.directory.nodes().filter(|n| n.state == node_state::LEAVING);
    let candidates: Vec<u64> = candidates.map(|n| n.id).filter(|n| !is_member(view, *n)).collect();
    leaving.retain(|node, _| candidates.contains(node));
    let now = cluster.clock().running_time();
    for node in candidates {
        let new = || Handover { started: now, position: directory, written: Clock::default() };
        let handover = leaving.entry(node).or_insert_with(new);
        let is_overdue = now.saturating_sub(handover.started) >= HANDOVER_TIMEOUT;
        let command = if is_handed_over(cluster, view, status, node, handover) {
            Command::RemoveNode(RemoveNode { node })
        } else if is_overdue && view.directory.version() >= RETIREMENT_VERSION {
            MembershipChange::Evict(EvictNode { node }).into()
        } else {
            continue;
        };
        let envelope = system_envelope(0, command);
        match propose(cluster, GroupId::DIRECTORY, &envelope).await {
            Ok(_) => tracing::info!(node, "node left the cluster"),
            Err(error) => tracing::info!(node, %error, "failed to remove leaving node; will retry"),
        }
    }
}

/// Returns whether a leaving node knows that it has no votes, and this node has its whole log.
fn is_handed_over(
    cluster: &Cluster,
    view: &View,
    status: &GossipStatus,
    node: u64,
    handover: &mut Handover,
) -> bool {
    let Some(published) = status.peers.get(&NodeId(node)) else { return false };
    let is_own_origin =
        |(o, _): &(Origin, u64)| matches!(o, Origin::Node { node: n, .. } if n.0 == node);
    let written: Clock = published.iter().filter(is_own_origin).collect();
    let has_seen = published.get(cluster.origin(GroupId::DIRECTORY)) >= handover.position;
    // Writes that were in flight when it learned this have finished by the next pass.
    let is_log_idle = core::mem::replace(&mut handover.written, written.clone()) == written;
    has_seen && is_log_idle && view.positions.covers_clock(&written)
}
