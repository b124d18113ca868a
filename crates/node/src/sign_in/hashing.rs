//! Checks the passwords of strangers, two at a time. The source with the fewest failed tries is next.
//!
//! A try without a hash to check waits in the same queue and holds its turn as long, so the time of an
//! answer tells nothing about a name.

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

use super::{busy, passwords::blocking};
use crate::{
    core::Core,
    shares::{Share, Shares},
};

/// Passwords of strangers that a node hashes at once.
const CHECKS_MAX: usize = 2;
/// Tries that wait. Past it the last in the queue is refused.
const QUEUED_MAX: usize = 64;
/// Sources whose tries are counted.
const SOURCES_MAX: usize = 65_536;
/// A try waits this long.
const WAIT: Duration = Duration::from_secs(2);
/// The time of a check is rounded up to these steps: a real hash varies more than the wait in its place.
const STEP: Duration = Duration::from_millis(100);
/// The counts of all sources are halved this often.
const HALF_LIFE: Duration = Duration::from_mins(5);

/// The origin of a try.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Network(IpAddr),
    /// The known devices of the user with this account and id.
    Devices(u64, String),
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
    redeeming: Arc<Shares>,
}

impl Default for Queue {
    fn default() -> Self {
        Self { state: Arc::default(), redeeming: Shares::new(2) }
    }
}

#[derive(Debug, Default)]
struct State {
    running: usize,
    /// By the failed tries of the source, then by arrival.
    waiting: BTreeMap<(u32, u64), oneshot::Sender<Turn>>,
    arrivals: u64,
    tries: BTreeMap<Source, u32>,
    halved: Duration,
    /// The time that the last hash took.
    last: Option<Duration>,
}

/// Goes to the next in the queue when it is dropped.
#[derive(Debug)]
struct Turn(Arc<Mutex<State>>);

impl Drop for Turn {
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
    pub(super) fn redeeming(&self, address: IpAddr) -> Option<Share> {
        self.redeeming.take(match address {
            IpAddr::V4(address) => address.to_bits().into(),
            IpAddr::V6(address) => (address.to_bits() >> 72) as u64,
        })
    }

    async fn turn(&self, source: &Source, now: Duration) -> Option<Turn> {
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
                return Some(Turn(Arc::clone(&self.state)));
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

    /// Gives true if the password has this hash, and the rounded end of the check.
    /// The try counts against its source until it is forgiven.
    pub(super) async fn check(
        &self,
        core: &Core,
        source: &Source,
        password: &str,
        hash: Option<String>,
    ) -> Result<(bool, Instant), ServiceError> {
        let turn = self.turn(source, core.platform.monotonic()).await.ok_or_else(busy)?;
        let start = Instant::now();
        let is_right = self.hash(core, turn, password, hash).await?;
        let steps = u32::try_from(start.elapsed().as_millis() / STEP.as_millis()).unwrap_or(0);
        Ok((is_right, start + STEP * (steps + 1)))
    }

    async fn hash(
        &self,
        core: &Core,
        turn: Turn,
        password: &str,
        hash: Option<String>,
    ) -> Result<bool, ServiceError> {
        let Some(hash) = hash else {
            let last = self.state.lock().last;
            tokio::time::sleep(last.unwrap_or(Duration::from_millis(30))).await;
            return Ok(false);
        };
        let (password, platform) = (Secret::new(password.to_owned()), Arc::clone(&core.platform));
        blocking(core, move || {
            let start = platform.monotonic();
            let is_right = verify_password(&password, &hash).is_ok();
            turn.0.lock().last = Some(platform.monotonic().saturating_sub(start));
            drop(turn);
            is_right
        })
        .await
    }

    /// Takes back one try of a source: it has led to a session, or was never checked.
    pub(super) fn forgive(&self, source: &Source) {
        if let Some(tries) = self.state.lock().tries.get_mut(source) {
            *tries = tries.saturating_sub(1);
        }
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
