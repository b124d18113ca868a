//! The [`Controller`] trait and the loop that drives it.

use std::{future::ready, time::Duration};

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

/// When a controller runs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requeue {
    /// After a fixed delay. With a zero delay, the runner does not yield.
    After(Duration),
    /// At the next multiple of this period, so that polling controllers wake the node together.
    Every(Duration),
    /// When a new view is published, including one published during the pass.
    OnViewChange {
        /// The period of passes without a new view, as in [`Requeue::Every`].
        max_wait: Duration,
        /// An additional delay, so that a rapidly changing view is not scanned every time.
        debounce: Duration,
    },
    /// Never: the controller has finished its work.
    Done,
}

impl Requeue {
    /// Runs again as soon as [`Controller::triggered`] allows.
    pub const NOW: Self = Self::After(Duration::ZERO);
}

/// A background reconciler. `C` differs from [`Cluster`] only in tests.
pub trait Controller<C = Cluster>: Send {
    /// The name used in logs, metrics and task failures.
    const NAME: &'static str;
    /// The delay before the first pass.
    const INITIAL_DELAY: Duration = Duration::ZERO;
    /// The delay after a failed pass. It grows with consecutive failures.
    const RETRY_DELAY: Duration = Duration::from_secs(1);

    /// Waits until there is work, before every pass. Event-driven controllers override this.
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

    /// Logs a failed pass.
    fn log_error(&self, error: &ControllerError) {
        tracing::warn!(controller = Self::NAME, %error, "reconcile failed");
    }
}

/// The runner's view of the node.
pub trait Environment: Sync {
    /// Subscribes to view changes.
    fn view_changes(&self) -> watch::Receiver<u64>;
    /// Returns the node's metrics.
    fn metrics(&self) -> &Metrics;
    /// Returns the wall clock time.
    fn now(&self) -> UnixMillis;
    /// Returns the time until the next multiple of `period` on the monotonic clock.
    fn until_next(&self, period: Duration) -> Duration;
}

impl Environment for Cluster {
    fn view_changes(&self) -> watch::Receiver<u64> {
        self.views.changes()
    }

    fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    fn now(&self) -> UnixMillis {
        self.platform.real_wall()
    }

    fn until_next(&self, period: Duration) -> Duration {
        self.platform.until_next(period)
    }
}

/// Runs a controller until it returns [`Requeue::Done`].
pub async fn run<E: Environment, T: Controller<E>>(mut controller: T, environment: &E) {
    let (metrics, label) = (environment.metrics(), ControllerLabel { controller: T::NAME });
    let last_success = metrics.controller_last_success.get_or_create(&label).clone();
    let errors = metrics.controller_errors.get_or_create(&label).clone();
    let mut changes = environment.view_changes();
    let mut doublings = 0;
    sleep_unless_zero(T::INITIAL_DELAY).await;
    loop {
        controller.triggered(environment).await;
        let requeue = match controller.reconcile(environment).await {
            Ok(requeue) => {
                last_success.set(i64::try_from(environment.now().0 / 1_000).unwrap_or(i64::MAX));
                doublings = 0;
                requeue
            }
            Err(error) => {
                errors.inc();
                controller.log_error(&error);
                let delay = T::RETRY_DELAY.saturating_mul(1 << doublings);
                doublings = BACKOFF_DOUBLINGS_MAX.min(doublings + 1);
                Requeue::After(delay)
            }
        };
        match requeue {
            Requeue::After(delay) => sleep_unless_zero(delay).await,
            Requeue::Every(period) => sleep(environment.until_next(period)).await,
            Requeue::OnViewChange { max_wait, debounce } => {
                if timeout(environment.until_next(max_wait), changes.changed()).await.is_ok() {
                    sleep_unless_zero(debounce).await;
                }
            }
            Requeue::Done => return,
        }
    }
}

/// Sleeps, unless the delay is zero: tokio would round that up to its next timer tick.
async fn sleep_unless_zero(delay: Duration) {
    if !delay.is_zero() {
        sleep(delay).await;
    }
}

#[cfg(test)]
mod tests;
