//! Compares this node's wall clock with those of its peers.
//!
//! Each reading of a peer's clock is anchored to the local running time, so it yields an
//! estimate of the peer's time at any later moment. A step of the local wall clock is therefore
//! detected by the next comparison, without waiting for another reading. See
//! `docs/adr/0026-confirm-clocks-with-a-majority-of-voters.md`.

use std::{collections::BTreeMap, time::Duration};

use tidegate_base::UnixMillis;
use tidegate_replica::NodeId;

/// Two clocks disagree if they are certainly further apart than this.
pub const OFFSET_MAX: Duration = Duration::from_secs(10);
/// The longest round trip of a usable reading, which bounds its uncertainty. Two confirmed clocks
/// agree with a common voter, so they are at most `2 * (OFFSET_MAX + ROUND_TRIP_MAX)` apart. That
/// is the skew that quarantines and session revocations allow for.
pub const ROUND_TRIP_MAX: Duration = Duration::from_secs(5);

/// One reading of a peer's wall clock.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    /// The time that the peer reported.
    pub time: UnixMillis,
    /// The local running time at which the request was sent.
    pub sent: Duration,
    /// The local running time at which the response arrived.
    pub received: Duration,
}

/// The range of times that a clock may show, since the Unix epoch.
#[derive(Clone, Copy, Debug)]
struct Estimate {
    earliest: Duration,
    latest: Duration,
}

impl Estimate {
    fn agrees_with(self, other: Self) -> bool {
        self.earliest.saturating_sub(other.latest) <= OFFSET_MAX
            && other.earliest.saturating_sub(self.latest) <= OFFSET_MAX
    }
}

/// The local clocks at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct LocalTime {
    pub(super) wall: UnixMillis,
    pub(super) monotonic: Duration,
}

/// How one node's clock compares with those of a Raft group's voters. A voter agrees with itself,
/// and one whose clock was never read neither agrees nor disagrees.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Agreement {
    voters: usize,
    agreeing: usize,
    /// The voters whose clocks disagree.
    pub disagreeing: Vec<NodeId>,
}

impl Agreement {
    /// Returns `true` if a majority of the voters agree. Only such a clock timestamps log entries.
    pub fn is_confirmed(&self) -> bool {
        2 * self.agreeing > self.voters
    }

    /// Returns `true` if at least half of the voters with a known clock disagree. Such a node
    /// issues no credentials.
    pub fn is_skewed(&self) -> bool {
        self.disagreeing.len() >= self.agreeing.max(1)
    }

    /// Returns `true` if a majority of the voters disagree. Such a node does not campaign.
    pub fn is_outvoted(&self) -> bool {
        2 * self.disagreeing.len() > self.voters
    }
}

/// The latest reading of each peer's clock. Readings do not expire, so a partition does not make a
/// confirmed clock unconfirmed.
#[derive(Debug)]
pub(super) struct Offsets {
    me: NodeId,
    readings: BTreeMap<NodeId, Reading>,
}

impl Offsets {
    pub(super) fn new(me: NodeId) -> Self {
        Self { me, readings: BTreeMap::new() }
    }

    /// Stores a reading unless its round trip was too long.
    pub(super) fn record(&mut self, peer: NodeId, reading: Reading) {
        if reading.received.saturating_sub(reading.sent) <= ROUND_TRIP_MAX {
            self.readings.insert(peer, reading);
        }
    }

    pub(super) fn retain(&mut self, keep: impl Fn(NodeId) -> bool) {
        self.readings.retain(|peer, _| keep(*peer));
    }

    fn estimate(&self, node: NodeId, now: LocalTime) -> Option<Estimate> {
        if node == self.me {
            let wall = Duration::from_millis(now.wall.0);
            return Some(Estimate { earliest: wall, latest: wall });
        }
        let Reading { time, sent, received } = *self.readings.get(&node)?;
        let since = |read_at| {
            Duration::from_millis(time.0).saturating_add(now.monotonic.saturating_sub(read_at))
        };
        Some(Estimate { earliest: since(received), latest: since(sent) })
    }

    /// Returns how many seconds each peer's clock is ahead of the local one.
    pub(super) fn seconds_ahead(&self, now: LocalTime) -> Vec<(NodeId, f64)> {
        let wall = Duration::from_millis(now.wall.0).as_secs_f64();
        let ahead = |peer: &NodeId| {
            let Estimate { earliest, latest } = self.estimate(*peer, now)?;
            Some((*peer, earliest.as_secs_f64().midpoint(latest.as_secs_f64()) - wall))
        };
        self.readings.keys().filter_map(ahead).collect()
    }

