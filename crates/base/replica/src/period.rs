//! Aligns periodic work, so that the tasks of a node share wakeups and packets.

use core::time::Duration;

/// Returns the time from `now` until the next multiple of `period`, or zero if `period` is zero.
///
/// A multiple within a twentieth of the period is skipped, so that a task whose timer fires
/// slightly early does not run twice.
pub fn until_next_period(now: Duration, period: Duration) -> Duration {
    let elapsed = now.as_nanos().checked_rem(period.as_nanos()).unwrap_or(0);
    let remaining = period.saturating_sub(Duration::from_nanos(elapsed.try_into().unwrap_or(0)));
    if remaining < period / 20 { remaining.saturating_add(period) } else { remaining }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_for_the_next_multiple() {
        let ms = Duration::from_millis;
        for (now, period, wait) in [(0, 500, 500), (1_003, 500, 497), (999, 500, 501), (7, 0, 0)] {
            assert_eq!(until_next_period(ms(now), ms(period)), ms(wait));
        }
    }
}
