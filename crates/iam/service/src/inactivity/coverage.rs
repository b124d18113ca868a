//! The completeness of a view's last-used data.

use tidegate_model::node_local::{CLOCK_SKEW_MAX_MILLIS, UsageCheckpoint};
use tidegate_replica::NodeId;

use crate::View;

/// The periods for which a view has every node's last-used data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The nodes whose next checkpoint is overdue, because they are down, unreachable or behind, or
    /// cannot record uses.
    pub missing_nodes: Vec<NodeId>,
    /// The time up to which every node has reported.
    pub reported_through: u64,
    /// The end of the last period whose data is permanently lost, or 0. Anyone may have been
    /// active then, so no inactivity period starts earlier.
    pub lost_until: u64,
}

impl Coverage {
    /// Evaluates the checkpoints of all current and former nodes at `now`.
    pub fn of(view: &View, now: u64) -> Self {
        let Some(cluster) = view.directory.cluster() else { return Self::default() };
        let initial = UsageCheckpoint::initial(cluster);
        // Backups contain no node-local records.
        let mut coverage =
            Self { reported_through: now, lost_until: cluster.restored_at, ..Self::default() };
        for node in view.directory.nodes().map(|node| NodeId(node.id)) {
            let latest = coverage.latest_checkpoint(view, node, initial);
            // A checkpoint from the future says nothing about the present.
            let is_ahead = latest.through > now.saturating_add(CLOCK_SKEW_MAX_MILLIS);
            let through = if is_ahead { 0 } else { latest.through };
            coverage.reported_through = coverage.reported_through.min(through);
            if is_ahead || now > latest.valid_until() {
                coverage.missing_nodes.push(node);
            }
        }
        for (node, departed) in view.directory.departed_nodes() {
            let latest = coverage.latest_checkpoint(view, NodeId(node), initial);
            if departed.removed_at > latest.valid_until() || view.directory.is_revoked(node) {
                coverage.lost_until = coverage.lost_until.max(departed.removed_at);
            }
        }
        coverage
    }

    /// Returns `true` if every node is reporting, and no data since `time` is lost.
    pub fn is_complete_since(&self, time: u64) -> bool {
        self.missing_nodes.is_empty() && self.lost_until <= time
    }

    /// Returns a node's latest checkpoint, and records the gaps where it lost its store.
    fn latest_checkpoint(
        &mut self,
        view: &View,
        node: NodeId,
        initial: UsageCheckpoint,
    ) -> UsageCheckpoint {
        let mut latest: Option<UsageCheckpoint> = None;
        for (origin, stored) in view.region.checkpoints(node) {
            let checkpoint = stored.checkpoint;
            if latest.is_some_and(|previous| checkpoint.first > previous.valid_until()) {
                self.lost_until = self.lost_until.max(checkpoint.first);
            }
            // A record can arrive before earlier ones from the same log.
            let has_predecessors = view.positions.get(origin) >= stored.sequence;
            latest = Some(if has_predecessors { checkpoint } else { initial });
        }
        latest.unwrap_or(initial)
    }
}
