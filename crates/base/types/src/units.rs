//! Formats durations and sizes in units that people can read.

use core::time::Duration;

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
const YEAR: u64 = 365 * DAY;

/// Formats a duration, such as `124 ms`, `14 s` or `3 minutes`. Whole units are rounded down, and
/// milliseconds up, so that only zero is shown as `0 ms`.
pub fn duration(time: Duration) -> String {
    format_duration(time, |unit| time.as_secs() / unit)
}

/// Like [`duration`], but rounds up, so that an upper bound remains true.
pub fn duration_rounded_up(time: Duration) -> String {
    let seconds = time.as_secs().saturating_add(u64::from(time.subsec_nanos() > 0));
    format_duration(time, |unit| seconds.div_ceil(unit))
}

/// `count` returns the duration as a multiple of the given number of seconds.
fn format_duration(time: Duration, count: impl Fn(u64) -> u64) -> String {
    let (number, unit) = match time.as_secs() {
        ..2 => return format!("{} ms", time.as_micros().div_ceil(1_000)),
        seconds if seconds < MINUTE => return format!("{} s", count(1)),
        seconds if seconds < HOUR => (count(MINUTE), "minute"),
        seconds if seconds < 2 * DAY => (count(HOUR), "hour"),
        seconds if seconds < 2 * YEAR => (count(DAY), "day"),
        _ => (count(YEAR), "year"),
    };
    format!("{number} {unit}{}", if number == 1 { "" } else { "s" })
}

/// Formats a size, such as `512 B`, `1.5 MiB` or `20 GiB`, rounded down.
pub fn size(bytes: u64) -> String {
    let units = [(60, "EiB"), (50, "PiB"), (40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    let (shift, unit) =
        units.into_iter().find(|(shift, _)| bytes >> *shift > 0).unwrap_or((0_u32, "B"));
    let tenths = (u128::from(bytes) * 10) >> shift;
    match (tenths / 10, tenths % 10) {
        (whole @ ..100, tenth @ 1..) => format!("{whole}.{tenth} {unit}"),
        (whole, _) => format!("{whole} {unit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_use_the_largest_fitting_unit() {
        for (millis, down, up) in [
            (0, "0 ms", "0 ms"),
            (124, "124 ms", "124 ms"),
            (14_001, "14 s", "15 s"),
            (60_000, "1 minute", "1 minute"),
            (372_721, "6 minutes", "7 minutes"),
            (47 * HOUR * 1_000, "47 hours", "47 hours"),
            (400 * DAY * 1_000 + 1, "400 days", "401 days"),
            (3_000 * DAY * 1_000, "8 years", "9 years"),
        ] {
            let time = Duration::from_millis(millis);
            assert_eq!([duration(time), duration_rounded_up(time)], [down, up]);
        }
        assert!(duration_rounded_up(Duration::MAX).ends_with(" years"));
    }

    #[test]
    fn sizes_use_the_largest_fitting_unit() {
        for (bytes, expected) in [
            (0, "0 B"),
            (1_023, "1023 B"),
            (3 << 19, "1.5 MiB"),
            (20 << 30, "20 GiB"),
            ((251 << 30) + (1 << 29), "251 GiB"),
            (u64::MAX, "15.9 EiB"),
        ] {
            assert_eq!(size(bytes), expected);
        }
    }
}
