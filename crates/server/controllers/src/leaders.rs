//! Places the leaders of Raft groups. Nothing else transfers leadership (ADR 60).
//!
//! A leader keeps sending Raft heartbeats while its disk hangs, so no election would replace it.
//! Nothing here may therefore wait for the store, or for the gossip driver, which waits for the
//! store itself.

mod observe;
pub mod operator;
mod plan;

use std::{collections::BTreeSet, sync::atomic::Ordering, time::Duration};

use futures::future::join_all;
use tidegate_base::Timeout;
use tidegate_cluster::{Cluster, health};
use tidegate_consensus::{Group, ReadError};
use tidegate_proto::peer::v1::VoterHealth;
use tidegate_replica::NodeId;

use self::{
    observe::observe,
    plan::{Move, Planner},
};
use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The delay between passes on a healthy node. Disks and clocks fail without an event.
const PASS_INTERVAL: Duration = Duration::from_secs(1);
/// The delay between passes on any other node.
const ALERT_INTERVAL: Duration = Duration::from_millis(250);
/// How long to wait for Raft to accept a transfer.
const ACCEPT_TIMEOUT: Timeout = Timeout::from_secs(1);
/// How long a stopping node waits for its successors: a few elections.
const STOP_TIMEOUT: Timeout = Timeout::from_secs(3);
/// How long a stopping node waits if no other voter can take over.
const SUCCESSOR_TIMEOUT: Timeout = Timeout::from_secs(1);
/// The delay between the passes of a stopping node.
const STOP_INTERVAL: Duration = Duration::from_millis(20);

/// Announces this node's health, and transfers the Raft groups that another voter should lead.
#[derive(Default)]
pub(crate) struct Leaders {
    planner: Planner,
    /// True from the start of a stall until the disk is fast, so that a slow disk is logged once.
    is_stall_reported: bool,
}

impl Controller for Leaders {
    const NAME: &'static str = "leaders";
    const VOTERS_ONLY: bool = true;
    const DEBOUNCE: Duration = ALERT_INTERVAL;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        self.report_stall(cluster);
        let own = announce(cluster);
        // Two planners could pick different successors.
        if !cluster.health().is_stopping.load(Ordering::Acquire) {
            run_pass(cluster, &mut self.planner).await;
        }
        let is_healthy =
            own.is_writable && !own.is_slow && own.available.len() == cluster.groups().len();
        // The peer table changes too often on a hub, and no change of a peer is urgent.
        Ok(Requeue::on_view(Some(if is_healthy { PASS_INTERVAL } else { ALERT_INTERVAL })))
    }
}

impl Leaders {
    fn report_stall(&mut self, cluster: &Cluster) {
        if cluster.disk_stall().is_some() {
            if !core::mem::replace(&mut self.is_stall_reported, true) {
                tracing::warn!("the disk has stalled");
            }
        } else if self.is_stall_reported && !cluster.store().committer().is_slow() {
            tracing::warn!("the disk is fast again");
            self.is_stall_reported = false;
        }
    }
}

/// Announces this node's health, and returns it.
fn announce(cluster: &Cluster) -> VoterHealth {
    let own = health::voter_health(cluster);
    let mut before = None;
    cluster.peers().announce(|announcement| before = announcement.health.replace(own.clone()));
    // A leader decides by these two whether it can leave its groups to this node.
    if before.is_none_or(|old| (old.is_writable, old.is_slow) != (own.is_writable, own.is_slow)) {
        cluster.peers().send_heartbeats();
    }
    own
}

/// Plans and starts the transfers that are due. Returns true if there were any.
async fn run_pass(cluster: &Cluster, planner: &mut Planner) -> bool {
    let seen = observe(cluster);
    let mut plan = planner.plan(&seen);
    if !seen.is_stalled && cluster.health().yielded.clear() {
        // This node leads again wherever its transfer has failed, which Raft does not report.
        cluster.note_group_change();
    }
    plan.yielded.retain(|group| cluster.health().yielded.insert(*group));
    if !plan.yielded.is_empty() {
        tracing::warn!(
            groups = health::list(&plan.yielded),
            "leaving Raft groups to the other voters, and rejecting writes until the disk resumes"
        );
    }
    let describe = |Move { group, to, cause }: &Move| format!("{group} to {to} ({cause:?})");
    log_moves(&plan.moves.iter().map(describe).collect::<Vec<_>>());
    join_all(plan.moves.iter().map(|next| start_transfer(cluster, *next))).await;
    !plan.moves.is_empty()
}

/// Logs the transfers that start together in one line, which the default log filter shows.
fn log_moves(moves: &[String]) {
    if !moves.is_empty() {
        tracing::info!(moves = moves.join(", "), "transferring leadership");
    }
}

/// Starts a transfer. That stops Raft's heartbeats, so the other voters hold an election if the
/// successor does not take over.
async fn start_transfer(cluster: &Cluster, Move { group, to, cause }: Move) {
    let Some(handle) = cluster.group(group) else { return };
    // If Raft itself is waiting for the disk, it sends no heartbeats either.
    let result = tokio::time::timeout(ACCEPT_TIMEOUT.get(), handle.transfer_leader(to)).await;
    if !matches!(result, Ok(Ok(()))) {
        tracing::debug!(%group, successor = %to, ?cause, ?result, "failed to start a transfer");
    }
}

/// Transfers a group in which this node is losing its vote to the best of `candidates`.
pub(crate) async fn hand_over(
    cluster: &Cluster,
    group: &Group,
    candidates: &BTreeSet<NodeId>,
) -> Result<(), ReadError> {
    let seen = observe(cluster);
    let state = seen.groups.iter().find(|state| state.id == group.id());
    let successor = state.and_then(|state| state.best_of(candidates, &seen.loads));
    let successor = successor.ok_or_else(|| ReadError("no voter can take over".to_owned()))?;
    group.transfer_leader(successor).await?;
    log_moves(&[format!("{} to {successor} (LosingVote)", group.id())]);
    Ok(())
}

/// Transfers all groups that this node leads, once it has begun to stop.
pub async fn before_stop(cluster: &Cluster) {
    if cluster.is_read_replica() {
        return;
    }
    announce(cluster);
    let has_work = |group: &Group| cluster.leads(group.id()) && group.status().voters.len() > 1;
    let started = cluster.clock().running_time();
    let mut limit = SUCCESSOR_TIMEOUT;
    let mut planner = Planner::default();
    // A successor may lag behind, and leadership may return in the meantime.
    while cluster.groups().iter().any(has_work) {
        if cluster.clock().running_time() >= started + limit.get() {
            tracing::warn!(
                "leadership transfer timed out; the remaining voters will hold an election"
            );
            return;
        }
        if run_pass(cluster, &mut planner).await {
            limit = STOP_TIMEOUT;
        }
        tokio::time::sleep(STOP_INTERVAL).await;
    }
}
