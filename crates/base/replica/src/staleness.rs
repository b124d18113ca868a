//! Bounds the staleness of the view without comparing clocks across machines.
//!
//! At local time t0, a node probes a voter for its Raft group's position. The voter echoes a
//! position that a quorum confirmed after the probe arrived. Once the published view covers that
//! position, it is no older than t0. Only the local clock is read.
//!
//! Voters confirm probes in rounds ([`crate::confirmations`]). Time spent waiting for a round adds
//! to the bound, so probes are timed to arrive when one is due. The bound does not rely on that.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use crate::{Clock, GroupId, NodeId, Origin};

/// Maximum echoes waiting for the view to catch up. The oldest are dropped first, since newer ones
/// yield tighter bounds.
const WAITING_MAX: usize = 4_096;
/// Maximum outstanding probes. The oldest are dropped first.
const PROBES_MAX: usize = 4_096;
/// How long to wait for a voter before trying the next. It covers the wait for a round and three
/// round trips of 300 ms: the probe's, and two for a confirmation by voters in other regions.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How many refusals in a row cause the next voter to be probed at once. After that, the group
/// probably has no leader, and the probes return to their interval.
const QUICK_RETRIES: u32 = 4;

#[derive(Debug)]
struct Probe {
    to: NodeId,
    sent_at: Duration,
    groups: Vec<GroupId>,
}

/// An echoed position that the view does not cover yet.
#[derive(Debug)]
struct PendingEcho {
    origin: Origin,
    position: u64,
    sent_at: Duration,
}

/// The timing of the probes to one voter.
#[derive(Debug)]
struct Schedule {
    last_sent_at: Duration,
    due_at: Duration,
}

#[derive(Debug, Default)]
struct Bound {
    /// The view is complete as of this time.
    since: Option<Duration>,
    /// Index of the voter to probe, modulo the number of voters.
    voter_index: usize,
    source: Option<NodeId>,
    /// When the oldest unacknowledged probe to the source was sent.
    awaiting_since: Option<Duration>,
    /// The number of voters that have refused since the last confirmation.
    refusals: u32,
}

impl Bound {
    fn try_next_voter(&mut self) {
        self.voter_index = self.voter_index.wrapping_add(1);
        self.awaiting_since = None;
    }
}

/// Staleness bounds for all Raft groups.
#[derive(Debug, Default)]
pub(crate) struct Staleness {
    sent: BTreeMap<u64, Probe>,
    waiting: VecDeque<PendingEcho>,
    bounds: BTreeMap<GroupId, Bound>,
    schedules: BTreeMap<NodeId, Schedule>,
}

impl Staleness {
    /// Returns the voter to probe: the current one while it responds, otherwise the next. Skips
    /// those that are not `heard`, if any is. Returns `None` if there are no voters.
    pub(crate) fn source(
        &mut self,
        now: Duration,
        group: GroupId,
        voters: &[NodeId],
        heard: &[NodeId],
    ) -> Option<NodeId> {
        let bound = self.bounds.entry(group).or_default();
        if bound.awaiting_since.is_some_and(|since| now > since + PROBE_TIMEOUT) {
            bound.try_next_voter();
        }
        let index = bound.voter_index.checked_rem(voters.len())?;
        let mut in_turn = voters.iter().cycle().skip(index).take(voters.len());
        for _ in 0..in_turn.position(|voter| heard.contains(voter)).unwrap_or(0) {
            bound.try_next_voter();
        }
        bound.source = voters.get(bound.voter_index.checked_rem(voters.len())?).copied();
        bound.source
    }

    /// Keeps those of `probes` that are due, which the caller must send. Returns the time at which
    /// the next one is due.
    pub(crate) fn retain_due(
        &mut self,
        now: Duration,
        interval: Duration,
        probes: &mut BTreeMap<NodeId, Vec<GroupId>>,
    ) -> Duration {
        self.schedules.retain(|to, schedule| probes.contains_key(to) && now < schedule.due_at);
        probes.retain(|to, _| !self.schedules.contains_key(to));
        for to in probes.keys() {
            self.schedules.insert(*to, Schedule { last_sent_at: now, due_at: now + interval });
        }
        self.schedules.values().map(|schedule| schedule.due_at).min().unwrap_or(now + interval)
    }

