//! Determines which voters a Raft group depends on, and reports unfinished membership changes.

use std::time::Duration;

use tidegate_proto::{
    cluster::v1::{DescribeClusterResponse, Group},
    common::v1::NotServingCause,
};
use tidegate_service::NotServing;

use super::{Failure, Findings, Level, Sample, Unreachable, duration, replication::STALENESS_WARN};

/// The advice about a node that does not advance.
pub(super) const STUCK: &str = "restart the node; if it stays stuck, replace its disk: see \
    docs/guides/operations.md#repair-a-stuck-node";

/// The advice if a full disk explains that.
const STUCK_ON_FULL_DISK: &str = "free up disk space, and the node resumes without a restart";

/// The advice about a node whose disk has stalled.
pub(super) const STALLED: &str = "check the node's disk, and do not stop the other voters; it \
    resumes once the disk responds; see docs/guides/operations.md#stalled-disks";

/// Returns the voters that serve a Raft group until its pending change, if any, is complete.
pub fn serving_voters(group: &Group) -> &[u64] {
    if group.settled_voters.is_empty() { &group.voters } else { &group.settled_voters }
}

/// Returns the IDs of the target and outgoing voters of all Raft groups.
pub(super) fn voter_ids(cluster: &DescribeClusterResponse) -> impl Iterator<Item = u64> {
    cluster.groups.iter().flat_map(|g| g.voters.iter().chain(&g.leaving)).copied()
}

/// Describes a Raft group's pending change and what it is waiting for.
pub fn describe_pending_change(group: &Group) -> Option<String> {
    if !group.changing {
        return None;
    }
    let (old, new) = (names(serving_voters(group)), names(&group.voters));
    let change = if old == new {
        "membership change in progress".to_owned()
    } else {
        format!("changing the voters from {old} to {new}")
    };
    // A learner that has caught up is listed until the whole change is complete.
    let condition = if !group.not_joined.is_empty() {
        format!("{} to join", names(&group.not_joined))
    } else if !group.catching_up.is_empty() {
        format!("{} to catch up", names(&group.catching_up))
    } else {
        "a majority of the old and of the new voters".to_owned()
    };
    Some(format!("{change}: waiting for {condition}"))
}

pub(super) fn names(nodes: &[u64]) -> String {
    nodes.iter().map(|id| format!("n{id}")).collect::<Vec<_>>().join(", ")
}

pub(super) fn group_names(groups: impl IntoIterator<Item = u32>) -> String {
    groups.into_iter().map(|id| format!("g{id}")).collect::<Vec<_>>().join(", ")
}

/// A node's ability to vote in one Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VoterState {
    Up,
    Down,
    /// Running, but without the log that it voted with.
    Lost,
    /// Not in the profile, and possibly running.
    Unchecked,
}

/// The responses and errors of the queried nodes.
pub(super) struct Responses<'a> {
    pub(super) samples: &'a [&'a Sample],
    pub(super) unreachable: &'a [Unreachable],
}

