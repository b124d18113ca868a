//! Health checks: whether this node should receive traffic, and whether it can be stopped.
//!
//! Readiness depends only on local state, so a partition does not take nodes out of service before
//! they stop deciding. [`StopCheck`] queries the other voters.

mod quorum;
mod status;

use std::{collections::BTreeSet, sync::atomic::Ordering, time::Duration};

use tidegate_base::AccountId;
use tidegate_model::record::{Placement, node_state};
use tidegate_replica::GroupId;
use tidegate_service::{LOG_REPLAY, Reason, View};

pub use self::{
    quorum::{StopCheck, available_groups},
    status::voter_status,
};
use crate::{clock_status, cluster::Cluster, forks};

/// Returns the reasons why this node should not receive client traffic, if any.
pub fn readiness(cluster: &Cluster) -> Vec<String> {
    if let Err(error) = cluster.check_ready() {
        return vec![error.message];
    }
    let (me, view) = (cluster.me, cluster.views.load());
    let mut reasons = Vec::new();
    if cluster.health.is_stopping.load(Ordering::Acquire) {
        reasons.push(format!("{me} is shutting down"));
    }
    match view.directory.node(me.0).map(|node| node.state) {
        Some(node_state::ACTIVE) => {}
        Some(node_state::LEAVING) => reasons.push(format!("{me} is being decommissioned")),
        Some(_) => reasons.push(format!("{me} is drained")),
        None => reasons.push(format!("{me} is not a member of the cluster")),
    }
    if !has_operator_account(&view) {
        reasons.push(format!("{me} has not received the operator's account yet"));
    }
    let replaying: Vec<_> = view.replaying.keys().filter(|g| view.is_replaying(**g)).collect();
    if !replaying.is_empty() {
        reasons.push(format!("{me} {LOG_REPLAY} of {}", list(&replaying)));
    }
    reasons.extend(describe_stuck(cluster));
    reasons.extend(check_staleness(cluster, &view));
    // A majority is required, so that one wrong clock cannot take other nodes out of service.
    let clocks = clock_status::compare(cluster);
    let skewed = clocks.iter().find(|clock| clock.agreement.is_outvoted());
    reasons.extend(skewed.map(|clock| clock.describe_skew(me)));
    reasons
}

/// Returns the Raft groups in which the directory's voters advance and this node does not.
pub fn stuck_groups(cluster: &Cluster) -> Vec<GroupId> {
    // Like a partitioned node, a stalled one decides until it is too stale.
    if cluster.disk_stall().is_some() {
        return Vec::new();
    }
    cluster.progress.lock().stuck(cluster.platform.monotonic())
}

/// Describes the [`stuck_groups`], if there are any.
pub fn describe_stuck(cluster: &Cluster) -> Option<String> {
    let (me, stuck) = (cluster.me, stuck_groups(cluster));
    (!stuck.is_empty()).then(|| {
        format!("{me} is stuck: the voters have changes to {} that do not reach it", list(&stuck))
    })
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
fn check_staleness(cluster: &Cluster, view: &View) -> Option<String> {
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
        return Some(format!("{} has not caught up with the voters yet", cluster.me));
    }
    cluster.check_staleness_ceiling(&freshness, &groups).err().map(|error| error.message)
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