    /// Returns the time of the next probe to a voter, if one is scheduled.
    pub(crate) fn due_at(&self, voter: NodeId) -> Option<Duration> {
        self.schedules.get(&voter).map(|schedule| schedule.due_at)
    }

    /// Shifts the probes to a voter by the time that it queued an outstanding one. Returns the time
    /// at which the next one is due.
    pub(crate) fn align(
        &mut self,
        from: NodeId,
        nonce: u64,
        queued: Duration,
        interval: Duration,
    ) -> Option<Duration> {
        let probe = self.sent.get(&nonce).filter(|probe| probe.to == from)?;
        let schedule = self.schedules.get_mut(&from)?;
        let aligned = probe.sent_at + queued.min(interval) + interval;
        // Later probes have been sent if the round trip is longer than the interval.
        let behind = (schedule.last_sent_at + interval / 2).saturating_sub(aligned);
        let skipped = u32::try_from(behind.as_nanos().div_ceil(interval.as_nanos().max(1))).ok()?;
        schedule.due_at = aligned + interval * skipped;
        Some(schedule.due_at)
    }

    /// Records a probe sent at `now`. Nonces must increase and must not repeat across restarts.
    pub(crate) fn sent(&mut self, now: Duration, nonce: u64, to: NodeId, groups: Vec<GroupId>) {
        for group in &groups {
            self.bounds.entry(*group).or_default().awaiting_since.get_or_insert(now);
        }
        self.sent.insert(nonce, Probe { to, sent_at: now, groups });
        while self.sent.len() > PROBES_MAX {
            self.sent.pop_first();
        }
    }

    /// Records the response to a probe. Ignores unknown nonces and responses from the wrong node.
    /// Returns true if another voter should be probed at once.
    pub(crate) fn record_echo(
        &mut self,
        from: NodeId,
        nonce: u64,
        positions: &[(Origin, u64)],
        published: &Clock,
    ) -> bool {
        if self.sent.get(&nonce).is_none_or(|q| q.to != from) {
            return false;
        }
        let Some(probe) = self.sent.remove(&nonce) else { return false };
        let mut should_retry = false;
        for group in probe.groups {
            let confirmed = positions.iter().find(|(origin, _)| origin.group() == Some(group));
            let bound = self.bounds.entry(group).or_default();
            if let Some((origin, position)) = confirmed {
                bound.awaiting_since = None;
                bound.refusals = 0;
                let sent_at = probe.sent_at;
                self.waiting.push_back(PendingEcho {
                    origin: *origin,
                    position: *position,
                    sent_at,
                });
            } else if bound.source == Some(from) {
                // The voter is not the leader. Clearing the source ensures that several in-flight
                // responses advance to the next voter only once.
                bound.try_next_voter();
                bound.source = None;
                bound.refusals = bound.refusals.saturating_add(1);
                should_retry |= bound.refusals <= QUICK_RETRIES;
            }
        }
        while self.waiting.len() > WAITING_MAX {
            self.waiting.pop_front();
        }
        self.record_publish(published);
        should_retry
    }

    /// Records that the view was published at these positions.
    pub(crate) fn record_publish(&mut self, published: &Clock) {
        let bounds = &mut self.bounds;
        self.waiting.retain(|w| {
            let covered = published.get(w.origin) >= w.position;
            if let (true, Some(group)) = (covered, w.origin.group()) {
                let bound = bounds.entry(group).or_default();
                bound.since = bound.since.max(Some(w.sent_at));
            }
            !covered
        });
    }

    /// Returns the time as of which the view of a Raft group is known to be complete.
    pub(crate) fn fresh_since(&self, group: GroupId) -> Option<Duration> {
        self.bounds.get(&group).and_then(|b| b.since)
    }
}

#[cfg(test)]
mod tests;
