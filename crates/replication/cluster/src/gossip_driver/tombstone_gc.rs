//! Collects tombstones that every member has published for at least the grace period.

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
const COLLECT_BATCH_SIZE: usize = 256;

/// Tracks which positions have been stable for the grace period.
#[derive(Debug)]
pub(crate) struct TombstoneGc {
    grace: Duration,
    /// The monotonic time and the positions that every member had published, oldest first.
    samples: VecDeque<(Duration, Clock)>,
}

impl TombstoneGc {
    /// `grace` is how long a position must be stable before tombstones up to it are collected.
    pub(crate) fn new(grace: Duration) -> Self {
        Self { grace, samples: VecDeque::new() }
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
        let mut collectable = None;
        while self.samples.front().is_some_and(|(at, _)| *at + self.grace <= now) {
            collectable = self.samples.pop_front();
        }
        collectable.map(|(_, clock)| clock)
    }
}

impl GossipDriver {
    /// Returns the next origin whose tombstones to collect, and the position to collect up to.
    pub(super) fn next_to_collect(&self) -> Option<(Origin, u64)> {
        let is_voter = |o: &Origin| o.group().is_some_and(|g| self.replica.votes_in(g));
        self.collecting.iter().find(|(origin, _)| !is_voter(origin))
    }

    /// Collects a batch of tombstones that no member needs. Groups in which this node votes are
    /// skipped: their next write collects them, so that only the log changes their rows.
    pub(crate) fn collect_tombstones(&mut self, now: Duration) -> Result<(), StoreError> {
        if self.tombstone_gc.is_due(now) {
            if let Some(collectable) = self.tombstone_gc.sample(now, self.replica.stable_clock()) {
                self.collecting = collectable.clone();
                self.gossip.collectable.store(Arc::new(collectable));
            }
            let remaining = i64::try_from(self.store.tombstones()?).unwrap_or(i64::MAX);
            self.metrics.tombstones.set(remaining);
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
