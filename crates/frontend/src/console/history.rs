//! Retains the earlier states of Raft groups that lagging nodes still decide on.
//!
//! A partitioned region cannot be queried, but gossip has reported its position, and the state at
//! that position reproduces its decisions. States share memory, and are dropped once every node has
//! passed them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidegate_model::GroupState;
use tidegate_policy::AccountId;
use tidegate_replica::{GroupId, Origin};

use super::pulse::gossip_status;
use tidegate_cluster::Cluster;

/// How often the view is sampled. A shorter-lived state may be missed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The newest states of a group that are kept, beside one for each node that is further behind.
const RECENT_STATES_MAX: usize = 8;

struct Kept {
    state: GroupState,
    /// The monotonic time at which it was last seen as the present state.
    until: Duration,
}

/// The states of each group, by position.
#[derive(Default)]
pub(super) struct History(Mutex<BTreeMap<Origin, BTreeMap<u64, Kept>>>);

impl History {
    /// A state of a group in which an account is as it was at this position.
    pub(super) fn state_at(
        &self,
        origin: Origin,
        position: u64,
        account: AccountId,
    ) -> Option<GroupState> {
        let all = self.0.lock();
        let states = all.get(&origin)?;
        let before = &states.range(..=position).next_back()?.1.state;
        let after = &states.range(position..).next()?.1.state;
        Arc::ptr_eq(before.account(account)?, after.account(account)?).then(|| before.clone())
    }

    /// A monotonic time at which this node had not passed a position yet.
    pub(super) fn current_at(&self, origin: Origin, position: u64) -> Option<Duration> {
        Some(self.0.lock().get(&origin)?.range(..=position).next_back()?.1.until)
    }

    /// Follows the node's view, and never returns.
    pub(super) async fn follow(&self, cluster: &Cluster) {
        loop {
            if self.note(cluster)
                && let Some(status) = gossip_status(cluster).await
            {
                let peers = status.peers.iter().filter(|peer| peer.node != cluster.me);
                for (origin, states) in &mut *self.0.lock() {
                    prune(states, peers.clone().map(|peer| peer.published.get(*origin)));
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Notes the present states. Returns true if earlier ones are kept, too.
    fn note(&self, cluster: &Cluster) -> bool {
        let (until, view) = (cluster.platform.monotonic(), cluster.views.load());
        let mut all = self.0.lock();
        all.retain(|origin, _| origin.group().is_some_and(|group| view.origin(group) == *origin));
        for (group, state) in &view.groups {
            let origin = view.origin(GroupId(*group));
            let kept = all.entry(origin).or_default().entry(view.positions.get(origin));
            kept.or_insert_with(|| Kept { state: state.clone(), until }).until = until;
        }
        all.values().any(|states| states.len() > 1)
    }
}

/// Keeps the state that each node stands at, and the newest ones that some node has yet to reach.
fn prune<T>(states: &mut BTreeMap<u64, T>, nodes: impl Iterator<Item = u64>) {
    let at_or_before = |position| Some(*states.range(..=position).next_back()?.0);
    let mut needed: Vec<u64> = nodes.chain([u64::MAX]).filter_map(at_or_before).collect();
    let slowest = needed.iter().min().copied().unwrap_or_default();
    needed.extend(states.range(slowest..).rev().take(RECENT_STATES_MAX).map(|(at, _)| at));
    states.retain(|position, _| needed.contains(position));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(nodes: &[u64]) -> Vec<u64> {
        let mut states = (1..=20).map(|position| (position, ())).collect();
        prune(&mut states, nodes.iter().copied());
        states.into_keys().collect()
    }

    #[test]
    fn a_node_that_stays_behind_costs_a_bounded_number_of_states() {
        assert_eq!(kept(&[]), [20]);
        assert_eq!(kept(&[20, 21]), [20]);
        assert_eq!(kept(&[18, 20]), [18, 19, 20]);
        assert_eq!(kept(&[2, 20]), [2, 13, 14, 15, 16, 17, 18, 19, 20]);
    }
}
