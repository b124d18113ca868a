//! Limits the bytes in flight on a link to about what the path holds.
//!
//! TCP fills every buffer on the path, and a heartbeat would wait behind all of that data. This
//! window grows while credits return promptly, and shrinks once they show that a queue is forming.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

const BYTES_MIN: u64 = 16 << 10;
const BYTES_INITIAL: u64 = 64 << 10;
const BYTES_MAX: u64 = 2 << 20;
/// A credit is requested after this many bytes. It is below the smallest window, so a full window
/// always has a request outstanding.
const CREDIT_INTERVAL_BYTES: u64 = BYTES_MIN / 2;
/// The window shrinks while a credit takes this much longer than on an empty path.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(50);
/// After this long without data in flight, the path may have changed.
const IDLE_AFTER: Duration = Duration::from_secs(1);
/// The limit on outstanding requests for a credit. Later ones cover the oldest.
const REQUESTS_MAX: usize = 1_024;

/// An outstanding request for a credit.
#[derive(Clone, Copy, Debug)]
struct Request {
    at: Instant,
    /// The total bytes sent, and how many of them were in flight.
    sent: u64,
    in_flight: u64,
    /// The caller's value, which the credit confirms.
    mark: u64,
}

/// The sender's side of a link's flow control.
#[derive(Debug)]
pub(super) struct Window {
    bytes: u64,
    sent: u64,
    requested: u64,
    credited: u64,
    credited_mark: u64,
    credited_at: Option<Instant>,
    /// How long a credit takes on an empty path.
    base_delay: Duration,
    requests: VecDeque<Request>,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            bytes: BYTES_INITIAL,
            sent: 0,
            requested: 0,
            credited: 0,
            credited_mark: 0,
            credited_at: None,
            base_delay: Duration::MAX,
            requests: VecDeque::new(),
        }
    }
}

impl Window {
    /// Returns how many bytes may be sent at `now`.
    pub(super) fn room(&mut self, now: Instant) -> usize {
        if self.requests.is_empty() && self.credited_at.is_some_and(|at| now >= at + IDLE_AFTER) {
            self.bytes = self.bytes.min(BYTES_INITIAL);
        }
        let room = self.bytes.saturating_sub(self.sent - self.credited);
        usize::try_from(room).unwrap_or(usize::MAX)
    }

    /// Counts the bytes of a packet, and returns true if it must request a credit. It always does
    /// if `mark` has changed.
    pub(super) fn record_sent(&mut self, now: Instant, bytes: usize, mark: u64) -> bool {
        self.sent += bytes as u64;
        let last_mark = self.requests.back().map_or(self.credited_mark, |request| request.mark);
        if self.sent < self.requested + CREDIT_INTERVAL_BYTES && mark == last_mark {
            return false;
        }
        self.requested = self.sent;
        if self.requests.len() == REQUESTS_MAX {
            self.requests.pop_front();
        }
        let in_flight = self.sent - self.credited;
        self.requests.push_back(Request { at: now, sent: self.sent, in_flight, mark });
        true
    }

    /// Records that the peer has received `total` bytes.
    pub(super) fn record_credit(&mut self, now: Instant, total: u64) {
        while let Some(request) = self.requests.pop_front_if(|request| request.sent <= total) {
            let delay = now.saturating_duration_since(request.at);
            let is_path_empty = request.in_flight <= BYTES_MIN;
            self.base_delay = if is_path_empty { delay } else { self.base_delay.min(delay) };
            let bytes = request.sent - self.credited;
            if delay > self.base_delay + QUEUE_DELAY_MAX {
                self.bytes = self.bytes.saturating_sub(bytes / 2).max(BYTES_MIN);
            } else if 2 * request.in_flight >= self.bytes {
                self.bytes = (self.bytes + bytes).min(BYTES_MAX);
            }
            self.credited = request.sent;
            self.credited_mark = request.mark;
            self.credited_at = Some(now);
        }
    }

    /// Returns the mark of the last packet that the peer is known to have received.
    pub(super) fn credited_mark(&self) -> u64 {
        self.credited_mark
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(1);

    /// Sends for ten seconds on a path with an unlimited buffer. Returns the share of the bandwidth
    /// that was used, in percent, and the longest queue in the second half.
    fn run(window: &mut Window, start: Instant, rate: u64, rtt: Duration) -> (u64, Duration) {
        let (mut now, mut free_at) = (start, start);
        let mut credits = VecDeque::new();
        let mut longest = Duration::ZERO;
        let mut at_half = None;
        while now < start + Duration::from_secs(10) {
            while let Some((_, total)) = credits.pop_front_if(|(at, _)| *at <= now) {
                window.record_credit(now, total);
            }
            while let bytes @ 1.. = window.room(now).min(16 << 10) {
                free_at = free_at.max(now) + Duration::from_micros(bytes as u64 * 1_000_000 / rate);
                if window.record_sent(now, bytes, 0) {
                    credits.push_back((free_at + rtt, window.sent));
                }
            }
            if now >= start + Duration::from_secs(5) {
                at_half.get_or_insert(window.credited);
                longest = longest.max(free_at.saturating_duration_since(now));
            }
            now += STEP;
        }
        let used = (window.credited - at_half.unwrap()) * 100 / (5 * rate);
        window.record_credit(now, u64::MAX);
        (used, longest)
    }

    #[test]
    fn fills_a_path_without_a_long_queue() {
        for (megabits, rtt_ms) in [(1, 20), (10, 1), (10, 150), (40, 300), (100, 80)] {
            let rtt = Duration::from_millis(rtt_ms);
            let (used, queue) =
                run(&mut Window::default(), Instant::now(), megabits * 125_000, rtt);
            assert!(used >= 70, "{megabits} Mbit/s, {rtt:?}: {used}%");
            assert!(queue <= Duration::from_millis(500), "{megabits} Mbit/s, {rtt:?}: {queue:?}");
        }
    }

    #[test]
    fn adapts_to_a_longer_or_slower_path() {
        for (rate, rtt_ms) in [(12_500_000, 100), (1_250_000, 1)] {
            let (mut window, start) = (Window::default(), Instant::now());
            run(&mut window, start, 12_500_000, STEP);
            let later = start + Duration::from_secs(10);
            let (used, queue) = run(&mut window, later, rate, Duration::from_millis(rtt_ms));
            assert!(
                used >= 70 && queue <= Duration::from_millis(500),
                "{rate}: {used}%, {queue:?}"
            );
        }
    }

    #[test]
    fn a_credit_for_more_than_was_sent_opens_no_room() {
        let (mut window, now) = (Window::default(), Instant::now());
        let room = window.room(now);
        window.record_credit(now, u64::MAX);
        assert_eq!(window.room(now), room);
    }
}
