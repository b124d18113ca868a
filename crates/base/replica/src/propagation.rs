//! Measures how long a change takes to reach each node, using only the home node's clock.
//!
//! The commit and its acknowledgment are both timestamped locally, so their difference is an upper
//! bound on the propagation time. Subtracting half the minimum round-trip time gives the estimate.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use crate::{Clock, Dot, NodeId, Origin, RegionName};

/// Maximum in-flight commits tracked per origin: 16 seconds at 1,000 commits per second. Older
/// commits are not measured.
const COMMITS_MAX: usize = 16_384;

/// A measurement of one change reaching one node.
#[derive(Clone, Debug, PartialEq)]
pub struct PropagationEvent {
    pub dot: Dot,
    /// The node that acknowledged the change.
    pub node: NodeId,
    pub region: RegionName,
    /// Time from commit to acknowledgment, an upper bound on the propagation time.
    pub upper: Duration,
    /// The upper bound, minus half the round trip if the driver [knows it](Self::with_round_trip).
    pub estimate: Duration,
    /// True if the acknowledgment came in a voter's report, so the times include the wait for that.
    pub is_reported: bool,
}

impl PropagationEvent {
    /// Corrects the estimate for the acknowledgment's way back, given the shortest round trip.
    #[must_use]
    pub fn with_round_trip(self, round_trip: Duration) -> Self {
        Self { estimate: self.upper.saturating_sub(round_trip / 2), ..self }
    }
}

#[derive(Debug, Default)]
struct InFlight {
    /// `(sequence, commit time)` pairs in ascending order.
    commits: VecDeque<(u64, Duration)>,
    /// Highest recorded sequence acknowledged by each node.
    acked: BTreeMap<NodeId, u64>,
}

/// Tracks in-flight commits of this node's Raft groups.
#[derive(Debug, Default)]
pub(crate) struct Propagation {
    origins: BTreeMap<Origin, InFlight>,
}

impl Propagation {
    /// Records that a change was sent at `now`. Sequences must increase within an origin.
    pub(crate) fn record_commit(&mut self, now: Duration, dot: Dot) {
        let in_flight = self.origins.entry(dot.origin).or_default();
        if in_flight.commits.len() >= COMMITS_MAX {
            in_flight.commits.pop_front();
        }
        in_flight.commits.push_back((dot.sequence, now));
    }

    /// Returns the origins that have commits in flight.
    pub(crate) fn origins(&self) -> Vec<Origin> {
        let active = self.origins.iter().filter(|(_, in_flight)| !in_flight.commits.is_empty());
        active.map(|(origin, _)| *origin).collect()
    }

    /// Records the positions that `node` acknowledged and returns one event per newly covered
    /// commit.
    pub(crate) fn record_ack(
        &mut self,
        now: Duration,
        node: NodeId,
        region: &RegionName,
        published: &Clock,
    ) -> Vec<PropagationEvent> {
        let mut events = Vec::new();
        for (origin, upto) in published.iter() {
            let Some(in_flight) = self.origins.get_mut(&origin) else { continue };
            // A voter can acknowledge a commit before the leader has recorded it.
            let upto = in_flight.commits.back().map_or(0, |(last, _)| upto.min(*last));
            let previous = in_flight.acked.get(&node).copied().unwrap_or(0);
            if upto <= previous {
                continue;
            }
            in_flight.acked.insert(node, upto);
            let start = in_flight.commits.partition_point(|(s, _)| *s <= previous);
            for (sequence, committed_at) in
                in_flight.commits.range(start..).take_while(|(s, _)| *s <= upto)
            {
                let upper = now.saturating_sub(*committed_at);
                events.push(PropagationEvent {
                    dot: Dot { origin, sequence: *sequence },
                    node,
                    region: region.clone(),
                    upper,
                    estimate: upper,
                    is_reported: false,
                });
            }
        }
        events
    }

    /// Drops commits that all `members` have acknowledged.
    pub(crate) fn prune(&mut self, members: &[NodeId]) {
        for in_flight in self.origins.values_mut().filter(|origin| !origin.commits.is_empty()) {
            let acked = &in_flight.acked;
            let acked_by = |member| acked.get(member).copied().unwrap_or(0);
            let min_acked = members.iter().map(acked_by).min().unwrap_or(0);
            while in_flight.commits.front().is_some_and(|(s, _)| *s <= min_acked) {
                in_flight.commits.pop_front();
            }
        }
    }
}

#[cfg(test)]
mod tests;
