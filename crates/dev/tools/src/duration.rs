//! Converts durations to and from their protobuf form.

use std::time::Duration;

/// Converts a duration, saturating at the largest value.
pub(crate) fn to_proto(duration: Duration) -> prost_types::Duration {
    duration.try_into().unwrap_or(prost_types::Duration { seconds: i64::MAX, nanos: 0 })
}

/// Converts a duration that a node has reported, which is never negative.
pub(crate) fn from_proto(duration: prost_types::Duration) -> Duration {
    Duration::new(duration.seconds.unsigned_abs(), duration.nanos.unsigned_abs())
}
