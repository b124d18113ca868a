//! Collects the tombstones that every member has published, after the grace period or after
//! [`POSITIONS_KEPT`] further positions of their Raft group, whichever comes first.
//!
//! A member that does not respond holds them back only up to [`TOMBSTONES_KEPT`]. When it returns,
//! it is behind the store's floor and receives a full state, which replaces its records.
//!
//! While any node has a watch lease, both limits spare the tombstones of the last grace period.

use core::time::Duration;
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use tidegate_replica::{Clock, Origin};
use tidegate_store::{Batch, StoreError};

use super::GossipDriver;

/// Samples of the stable clock per grace period.
const SAMPLES_PER_GRACE: u32 = 4;
const MIN_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum tombstones collected per tick.
const COLLECT_BATCH_SIZE: usize = 1_024;
/// The positions for which a tombstone is kept at most once every member has it.
const POSITIONS_KEPT: u64 = 20_000;
/// The number of tombstones above which none is kept for members that do not respond.
const TOMBSTONES_KEPT: usize = 20_000;

/// Tracks which positions have been stable for the grace period.
#[derive(Debug)]
pub(crate) struct TombstoneGc {
    grace: Duration,
    /// The monotonic time and the positions that every member had published, oldest first.
    samples: VecDeque<(Duration, Clock)>,
    /// The same for the members that responded.
    heard_samples: VecDeque<(Duration, Clock)>,
    /// The time of the last check for excess tombstones, and the most that it could have allowed.
    checked: (Duration, Clock),
}

/// Returns the positions of Raft groups that are [`POSITIONS_KEPT`] before those in `clock`.
fn before_kept(clock: &Clock) -> Clock {
    let groups =
        clock.iter().filter(|(origin, at)| origin.group().is_some() && *at > POSITIONS_KEPT);
    groups.map(|(origin, at)| (origin, at - POSITIONS_KEPT)).collect()
}

/// Returns the positions up to which tombstones are collected even within the grace period. All
/// members have published `stable`, and those that respond have published `heard`.
fn excess<E>(
    stable: &Clock,
    heard: &Clock,
    count_tombstones: impl FnOnce() -> Result<usize, E>,
) -> Result<Clock, E> {
    let beyond_silent = before_kept(heard);
    let is_held_back =
        !stable.covers_clock(&beyond_silent) && count_tombstones()? > TOMBSTONES_KEPT;
    Ok(if is_held_back { beyond_silent } else { before_kept(stable) })
}

/// Removes the samples that are at least `age` old, and returns the latest of them.
fn take_older(
    samples: &mut VecDeque<(Duration, Clock)>,
    age: Duration,
    now: Duration,
) -> Option<Clock> {
    let mut latest = None;
    while samples.front().is_some_and(|(at, _)| *at + age <= now) {
        latest = samples.pop_front();
    }
    latest.map(|(_, clock)| clock)
}

impl TombstoneGc {
    /// `grace` is how long a position must be stable before tombstones up to it are collected.
    pub(crate) fn new(grace: Duration) -> Self {
        Self {
            grace,
            samples: VecDeque::new(),
            heard_samples: VecDeque::new(),
            checked: (Duration::ZERO, Clock::default()),
        }
    }

    /// Returns true if the next sample is due.
    pub(crate) fn is_due(&self, now: Duration) -> bool {
        let interval = MIN_SAMPLE_INTERVAL.max(self.grace / SAMPLES_PER_GRACE);
        self.samples.back().is_none_or(|(at, _)| now >= *at + interval)
    }

    /// Records the current stable clock, and returns the latest one that is older than the grace
    /// period.
    pub(crate) fn sample(&mut self, now: Duration, stable: Clock) -> Option<Clock> {
        self.samples.push_back((now, stable));
        take_older(&mut self.samples, self.grace, now)
    }

    /// Like [`Self::sample`], for the Raft groups' positions of the members that respond.
    fn sample_heard(&mut self, now: Duration, mut heard: Clock) -> Option<Clock> {
        heard.retain(|origin| origin.group().is_some());
        self.heard_samples.push_back((now, heard));
        take_older(&mut self.heard_samples, self.grace, now)
    }

    /// Returns true if it is time to check for excess tombstones, and records the check.
    fn begin_check(&mut self, now: Duration, published: &Clock) -> bool {
        if now < self.checked.0 + MIN_SAMPLE_INTERVAL {
            return false;
        }
        let (_, before) = core::mem::replace(&mut self.checked, (now, before_kept(published)));
        before != self.checked.1
    }
}

