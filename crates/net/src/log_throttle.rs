//! Rate limiting for log messages that would otherwise repeat on every retry.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Minimum time between two occurrences of a message.
const INTERVAL: Duration = Duration::from_mins(1);

/// Limits a log message to once a minute.
#[derive(Debug, Default)]
pub struct LogThrottle(Mutex<Option<Instant>>);

impl LogThrottle {
    /// Returns whether the message may be logged now, and if so starts a new interval.
    pub fn is_due(&self) -> bool {
        let mut logged_at = self.0.lock();
        let is_due = logged_at.is_none_or(|time| time.elapsed() >= INTERVAL);
        if is_due {
            *logged_at = Some(Instant::now());
        }
        is_due
    }
}
