//! The [`Controller`] trait and the loop that drives it.

use std::{
    future::{pending, ready},
    time::Duration,
};

use tidegate_base::UnixMillis;
use tidegate_cluster::Cluster;
use tidegate_net::telemetry::metrics::{ControllerLabel, Metrics};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use crate::error::ControllerError;

/// The retry delay doubles at most this many times. It stays short because a node may be unable
/// to vote or serve until the pass succeeds.
const BACKOFF_DOUBLINGS_MAX: u32 = 2;
/// The delay between the passes of a controller that has no work, in case no event announces some.
pub(crate) const RECHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The longest wait for a wall-clock time, because the clock can be stepped.
const WALL_WAIT_MAX: Duration = Duration::from_secs(10);
/// The same in development mode, where the clock can also run faster.
const DEVELOPMENT_WALL_WAIT_MAX: Duration = Duration::from_secs(1);

/// When a controller runs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requeue {
    /// After a fixed delay. With a zero delay, the runner does not yield.
    After(Duration),
    /// After an event, including one during the pass, and then [`Controller::DEBOUNCE`].
    On {
        /// Wakes when a view is published, and on [`Cluster::group_changes`], such as a new leader.
        view: bool,
        /// Wakes when the peer table changes.
        peers: bool,
        /// The longest delay, with or without an event.
        within: Option<Duration>,
    },
    /// Never: the controller has finished its work.
    Done,
}

impl Requeue {
    /// Runs again as soon as [`Controller::triggered`] allows.
    pub const NOW: Self = Self::After(Duration::ZERO);

    /// Runs again when the view or a Raft group changes, or else after `within`.
    pub const fn on_view(within: Option<Duration>) -> Self {
        Self::On { view: true, peers: false, within }
    }
}

/// A background reconciler. `C` differs from [`Cluster`] only in tests.
pub trait Controller<C = Cluster>: Send {
    /// The name used in logs, metrics and task failures.
    const NAME: &'static str;
    /// True if the controller runs only while this node has a running Raft log. When the last one
    /// stops, it gets one more pass to clear its state.
    const VOTERS_ONLY: bool = false;
    /// The delay between an event of [`Requeue::On`] and the pass, which limits the rate of passes.
    const DEBOUNCE: Duration = Duration::ZERO;
    /// True if a failed pass is logged at debug level instead of as a warning.
    const IS_QUIET: bool = false;
    /// The delay after a failed pass. It grows with consecutive failures.
    const RETRY_DELAY: Duration = Duration::from_secs(1);

    /// Waits before every pass, for events that [`Requeue::On`] does not cover.
    fn triggered(&mut self, _cluster: &C) -> impl Future<Output = ()> + Send {
        ready(())
    }

    /// Runs one pass.
    ///
    /// An error delays the whole controller. A failure that affects only one account or Raft
    /// group should be logged instead, and retried by the next pass.
    fn reconcile(
        &mut self,
        cluster: &C,
    ) -> impl Future<Output = Result<Requeue, ControllerError>> + Send;
}

/// The subscriptions behind [`Requeue::On`].
#[derive(Debug)]
pub struct Events {
    view: watch::Receiver<u64>,
    groups: watch::Receiver<()>,
    peers: watch::Receiver<()>,
}

impl Events {
    /// Forgets the events so far, because the next pass sees their effects.
    fn clear(&mut self) {
        self.view.mark_unchanged();
        self.groups.mark_unchanged();
        self.peers.mark_unchanged();
    }

    async fn next(&mut self, view: bool, peers: bool) {
        tokio::select! {
            biased;
            Ok(()) = self.view.changed(), if view => {}
            Ok(()) = self.groups.changed(), if view => {}
            Ok(()) = self.peers.changed(), if peers => {}
            else => pending().await,
        }
    }
}

/// The runner's view of the node.
pub trait Environment: Sync {
    /// Subscribes to the node's events.
    fn events(&self) -> Events;
    /// Returns true if the node has a running Raft log.
    fn has_log(&self) -> bool;
    /// Returns the node's metrics.
    fn metrics(&self) -> &Metrics;
    /// Returns the wall clock time.
    fn now(&self) -> UnixMillis;
}

impl Environment for Cluster {
    fn events(&self) -> Events {
        Events {
            view: self.views.changes(),
            groups: self.group_changes(),
            peers: self.peers().changes(),
        }
    }

    fn has_log(&self) -> bool {
        !self.is_read_replica()
    }

    fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    fn now(&self) -> UnixMillis {
        self.platform.real_wall()
    }
}

/// Runs a controller until it returns [`Requeue::Done`].
pub async fn run<E: Environment, T: Controller<E>>(mut controller: T, environment: &E) {
    let (metrics, label) = (environment.metrics(), ControllerLabel { controller: T::NAME });
    let errors = metrics.controller_errors.get_or_create(&label).clone();
    let mut events = environment.events();
    let mut doublings = 0;
    let mut is_parked = T::VOTERS_ONLY;
    loop {
        if is_parked {
            // The timestamp would make the controller look stuck.
            metrics.controller_last_success.remove(&label);
            while !environment.has_log() {
                if events.groups.changed().await.is_err() {
                    return;
                }
            }
        }
        let last_success = metrics.controller_last_success.get_or_create(&label).clone();
        controller.triggered(environment).await;
        events.clear();
        is_parked = T::VOTERS_ONLY && !environment.has_log();
        let requeue = match controller.reconcile(environment).await {
            Ok(requeue) => {
                last_success.set(i64::try_from(environment.now().0 / 1_000).unwrap_or(i64::MAX));
                doublings = 0;
                requeue
            }
            Err(error) => {
                errors.inc();
                if T::IS_QUIET {
                    tracing::debug!(controller = T::NAME, %error, "reconcile failed");
                } else {
                    tracing::warn!(controller = T::NAME, %error, "reconcile failed");
                }
                let delay = T::RETRY_DELAY.saturating_mul(1 << doublings);
                doublings = BACKOFF_DOUBLINGS_MAX.min(doublings + 1);
                Requeue::After(delay)
            }
        };
        match requeue {
            Requeue::Done => return,
            _ if is_parked => {}
            Requeue::After(delay) => sleep_unless_zero(delay).await,
            Requeue::On { view, peers, within } => {
                let event = async {
                    events.next(view, peers).await;
                    sleep_unless_zero(T::DEBOUNCE).await;
                };
                match within {
                    Some(within) => timeout(within, event).await.unwrap_or_default(),
                    None => event.await,
                }
            }
        }
    }
}

/// Returns the delay of the next pass of a controller that has work at a wall-clock time, or none.
pub(crate) fn delay_until(cluster: &Cluster, due: Option<UnixMillis>) -> Duration {
    let Some(due) = due else { return RECHECK_INTERVAL };
    let is_development = Cluster::is_development(&cluster.views.load());
    let limit = if is_development { DEVELOPMENT_WALL_WAIT_MAX } else { WALL_WAIT_MAX };
    Duration::from_millis(due.0.saturating_sub(cluster.platform.wall().0)).min(limit)
}

/// Sleeps, unless the delay is zero: tokio would round that up to its next timer tick.
async fn sleep_unless_zero(delay: Duration) {
    if !delay.is_zero() {
        sleep(delay).await;
    }
}

#[cfg(test)]
mod tests;
