//! Drains and removes nodes, and transfers leadership.
//!
//! A drained node transfers every group that it leads, and its health check sends clients
//! elsewhere. A leaving node does the same while another node takes over its votes. Once it has
//! none, it rejects all requests so that its node-local log ends. The directory's leader removes it
//! when that log has been replicated. A node that stays silent is evicted instead, so that it can
//! still hand over its log if it ever returns.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use tidegate_base::Timeout;
use tidegate_cluster::{Cluster, NodeStatus, gossip::GossipStatus};
use tidegate_consensus::Group;
use tidegate_model::{
    Command,
    command::RemoveNode,
    membership::{EvictNode, MembershipChange},
    record::{Placement, node_state},
    version::RETIREMENT_VERSION,
};
use tidegate_proto::peer::v1::TransferLeaderRequest;
use tidegate_replica::{Clock, GroupId, NodeId, Origin};
use tidegate_service::{Reason, ServiceError, View};

use crate::{
    bootstrap::system_envelope,
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The delay between passes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout of one proposal or peer request.
const STEP_TIMEOUT: Timeout = Timeout::from_secs(5);
/// The timeout of a leadership transfer: a few elections.
const TRANSFER_TIMEOUT: Timeout = Timeout::from_secs(3);
/// The delay between two checks for a new leader.
const TRANSFER_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The minimum interval between transfers caused by a full disk.
const FULL_DISK_TRANSFER_INTERVAL: Duration = Duration::from_secs(10);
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

/// Drains this node when the directory requires it, and removes nodes that have finished leaving.
#[derive(Default)]
pub(crate) struct Decommission {
    leaving: LeavingNodes,
    /// When this node last transferred leadership because its disk was nearly full.
    last_full_disk_transfer: Option<Duration>,
}

impl Controller for Decommission {
    const NAME: &'static str = "decommission";
    const INITIAL_DELAY: Duration = POLL_INTERVAL;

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
        }
        // A leader that cannot write blocks every write. Transfers are rate-limited because the
        // other voters' disks may be full too.
        let now = cluster.platform.monotonic();
        let is_recent = |at| now.saturating_sub(at) < FULL_DISK_TRANSFER_INTERVAL;
        let is_disk_full = !self.last_full_disk_transfer.is_some_and(is_recent)
            && cluster.store().engine().is_nearly_full();
        if state == node_state::ACTIVE && !is_disk_full && !(is_leader && departing) {
            return Ok(Requeue::Every(POLL_INTERVAL));
        }
        let status = cluster.gossip().status().await.ok_or(ControllerError::GossipStopped)?;
        if state != node_state::ACTIVE || is_disk_full {
            self.last_full_disk_transfer = is_disk_full.then_some(now);
            transfer_all(cluster, &view, &status).await;
        }
        if is_leader {
            remove_departed(cluster, &view, &status, &mut self.leaving).await;
        }
        Ok(Requeue::Every(POLL_INTERVAL))
    }
}

/// Transfers all groups that this node leads, before it stops.
pub async fn before_stop(cluster: &Cluster) {
    let is_leader = || cluster.groups().iter().any(Group::is_leading);
    let all = async {
        // A successor may lag behind, and leadership may return in the meantime.
        while is_leader() && cluster.groups().iter().any(|group| group.status().voters.len() > 1) {
            let Some(status) = cluster.gossip().status().await else { return };
            transfer_all(cluster, &cluster.views.load(), &status).await;
            tokio::time::sleep(TRANSFER_POLL_INTERVAL).await;
        }
    };
    if tokio::time::timeout(TRANSFER_TIMEOUT.get(), all).await.is_err() {
        tracing::warn!("leadership transfer timed out; the remaining voters will hold an election");
    }
}

/// Waits until other voters lead all groups of a drained node.
pub async fn wait_for_leadership_transfer(
    cluster: &Cluster,
    node: NodeId,
    timeout: Duration,
) -> Result<(), ServiceError> {
    let view = cluster.views.load();
    let groups = view.directory.placements().filter(|p| p.members().any(|n| n == node.0));
    let waits = groups.map(|placement| async move {
        let group = GroupId(placement.group);
        // Only the leader responds to a read.
        while cluster.read_index(group, STEP_TIMEOUT.get()).await.is_err()
            || cluster.last_leader(group) == Some(node)
        {
            tokio::time::sleep(TRANSFER_POLL_INTERVAL).await;
        }
    });
    tokio::time::timeout(timeout, join_all(waits)).await.map(drop).map_err(|_| {
        let message = format!("{node} is drained but still leads some Raft groups; retry");
        ServiceError::new(Reason::NotReady, message)
    })
}

fn is_member(view: &View, node: u64) -> bool {
    view.directory.placements().any(|p| p.members().any(|n| n == node))
}

