//! Sliding window of round-trip times to one peer. Half the minimum approximates the shortest
//! return trip of an acknowledgment.

use core::time::Duration;
use std::collections::VecDeque;

/// Samples in the window: three seconds at two pings per second, so route changes show up quickly.
const WINDOW: usize = 6;

/// Recent round-trip times to one peer.
#[derive(Clone, Debug, Default)]
pub(crate) struct RoundTrips {
    recent: VecDeque<Duration>,
}

impl RoundTrips {
    pub(crate) fn add(&mut self, rtt: Duration) {
        if self.recent.len() >= WINDOW {
            self.recent.pop_front();
        }
        self.recent.push_back(rtt);
    }

    pub(crate) fn min(&self) -> Option<Duration> {
        self.recent.iter().min().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minimum_expires_with_window() {
        let mut trips = RoundTrips::default();
        assert_eq!(trips.min(), None);
        trips.add(Duration::from_millis(1));
        for _ in 0..WINDOW {
            assert_eq!(trips.min(), Some(Duration::from_millis(1)));
            trips.add(Duration::from_millis(5));
        }
        assert_eq!(trips.min(), Some(Duration::from_millis(5)));
    }
}
