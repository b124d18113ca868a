//! Checks the passwords of strangers, a few at a time. The source with the fewest failed tries is next.
//!
//! A try without a hash to check waits in the same queue. Every try holds its turn for whole steps, so
//! neither the time of an answer nor the speed of the queue tells anything about a name.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tidegate_authn::{Secret, verify_password};
use tidegate_service::ServiceError;
use tokio::{sync::oneshot, time::Instant};

use super::{busy, internal};
use tidegate_api::passwords::blocking;
use tidegate_cluster::cluster::Cluster;
use tidegate_net::fair_limiter::{FairLimiter, Permit};

/// Turns at once. With [`STEP`] a node checks 60 tries a second, and three voters check 180.
const CHECKS_MAX: usize = 6;
/// Tries that wait. Past it the last in the queue is refused.
const QUEUED_MAX: usize = 64;
/// Sources whose tries are counted.
const SOURCES_MAX: usize = 65_536;
/// A try waits this long.
const WAIT: Duration = Duration::from_secs(2);
/// The time of a check is rounded up to these steps: a real hash varies more than the wait in its place.
const STEP: Duration = Duration::from_millis(100);
/// So many sign-ins of one account don't count against their sources. Without a bound a loop with one
/// right password would stay first in the queue.
const FORGIVEN_MAX: u32 = 256;
/// The counts of all sources are halved this often.
const HALF_LIFE: Duration = Duration::from_mins(5);

/// The origin of a try.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Network(IpAddr),
    /// The known devices of the user with this account and id.
    Devices(u64, String),
    /// Counts the sign-ins of an account that were forgiven.
    Forgiven(u64),
}

impl Source {
    /// One subscriber has a whole /56 of IPv6.
    pub(super) fn of(address: IpAddr) -> Self {
        Self::Network(match address {
            IpAddr::V6(address) => (address & Ipv6Addr::from_bits(!0 << 72)).into(),
            IpAddr::V4(_) => address,
        })
    }
}

#[derive(Debug)]
pub(crate) struct Queue {
    state: Arc<Mutex<State>>,
    /// Codes that are redeemed at identity providers now, by network.
    redeeming: Arc<FairLimiter>,
}

impl Default for Queue {
    fn default() -> Self {
        Self { state: Arc::default(), redeeming: FairLimiter::new(2) }
    }
}

#[derive(Debug, Default)]
struct State {
    running: usize,
    /// By the failed tries of the source, then by arrival.
    waiting: BTreeMap<(u32, u64), oneshot::Sender<QueuePermit>>,
    arrivals: u64,
    tries: BTreeMap<Source, u32>,
    halved: Duration,
    /// The time that the last hash took.
    last: Duration,
}

/// Goes to the next in the queue when it is dropped.
#[derive(Debug)]
pub(super) struct QueuePermit(Arc<Mutex<State>>);

impl Drop for QueuePermit {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        let next = state.waiting.pop_first();
        state.running -= usize::from(next.is_none());
        drop(state);
        if let Some((_, next)) = next {
            // A try that has given up drops the turn again.
            drop(next.send(Self(Arc::clone(&self.0))));
        }
    }
}

impl Queue {
    /// A place to redeem a code. One network gets only half of an account's.
    pub(super) fn redeeming(&self, address: IpAddr) -> Option<Permit> {
        self.redeeming.take(match address {
            IpAddr::V4(address) => address.to_bits().into(),
            IpAddr::V6(address) => (address.to_bits() >> 72) as u64,
        })
    }

    async fn turn(&self, source: &Source, now: Duration) -> Option<QueuePermit> {
        let (sender, receiver) = oneshot::channel();
        {
            let state = &mut *self.state.lock();
            if now >= state.halved + HALF_LIFE || state.tries.len() >= SOURCES_MAX {
                state.halved = now;
                state.tries.values_mut().for_each(|count| *count /= 2);
                state.tries.retain(|_, count| *count > 0);
            }
            let tries = state.tries.entry(source.clone()).or_default();
            *tries = tries.saturating_add(1);
            if state.running < CHECKS_MAX {
                state.running += 1;
                return Some(QueuePermit(Arc::clone(&self.state)));
            }
            state.arrivals += 1;
            state.waiting.retain(|_, waiter| !waiter.is_closed());
            state.waiting.insert((*tries, state.arrivals), sender);
            if state.waiting.len() > QUEUED_MAX {
                state.waiting.pop_last();
            }
        }
        let turn = tokio::time::timeout(WAIT, receiver).await.ok().and_then(Result::ok);
        // Or a person who was turned away would fall further behind with each new try.
        if turn.is_none() {
            self.forgive(source);
        }
        turn
    }

