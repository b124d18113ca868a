//! The clock for every age that safety depends on, such as a staleness bound.

use std::{
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
    time::Duration,
};

use crate::UnixMillis;

/// The two clocks can seem this far apart because of rounding and the time between their readings.
const TOLERANCE_MILLIS: u64 = 5;

/// A monotonic clock that keeps counting while the machine is suspended.
///
/// The system's monotonic clock stops during a suspension, and the wall clock can be set back. This
/// clock follows the former, and skips ahead whenever the latter gains on it. A wall clock that is
/// set forward looks the same as a suspension, so an age can be overstated.
///
/// It reads no clock itself. Pass the same two clocks to every call.
#[derive(Debug)]
pub struct AgeClock {
    /// How many milliseconds the wall clock is ahead of the monotonic clock.
    lead: AtomicI64,
    /// The milliseconds that the wall clock has gained in total. It is stored before `lead`.
    skipped: AtomicU64,
    /// Held while either changes.
    adjusting: Mutex<()>,
}

fn lead(wall: UnixMillis, monotonic: Duration) -> i64 {
    let wall = i64::try_from(wall.0).unwrap_or(i64::MAX);
    wall - i64::try_from(monotonic.as_millis()).unwrap_or(i64::MAX)
}

impl AgeClock {
    /// Creates a clock that starts at `monotonic`.
    pub fn new(monotonic: Duration, wall: UnixMillis) -> Self {
        Self {
            lead: AtomicI64::new(lead(wall, monotonic)),
            skipped: AtomicU64::new(0),
            adjusting: Mutex::new(()),
        }
    }

    /// Returns the time since an arbitrary start, including suspensions.
    pub fn now(&self, monotonic: impl Fn() -> Duration, wall: impl Fn() -> UnixMillis) -> Duration {
        let running = monotonic();
        if lead(wall(), running).abs_diff(self.lead.load(Ordering::Acquire)) <= TOLERANCE_MILLIS {
            return running + self.skipped();
        }
        let _adjusting = self.adjusting.lock().unwrap_or_else(PoisonError::into_inner);
        // The thread may be preempted between two readings, which must not count as a suspension.
        let before = monotonic();
        let wall = wall();
        let after = monotonic();
        let (least, most) = (lead(wall, after), lead(wall, before));
        let known = self.lead.load(Ordering::Acquire);
        if least > known.saturating_add_unsigned(TOLERANCE_MILLIS) {
            self.skipped.fetch_add(most.abs_diff(known), Ordering::AcqRel);
            self.lead.store(most, Ordering::Release);
        } else if most < known.saturating_sub_unsigned(TOLERANCE_MILLIS) {
            self.lead.store(least, Ordering::Release);
        }
        after + self.skipped()
    }

    fn skipped(&self) -> Duration {
        Duration::from_millis(self.skipped.load(Ordering::Acquire))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const NOON: u64 = 1_800_000_000_000;

    /// Reads the clock after each step of the monotonic and the wall clock, in milliseconds.
    fn age_after(steps: &[(u64, i64)]) -> u128 {
        let (mut monotonic, mut wall) = (Duration::ZERO, UnixMillis(NOON));
        let clock = AgeClock::new(monotonic, wall);
        let mut age = Duration::ZERO;
        for (running, wall_step) in steps {
            monotonic += Duration::from_millis(*running);
            wall.0 = wall.0.saturating_add_signed(*wall_step);
            let next = clock.now(|| monotonic, || wall);
            assert!(next >= age, "the clock went back in {steps:?}");
            age = next;
        }
        age.as_millis()
    }

    #[test]
    fn counts_suspensions_and_never_goes_back() {
        assert_eq!(age_after(&[(500, 500), (500, 501), (500, 499)]), 1_500, "rounding");
        assert_eq!(age_after(&[(200, 14_200), (100, 100)]), 14_300, "suspended");
        assert_eq!(age_after(&[(200, -60_000), (100, 100)]), 300, "set back");
        assert_eq!(age_after(&[(0, -60_000), (0, 14_000)]), 14_000, "set back, then suspended");
        assert_eq!(age_after(&[(0, 14_000), (0, -60_000)]), 14_000, "suspended, then set back");
        assert_eq!(age_after(&[(0, 3); 100]), 300, "many short suspensions");
    }

    #[test]
    fn slow_readings_are_not_suspensions() {
        let clock = AgeClock::new(Duration::ZERO, UnixMillis(NOON));
        let time = Cell::new(0);
        let read = || time.replace(time.get() + 50);
        for _ in 0..100 {
            let age = clock.now(|| Duration::from_millis(read()), || UnixMillis(NOON + read()));
            assert_eq!(age, Duration::from_millis(time.get() - 50));
        }
    }
}
