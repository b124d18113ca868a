//! Retains the earlier states of Raft groups that lagging nodes still decide on.
//!
//! A partitioned region cannot be queried, but gossip has reported its position, and the state at
//! that position reproduces its decisions. States share memory, and are dropped once every node has
//! passed them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidegate_base::AccountId;
use tidegate_model::GroupState;
use tidegate_replica::{GroupId, Origin};

use super::replication::gossip_status;
use tidegate_cluster::{Cluster, ClusterHandle};

/// How often a changing view is sampled. A shorter-lived state may be missed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often states are dropped while the view does not change.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// Number of recent states retained per Raft group, in addition to one for each node that is
/// further behind.
const RECENT_STATES_MAX: usize = 8;

struct RetainedState {
    state: GroupState,
    /// The monotonic time at which this state was last seen to be current.
    last_current_at: Duration,
}

/// The retained states of each Raft group, by position.
#[derive(Default)]
pub(super) struct History(Mutex<BTreeMap<Origin, BTreeMap<u64, RetainedState>>>);

impl History {
    /// Returns a Raft group state in which `account` is as it was at `position`.
    pub(super) fn state_at(
        &self,
        origin: Origin,
        position: u64,
        account: AccountId,
    ) -> Option<GroupState> {
        let groups = self.0.lock();
        let states = groups.get(&origin)?;
        let before = &states.range(..=position).next_back()?.1.state;
        let after = &states.range(position..).next()?.1.state;
        Arc::ptr_eq(before.account(account)?, after.account(account)?).then(|| before.clone())
    }

    /// Returns the latest known monotonic time at which this node had not yet passed `position`.
    pub(super) fn current_at(&self, origin: Origin, position: u64) -> Option<Duration> {
        Some(self.0.lock().get(&origin)?.range(..=position).next_back()?.1.last_current_at)
    }

    /// Follows the node's view, and never returns.
    pub(super) async fn follow(&self, cluster: &Cluster) {
        let mut changes = cluster.views.changes();
        loop {
            changes.mark_unchanged();
            if self.record(cluster)
                && let Some(status) = gossip_status(cluster).await
            {
                let peers = status.peers.iter().filter(|(node, _)| **node != cluster.me);
                for (origin, states) in &mut *self.0.lock() {
                    prune(states, peers.clone().map(|(_, published)| published.get(*origin)));
                }
            }
            tokio::time::sleep(cluster.platform.until_next(POLL_INTERVAL)).await;
            if !changes.has_changed().unwrap_or(true) {
                let _ = tokio::time::timeout(IDLE_INTERVAL, changes.changed()).await;
                self.confirm_newest(cluster.platform.monotonic());
            }
        }
    }

    /// Records that the newest retained states were current until `now`.
    fn confirm_newest(&self, now: Duration) {
        let mut groups = self.0.lock();
        for newest in groups.values_mut().filter_map(|states| states.values_mut().next_back()) {
            newest.last_current_at = now;
        }
    }

    /// Records the current states. Returns true if earlier ones are also retained.
    fn record(&self, cluster: &ClusterHandle) -> bool {
        let (now, view) = (cluster.platform.monotonic(), cluster.views.load());
        let mut groups = self.0.lock();
        groups
            .retain(|origin, _| origin.group().is_some_and(|group| view.origin(group) == *origin));
        for (group, state) in &view.groups {
            let origin = view.origin(GroupId(*group));
            let entry = groups.entry(origin).or_default().entry(view.positions.get(origin));
            entry
                .or_insert_with(|| RetainedState { state: state.clone(), last_current_at: now })
                .last_current_at = now;
        }
        groups.values().any(|states| states.len() > 1)
    }
}

/// Retains the state that each node is at, and the newest ones that some node has yet to reach.
fn prune<T>(states: &mut BTreeMap<u64, T>, nodes: impl Iterator<Item = u64>) {
    let at_or_before = |position| Some(*states.range(..=position).next_back()?.0);
    let mut needed: Vec<u64> = nodes.chain([u64::MAX]).filter_map(at_or_before).collect();
    let slowest = needed.iter().min().copied().unwrap_or_default();
    needed.extend(
        states.range(slowest..).rev().take(RECENT_STATES_MAX).map(|(position, _)| position),
    );
    states.retain(|position, _| needed.contains(position));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retained_positions(nodes: &[u64]) -> Vec<u64> {
        let mut states = (1..=20).map(|position| (position, ())).collect();
        prune(&mut states, nodes.iter().copied());
        states.into_keys().collect()
    }

    #[test]
    fn retains_bounded_states_for_lagging_node() {
        assert_eq!(retained_positions(&[]), [20]);
        assert_eq!(retained_positions(&[20, 21]), [20]);
        assert_eq!(retained_positions(&[18, 20]), [18, 19, 20]);
        assert_eq!(retained_positions(&[2, 20]), [2, 13, 14, 15, 16, 17, 18, 19, 20]);
    }
}
