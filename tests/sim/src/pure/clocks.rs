//! A node's monotonic clock between restarts, with its own offset, drift and forward jumps.

use std::time::Duration;

/// Maximum drift in parts per million. Quartz stays within 100, so this models a faulty clock.
pub(crate) const DRIFT_PPM_MAX: i64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LocalClock {
    /// The clock's reading at the real time `since`.
    reading: Duration,
    since: Duration,
    drift_ppm: i64,
}

impl LocalClock {
    /// Creates a clock that shows `reading` at the real time `now`.
    pub(crate) fn new(now: Duration, reading: Duration, drift_ppm: i64) -> Self {
        Self { reading, since: now, drift_ppm: drift_ppm.clamp(-DRIFT_PPM_MAX, DRIFT_PPM_MAX) }
    }

    /// Returns the reading at the real time `now`.
    pub(crate) fn at(&self, now: Duration) -> Duration {
        let elapsed = now.saturating_sub(self.since);
        let drift = elapsed / 1_000_000 * u32::try_from(self.drift_ppm.unsigned_abs()).unwrap_or(0);
        let elapsed =
            if self.drift_ppm < 0 { elapsed.saturating_sub(drift) } else { elapsed + drift };
        self.reading + elapsed
    }

    /// Jumps forward, as after a suspend.
    pub(crate) fn jump(&mut self, now: Duration, by: Duration) {
        self.reading = self.at(now) + by;
        self.since = now;
    }
}

/// Returns the longest real time that can pass while a clock measures `measured`, with a margin for
/// rounding.
pub(crate) fn max_real_duration(measured: Duration) -> Duration {
    let drift = u32::try_from(2 * DRIFT_PPM_MAX).unwrap_or(0);
    measured + measured / 1_000_000 * drift + Duration::from_micros(10)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn drifts_and_jumps_forward() {
        let mut clock = LocalClock::new(SECOND, 100 * SECOND, -500);
        assert_eq!(clock.at(SECOND), 100 * SECOND);
        assert_eq!(clock.at(11 * SECOND), Duration::from_millis(109_995));
        let before = clock.at(12 * SECOND);
        clock.jump(12 * SECOND, 7 * SECOND);
        assert_eq!(clock.at(12 * SECOND), before + 7 * SECOND);
        let measured = clock.at(22 * SECOND).saturating_sub(clock.at(12 * SECOND));
        assert!(max_real_duration(measured) >= 10 * SECOND);
    }
}
