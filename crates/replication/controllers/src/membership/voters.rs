//! Changes each Raft group's voters to match the directory, on the group's leader.
//!
//! The directory lists the desired and the outgoing voters; both are members until the change is
//! settled. New voters catch up as learners, the voters change by joint consensus, and the leader
//! records the completion in the directory. A removed voter stays a learner until it knows that,
//! and then follows the group by gossip.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidegate_cluster::Cluster;
use tidegate_consensus::{Group, MembershipError};
use tidegate_model::{Command, command::VotersChanged, record::Placement};
use tidegate_replica::{GroupId, NodeId};

use crate::{
    bootstrap::system_envelope,
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The delay between passes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout of one step.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// For each Raft group, its last completed membership change and a directory position that
/// includes the completion.
#[derive(Debug, Default)]
struct SettledPositions(BTreeMap<u32, (u64, u64)>);

impl SettledPositions {
    /// Returns the directory position that a former voter must reach to learn that it was removed,
    /// or `None` while a change is in progress. `position` is that of the view with `placement`.
    fn observe(&mut self, placement: &Placement, position: u64) -> Option<u64> {
        if placement.changes != placement.settled {
            return None;
        }
        let last = self.0.entry(placement.group).or_insert((placement.changes, position));
        if last.0 != placement.changes {
            *last = (placement.changes, position);
        }
        Some(last.1)
    }
}

/// Applies voter changes to the Raft groups that this node leads.
#[derive(Default)]
pub(crate) struct Voters {
    settled: SettledPositions,
}

impl Controller for Voters {
    const NAME: &'static str = "voters";
    const INITIAL_DELAY: Duration = POLL_INTERVAL;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        step(cluster, &mut self.settled).await;
        Ok(Requeue::Every(POLL_INTERVAL))
    }
}

async fn step(cluster: &Cluster, settled: &mut SettledPositions) {
    let view = cluster.views.load();
    let directory = view.positions.get(cluster.origin(GroupId::DIRECTORY));
    let mut steps = Vec::new();
    for placement in view.directory.placements() {
        let Some(group) = cluster.group(GroupId(placement.group)).filter(Group::is_leading) else {
            continue;
        };
        // The directory still lists the lost voters, with which there would be no quorum.
        if cluster.recoveries().in_progress(&view, group.id()).is_some() {
            continue;
        }
        steps.push(reconcile_group(
            cluster,
            group,
            placement,
            settled.observe(placement, directory),
        ));
    }
    // A new voter may take long to catch up, and must not delay other groups.
    futures::future::join_all(steps).await;
}

/// Reconciles the voters of a group that this node leads.
async fn reconcile_group(
    cluster: &Cluster,
    group: Group,
    placement: &Placement,
    settled: Option<u64>,
) {
    let work = async {
        let Some(settled) = settled else { return change_voters(cluster, &group, placement).await };
        restore_voters(cluster, &group, placement).await?;
        remove_learners(cluster, &group, placement, settled).await
    };
    if let Err(error) = work.await {
        tracing::info!(group = placement.group, %error, "voter change failed; will retry");
    }
}

/// Adds back voters that were removed because they had lost their store.
async fn restore_voters(
    cluster: &Cluster,
    group: &Group,
    placement: &Placement,
) -> Result<(), MembershipError> {
    let desired = desired(placement);
    let voters: BTreeSet<NodeId> = group.status().voters.into_iter().collect();
    if desired.is_subset(&voters) {
        return Ok(());
    }
    // This leader's directory may be older than the previous leader's.
    let confirmed = cluster.read_index(GroupId::DIRECTORY, STEP_TIMEOUT).await;
    let rejected = |reason: String| MembershipError::Rejected(reason);
    let confirmed = confirmed.map_err(|e| rejected(e.to_string()))?;
    let view =
        cluster.views.wait_for(&confirmed, STEP_TIMEOUT).await.ok_or(MembershipError::Timeout)?;
    if view.directory.placement(group.id()) != Some(placement) {
        return Ok(());
    }
    group.change_voters(&desired, STEP_TIMEOUT).await?;
    tracing::info!(group = %group.id(), ?desired, "restored all voters");
    Ok(())
}

fn desired(placement: &Placement) -> BTreeSet<NodeId> {
    placement.voters.iter().map(|v| NodeId(*v)).collect()
}

async fn change_voters(
    cluster: &Cluster,
    group: &Group,
    placement: &Placement,
) -> Result<(), MembershipError> {
    let desired = desired(placement);
    let successor = group.status().voters.into_iter().find(|v| desired.contains(v));
    if !desired.contains(&cluster.me)
        && let Some(successor) = successor
    {
        // A remaining voter leads the change, so the leader always counts towards the quorum.
        let result = group.transfer_leader(successor).await;
        return result.map_err(|e| MembershipError::Rejected(e.to_string()));
    }
    if !group.change_voters(&desired, STEP_TIMEOUT).await? {
        tracing::info!(group = %group.id(), ?desired, "changed voters");
    }
    let completion = VotersChanged { group: placement.group, change: placement.changes };
    let envelope = system_envelope(0, Command::VotersChanged(completion));
    let result = cluster.propose(GroupId::DIRECTORY, &envelope, STEP_TIMEOUT).await;
    result.map(drop).map_err(|e| MembershipError::Rejected(e.to_string()))
}

/// Stops replicating to former voters. Those of the directory can learn of their removal only from
/// its log, so they are kept until they have.
async fn remove_learners(
    cluster: &Cluster,
    group: &Group,
    placement: &Placement,
    settled: u64,
) -> Result<(), MembershipError> {
    let mut former = group.learners();
    former.retain(|node| !placement.voters.contains(&node.0));
    if former.is_empty() {
        return Ok(());
    }
    if group.id() == GroupId::DIRECTORY {
        let Some(status) = cluster.gossip().status().await else { return Ok(()) };
        let has_seen_removal = |node: &NodeId| {
            let peer = status.peers.iter().find(|p| p.node == *node);
            // A node that has left the cluster is not waited for.
            peer.is_none_or(|p| p.published.get(cluster.origin(GroupId::DIRECTORY)) >= settled)
        };
        former.retain(has_seen_removal);
    }
    if former.is_empty() { Ok(()) } else { group.remove_learners(&former, STEP_TIMEOUT).await }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With an earlier position, the leader would stop replicating to the former voter before it
    /// learns of its removal. It would then ignore gossip for the directory forever.
    #[test]
    fn new_leader_waits_for_completion_position() {
        let placement = |changes, settled| Placement { changes, settled, ..Placement::default() };
        let mut positions = SettledPositions::default();
        assert_eq!(positions.observe(&placement(1, 0), 19), None);
        assert_eq!(positions.observe(&placement(1, 1), 23), Some(23));
        assert_eq!(positions.observe(&placement(1, 1), 28), Some(23));
        assert_eq!(positions.observe(&placement(2, 2), 40), Some(40));
    }
}