impl GossipDriver {
    /// Returns the next origin whose tombstones to collect, and the position to collect up to.
    pub(super) fn next_to_collect(&self) -> Option<(Origin, u64)> {
        let is_voter = |o: &Origin| o.group().is_some_and(|g| self.replica.votes_in(g));
        self.collecting.iter().find(|(origin, _)| !is_voter(origin))
    }

    /// Adds `positions` to those up to which tombstones are collected.
    fn allow_collection(&mut self, positions: &Clock) {
        self.collecting.join(positions);
        let mut collectable = Clock::clone(&self.gossip.collectable.load());
        collectable.join(positions);
        collectable.retain(|origin| origin.group().is_some());
        self.gossip.collectable.store(Arc::new(collectable));
    }

    /// Collects a batch of tombstones that no member needs. Groups in which this node votes are
    /// skipped: their next write collects them, so that only the log changes their rows.
    pub(crate) fn collect_tombstones(&mut self, now: Duration) -> Result<(), StoreError> {
        let is_watched = self.views.load().region.is_watched(self.platform.real_wall().0);
        if self.tombstone_gc.is_due(now) {
            if let Some(collectable) = self.tombstone_gc.sample(now, self.replica.stable_clock()) {
                self.allow_collection(&collectable);
            }
            let remaining = self.store.tombstones()?;
            let heard = self.tombstone_gc.sample_heard(now, self.replica.stable_clock_of_heard());
            if is_watched
                && remaining > TOMBSTONES_KEPT
                && let Some(heard) = heard
            {
                self.allow_collection(&heard);
            }
            self.metrics.tombstones.set(i64::try_from(remaining).unwrap_or(i64::MAX));
        }
        if !is_watched && self.tombstone_gc.begin_check(now, self.replica.published_clock()) {
            let (stable, heard) =
                (self.replica.stable_clock(), self.replica.stable_clock_of_heard());
            let excess = excess(&stable, &heard, || self.store.tombstones())?;
            self.allow_collection(&excess);
        }
        let Some((origin, upto)) = self.next_to_collect() else { return Ok(()) };
        let mut batch = Batch::default();
        let collected =
            self.store.collect(origin, upto, COLLECT_BATCH_SIZE, &BTreeSet::new(), &mut batch)?;
        self.store.engine().apply(&batch)?;
        if collected < COLLECT_BATCH_SIZE {
            self.collecting = self.collecting.iter().filter(|(o, _)| *o != origin).collect();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tidegate_replica::GroupId;

    use super::*;

    fn clock(position: u64) -> Clock {
        Clock::from_iter([(Origin::Group { group: GroupId(1), generation: 0 }, position)])
    }

    #[test]
    fn a_busy_group_collects_within_the_grace_period() {
        let uncounted = || Err("no member is silent, so the store is not scanned");
        let (few, many) = (clock(POSITIONS_KEPT), clock(POSITIONS_KEPT + 7));
        assert_eq!(excess(&few, &few, uncounted), Ok(Clock::default()));
        assert_eq!(excess(&many, &many, uncounted), Ok(clock(7)));
    }

    #[test]
    fn a_silent_member_holds_back_a_limited_number() {
        let (stable, heard) = (clock(POSITIONS_KEPT + 7), clock(5 * POSITIONS_KEPT));
        let with = |count| excess(&stable, &heard, || Ok::<_, ()>(count));
        assert_eq!(with(TOMBSTONES_KEPT), Ok(clock(7)));
        assert_eq!(with(TOMBSTONES_KEPT + 1), Ok(clock(4 * POSITIONS_KEPT)));
    }

    #[test]
    fn checks_once_a_second_and_only_after_writes() {
        let mut collection = TombstoneGc::new(Duration::from_mins(10));
        let mut check = |millis, position| {
            collection.begin_check(Duration::from_millis(millis), &clock(POSITIONS_KEPT + position))
        };
        assert!(check(1_000, 1));
        assert!(!check(1_500, 2));
        assert!(check(2_000, 2));
        assert!(!check(9_000, 2));
    }

    #[test]
    fn collects_only_after_grace_period() {
        let mut collection = TombstoneGc::new(Duration::from_secs(8));
        let origin = Origin::Group { group: GroupId(1), generation: 0 };
        let at = |n| Clock::from_iter([(origin, n)]);
        let mut collectable = Vec::new();
        for second in 0..20u64 {
            let now = Duration::from_secs(second);
            if collection.is_due(now) {
                assert_eq!(second % 2, 0, "four samples in eight seconds");
                collectable.extend(collection.sample(now, at(second)).map(|clock| (second, clock)));
            }
        }
        let expected: Vec<_> = (8..20).step_by(2).map(|second| (second, at(second - 8))).collect();
        assert_eq!(collectable, expected);
    }
}
