//! Batches freshness probes, so that a voter starts one `ReadIndex` per Raft group and round,
//! however many nodes probe it.
//!
//! A probe is only ever answered by a round that started after it arrived. The response includes
//! how long the probe was queued, so that its sender can time the next one to arrive when a round
//! is due.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use crate::{GroupId, NodeId};

/// The longest interval between rounds. Well below the time after which a probe is considered lost.
const INTERVAL_MAX: Duration = Duration::from_millis(250);
/// The longest interval after a round that confirmed nothing. Rounds cost a follower little, and
/// its refusal sends a node on to the next voter.
const FOLLOWER_INTERVAL_MAX: Duration = Duration::from_millis(40);
/// Maximum unfinished rounds. The oldest are dropped first.
const ROUNDS_MAX: usize = 64;

/// A probe that awaits its response.
#[derive(Debug)]
pub(crate) struct QueuedProbe {
    pub(crate) nonce: u64,
    pub(crate) groups: Vec<GroupId>,
    pub(crate) arrived_at: Duration,
}

/// The probes that share one confirmation.
#[derive(Debug)]
pub(crate) struct Round {
    pub(crate) started_at: Duration,
    pub(crate) probes: BTreeMap<NodeId, QueuedProbe>,
}

/// The probes that this node has received and not answered.
#[derive(Debug, Default)]
pub(crate) struct Confirmations {
    /// The latest probe of each member.
    queued: BTreeMap<NodeId, QueuedProbe>,
    /// Unfinished rounds, by their increasing IDs.
    in_flight: BTreeMap<u64, Round>,
    last_started_at: Option<Duration>,
    /// The nodes in the last round that have not probed again.
    expected: BTreeSet<NodeId>,
    /// True if the last finished round confirmed no group.
    is_follower: bool,
}

impl Confirmations {
    /// Queues a probe for the next round, replacing an earlier one from the same node.
    pub(crate) fn enqueue(&mut self, from: NodeId, probe: QueuedProbe) {
        self.expected.remove(&from);
        self.queued.insert(from, probe);
    }

    /// Returns true if a round should start.
    pub(crate) fn is_due(&self, now: Duration, probe_interval: Duration) -> bool {
        self.due_at(probe_interval).is_some_and(|due| now >= due)
    }

    /// Returns the start of the next round, if a probe is queued. The round waits briefly for the
    /// previous round's nodes. A node that just missed it would have twice the staleness bound.
    pub(crate) fn due_at(&self, probe_interval: Duration) -> Option<Duration> {
        let interval_max = if self.is_follower { FOLLOWER_INTERVAL_MAX } else { INTERVAL_MAX };
        let interval = probe_interval.min(interval_max);
        let wait = if self.expected.is_empty() { interval } else { interval + interval / 4 };
        let due = self.last_started_at.map_or(Duration::ZERO, |last| last + wait);
        (!self.queued.is_empty()).then_some(due)
    }

    /// Starts a round with the queued probes. Returns the Raft groups to confirm.
    pub(crate) fn start(&mut self, now: Duration, id: u64) -> Vec<GroupId> {
        let probes = core::mem::take(&mut self.queued);
        let groups: BTreeSet<GroupId> =
            probes.values().flat_map(|probe| probe.groups.iter().copied()).collect();
        self.expected = probes.keys().copied().collect();
        self.last_started_at = Some(now);
        self.in_flight.insert(id, Round { started_at: now, probes });
        while self.in_flight.len() > ROUNDS_MAX {
            self.in_flight.pop_first();
        }
        groups.into_iter().collect()
    }

    /// Removes and returns a round, unless it was finished or dropped.
    pub(crate) fn finish(&mut self, id: u64, has_positions: bool) -> Option<Round> {
        self.is_follower = !has_positions;
        self.in_flight.remove(&id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(200);

    fn at(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn probe(confirmations: &mut Confirmations, node: u64, group: u32, millis: u64) {
        let groups = vec![GroupId(0), GroupId(group)];
        let probe = QueuedProbe { nonce: millis, groups, arrived_at: at(millis) };
        confirmations.enqueue(NodeId(node), probe);
    }

    #[test]
    fn a_round_answers_only_probes_that_arrived_before_it() {
        let mut confirmations = Confirmations::default();
        assert!(!confirmations.is_due(at(0), INTERVAL));
        probe(&mut confirmations, 1, 1, 0);
        probe(&mut confirmations, 2, 2, 0);
        assert!(confirmations.is_due(at(0), INTERVAL));
        assert_eq!(confirmations.start(at(0), 7), [0, 1, 2].map(GroupId));
        probe(&mut confirmations, 3, 1, 1);
        let answered: Vec<_> = confirmations.finish(7, true).unwrap().probes.into_keys().collect();
        assert_eq!(answered, [NodeId(1), NodeId(2)]);
        assert!(confirmations.finish(7, true).is_none());
    }

    #[test]
    fn rounds_are_an_interval_apart_and_wait_briefly_for_late_probes() {
        let mut confirmations = Confirmations::default();
        probe(&mut confirmations, 1, 1, 0);
        confirmations.start(at(0), 1);
        probe(&mut confirmations, 2, 1, 10);
        let due = |c: &Confirmations| [199, 200, 250].map(|now| c.is_due(at(now), INTERVAL));
        assert_eq!(due(&confirmations), [false, false, true]);
        probe(&mut confirmations, 1, 1, 20);
        assert_eq!(due(&confirmations), [false, true, true]);
    }
}
