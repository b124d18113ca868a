//! The wall clock.

use std::time::{SystemTime, UNIX_EPOCH};

use tidegate_base::UnixMillis;

/// Returns the wall-clock time.
pub(crate) fn now() -> UnixMillis {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    UnixMillis(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX))
}
