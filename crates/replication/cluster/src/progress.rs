//! Detects Raft groups in which the directory's voters advance and this node does not.

use std::{collections::BTreeMap, time::Duration};

use tidegate_replica::{GroupId, Origin};

/// How long a node may store nothing of a group while it is told of a later position.
const STUCK_AFTER: Duration = Duration::from_secs(20);
/// A node that has had no such report for this long is cut off, not stuck.
const REPORT_TIMEOUT: Duration = Duration::from_secs(7);

/// A generation of a Raft group, and a position in it.
type Position = (Origin, u64);

#[derive(Debug)]
struct Lag {
    stored: Option<Position>,
    /// The monotonic times of the first and the last report of a later position.
    first: Duration,
    last: Duration,
}

/// The Raft groups in which this node is behind.
#[derive(Debug, Default)]
pub(crate) struct Progress(BTreeMap<GroupId, Lag>);

impl Progress {
    /// Records that a voter has signed `signed`, while this node has `stored`.
    pub(crate) fn record(
        &mut self,
        now: Duration,
        group: GroupId,
        stored: Option<Position>,
        signed: Position,
    ) {
        let is_over = |lag: &Lag| lag.stored != stored || now >= lag.last + REPORT_TIMEOUT;
        if self.0.get(&group).is_some_and(is_over) {
            self.0.remove(&group);
        }
        if stored < Some(signed) {
            self.0.entry(group).or_insert(Lag { stored, first: now, last: now }).last = now;
        }
    }

    /// Returns the groups in which this node is stuck.
    pub(crate) fn stuck(&self, now: Duration) -> Vec<GroupId> {
        let is_stuck =
            |lag: &Lag| lag.last >= lag.first + STUCK_AFTER && now < lag.last + REPORT_TIMEOUT;
        self.0.iter().filter(|(_, lag)| is_stuck(lag)).map(|(group, _)| *group).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a node is stuck after a minute. `report` maps each second to the stored and
    /// the signed position.
    fn is_stuck(report: impl Fn(u64) -> Option<(u64, u64)>) -> bool {
        let (mut progress, group) = (Progress::default(), GroupId(1));
        let at = |position| (Origin::Group { group, generation: 0 }, position);
        for second in 0..60 {
            if let Some((stored, signed)) = report(second) {
                progress.record(Duration::from_secs(second), group, Some(at(stored)), at(signed));
            }
        }
        !progress.stuck(Duration::from_secs(60)).is_empty()
    }

    #[test]
    fn only_a_connected_node_that_stores_nothing_is_stuck() {
        assert!(is_stuck(|_| Some((5, 6))));
        assert!(is_stuck(|second| Some((5, 5 + second % 2))), "one voter is behind too");
        assert!(!is_stuck(|_| Some((5, 5))), "idle");
        assert!(!is_stuck(|second| Some((second / 10, 100))), "slow");
        assert!(!is_stuck(|second| (second < 40).then_some((5, 6))), "cut off");
        assert!(!is_stuck(|second| (second % 55 < 5).then_some((5, 6))), "just reconnected");
        assert!(!is_stuck(|second| Some((5 + second / 59, 6))), "caught up");
    }
}
