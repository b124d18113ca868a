//! Checks this node's clock against the voters and the time of its Raft groups.

use std::time::Duration;

use tidegate_base::UnixMillis;
use tidegate_consensus::applied_time;
use tidegate_model::node_local::CLOCK_SKEW_MAX_MILLIS;
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::{Reason, ServiceError};

use crate::{
    clock::{Agreement, OFFSET_MAX},
    cluster::Cluster,
};

/// How often a request checks whether a starting node has read its peers' clocks.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The comparison of this node's clock with the voters of one Raft group.
#[derive(Clone, Debug)]
pub struct GroupClock {
    /// The Raft group.
    pub group: GroupId,
    /// Its voters.
    pub voters: Vec<NodeId>,
    /// Which of them agree with this node's clock.
    pub agreement: Agreement,
}

impl GroupClock {
    /// Describes a skewed clock, for errors and alarms.
    pub fn describe_skew(&self, me: NodeId) -> String {
        let others: Vec<_> = self.agreement.disagreeing.iter().map(NodeId::to_string).collect();
        format!(
            "the clock of {me} is more than {} s away from {}, and no majority of the voters of {} \
             confirms it",
            OFFSET_MAX.as_secs(),
            others.join(", "),
            self.group
        )
    }
}

/// Compares this node's clock with the voters of each Raft group in which it votes or, if there is
/// none, with those of the directory.
pub fn compare(cluster: &Cluster) -> Vec<GroupClock> {
    let mut groups: Vec<_> =
        cluster.groups.read().values().map(|group| (group.id(), group.status().voters)).collect();
    groups.retain(|(_, voters)| !voters.is_empty());
    if groups.is_empty() {
        groups.push((GroupId::DIRECTORY, cluster.candidates(GroupId::DIRECTORY)));
    }
    let compare = |(group, voters): (GroupId, Vec<NodeId>)| {
        let agreement = cluster.clock.agreement(cluster.me, &voters);
        GroupClock { group, voters, agreement }
    };
    groups.into_iter().map(compare).collect()
}

/// Rejects a request whose result would contain this node's time, if its clock is skewed. A node
/// that cannot reach any voter trusts its clock, so that a partitioned region keeps working.
///
/// # Errors
///
/// [`Reason::NotReady`], so that the client tries another node.
pub async fn check(cluster: &Cluster) -> Result<(), ServiceError> {
    let mut groups = compare(cluster);
    while cluster.clock.is_warming_up() && !groups.iter().all(|g| g.agreement.is_confirmed()) {
        tokio::time::sleep(POLL_INTERVAL).await;
        groups = compare(cluster);
    }
    let Some(skewed) = groups.iter().find(|g| g.agreement.is_skewed()) else { return Ok(()) };
    let message = format!("{}; try another node", skewed.describe_skew(cluster.me));
    Err(ServiceError::new(Reason::NotReady, message).with_detail("node", cluster.me))
}

/// Returns the time of the last entry of `group` that this node applied, or 0 if it is no voter.
///
/// # Errors
///
/// Fails if the store cannot be read.
pub fn group_time(cluster: &Cluster, group: GroupId) -> Result<UnixMillis, ServiceError> {
    applied_time(group, &cluster.store).map(UnixMillis).map_err(|error| {
        ServiceError::new(Reason::Internal, format!("failed to read the time of {group}: {error}"))
    })
}

/// Returns how far the time of `group` is ahead of this node's clock, unless clock skew can explain
/// the difference.
///
/// # Errors
///
/// Fails if the store cannot be read.
pub fn time_ahead(cluster: &Cluster, group: GroupId) -> Result<Option<Duration>, ServiceError> {
    let ahead = group_time(cluster, group)?.0.saturating_sub(cluster.platform.wall().0);
    Ok((ahead > CLOCK_SKEW_MAX_MILLIS).then(|| Duration::from_millis(ahead)))
}
