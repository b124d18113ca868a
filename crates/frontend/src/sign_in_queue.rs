//! Queues the password checks of unauthenticated clients. The source with the fewest failed
//! attempts goes first.
//!
//! An attempt without a hash to check waits in the same queue, and every attempt holds its permit
//! for a whole number of time steps. So neither the response time nor the speed of the queue
//! reveals whether a user exists.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tidegate_authn::{Secret, verify_password};
use tidegate_net::{
    blocking,
    fair_limiter::{FairLimiter, Permit},
    platform::Platform,
};
use tokio::{sync::oneshot, time::Instant};

/// Concurrent checks. With [`STEP`], a node checks 60 passwords per second.
const CHECKS_MAX: usize = 6;
/// Waiting attempts. Beyond it, the last one in the queue is rejected.
const QUEUED_MAX: usize = 64;
/// Sources whose attempts are counted.
const SOURCES_MAX: usize = 65_536;
/// How long an attempt waits for a permit.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);
/// A check's duration is rounded up to a multiple of this, because real hashing varies more than
/// the sleep that imitates it.
const STEP: Duration = Duration::from_millis(100);
/// Successful sign-ins per account that do not count against their sources. Without a bound, a loop
/// with one correct password would stay first in the queue.
const FORGIVEN_MAX: u32 = 256;
/// The counts of all sources are halved this often.
const HALF_LIFE: Duration = Duration::from_mins(5);

/// The origin of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    Network(IpAddr),
    /// The known devices of the user with this account and ID.
    Devices(u64, String),
    /// Counts the sign-ins of an account that were forgiven.
    Forgiven(u64),
}

impl Source {
    /// Returns the network of an address. One IPv6 subscriber has a whole /56.
    pub(crate) fn from_address(address: IpAddr) -> Self {
        Self::Network(match address {
            IpAddr::V6(address) => (address & Ipv6Addr::from_bits(!0 << 72)).into(),
            IpAddr::V4(_) => address,
        })
    }
}

/// The limits on expensive sign-in work.
#[derive(Debug)]
pub(crate) struct SignInQueue {
    state: Arc<Mutex<State>>,
    /// Authorization code exchanges in progress at identity providers, by network.
    code_exchanges: Arc<FairLimiter>,
}

impl Default for SignInQueue {
    fn default() -> Self {
        Self { state: Arc::default(), code_exchanges: FairLimiter::new(2) }
    }
}

#[derive(Debug, Default)]
struct State {
    running: usize,
    /// Ordered by the source's failed attempts, then by arrival.
    waiting: BTreeMap<(u32, u64), oneshot::Sender<QueuePermit>>,
    arrivals: u64,
    attempts: BTreeMap<Source, u32>,
    last_decay_at: Duration,
    /// The duration of the last real check.
    last_check_duration: Duration,
}

/// The right to check one password. Dropping it passes it to the next waiter.
#[derive(Debug)]
pub(crate) struct QueuePermit(Arc<Mutex<State>>);

impl Drop for QueuePermit {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        let next = state.waiting.pop_first();
        state.running -= usize::from(next.is_none());
        drop(state);
        if let Some((_, next)) = next {
            // If that waiter has given up, this drops the permit again.
            drop(next.send(Self(Arc::clone(&self.0))));
        }
    }
}

impl SignInQueue {
    /// Returns a permit for a code exchange. One network gets only half of an account's limit.
    pub(crate) fn code_exchange(&self, address: IpAddr) -> Option<Permit> {
        self.code_exchanges.try_acquire(match address {
            IpAddr::V4(address) => address.to_bits().into(),
            IpAddr::V6(address) => (address.to_bits() >> 72) as u64,
        })
    }

    /// Waits for a permit. The attempt counts against its source until it is forgiven.
    pub(crate) async fn acquire(&self, source: &Source, now: Duration) -> Option<QueuePermit> {
        let (sender, receiver) = oneshot::channel();
        {
            let state = &mut *self.state.lock();
            if now >= state.last_decay_at + HALF_LIFE || state.attempts.len() >= SOURCES_MAX {
                state.last_decay_at = now;
                state.attempts.values_mut().for_each(|count| *count /= 2);
                state.attempts.retain(|_, count| *count > 0);
            }
            let attempts = state.attempts.entry(source.clone()).or_default();
            *attempts = attempts.saturating_add(1);
            if state.running < CHECKS_MAX {
                state.running += 1;
                return Some(QueuePermit(Arc::clone(&self.state)));
            }
            state.arrivals += 1;
            state.waiting.retain(|_, waiter| !waiter.is_closed());
            state.waiting.insert((*attempts, state.arrivals), sender);
            if state.waiting.len() > QUEUED_MAX {
                state.waiting.pop_last();
            }
        }
        let permit = tokio::time::timeout(QUEUE_TIMEOUT, receiver).await.ok().and_then(Result::ok);
        // Otherwise a rejected user would fall further behind with every retry.
        if permit.is_none() {
            self.forgive(source);
        }
        permit
    }