/// Picks another active, reachable voter, preferably in the home region. Spreads the groups over
/// the eligible ones.
fn successor(
    view: &View,
    status: &GossipStatus,
    placement: &Placement,
    voters: &[NodeId],
    me: NodeId,
) -> Option<NodeId> {
    let eligible = |n: &u64| {
        let active = view.directory.node(*n).is_some_and(|n| n.state == node_state::ACTIVE);
        let is_alive = status.peers.iter().any(|peer| peer.node.0 == *n && peer.alive);
        // A voter of the directory may still be learning the group.
        *n != me.0 && active && is_alive && voters.contains(&NodeId(*n))
    };
    let mut eligible: Vec<u64> = placement.members().filter(eligible).collect();
    let is_home = |n: &u64| view.directory.node(*n).is_some_and(|n| n.region == placement.region);
    if eligible.iter().any(is_home) {
        eligible.retain(is_home);
    }
    let index = usize::try_from(placement.group).ok()?.checked_rem(eligible.len())?;
    eligible.get(index).copied().map(NodeId)
}

/// Transfers all groups that this node leads, concurrently.
async fn transfer_all(cluster: &Cluster, view: &View, status: &GossipStatus) {
    let is_leader = |placement: &&Placement| cluster.leads(GroupId(placement.group));
    let transfers = view.directory.placements().filter(is_leader).map(|placement| async move {
        let group = GroupId(placement.group);
        let all = cluster.group(group).map_or_default(|group| group.status().voters);
        let mut voters = all.clone();
        voters.retain(|voter| !cluster.clock().agreement(*voter, &all).is_outvoted());
        let Some(successor) = successor(view, status, placement, &voters, cluster.me) else {
            return;
        };
        match transfer_leader_here(cluster, group, successor).await {
            Ok(leader) => tracing::info!(%group, ?leader, "transferred leadership"),
            Err(error) => {
                tracing::info!(%group, %successor, error, "leadership transfer failed; will retry");
            }
        }
    });
    join_all(transfers).await;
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
        match cluster.propose(GroupId::DIRECTORY, &envelope, STEP_TIMEOUT.get()).await {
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
    let Some(peer) = status.peers.iter().find(|peer| peer.node.0 == node) else { return false };
    let is_own_origin =
        |(o, _): &(Origin, u64)| matches!(o, Origin::Node { node: n, .. } if n.0 == node);
    let written: Clock = peer.published.iter().filter(is_own_origin).collect();
    let has_seen = peer.published.get(cluster.origin(GroupId::DIRECTORY)) >= handover.position;
    // Writes that were in flight when it learned this have finished by the next pass.
    let is_log_idle = core::mem::replace(&mut handover.written, written.clone()) == written;
    has_seen && is_log_idle && view.positions.covers_clock(&written)
}

/// Transfers a Raft group's leadership if this node has it. Returns the leader afterwards.
///
/// # Errors
///
/// Returns a message for the operator if `to` is not a voter or the transfer fails.
pub async fn transfer_leader_here(
    cluster: &Cluster,
    group: GroupId,
    to: NodeId,
) -> Result<Option<NodeId>, String> {
    let Some(handle) = cluster.group(group) else { return Ok(None) };
    if !handle.is_leading() || to == cluster.me {
        return Ok(handle.leader());
    }
    let voters = handle.status().voters;
    if !voters.contains(&to) {
        return Err(format!("{to} is not a voter of {group}"));
    }
    if cluster.clock().agreement(to, &voters).is_outvoted() {
        return Err(format!("the clock of {to} is too far from those of the voters of {group}"));
    }
    handle.transfer_leader(to).await.map_err(|e| e.to_string())?;
    let transfers = async {
        while handle.leader().is_none_or(|leader| leader == cluster.me) {
            tokio::time::sleep(TRANSFER_POLL_INTERVAL).await;
        }
    };
    let _in_time = tokio::time::timeout(TRANSFER_TIMEOUT.get(), transfers).await.is_ok();
    Ok(handle.leader())
}

/// Transfers the leadership of a group, wherever its leader is.
pub async fn transfer_leader(
    cluster: &Cluster,
    group: GroupId,
    to: NodeId,
    timeout: Duration,
) -> Result<(), ServiceError> {
    let deadline = cluster.platform.monotonic() + timeout;
    while cluster.platform.monotonic() < deadline {
        for node in cluster.in_turn(cluster.candidates(group)) {
            let remaining =
                deadline.saturating_sub(cluster.platform.monotonic()).min(STEP_TIMEOUT.get());
            let response = if node == cluster.me {
                transfer_leader_here(cluster, group, to).await
            } else {
                let request = TransferLeaderRequest { group: group.0, to: to.0 };
                let response = cluster
                    .peers()
                    .call(node, remaining, |mut c| async move { c.transfer_leader(request).await });
                match response.await {
                    Ok(response) if !response.error.is_empty() => Err(response.error),
                    Ok(response) => Ok((response.leader != 0).then_some(NodeId(response.leader))),
                    Err(_) => continue,
                }
            };
            match response {
                Ok(Some(leader)) if leader == to => {
                    cluster.note_leader(group, leader);
                    return Ok(());
                }
                Ok(_) => {}
                Err(reason) => return Err(ServiceError::new(Reason::ValidationError, reason)),
            }
        }
        tokio::time::sleep(TRANSFER_POLL_INTERVAL).await;
    }
    let message = format!("{to} is not the leader of {group} yet; check again or retry");
    Err(ServiceError::new(Reason::NoQuorum, message))
}
