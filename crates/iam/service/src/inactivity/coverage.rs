//! The completeness of a view's last-used data.

use tidegate_base::UnixMillis;
use tidegate_model::node_local::{
    CLOCK_SKEW_MAX_MILLIS, CRASH_RECORD, FollowerReport, LAST_USED_MILLIS_MAX, UNTRACKED_USE,
    UsageCheckpoint, follower_phase,
};
use tidegate_replica::NodeId;

use crate::View;

/// How long a detached follower is awaited after its last possible decision. Treating its uses as
/// lost cancels every warning in the account, which a short outage should not do.
const FOLLOWER_GRACE_MILLIS: u64 = 3_600_000;

/// The periods for which a view has every node's last-used data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The nodes whose next checkpoint is overdue, because they are down, unreachable or behind, or
    /// cannot record uses.
    pub missing_nodes: Vec<NodeId>,
    /// The number of the account's followers that may have uses to report.
    pub missing_followers: usize,
    /// The time up to which every node has reported.
    pub reported_through: u64,
    /// The end of the last period whose data is permanently lost, or 0. Anyone may have been
    /// active then, so no inactivity period starts earlier.
    pub lost_until: u64,
    /// The time before which the absence of a use proves nothing, because records have expired or
    /// a node has crashed. A crash loses about a second, so it restarts no inactivity period.
    pub uncertain_until: u64,
}

impl Coverage {
    /// Evaluates the checkpoints of all current and former nodes at `now`.
    pub fn of(view: &View, now: u64) -> Self {
        let Some(cluster) = view.directory.cluster() else { return Self::default() };
        let initial = UsageCheckpoint::initial(cluster);
        // Backups contain no node-local records.
        let mut coverage =
            Self { reported_through: now, lost_until: cluster.restored_at, ..Self::default() };
        let (account, name) = CRASH_RECORD;
        coverage.uncertain_until =
            end_of_use(view, account, name).max(now.saturating_sub(LAST_USED_MILLIS_MAX));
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

    /// Adds the gaps that affect only one account.
    #[must_use]
    pub fn for_account(mut self, view: &View, account: u64, now: u64) -> Self {
        self.lost_until = self.lost_until.max(end_of_use(view, account, UNTRACKED_USE));
        // A removed node never records the end of its streams.
        let is_current = |writer: NodeId, report: &FollowerReport| {
            report.phase != follower_phase::OPENED
                || view.directory.nodes().any(|node| node.id == writer.0)
        };
        for (_, report) in view.region.follower_reports(account, is_current) {
            match report.unreported_until() {
                Some(until) if now > until.saturating_add(FOLLOWER_GRACE_MILLIS) => {
                    self.lost_until = self.lost_until.max(until);
                }
                Some(_) => self.missing_followers += 1,
                None if report.phase == follower_phase::OPENED => self.missing_followers += 1,
                None => {}
            }
        }
        self
    }

    /// Returns `true` if a node or a follower has yet to report.
    pub fn is_waiting(&self) -> bool {
        !self.missing_nodes.is_empty() || self.missing_followers > 0
    }

    /// Returns `true` if every use since `time` is known.
    pub fn is_complete_since(&self, time: u64) -> bool {
        !self.is_waiting() && self.lost_until.max(self.uncertain_until) <= time
    }

    /// Returns a sentence about the data that is overdue, or that was lost after `time`.
    pub fn describe_gap(&self, time: u64) -> Option<String> {
        let nodes: Vec<_> = self.missing_nodes.iter().map(ToString::to_string).collect();
        if !nodes.is_empty() {
            return Some(format!("The last-used data of {} is overdue.", nodes.join(", ")));
        }
        if self.missing_followers > 0 {
            return Some("The last-used data of a follower or an agent is overdue.".to_owned());
        }
        (self.lost_until > time)
            .then(|| format!("Last-used data from before {} is lost.", UnixMillis(self.lost_until)))
    }

    /// Returns a sentence about why [`Self::is_complete_since`] is `false` for `time`.
    pub fn describe_incomplete(&self, time: u64) -> String {
        self.describe_gap(time).unwrap_or_else(|| {
            let until = UnixMillis(self.uncertain_until);
            format!("Uses before {until} may be missing, because a node crashed or they expired.")
        })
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

/// Returns the end of the minute of a last-used record, or 0 if there is none. Rounding up ensures
/// that a period is never too short.
pub(super) fn end_of_use(view: &View, account: u64, name: &str) -> u64 {
    let minute = view.region.last_minute_used(account, name);
    minute.map_or(0, |minute| minute.saturating_mul(60_000).saturating_add(59_999))
}