impl Responses<'_> {
    /// Returns whether a leader has confirmed a quorum recently. Nodes can still name one that has
    /// lost its quorum.
    pub(super) fn has_leader(&self, group: &Group) -> bool {
        self.samples.iter().flat_map(|sample| &sample.status.groups).any(|status| {
            status.group == group.id
                && !status.leader.is_empty()
                && duration(status.staleness_bound.as_ref()).is_some_and(|d| d <= STALENESS_WARN)
        })
    }

    /// Returns whether the voters have had a quorum, and every node reports that this was long ago.
    pub(super) fn has_lost_contact(&self, group: &Group) -> bool {
        self.least_staleness(group).is_some_and(|bound| bound > STALENESS_WARN)
    }

    /// Returns the lowest staleness bound that any node reports for a Raft group.
    fn least_staleness(&self, group: &Group) -> Option<Duration> {
        let statuses = self.samples.iter().flat_map(|sample| &sample.status.groups);
        let statuses = statuses.filter(|status| status.group == group.id);
        statuses.filter_map(|status| duration(status.staleness_bound.as_ref())).min()
    }

    pub(super) fn state(&self, group: &Group, id: u64) -> VoterState {
        let name = format!("n{id}");
        if let Some(sample) = self.samples.iter().find(|sample| sample.info.node.node == name) {
            // Only a leader can give a voter's new log the vote of its old one.
            let is_rejoining = group.settled_voters.contains(&id)
                && (group.catching_up.contains(&id) || group.not_joined.contains(&id));
            let is_lost = sample.info.node.lost_logs.contains(&group.id)
                || (is_rejoining && !self.has_leader(group));
            return if is_lost { VoterState::Lost } else { VoterState::Up };
        }
        match self.unreachable.iter().find(|node| node.name == name) {
            Some(node) if node.failure.has_lost_store() => VoterState::Lost,
            Some(_) => VoterState::Down,
            None => VoterState::Unchecked,
        }
    }

    /// Returns whether a voter runs and has its log, even if it serves nothing until it has heard
    /// from a leader.
    pub(super) fn is_intact(&self, group: &Group, id: u64) -> bool {
        let name = format!("n{id}");
        let is_replaying = |node: &Unreachable| {
            node.name == name && node.failure == Failure::Refused(NotServing::LogReplay)
        };
        self.state(group, id) == VoterState::Up || self.unreachable.iter().any(is_replaying)
    }

    pub(super) fn is_unavailable(&self, group: &Group, id: u64) -> bool {
        matches!(self.state(group, id), VoterState::Down | VoterState::Lost)
    }

    pub(super) fn lacks_quorum(&self, group: &Group, voters: &[u64]) -> bool {
        let unavailable = voters.iter().filter(|id| self.is_unavailable(group, **id)).count();
        unavailable > 0 && unavailable * 2 >= voters.len()
    }

    /// Returns the serving voters, or the target voters if the group has stopped for lack of them.
    pub(super) fn required_voters<'g>(&self, group: &'g Group) -> &'g [u64] {
        let serving = serving_voters(group);
        // Joint consensus begins only after every new voter has joined.
        let needs_target = group.not_joined.iter().all(|id| serving.contains(id))
            && !self.has_leader(group)
            && !self.lacks_quorum(group, serving)
            && self.lacks_quorum(group, &group.voters);
        if needs_target { &group.voters } else { serving }
    }
}

/// Reports a pending change.
pub(super) fn check_change(group: &Group, responses: &Responses<'_>, findings: &mut Findings) {
    let Some(message) = describe_pending_change(group) else { return };
    let subject = format!("g{}", group.id);
    // Only the logs know which step a change has reached, and so which nodes it depends on.
    if responses.least_staleness(group).is_some_and(|bound| bound <= STALENESS_WARN) {
        let advice = "the change continues once those nodes are running; to cancel it, run \
                      `tidegate cluster change-voters` with the old voters";
        findings.add(Level::Warn, "voters", &subject, message, advice);
    } else {
        let advice = "start all nodes that `tidegate cluster groups` lists, including the leaving \
                      ones; if no leader is elected then, run `tidegate cluster recover`";
        findings.add(Level::Fail, "voters", &subject, format!("no leader; {message}"), advice);
    }
}

/// Reports the Raft groups in which a node does not take part as it should.
pub(super) fn check_participation(sample: &Sample, findings: &mut Findings) {
    let node = &sample.info.node;
    if !node.stale_peers.is_empty() {
        let advice = "send it an invitation; see docs/guides/operations.md#update-a-nodes-peers";
        findings.add(Level::Warn, "peers", &sample.name, node.stale_peers.clone(), advice);
    }
    let mut learning = node.learning.clone();
    learning.retain(|group| !node.lost_logs.contains(group));
    let is_disk_full = node.disk_available.is_some_and(|bytes| bytes < node.disk_reserve);
    let stuck_advice = if node.not_ready().any(|cause| cause == NotServingCause::DiskStalled) {
        STALLED
    } else if is_disk_full {
        STUCK_ON_FULL_DISK
    } else {
        STUCK
    };
    for (groups, check, problem, advice) in [
        (
            &learning,
            "vote",
            "still catching up and not yet voting in",
            "keep the other voters running and check again in a few seconds; the node's log \
             shows what it is waiting for",
        ),
        (
            &node.lost_logs,
            "vote",
            "has lost its log, and does not vote in",
            "keep the other voters running; it rejoins once the `quorum` checks pass",
        ),
        (&node.stuck, "stuck", "does not advance, although the voters do, in", stuck_advice),
        (
            &node.recovering,
            "recovery",
            "a recovery has begun and is not finished in",
            "unless it is still running, run `tidegate cluster recover` again to resume it",
        ),
    ] {
        if !groups.is_empty() {
            let message = format!("{problem} {}", group_names(groups.iter().copied()));
            findings.add(Level::Fail, check, &sample.name, message, advice);
        }
    }
}
