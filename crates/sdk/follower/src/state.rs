//! The state that the background task publishes and decisions read.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use tidegate_base::{AgeClock, UnixMillis};
use tidegate_client::{Client, token_covers};
use tidegate_policy::Context;
use tidegate_service::{Caller, DetailLevel, Reason, ServiceError, follower::Replica};
use tokio::time::Instant;

use crate::{decision::Source, tokens::CoveredTokens, uses::Uses};

/// A node's staleness bound, and a time on [`Shared::now`] before the node read it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Freshness {
    pub(crate) bound: Duration,
    pub(crate) pinged: Duration,
}

impl Freshness {
    pub(crate) fn staleness(self, now: Duration) -> Duration {
        self.bound.saturating_add(now.saturating_sub(self.pinged))
    }
}

/// The inputs that all decisions on one checkpoint share for one second.
#[derive(Debug)]
pub(crate) struct SharedInputs {
    pub(crate) second: u64,
    pub(crate) caller: Caller,
    pub(crate) detail: DetailLevel,
    pub(crate) global_keys: Arc<Context>,
}

/// The account's state at a checkpoint.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    /// Counts the checkpoints of all streams.
    pub(crate) number: u64,
    pub(crate) replica: Arc<Replica>,
    pub(crate) source: Arc<Source>,
    pub(crate) freshness: Option<Freshness>,
    pub(crate) inputs: ArcSwapOption<SharedInputs>,
}

/// The state that a follower's handles and its background task share.
#[derive(Debug)]
pub(crate) struct Shared {
    /// The client with the current credentials. It has no tokens.
    pub(crate) client: ArcSwap<Client>,
    started: Instant,
    ages: AgeClock,
    pub(crate) max_staleness: Duration,
    pub(crate) checkpoint: ArcSwapOption<Checkpoint>,
    /// Set while the follower has lost access, or is too old for its account.
    pub(crate) revocation: ArcSwapOption<ServiceError>,
    pub(crate) is_shut_down: AtomicBool,
    /// True if the current stream has delivered a checkpoint.
    pub(crate) is_connected: AtomicBool,
    pub(crate) tokens: Mutex<CoveredTokens>,
    pub(crate) uses: Mutex<Uses>,
    pub(crate) connections: AtomicU64,
    pub(crate) local_decisions: AtomicU64,
    pub(crate) forwarded_decisions: AtomicU64,
}

pub(crate) fn shut_down() -> ServiceError {
    ServiceError::new(Reason::NotReady, "the follower has been shut down")
}

fn wall(client: &Client) -> UnixMillis {
    let since = client.now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    UnixMillis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

impl Shared {
    pub(crate) fn new(client: &Client, max_staleness: Duration) -> Self {
        Self {
            client: ArcSwap::from_pointee(client.empty_session()),
            started: Instant::now(),
            ages: AgeClock::new(Duration::ZERO, wall(client)),
            max_staleness,
            checkpoint: ArcSwapOption::empty(),
            revocation: ArcSwapOption::empty(),
            is_shut_down: AtomicBool::new(false),
            is_connected: AtomicBool::new(false),
            tokens: Mutex::default(),
            uses: Mutex::default(),
            connections: AtomicU64::new(0),
            local_decisions: AtomicU64::new(0),
            forwarded_decisions: AtomicU64::new(0),
        }
    }

    /// Returns the monotonic time, including suspensions of the machine.
    pub(crate) fn now(&self) -> Duration {
        self.ages.now(|| self.started.elapsed(), || self.wall())
    }

    /// Returns the time on the client's wall clock.
    pub(crate) fn wall(&self) -> UnixMillis {
        wall(&self.client.load())
    }

    /// Returns the latest checkpoint, unless the follower must not decide.
    pub(crate) fn current(&self) -> Result<Arc<Checkpoint>, ServiceError> {
        if self.is_shut_down.load(Ordering::Acquire) {
            return Err(shut_down());
        }
        if let Some(error) = self.revocation.load().as_deref() {
            return Err(error.clone());
        }
        self.checkpoint.load_full().ok_or_else(|| {
            ServiceError::new(Reason::NotReady, "the follower has not yet received its account")
        })
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.is_connected.load(Ordering::Acquire)
    }

    /// Returns true if `checkpoint` is known to cover `token`.
    ///
    /// Without a node to ask, it compares positions, or an idle client whose token has been evicted
    /// would get no decisions during an outage. A forged token gains nothing: the same request
    /// without a token has the same result.
    pub(crate) fn covers(&self, checkpoint: &Checkpoint, token: &str) -> bool {
        let is_confirmed = self.tokens.lock().covers(checkpoint.number, token);
        is_confirmed || (!self.is_connected() && token_covers(&checkpoint.source.token, token))
    }
}
