//! Conversions of protobuf timestamps and durations.

use std::time::Duration;

use tidegate_base::UnixMillis;
use tidegate_service::{Reason, ServiceError};

/// Converts a time to a protobuf timestamp.
pub fn timestamp(time: UnixMillis) -> prost_types::Timestamp {
    let seconds = i64::try_from(time.0 / 1000).unwrap_or(i64::MAX);
    let nanos = i32::try_from(time.0 % 1000 * 1_000_000).unwrap_or(0);
    prost_types::Timestamp { seconds, nanos }
}

/// Converts a protobuf timestamp, which must not precede the Unix epoch.
///
/// # Errors
/// `ValidationError` if it is negative.
pub fn parse_timestamp(time: &prost_types::Timestamp) -> Result<UnixMillis, ServiceError> {
    let negative =
        |_| ServiceError::new(Reason::ValidationError, "a timestamp must not be before 1970");
    let seconds = u64::try_from(time.seconds).map_err(negative)?;
    let millis = u64::try_from(time.nanos).map_err(negative)? / 1_000_000;
    Ok(UnixMillis(seconds.saturating_mul(1000).saturating_add(millis)))
}

/// Converts a duration to a protobuf duration.
pub fn duration(duration: Duration) -> prost_types::Duration {
    let seconds = i64::try_from(duration.as_secs()).unwrap_or(i64::MAX);
    prost_types::Duration { seconds, nanos: i32::try_from(duration.subsec_nanos()).unwrap_or(0) }
}

/// Converts a protobuf duration, which must not be negative.
///
/// # Errors
/// `ValidationError` if it is negative.
pub fn parse_duration(duration: &prost_types::Duration) -> Result<Duration, ServiceError> {
    let negative =
        |_| ServiceError::new(Reason::ValidationError, "a duration must not be negative");
    let seconds = u64::try_from(duration.seconds).map_err(negative)?;
    let nanos = u32::try_from(duration.nanos).map_err(negative)?;
    Ok(Duration::new(seconds, nanos.min(999_999_999)))
}
