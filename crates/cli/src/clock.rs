//! The system clock, and conversions of its times.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tidegate_base::UnixMillis;

/// Returns the current time.
pub fn now() -> UnixMillis {
    to_millis(SystemTime::now())
}

/// Converts a time to milliseconds. It saturates at the epoch and at the largest value.
pub fn to_millis(time: SystemTime) -> UnixMillis {
    let elapsed = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    UnixMillis(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX))
}

/// Parses an ISO 8601 date with an optional time. A plain number is not a date.
pub(crate) fn parse_date(text: &str) -> Option<SystemTime> {
    let time = UnixMillis::parse(text).filter(|_| text.contains('-'))?;
    Some(UNIX_EPOCH + Duration::from_millis(time.0))
}