    /// Compares the clock of `node`, which is this node or a peer, with those of `voters`.
    pub(super) fn agreement(&self, node: NodeId, voters: &[NodeId], now: LocalTime) -> Agreement {
        let mut agreement = Agreement { voters: voters.len(), ..Agreement::default() };
        let Some(subject) = self.estimate(node, now) else { return agreement };
        for voter in voters {
            match self.estimate(*voter, now) {
                Some(estimate) if estimate.agrees_with(subject) => agreement.agreeing += 1,
                Some(_) => agreement.disagreeing.push(*voter),
                None => {}
            }
        }
        agreement
    }
}

#[cfg(test)]
mod tests {
    use tidegate_model::node_local::CLOCK_SKEW_MAX_MILLIS;

    use super::*;

    const ME: NodeId = NodeId(1);
    const NOON: u64 = 1_800_000_000_000;
    const HOUR: i64 = 3_600_000;

    /// Reads the peers' clocks, which have the given offsets. A day later, compares the local
    /// clock, which is then off by `own`, with `voters`.
    fn verdict(own: i64, peers: &[(u64, i64)], voters: &[u64], round_trip_ms: u64) -> &'static str {
        let mut offsets = Offsets::new(ME);
        for (peer, offset) in peers {
            let time = UnixMillis(NOON.saturating_add_signed(*offset));
            let (sent, received) = (Duration::ZERO, Duration::from_millis(round_trip_ms));
            offsets.record(NodeId(*peer), Reading { time, sent, received });
        }
        let wall = UnixMillis(NOON.saturating_add_signed(24 * HOUR + own));
        let now = LocalTime { wall, monotonic: Duration::from_hours(24) };
        let voters: Vec<NodeId> = voters.iter().copied().map(NodeId).collect();
        let agreement = offsets.agreement(ME, &voters, now);
        match (agreement.is_confirmed(), agreement.is_skewed(), agreement.is_outvoted()) {
            (true, false, false) => "confirmed",
            (false, false, false) => "unknown",
            (false, true, false) => "skewed",
            (false, true, true) => "outvoted",
            other => panic!("contradictory verdict: {other:?}"),
        }
    }

    #[test]
    fn local_step_is_detected_without_a_new_reading() {
        let after_step = |step| verdict(step, &[(2, 0), (3, 0)], &[1, 2, 3], 0);
        assert_eq!([-10_000, 0, 10_000].map(after_step), ["confirmed"; 3]);
        assert_eq!([-HOUR, -10_001, 10_001, HOUR].map(after_step), ["outvoted"; 4]);
    }

    #[test]
    fn only_a_majority_of_voters_confirms_a_clock() {
        let check = |peers: &[(u64, i64)], voters: &[u64]| verdict(0, peers, voters, 0);
        assert_eq!(check(&[(2, HOUR), (3, HOUR)], &[1]), "confirmed", "sole voter");
        assert_eq!(check(&[], &[1, 2, 3]), "unknown", "just started");
        assert_eq!(check(&[(2, 0)], &[1, 2, 3]), "confirmed", "one voter is down");
        assert_eq!(check(&[(2, 0), (3, i64::MAX)], &[1, 2, 3]), "confirmed", "one voter lies");
        assert_eq!(check(&[(2, 0), (4, HOUR), (5, HOUR)], &[1, 2, 3]), "confirmed", "non-voters");
        assert_eq!(check(&[(4, 0), (5, 0)], &[1, 2, 3]), "unknown", "only non-voters agree");
        assert_eq!(check(&[(2, HOUR)], &[1, 2]), "skewed", "two voters");
        assert_eq!(check(&[(2, HOUR)], &[1, 2, 3]), "skewed", "a tie");
        assert_eq!(check(&[(2, HOUR), (3, -HOUR)], &[1, 2, 3]), "outvoted", "all differ");
        assert_eq!(check(&[(2, 0), (3, 0), (4, HOUR)], &[2, 3, 4]), "confirmed", "read replica");
        assert_eq!(check(&[], &[]), "unknown", "no voters");
    }

    #[test]
    fn slow_round_trip_is_not_mistaken_for_an_offset() {
        // The peer read its clock at the very end of the round trip.
        assert_eq!(verdict(0, &[(2, 15_000)], &[1, 2], 5_000), "confirmed");
        assert_eq!(verdict(0, &[(2, 15_001)], &[1, 2], 5_000), "skewed");
        assert_eq!(verdict(0, &[(2, 0)], &[1, 2], 5_001), "unknown");
        assert!(2 * (OFFSET_MAX + ROUND_TRIP_MAX) <= Duration::from_millis(CLOCK_SKEW_MAX_MILLIS));
    }
}
