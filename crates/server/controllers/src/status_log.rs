//! Logs each change of a peer's reachability, of a Raft group's leader, and of its quorum.
//!
//! Raft groups that change together share one line. The default log filter includes this module's
//! `info` events.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidegate_cluster::{Cluster, health::list, rosters::has_leader};
use tidegate_replica::{GroupId, NodeId};

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The delay between passes while a peer or a Raft group is in doubt.
const PASS_INTERVAL: Duration = Duration::from_secs(1);
/// The delay otherwise. The loss of a quorum is not an event, although it usually follows one.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// The staleness from which a Raft group is in doubt.
const DOUBTFUL_AFTER: Duration = Duration::from_secs(2);
/// How long a Raft group has to confirm a quorum after this node has started or learned of it.
const GRACE_PERIOD: Duration = Duration::from_secs(5);

/// The cluster as this node sees it.
#[derive(Debug, Default)]
struct Status {
    /// Whether each linked peer is reachable.
    peers: BTreeMap<NodeId, bool>,
    /// The last known leader of each Raft group in which this node votes.
    leaders: BTreeMap<GroupId, NodeId>,
    /// Whether each Raft group has recently confirmed a quorum.
    quorums: BTreeMap<GroupId, bool>,
    /// True if the status may soon change without an event.
    is_in_doubt: bool,
}

/// Logs the changes between two passes.
#[derive(Debug, Default)]
pub struct StatusLog {
    last: Status,
    /// The monotonic time at which each Raft group was first seen.
    first_seen: BTreeMap<GroupId, Duration>,
}

impl Controller for StatusLog {
    const NAME: &'static str = "status_log";
    const DEBOUNCE: Duration = Duration::from_millis(500);

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        // A stalled node falls behind, which says nothing about the others.
        if cluster.disk_stall().is_some() {
            return Ok(Requeue::After(PASS_INTERVAL));
        }
        let status = self.observe(cluster);
        log_changes(&self.last, &status);
        let delay = if status.is_in_doubt { PASS_INTERVAL } else { IDLE_INTERVAL };
        self.last = status;
        Ok(Requeue::On { view: true, peers: true, within: Some(delay) })
    }
}

impl StatusLog {
    fn observe(&mut self, cluster: &Cluster) -> Status {
        let (view, now) = (cluster.views.load(), cluster.platform.monotonic());
        let mut status = Status::default();
        let linked = cluster.peers().linked();
        for peer in linked.into_iter().filter(|peer| view.directory.node(peer.0).is_some()) {
            let contact = cluster.peers().contact(peer);
            let was_reachable = self.last.peers.get(&peer).copied().unwrap_or(true);
            status.peers.insert(peer, contact.is_alive() || was_reachable && !contact.is_silent());
            status.is_in_doubt |= !contact.is_alive() && !contact.is_silent();
        }
        let groups: BTreeSet<_> = view.directory.placements().map(|p| GroupId(p.group)).collect();
        self.first_seen.retain(|group, _| groups.contains(group));
        for group in groups {
            let is_new = now < *self.first_seen.entry(group).or_insert(now) + GRACE_PERIOD;
            status.quorums.insert(group, is_new || has_leader(cluster, group));
            let staleness = cluster.gossip().staleness(now, &[group]);
            status.is_in_doubt |= staleness.is_none_or(|staleness| staleness >= DOUBTFUL_AFTER);
            let leader = cluster.group(group).and_then(|handle| handle.leader());
            if let Some(leader) = leader.or(self.last.leaders.get(&group).copied()) {
                status.leaders.insert(group, leader);
            }
        }
        status
    }
}

/// Returns the keys whose value has changed to `value`. A new key counts as having been `true`.
fn changed_to<K: Copy + Ord>(
    value: bool,
    before: &BTreeMap<K, bool>,
    after: &BTreeMap<K, bool>,
) -> Vec<K> {
    let had_value = |key: &K| before.get(key).copied().unwrap_or(true) == value;
    let changed = after.iter().filter(|(key, new)| **new == value && !had_value(key));
    changed.map(|(key, _)| *key).collect()
}

/// Returns the Raft groups that each node has started to lead.
fn new_leaders(before: &Status, after: &Status) -> BTreeMap<NodeId, Vec<GroupId>> {
    let mut leaders: BTreeMap<NodeId, Vec<GroupId>> = BTreeMap::new();
    for (group, leader) in &after.leaders {
        if before.leaders.get(group) != Some(leader) {
            leaders.entry(*leader).or_default().push(*group);
        }
    }
    leaders
}

fn log_changes(before: &Status, after: &Status) {
    for peer in changed_to(false, &before.peers, &after.peers) {
        tracing::warn!(%peer, "peer is unreachable");
    }
    for peer in changed_to(true, &before.peers, &after.peers) {
        tracing::info!(%peer, "peer is reachable again");
    }
    for (leader, groups) in new_leaders(before, after) {
        tracing::info!(%leader, groups = list(&groups), "leader changed");
    }
    let lost = changed_to(false, &before.quorums, &after.quorums);
    if !lost.is_empty() {
        tracing::warn!(groups = list(&lost), "lost contact with a quorum");
    }
    let regained = changed_to(true, &before.quorums, &after.quorums);
    if !regained.is_empty() {
        tracing::info!(groups = list(&regained), "regained contact with a quorum");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_are_reported() {
        let before = BTreeMap::from([(1, true), (2, true), (3, false), (4, false), (5, false)]);
        let after =
            BTreeMap::from([(1, true), (2, false), (3, true), (4, false), (6, true), (7, false)]);
        assert_eq!(changed_to(false, &before, &after), [2, 7]);
        assert_eq!(changed_to(true, &before, &after), [3]);
    }

    #[test]
    fn raft_groups_with_the_same_new_leader_share_a_line() {
        let status = |leaders: &[u64]| Status {
            leaders: (0..).map(GroupId).zip(leaders.iter().copied().map(NodeId)).collect(),
            ..Status::default()
        };
        let changes = new_leaders(&status(&[1, 1, 2]), &status(&[2, 1, 2, 2]));
        assert_eq!(changes, BTreeMap::from([(NodeId(2), vec![GroupId(0), GroupId(3)])]));
    }
}
