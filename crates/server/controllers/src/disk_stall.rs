//! Leaves a stalled node's Raft groups to the other voters, if their disks are fast.
//!
//! A leader keeps sending heartbeats while its disk hangs, so no election would replace it. Nothing
//! here may wait for the store or for the gossip driver, which waits for the store itself. See
//! `docs/adr/0053-trust-a-store-or-set-it-aside.md`.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use tidegate_base::Timeout;
use tidegate_cluster::{Cluster, health::list};
use tidegate_consensus::Group;
use tidegate_model::record::node_state;
use tidegate_proto::peer::v1::{ReadVoterStatusRequest, ReadVoterStatusResponse};
use tidegate_replica::NodeId;

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The delay between passes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long to wait for another voter's status, or for Raft to accept a transfer.
const RESPONSE_TIMEOUT: Timeout = Timeout::from_secs(1);

/// The responses of the other voters.
type Statuses = BTreeMap<NodeId, ReadVoterStatusResponse>;

/// Transfers leadership while this node's disk has stalled.
#[derive(Default)]
pub(crate) struct DiskStall {
    /// True from the start of a stall until the disk is fast, so that a slow disk is logged once.
    is_reported: bool,
}

impl Controller for DiskStall {
    const NAME: &'static str = "disk_stall";

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let is_stalled = cluster.disk_stall().is_some();
        if is_stalled && !self.is_reported {
            tracing::warn!("the disk has stalled");
            self.is_reported = true;
        } else if self.is_reported && !cluster.store().committer().is_slow() {
            tracing::warn!("the disk is fast again");
            self.is_reported = false;
        }
        if is_stalled {
            yield_groups(cluster).await;
        } else {
            cluster.health().yielded.clear();
        }
        Ok(Requeue::Every(POLL_INTERVAL))
    }
}

/// Yields each Raft group whose other voters can continue without this node.
async fn yield_groups(cluster: &Cluster) {
    let mut groups = cluster.groups();
    groups.retain(|group| !cluster.has_yielded(group.id()));
    let statuses = read_statuses(cluster, &groups).await;
    if cluster.disk_stall().is_none() {
        return;
    }
    let mut yielded = Vec::new();
    for group in &groups {
        let successors = successors(&voter_sets(group), &statuses);
        if successors.is_empty() {
            continue;
        }
        cluster.health().yielded.insert(group.id());
        yielded.push(group.id());
        if group.is_leading() {
            transfer(cluster, group, &successors).await;
        }
    }
    if !yielded.is_empty() {
        tracing::warn!(
            groups = list(&yielded),
            "leaving Raft groups to the other voters, and rejecting writes until the disk resumes"
        );
    }
}

/// Returns the voters of a Raft group: one set, or two during a joint change.
fn voter_sets(group: &Group) -> Vec<BTreeSet<NodeId>> {
    group.members().voters.iter().map(|set| set.iter().map(|id| id.node()).collect()).collect()
}

async fn read_statuses(cluster: &Cluster, groups: &[Group]) -> Statuses {
    let mut others: BTreeSet<NodeId> = groups.iter().flat_map(voter_sets).flatten().collect();
    others.remove(&cluster.me);
    let requests = others.into_iter().map(|node| async move {
        let request = cluster.peers().call(node, RESPONSE_TIMEOUT.get(), |mut client| async move {
            client.read_voter_status(ReadVoterStatusRequest {}).await
        });
        Some((node, request.await.ok()?))
    });
    join_all(requests).await.into_iter().flatten().collect()
}

/// Returns the other voters that can write, or nothing unless they form a quorum.
fn successors(voter_sets: &[BTreeSet<NodeId>], statuses: &Statuses) -> Vec<NodeId> {
    let can_write = |node: &&NodeId| statuses.get(*node).is_some_and(|s| s.writable == Some(true));
    let has_quorum = |set: &BTreeSet<NodeId>| 2 * set.iter().filter(can_write).count() > set.len();
    if !voter_sets.iter().all(has_quorum) {
        return Vec::new();
    }
    voter_sets.last().into_iter().flatten().filter(can_write).copied().collect()
}

/// Starts a leadership transfer. That stops the heartbeats, so the other voters hold an election if
/// the successor does not take over.
async fn transfer(cluster: &Cluster, group: &Group, successors: &[NodeId]) {
    let (view, voters) = (cluster.views.load(), group.status().voters);
    let is_preferred = |node: &&NodeId| {
        view.directory.node(node.0).is_some_and(|node| node.state == node_state::ACTIVE)
            && !cluster.clock().agreement(**node, &voters).is_outvoted()
    };
    let Some(successor) = successors.iter().find(is_preferred).or(successors.first()) else {
        return;
    };
    let transfer = group.transfer_leader(*successor);
    // If Raft itself is waiting for the disk, it sends no heartbeats either.
    let result = tokio::time::timeout(RESPONSE_TIMEOUT.get(), transfer).await;
    tracing::info!(group = %group.id(), %successor, ?result, "transferring leadership");
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAST: bool = true;
    const SLOW: bool = false;

    /// Returns the successors of n1. `responses` are those of n2, n3 and so on.
    fn check(voter_sets: &[&[u64]], responses: &[bool]) -> String {
        let voter_sets: Vec<BTreeSet<NodeId>> =
            voter_sets.iter().map(|set| set.iter().copied().map(NodeId).collect()).collect();
        let mut statuses = Statuses::new();
        for (node, writable) in (2..).zip(responses) {
            statuses.entry(NodeId(node)).or_default().writable = Some(*writable);
        }
        list(&successors(&voter_sets, &statuses))
    }

    #[test]
    fn the_other_voters_must_form_a_quorum_with_fast_disks() {
        assert_eq!(check(&[&[1, 2, 3]], &[FAST, FAST]), "n2, n3");
        assert_eq!(check(&[&[1, 2, 3, 4, 5]], &[FAST, SLOW, FAST, FAST]), "n2, n4, n5");
        assert_eq!(check(&[&[1, 2, 3]], &[SLOW, SLOW]), "", "all disks are slow");
        assert_eq!(check(&[&[1, 2, 3]], &[FAST, SLOW]), "");
        assert_eq!(check(&[&[1, 2, 3]], &[FAST]), "", "n3 is down");
        assert_eq!(check(&[&[1, 2]], &[FAST]), "");
        assert_eq!(check(&[&[1]], &[FAST, FAST]), "", "a sole voter keeps leading");
    }

    #[test]
    fn a_joint_change_needs_both_quorums() {
        assert_eq!(check(&[&[1, 2, 3], &[2, 3, 4]], &[FAST, FAST, FAST]), "n2, n3, n4");
        assert_eq!(check(&[&[1, 2, 3], &[2, 3, 4]], &[FAST, SLOW, FAST]), "");
    }
}
