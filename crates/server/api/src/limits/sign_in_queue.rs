//! Queues the password checks of unauthenticated clients. The source with the fewest failed
//! attempts goes first; see [`History::rank`].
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
use tidegate_base::{TenantPart, Timeout};
use tidegate_net::{
    blocking,
    fair_limiter::{Client, ClientLimiter, Permit},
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
const QUEUE_TIMEOUT: Timeout = Timeout::from_secs(2);
/// A check's duration is rounded up to a multiple of this, because real hashing varies more than
/// the sleep that imitates it.
const STEP: Duration = Duration::from_millis(100);
/// Successful sign-ins per tenant that do not count against their sources. Without a bound, a loop
/// with one correct password would stay first in the queue.
const FORGIVEN_MAX: u32 = 256;
/// The counts of all sources are halved this often.
const HALF_LIFE: Duration = Duration::from_mins(5);
/// How long a source must have been quiet for one of its failures not to count.
const PAUSE: Duration = Duration::from_secs(5);

/// The origin of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    Network(IpAddr),
    /// The known devices of the user with this account and ID.
    Devices(u64, String),
    /// Counts the sign-ins of a tenant that were forgiven.
    Forgiven(TenantPart),
}

/// Returns the network of an address. One IPv6 subscriber has a whole /56.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(address) => (address & Ipv6Addr::from_bits(!0 << 72)).into(),
        IpAddr::V4(_) => address,
    }
}

impl Source {
    /// Returns the network of an address.
    pub(crate) fn from_address(address: IpAddr) -> Self {
        Self::Network(network(address))
    }
}

/// The earlier attempts of a source.
#[derive(Debug, Default)]
struct History {
    /// Attempts that have not been forgiven, including those in progress.
    attempts: u32,
    /// When the pause after the last attempt ends, even if that attempt was never checked.
    pause_ends_at: Duration,
}

impl History {
    /// Returns the place in the queue of the source's next attempt. The lowest goes first.
    ///
    /// One failure is free, or everyone who has made a typo would wait behind each new address of a
    /// flood. It is free only after a pause, so that a fast flood does not benefit.
    fn rank(&self, now: Duration) -> u32 {
        if now < self.pause_ends_at { self.attempts } else { self.attempts.saturating_sub(1) }
    }
}

/// The limits on expensive sign-in work.
#[derive(Debug)]
pub(crate) struct SignInQueue {
    state: Arc<Mutex<State>>,
    /// Authorization code exchanges in progress at identity providers, by network.
    code_exchanges: ClientLimiter,
}

impl Default for SignInQueue {
    fn default() -> Self {
        Self { state: Arc::default(), code_exchanges: ClientLimiter::new(2) }
    }
}

#[derive(Debug, Default)]
struct State {
    running: usize,
    /// Ordered by the source's rank, then by arrival.
    waiting: BTreeMap<(u32, u64), oneshot::Sender<QueuePermit>>,
    arrivals: u64,
    sources: BTreeMap<Source, History>,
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
    /// Returns a permit for a code exchange. One network gets only half of a tenant's limit.
    pub(crate) fn code_exchange(&self, address: IpAddr) -> Option<Permit> {
        self.code_exchanges.try_acquire(Client::Network(network(address)))
    }

    /// Waits for a permit. The attempt counts against its source until it is forgiven.
    pub(crate) async fn acquire(&self, source: &Source, now: Duration) -> Option<QueuePermit> {
        let (sender, receiver) = oneshot::channel();
        {
            let state = &mut *self.state.lock();
            if now >= state.last_decay_at + HALF_LIFE || state.sources.len() >= SOURCES_MAX {
                state.last_decay_at = now;
                state.sources.values_mut().for_each(|history| history.attempts /= 2);
                state.sources.retain(|_, history| history.attempts > 0);
            }
            let history = state.sources.entry(source.clone()).or_default();
            let rank = history.rank(now);
            history.attempts = history.attempts.saturating_add(1);
            history.pause_ends_at = now + PAUSE;
            if state.running < CHECKS_MAX {
                state.running += 1;
                return Some(QueuePermit(Arc::clone(&self.state)));
            }
            state.arrivals += 1;
            state.waiting.retain(|_, waiter| !waiter.is_closed());
            state.waiting.insert((rank, state.arrivals), sender);
            if state.waiting.len() > QUEUED_MAX {
                state.waiting.pop_last();
            }
        }
        let permit =
            tokio::time::timeout(QUEUE_TIMEOUT.get(), receiver).await.ok().and_then(Result::ok);
        // Otherwise a rejected user would fall further behind with every retry.
        if permit.is_none()
            && let Some(history) = self.state.lock().sources.get_mut(source)
        {
            history.attempts = history.attempts.saturating_sub(1);
        }
        permit
    }

    /// Forgives an attempt that created a session, unless the tenant has had too many.
    pub(crate) fn note_success(&self, source: &Source, tenant: TenantPart) {
        let mut state = self.state.lock();
        let forgiven = state.sources.entry(Source::Forgiven(tenant)).or_default();
        if forgiven.attempts < FORGIVEN_MAX {
            forgiven.attempts += 1;
            if let Some(history) = state.sources.get_mut(source) {
                history.attempts = history.attempts.saturating_sub(1);
                // Many users can share an address.
                history.pause_ends_at = Duration::ZERO;
            }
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
        assert_eq!(queue.state.lock().sources[&good].rank(now), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_loop_with_a_correct_password_falls_behind() {
        let (queue, source) = (SignInQueue::default(), Source::from_address([127, 0, 0, 2].into()));
        for _ in 0..FORGIVEN_MAX + 5 {
            drop(queue.acquire(&source, Duration::ZERO).await);
            queue.note_success(&source, TenantPart::Sponsor(1));
        }
        assert_eq!(queue.state.lock().sources[&source].attempts, 5);
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_with_a_typo_is_served_during_a_flood_from_many_addresses() {
        // The flood is half again what the node can check, and each address tries every 2 s.
        const RATE: u32 = 90;
        let (queue, start) = (&SignInQueue::default(), Instant::now());
        let attempt = |address: u32, at: Duration| async move {
            tokio::time::sleep_until(start + at).await;
            let source = Source::from_address(std::net::Ipv4Addr::from_bits(address).into());
            let permit = queue.acquire(&source, start.elapsed()).await;
            tokio::time::sleep(STEP).await;
            permit.is_some()
        };
        let second = Duration::from_secs(1);
        let flood =
            (0..20 * RATE).map(|n| attempt(n % (2 * RATE), 10 * second + second * n / RATE));
        let users = (0..40).map(|n| async move {
            attempt(1_000 + n, STEP * n).await;
            attempt(1_000 + n, 10 * second + second * n / 2).await
        });
        let (flood, users) = tokio::join!(join_all(flood), join_all(users));
        assert!(flood.contains(&false), "the node was not overloaded");
        assert_eq!(users, [true; 40]);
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
