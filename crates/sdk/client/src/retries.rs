//! The retry policy.

use std::{fmt, sync::Arc, time::Duration};

/// A retry policy with exponential backoff and jitter.
///
/// Retries are safe for reads and for writes with a `request_id`, for which the server replays the
/// original result. A rejected request is retried only if the server marks the error as retryable.
#[derive(Clone, Copy, Debug)]
pub struct Retries {
    /// Maximum number of attempts, including the first.
    pub max_attempts: u32,
    /// Upper bound on the first backoff.
    pub initial_backoff: Duration,
    /// Upper bound on any backoff.
    pub max_backoff: Duration,
    /// Timeout of one attempt. Should exceed the server's maximum wait, which defaults to 30 s.
    pub attempt_timeout: Duration,
    /// Timeout of all attempts together. The remaining time is sent to the server so that it can
    /// return a specific error before the deadline.
    pub total_timeout: Duration,
}

impl Default for Retries {
    fn default() -> Self {
        Self {
            max_attempts: 5,
            initial_backoff: Duration::from_millis(50),
            max_backoff: Duration::from_secs(2),
            attempt_timeout: Duration::from_secs(40),
            total_timeout: Duration::from_secs(60),
        }
    }
}

impl Retries {
    /// Returns the backoff after the given one-based attempt. `jitter`, from 0 to 1, scales it
    /// between half and all of the exponential delay.
    pub fn backoff(&self, attempt: u32, jitter: f64) -> Duration {
        let doublings = attempt.saturating_sub(1).min(31);
        let ceiling = self.initial_backoff.saturating_mul(1 << doublings).min(self.max_backoff);
        ceiling.mul_f64(0.5 + jitter.clamp(0.0, 1.0) / 2.0)
    }
}

/// A source of uniformly distributed values from 0 to 1.
#[derive(Clone)]
pub(crate) struct Jitter(pub(crate) Arc<dyn Fn() -> f64 + Send + Sync>);

impl fmt::Debug for Jitter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Jitter")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_max_with_jitter() {
        let retries = Retries { max_backoff: Duration::from_millis(300), ..Retries::default() };
        let backoffs =
            |jitter| [1, 2, 3, 4, 99].map(|attempt| retries.backoff(attempt, jitter).as_millis());
        assert_eq!(backoffs(1.0), [50, 100, 200, 300, 300]);
        assert_eq!(backoffs(0.0), [25, 50, 100, 150, 150]);
        assert_eq!(
            retries.backoff(0, 7.0),
            retries.backoff(1, 1.0),
            "out-of-range arguments are clamped"
        );
    }
}