    /// Waits for a turn. The try counts against its source until it is forgiven.
    pub(super) async fn wait(
        &self,
        cluster: &Cluster,
        source: &Source,
    ) -> Result<QueuePermit, ServiceError> {
        self.turn(source, cluster.platform.monotonic()).await.ok_or_else(busy)
    }

    /// Takes back one try of a source.
    fn forgive(&self, source: &Source) {
        if let Some(tries) = self.state.lock().tries.get_mut(source) {
            *tries = tries.saturating_sub(1);
        }
    }

    /// Takes back a try that has led to a session, unless the account has had too many.
    pub(super) fn welcome(&self, source: &Source, account: u64) {
        let mut state = self.state.lock();
        let forgiven = state.tries.entry(Source::Forgiven(account)).or_default();
        if *forgiven < FORGIVEN_MAX {
            *forgiven += 1;
            drop(state);
            self.forgive(source);
        }
    }
}

impl QueuePermit {
    /// Gives true if the password has this hash, and the rounded end of the check.
    /// A client that hangs up does not end the turn early.
    pub(super) async fn check(
        self,
        cluster: &Cluster,
        password: &str,
        hash: Option<String>,
    ) -> Result<(bool, Instant), ServiceError> {
        let (start, (sender, verdict)) = (Instant::now(), oneshot::channel());
        let work = hash.map(|hash| {
            let password = Secret::new(password.to_owned());
            move || verify_password(&password, &hash).is_ok()
        });
        let has_threads = cluster.platform.tls();
        tokio::spawn(async move {
            let is_right = if let Some(work) = work {
                let is_right = blocking(has_threads, work).await;
                self.0.lock().last = start.elapsed();
                is_right
            } else {
                let last = self.0.lock().last;
                tokio::time::sleep(last).await;
                Ok(false)
            };
            let steps = u32::try_from(start.elapsed().as_millis() / STEP.as_millis()).unwrap_or(0);
            let end = start + STEP * (steps + 1);
            drop(sender.send(is_right.map(|is_right| (is_right, end))));
            tokio::time::sleep_until(end).await;
            drop(self);
        });
        verdict.await.map_err(internal)?
    }
}

#[cfg(test)]
mod tests {
    use futures::{future::join_all, poll};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_try_that_got_no_turn_does_not_count() {
        let (queue, now) = (Queue::default(), Duration::ZERO);
        let [bad, good] = [2, 3].map(|last| Source::of([127, 0, 0, last].into()));
        let _held = join_all((0..CHECKS_MAX).map(|_| queue.turn(&bad, now))).await;
        assert!(queue.turn(&good, now).await.is_none());
        assert_eq!(queue.state.lock().tries[&good], 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_loop_with_a_right_password_falls_behind() {
        let (queue, source) = (Queue::default(), Source::of([127, 0, 0, 2].into()));
        for _ in 0..FORGIVEN_MAX + 5 {
            drop(queue.turn(&source, Duration::ZERO).await);
            queue.welcome(&source, 1);
        }
        assert_eq!(queue.state.lock().tries[&source], 5);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_source_passes_a_flood_and_no_turn_is_lost() {
        let (queue, now) = (Queue::default(), Duration::ZERO);
        let [bad, good] = [2, 3].map(|last| Source::of([127, 0, 0, last].into()));
        let mut held = join_all((0..CHECKS_MAX).map(|_| queue.turn(&bad, now))).await;
        let mut flood: Vec<_> =
            (0..2 * QUEUED_MAX).map(|_| Box::pin(queue.turn(&bad, now))).collect();
        for waiter in &mut flood {
            drop(poll!(waiter));
        }
        let mut honest = Box::pin(queue.turn(&good, now));
        assert!(poll!(&mut honest).is_pending());
        assert_eq!(queue.state.lock().waiting.len(), QUEUED_MAX);
        held.pop();
        assert!(honest.await.is_some());
        drop((flood, held));
        assert_eq!(queue.state.lock().running, 0);
    }
}
