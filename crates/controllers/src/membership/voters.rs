//! Changes of voters: the leader of each group brings it to what the directory says.
//!
//! The directory names who shall vote, and who leaves. Until the change is settled both may speak in the group. Who is new learns
//! first; then the voters change by joint consensus; then the leader says in the directory that it is done. Who left goes on learning
//! until it knows that, and takes the group from gossip from then on.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tidegate_consensus::{Group, MembershipError};
use tidegate_model::{
    Command, Envelope,
    command::{CallerRef, VotersChanged, caller_kind},
    record::Placement,
};
use tidegate_replica::{GroupId, NodeId};
use tokio::sync::oneshot;

use tidegate_cluster::{cluster::Cluster, gossip::Input};

/// How often each leader looks.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How long one step may take before the leader looks again.
const STEP_MAX: Duration = Duration::from_secs(10);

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

/// Carries out changes of voters, as long as the node lives.
pub async fn run(cluster: Arc<Cluster>) {
    let mut settled = SettledPositions::default();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        step(&cluster, &mut settled).await;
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
        // The directory still names the voters that were lost. With them the group would never have a quorum again.
        if cluster.recoveries.under_way(&view, group.id()).is_some() {
            continue;
        }
        steps.push(keep(cluster, group, placement, settled.observe(placement, directory)));
    }
    // A new voter may learn for long, and holds up no other group.
    futures::future::join_all(steps).await;
}

/// Keeps the voters of a group that this node leads as the directory says.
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

/// Takes voters in again that were taken out because they had lost their store.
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
    // Who leads may know less of the directory than who led before.
    let confirmed = cluster.read_index(GroupId::DIRECTORY, STEP_MAX).await;
    let refused = |why: String| MembershipError::Refused(why);
    let confirmed = confirmed.map_err(|e| refused(e.to_string()))?;
    let view = cluster.views.covering(&confirmed, STEP_MAX).await.ok_or(MembershipError::Late)?;
    if view.directory.placement(group.id()) != Some(placement) {
        return Ok(());
    }
    group.change_voters(&wanted, STEP_MAX).await?;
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
        // Whoever stays leads the change, so that nobody commits what it does not count for.
        let handed = group.transfer_leader(heir).await;
        return handed.map_err(|e| MembershipError::Refused(e.to_string()));
    }
    if !group.change_voters(&wanted, STEP_MAX).await? {
        tracing::info!(group = %group.id(), ?wanted, "the voters are changed");
    }
    let caller = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    let done = VotersChanged { group: placement.group, change: placement.changes };
    let envelope = Envelope {
        caller: Some(caller),
        command: Some(Command::VotersChanged(done)),
        ..Envelope::default()
    };
    let told = cluster.propose(GroupId::DIRECTORY, &envelope, STEP_MAX).await;
    told.map(drop).map_err(|e| MembershipError::Refused(e.to_string()))
}

/// Stops feeding those who left. They hear of everything by gossip; but of the directory's own voters only from the directory, so that
/// they are fed until they have heard that they left.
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
            // Who is no member any more is not waited for.
            peer.is_none_or(|p| p.published.get(cluster.origin(GroupId::DIRECTORY)) >= settled)
        };
        left.retain(knows);
    }
    if left.is_empty() { Ok(()) } else { group.forget_learners(&left, STEP_MAX).await }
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