    /// Subtracts one attempt from the count of a source.
    fn forgive(&self, source: &Source) {
        if let Some(attempts) = self.state.lock().attempts.get_mut(source) {
            *attempts = attempts.saturating_sub(1);
        }
    }

    /// Forgives an attempt that created a session, unless the account has had too many.
    pub(crate) fn note_success(&self, source: &Source, account: u64) {
        let mut state = self.state.lock();
        let forgiven = state.attempts.entry(Source::Forgiven(account)).or_default();
        if *forgiven < FORGIVEN_MAX {
            *forgiven += 1;
            drop(state);
            self.forgive(source);
        }
    }
}

impl QueuePermit {
    /// Returns whether the password matches `hash`, and the rounded end of the check; `None` if
    /// hashing panicked. A client that disconnects does not release the permit early.
    pub(crate) async fn check(
        self,
        platform: &Arc<dyn Platform>,
        password: &str,
        hash: Option<String>,
    ) -> Option<(bool, Instant)> {
        let (start, (sender, verdict)) = (Instant::now(), oneshot::channel());
        let work = hash.map(|hash| {
            let password = Secret::new(password.to_owned());
            move || verify_password(&password, &hash).is_ok()
        });
        let platform = Arc::clone(platform);
        tokio::spawn(async move {
            let is_correct = if let Some(work) = work {
                let is_correct = blocking::run(platform.as_ref(), work).await.ok();
                self.0.lock().last_check_duration = start.elapsed();
                is_correct
            } else {
                let last_check_duration = self.0.lock().last_check_duration;
                tokio::time::sleep(last_check_duration).await;
                Some(false)
            };
            let steps = u32::try_from(start.elapsed().as_millis() / STEP.as_millis()).unwrap_or(0);
            let end = start + STEP * (steps + 1);
            let _disconnected = sender.send(is_correct.map(|is_correct| (is_correct, end)));
            tokio::time::sleep_until(end).await;
            drop(self);
        });
        verdict.await.ok()?
    }
}

#[cfg(test)]
mod tests {
    use futures::{future::join_all, poll};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_attempt_without_a_permit_does_not_count() {
        let (queue, now) = (SignInQueue::default(), Duration::ZERO);
        let [bad, good] = [2, 3].map(|last_check_duration| {
            Source::from_address([127, 0, 0, last_check_duration].into())
        });
        let _permits = join_all((0..CHECKS_MAX).map(|_| queue.acquire(&bad, now))).await;
        assert!(queue.acquire(&good, now).await.is_none());
        assert_eq!(queue.state.lock().attempts[&good], 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_loop_with_a_correct_password_falls_behind() {
        let (queue, source) = (SignInQueue::default(), Source::from_address([127, 0, 0, 2].into()));
        for _ in 0..FORGIVEN_MAX + 5 {
            drop(queue.acquire(&source, Duration::ZERO).await);
            queue.note_success(&source, 1);
        }
        assert_eq!(queue.state.lock().attempts[&source], 5);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_source_passes_a_flood_and_no_permit_is_lost() {
        let (queue, now) = (SignInQueue::default(), Duration::ZERO);
        let [bad, good] = [2, 3].map(|last_check_duration| {
            Source::from_address([127, 0, 0, last_check_duration].into())
        });
        let mut permits = join_all((0..CHECKS_MAX).map(|_| queue.acquire(&bad, now))).await;
        let mut flood: Vec<_> =
            (0..2 * QUEUED_MAX).map(|_| Box::pin(queue.acquire(&bad, now))).collect();
        for waiter in &mut flood {
            drop(poll!(waiter));
        }
        let mut honest = Box::pin(queue.acquire(&good, now));
        assert!(poll!(&mut honest).is_pending());
        assert_eq!(queue.state.lock().waiting.len(), QUEUED_MAX);
        permits.pop();
        assert!(honest.await.is_some());
        drop((flood, permits));
        assert_eq!(queue.state.lock().running, 0);
    }
}
