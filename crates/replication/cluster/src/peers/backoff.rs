//! Delays reconnections to a peer, so that an overloaded cluster is not kept busy with handshakes.

use std::{sync::Arc, time::Duration};

use tidegate_net::platform::Platform;
use tokio::sync::watch;

/// The longest delay after the first failure. It doubles with each further one.
const FIRST_DELAY: Duration = Duration::from_millis(250);
const DELAY_MAX: Duration = Duration::from_secs(2);
/// A connection that has lasted this long resets the delay.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// Returns a delay between half of the limit for `failures` earlier failures and all of it.
fn delay(failures: u32, random: u8) -> Duration {
    let limit = FIRST_DELAY.saturating_mul(2_u32.saturating_pow(failures)).min(DELAY_MAX);
    limit / 2 + limit / 2 * u32::from(random) / u32::from(u8::MAX)
}

/// Exponential backoff with jitter, for one connection.
#[derive(Clone)]
pub(super) struct Backoff {
    platform: Arc<dyn Platform>,
    failures: u32,
    /// The monotonic time at which the current attempt began.
    started: Duration,
    /// Changes when the peer opens a gossip stream to this node.
    peer_returned: watch::Receiver<()>,
}

impl Backoff {
    pub(super) fn new(platform: Arc<dyn Platform>, peer_returned: watch::Receiver<()>) -> Self {
        Self { platform, failures: 0, started: Duration::ZERO, peer_returned }
    }

    /// Records the start of an attempt to connect.
    pub(super) fn begin(&mut self) {
        self.started = self.platform.monotonic();
    }

    /// Forgets the earlier failures.
    pub(super) fn reset(&mut self) {
        self.failures = 0;
    }

    /// Waits after a connection has ended, or an attempt has failed. A failed attempt's own
    /// duration counts toward the delay, and a peer that has returned since is not kept waiting.
    pub(super) async fn wait(&mut self, has_connected: bool) {
        if has_connected {
            if self.elapsed() >= STABLE_AFTER {
                self.reset();
            }
            return tokio::time::sleep(self.next_delay()).await;
        }
        let delay = self.next_delay().saturating_sub(self.elapsed());
        tokio::select! {
            biased;
            Ok(()) = self.peer_returned.changed() => self.reset(),
            () = tokio::time::sleep(delay) => {}
        }
    }

    fn elapsed(&self) -> Duration {
        self.platform.monotonic().saturating_sub(self.started)
    }

    fn next_delay(&mut self) -> Duration {
        let mut random = [0];
        self.platform.entropy(&mut random);
        let delay = delay(self.failures, u8::from_le_bytes(random));
        self.failures = self.failures.saturating_add(1);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_a_limit_and_has_jitter() {
        let range = |failures| [0, u8::MAX].map(|random| delay(failures, random).as_millis());
        assert_eq!(range(0), [125, 250]);
        assert_eq!(range(2), [500, 1_000]);
        assert_eq!(range(u32::MAX), [1_000, 2_000]);
    }
}
