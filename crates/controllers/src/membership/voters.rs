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

use tidegate_cluster::{Cluster, gossip::Input};
use tidegate_consensus::{Group, MembershipError};
use tidegate_model::{
    Command, Envelope,
    command::{CallerRef, VotersChanged, caller_kind},
    record::Placement,
};
use tidegate_replica::{GroupId, NodeId};
use tokio::sync::oneshot;

use crate::{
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
        Ok(Requeue::After(POLL_INTERVAL))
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
        if cluster.recoveries.under_way(&view, group.id()).is_some() {
            continue;
        }
        steps.push(keep(cluster, group, placement, settled.observe(placement, directory)));
    }
    // A new voter may take long to catch up, and must not delay other groups.
    futures::future::join_all(steps).await;
}

/// Reconciles the voters of a group that this node leads.
async fn keep(cluster: &Cluster, group: Group, placement: &Placement, settled: Option<u64>) {
    let done = async {
        let Some(settled) = settled else { return change(cluster, &group, placement).await };
        restore(cluster, &group, placement).await?;
        forget(cluster, &group, placement, settled).await
    };
    if let Err(error) = done.await {
        tracing::info!(group = placement.group, %error, "a change of voters goes on");
    }
}

/// Adds back voters that were removed because they had lost their store.
async fn restore(
    cluster: &Cluster,
    group: &Group,
    placement: &Placement,
) -> Result<(), MembershipError> {
    let wanted = wanted(placement);
    let voters: BTreeSet<NodeId> = group.status().voters.into_iter().collect();
    if wanted.is_subset(&voters) {
        return Ok(());
    }
    // This leader's directory may be older than the previous leader's.
    let confirmed = cluster.read_index(GroupId::DIRECTORY, STEP_TIMEOUT).await;
    let refused = |why: String| MembershipError::Refused(why);
    let confirmed = confirmed.map_err(|e| refused(e.to_string()))?;
    let view =
        cluster.views.covering(&confirmed, STEP_TIMEOUT).await.ok_or(MembershipError::Late)?;
    if view.directory.placement(group.id()) != Some(placement) {
        return Ok(());
    }
    group.change_voters(&wanted, STEP_TIMEOUT).await?;
    tracing::info!(group = %group.id(), ?wanted, "all voters vote again");
    Ok(())
}

fn wanted(placement: &Placement) -> BTreeSet<NodeId> {
    placement.voters.iter().map(|v| NodeId(*v)).collect()
}

async fn change(
    cluster: &Cluster,
    group: &Group,
    placement: &Placement,
) -> Result<(), MembershipError> {
    let wanted = wanted(placement);
    let heir = group.status().voters.into_iter().find(|v| wanted.contains(v));
    if !wanted.contains(&cluster.me)
        && let Some(heir) = heir
    {
        // A remaining voter leads the change, so the leader always counts towards the quorum.
        let handed = group.transfer_leader(heir).await;
        return handed.map_err(|e| MembershipError::Refused(e.to_string()));
    }
    if !group.change_voters(&wanted, STEP_TIMEOUT).await? {
        tracing::info!(group = %group.id(), ?wanted, "the voters are changed");
    }
    let caller = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    let done = VotersChanged { group: placement.group, change: placement.changes };
    let envelope = Envelope {
        caller: Some(caller),
        command: Some(Command::VotersChanged(done)),
        ..Envelope::default()
    };
    let told = cluster.propose(GroupId::DIRECTORY, &envelope, STEP_TIMEOUT).await;
    told.map(drop).map_err(|e| MembershipError::Refused(e.to_string()))
}

/// Stops replicating to former voters. Those of the directory can learn of their removal only from
/// its log, so they are kept until they have.
async fn forget(
    cluster: &Cluster,
    group: &Group,
    placement: &Placement,
    settled: u64,
) -> Result<(), MembershipError> {
    let mut left = group.learners();
    left.retain(|node| !placement.voters.contains(&node.0));
    if left.is_empty() {
        return Ok(());
    }
    if group.id() == GroupId::DIRECTORY {
        let (reply, status) = oneshot::channel();
        cluster.gossip.tell(Input::Status(reply)).await;
        let Ok(status) = status.await else { return Ok(()) };
        let knows = |node: &NodeId| {
            let peer = status.peers.iter().find(|p| p.node == *node);
            // A node that has left the cluster is not waited for.
            peer.is_none_or(|p| p.published.get(cluster.origin(GroupId::DIRECTORY)) >= settled)
        };
        left.retain(knows);
    }
    if left.is_empty() { Ok(()) } else { group.forget_learners(&left, STEP_TIMEOUT).await }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With an earlier position, the leader would stop replicating to the former voter before it
    /// learns of its removal. It would then ignore gossip for the directory forever.
    #[test]
    fn leader_elected_during_a_change_waits_for_the_position_of_its_completion() {
        let placement = |changes, settled| Placement { changes, settled, ..Placement::default() };
        let mut positions = SettledPositions::default();
        assert_eq!(positions.observe(&placement(1, 0), 19), None);
        assert_eq!(positions.observe(&placement(1, 1), 23), Some(23));
        assert_eq!(positions.observe(&placement(1, 1), 28), Some(23));
        assert_eq!(positions.observe(&placement(2, 2), 40), Some(40));
    }
}
