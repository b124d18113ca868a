//! Health checks: whether this node should receive traffic, and whether it can be stopped.
//!
//! Readiness depends only on local state, so a partition does not take nodes out of service before
//! they stop deciding. [`StopCheck`] queries the other voters.

mod quorum;
mod status;

use std::{collections::BTreeSet, sync::atomic::Ordering, time::Duration};

use tidegate_base::AccountId;
use tidegate_model::record::{Placement, node_state};
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::{NotServing, Reason, View};

pub use self::{
    quorum::{StopCheck, available_groups},
    status::{voter_health, voter_status},
};
use crate::{clock_status, cluster::Cluster, forks, progress};

/// A reason why this node should not receive client traffic.
#[derive(Clone, Debug)]
pub struct NotReady {
    /// The cause.
    pub cause: NotServing,
    /// The text for an operator.
    pub message: String,
}

impl NotReady {
    fn new(me: NodeId, cause: NotServing) -> Self {
        Self { cause, message: format!("{me} {cause}") }
    }
}

/// Returns the messages of [`not_ready`].
pub fn readiness(cluster: &Cluster) -> Vec<String> {
    not_ready(cluster).into_iter().map(|reason| reason.message).collect()
}

/// Returns the reasons why this node should not receive client traffic, if any.
pub fn not_ready(cluster: &Cluster) -> Vec<NotReady> {
    if let Some(cause) = cluster.refusal_cause() {
        return vec![NotReady { cause, message: cluster.refusal(cause).message }];
    }
    let (me, view) = (cluster.me, cluster.views.load());
    let mut reasons = Vec::new();
    if cluster.health.is_stopping.load(Ordering::Acquire) {
        reasons.push(NotReady::new(me, NotServing::Stopping));
    }
    match view.directory.node(me.0).map(|node| node.state) {
        Some(node_state::ACTIVE) => {}
        Some(node_state::LEAVING) => reasons.push(NotReady::new(me, NotServing::Decommissioning)),
        Some(_) => reasons.push(NotReady::new(me, NotServing::Drained)),
        None => reasons.push(NotReady::new(me, NotServing::NotListed)),
    }
    if !has_operator_account(&view) {
        reasons.push(NotReady::new(me, NotServing::NoOperatorAccount));
    }
    let replaying: Vec<_> = view.replaying.keys().filter(|g| view.is_replaying(**g)).collect();
    if !replaying.is_empty() {
        let cause = NotServing::LogReplay;
        reasons.push(NotReady { cause, message: format!("{me} {cause} of {}", list(&replaying)) });
    }
    // Being stuck is no reason by itself, or one Raft group could take every node out of service.
    if cluster.serving.is_stuck()
        && let Some(cause) = progress::disk_fault(cluster)
    {
        let stuck = list(&cluster.serving.stuck_groups());
        reasons.push(NotReady { cause, message: format!("{me} {cause}, and is stuck in {stuck}") });
    }
    reasons.extend(check_staleness(cluster, &view));
    // A majority is required, so that one wrong clock cannot take other nodes out of service.
    let clocks = clock_status::compare(cluster);
    if let Some(clock) = clocks.iter().find(|clock| clock.agreement.is_outvoted()) {
        reasons.push(NotReady { cause: NotServing::WrongClock, message: clock.describe_skew(me) });
    }
    reasons
}

/// Returns the reasons why this node is not a caught-up voter wherever it should be one, if any.
/// A caught-up voter still passes after its Raft group loses its quorum.
pub fn voter_readiness(cluster: &Cluster) -> Vec<String> {
    let (me, view) = (cluster.me, cluster.views.load());
    let assigned = view.directory.placements().filter(|p| p.voters.contains(&me.0));
    let behind: Vec<_> = assigned
        .map(|placement| GroupId(placement.group))
        .filter(|group| !is_caught_up_voter(cluster, *group, Duration::MAX))
        .collect();
    if behind.is_empty() {
        return Vec::new();
    }
    vec![format!("{me} is not a caught-up voter in {}", list(&behind))]
}

/// Returns true if this node votes in `group`, and has had all of its entries since it started and
/// within `staleness_max`.
fn is_caught_up_voter(cluster: &Cluster, group: GroupId, staleness_max: Duration) -> bool {
    let staleness = cluster.gossip.staleness(cluster.platform.monotonic(), &[group]);
    cluster.group(group).is_some_and(|handle| handle.is_full_voter())
        && staleness.is_some_and(|staleness| staleness <= staleness_max)
        && forks::check(cluster, group).is_ok()
}

fn has_operator_account(view: &View) -> bool {
    let operator = view.directory.cluster().and_then(|c| AccountId::from_u64(c.operator).ok());
    operator.is_some_and(|operator| {
        view.account(operator).err().is_none_or(|error| error.reason == Reason::AccountFenced)
    })
}

/// Checks the Raft groups that share most of their voters with the directory. Any other group only
/// affects its own accounts, and its loss must not take every node out of service.
fn check_staleness(cluster: &Cluster, view: &View) -> Option<NotReady> {
    let directory = view.directory.placement(GroupId::DIRECTORY);
    let voters: BTreeSet<u64> = directory.into_iter().flat_map(Placement::members).collect();
    let groups: Vec<GroupId> = view
        .directory
        .placements()
        .filter(|placement| {
            let shared = placement.members().filter(|node| voters.contains(node)).count();
            2 * shared > placement.members().count()
        })
        .map(|placement| GroupId(placement.group))
        .collect();
    let freshness = cluster.gossip.freshness.load();
    // A Raft group that was just added has no bound yet, and must not hide the age of the others.
    let is_unknown = |group: &GroupId| !freshness.contains_key(group);
    let has_accounts = |group: &GroupId| {
        *group == GroupId::DIRECTORY || view.directory.accounts().any(|a| a.group == group.0)
    };
    let groups: Vec<GroupId> =
        groups.into_iter().filter(|group| !is_unknown(group) || has_accounts(group)).collect();
    if cluster.fresh_before_start.is_none() && groups.iter().any(is_unknown) {
        return Some(NotReady::new(cluster.me, NotServing::NeverSynced));
    }
    let error = cluster.check_staleness_ceiling(&freshness, &groups).err()?;
    Some(NotReady { cause: NotServing::TooStale, message: error.message })
}

/// Formats IDs for a message, abbreviating a long list.
pub fn list<T: ToString>(items: &[T]) -> String {
    const SHOWN_MAX: usize = 8;
    let shown: Vec<String> = items.iter().take(SHOWN_MAX).map(T::to_string).collect();
    match items.len().saturating_sub(SHOWN_MAX) {
        0 => shown.join(", "),
        rest => format!("{} and {rest} more", shown.join(", ")),
    }
}
