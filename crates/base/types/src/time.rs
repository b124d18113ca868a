//! Timestamps, and the date format of policies.

use core::time::Duration;

use jiff::civil::{Date, DateTime, datetime};

/// The Unix epoch in UTC. A `jiff::Timestamp` cannot represent the last day of the year 9999.
const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);

/// Milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnixMillis(pub u64);

impl UnixMillis {
    /// Parses a date as [`parse_date`] does, but rejects one before 1970.
    pub fn parse(text: &str) -> Option<Self> {
        u64::try_from(parse_date(text)?).ok().map(Self)
    }

    /// Parses a time in UTC that has a `strftime` format. It accepts some variations, such as a
    /// missing leading zero, and rejects a time before 1970.
    pub fn parse_with_format(format: &str, text: &str) -> Option<Self> {
        let time = DateTime::strptime(format, text).ok()?;
        u64::try_from(time.duration_since(EPOCH).as_millis()).ok().map(Self)
    }

    /// Returns the date and time in UTC. It saturates at the end of the year 9999.
    pub fn to_utc(self) -> DateTime {
        EPOCH.saturating_add(Duration::from_millis(self.0))
    }
}

impl core::fmt::Display for UnixMillis {
    /// RFC 3339 in UTC, to the second.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{:.0}Z", self.to_utc())
    }
}

/// Reads a date of a policy: epoch seconds, or ISO 8601 in the W3C profile (`2026`, `2026-11`,
/// `2026-11-23`, `2026-11-23T21:00Z`, `2026-11-23T21:00:00.5+01:00`). The result is milliseconds
/// since the epoch and may be negative; without a time of day it is midnight UTC. Four digits are a
/// year, more are seconds.
pub fn parse_date(text: &str) -> Option<i64> {
    if text.len() > 4 && text.bytes().all(|b| b.is_ascii_digit()) {
        return text.parse::<i64>().ok()?.checked_mul(1000);
    }
    let (date, time) = match text.split_once('T') {
        Some((date, time)) => (date, Some(time)),
        None => (text, None),
    };
    let mut parts = date.splitn(3, '-');
    let year = digits(parts.next()?, 4)?;
    let month = parts.next().map_or(Some(1), |month| digits(month, 2))?;
    let day = parts.next().map_or(Some(1), |day| digits(day, 2))?;
    if time.is_some() && date.len() < 10 {
        return None;
    }
    let midnight = Date::new(year, month, day).ok()?.duration_since(EPOCH.date()).as_secs();
    Some(midnight * 1000 + time.map_or(Some(0), time_of_day)?)
}

/// Milliseconds since midnight UTC of `hh:mm`, `hh:mm:ss` or `hh:mm:ss.f` with its zone. Library
/// parsers accept other sets of times, which would change the meaning of existing policies.
fn time_of_day(text: &str) -> Option<i64> {
    let (clock, zone) = text.split_at(text.find(['Z', '+', '-'])?);
    let mut parts = clock.splitn(3, ':');
    let (hours, minutes): (i64, i64) = (digits(parts.next()?, 2)?, digits(parts.next()?, 2)?);
    let seconds = parts.next().unwrap_or("00");
    let (seconds, fraction) = seconds.split_once('.').unwrap_or((seconds, "0"));
    let (seconds, milliseconds) = (digits::<i64>(seconds, 2)?, thousandths(fraction)?);
    // 24:00 is the end of the day, :60 a leap second.
    if hours > 24 || minutes > 59 || seconds > 60 {
        return None;
    }
    let offset = match (zone, zone.get(1..)?.split_once(':')) {
        ("Z", _) => 0,
        (zone, Some((hours, minutes))) if !zone.starts_with('Z') => {
            let minutes = digits::<i64>(hours, 2)? * 60 + digits::<i64>(minutes, 2)?;
            if zone.starts_with('-') { -minutes } else { minutes }
        }
        _ => return None,
    };
    Some(((hours * 60 + minutes - offset) * 60 + seconds) * 1000 + milliseconds)
}

/// Parses a number with exactly `count` digits.
fn digits<N: core::str::FromStr>(text: &str, count: usize) -> Option<N> {
    let only_digits = text.len() == count && text.bytes().all(|b| b.is_ascii_digit());
    if only_digits { text.parse().ok() } else { None }
}

/// Parses a decimal fraction as milliseconds.
fn thousandths(fraction: &str) -> Option<i64> {
    if fraction.is_empty() || !fraction.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let three = fraction.bytes().chain(*b"00").take(3);
    Some(three.fold(0, |sum, digit| sum * 10 + i64::from(digit - b'0')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_dates() {
        for (text, millis) in [
            ("1970-01-01T00:00:00Z", Some(0)),
            ("1969-12-31T23:59:59Z", Some(-1000)),
            ("2013-06-30T00:00:00Z", Some(1_372_550_400_000)),
            ("2013-06-30", Some(1_372_550_400_000)),
            ("2013-06", Some(1_370_044_800_000)),
            ("2013", Some(1_356_998_400_000)),
            ("1372550400", Some(1_372_550_400_000)),
            ("2013-06-30T01:00+01:00", Some(1_372_550_400_000)),
            ("2013-06-29T23:00-01:00", Some(1_372_550_400_000)),
            ("2013-06-30T00:00:00.25Z", Some(1_372_550_400_250)),
            ("2013-06-30T00:00:00.123456Z", Some(1_372_550_400_123)),
            ("2016-02-29", Some(1_456_704_000_000)),
            ("2000-02-29", Some(951_782_400_000)),
            ("0000-01-01", Some(-62_167_219_200_000)),
            ("9999-12-31T24:00Z", Some(253_402_300_800_000)),
            ("2013-06-29T23:59:60Z", Some(1_372_550_400_000)),
        ] {
            assert_eq!(parse_date(text), millis, "{text}");
        }
    }

    #[test]
    fn rejects_invalid_dates() {
        for text in [
            "",
            "tomorrow",
            "2013-13-30",
            "2013-02-29",
            "2100-02-29",
            "2013-00-01",
            "2013-01-00",
            "2013-06-31",
            "2013-6-3",
            "2013-06-30T00:00",
            "2013-06-30T",
            "2013T00:00Z",
            "2013-06-30T25:00Z",
            "2013-06-30T00:60Z",
            "2013-06-30T00:00:00.Z",
            "2013-06-30T00:00Zulu",
            "2013-06-30T00:00+1:00",
            "2013-*",
            "-1",
            "99999999999999999999",
        ] {
            assert_eq!(parse_date(text), None, "{text}");
        }
    }

    #[test]
    fn parses_and_prints_strftime_formats() {
        let parse = |text| UnixMillis::parse_with_format("%Y%m%dT%H%M%SZ", text);
        assert_eq!(parse("20130630T000001Z"), Some(UnixMillis(1_372_550_401_000)));
        assert_eq!(parse("20130631T000000Z"), None);
        assert_eq!(parse("19691231T235959Z"), None);

        let time = UnixMillis(61_050).to_utc();
        assert_eq!(format!("{time:.3}"), "1970-01-01T00:01:01.050");
        assert_eq!(time.strftime("%b %-d, %Y %-I:%M:%S %p").to_string(), "Jan 1, 1970 12:01:01 AM");
    }

    #[test]
    fn times_are_printed_to_the_second() {
        assert_eq!(UnixMillis(1_372_550_400_999).to_string(), "2013-06-30T00:00:00Z");
        assert_eq!(UnixMillis(0).to_string(), "1970-01-01T00:00:00Z");
        assert_eq!(UnixMillis(u64::MAX).to_string(), "9999-12-31T23:59:59Z");
    }
}
