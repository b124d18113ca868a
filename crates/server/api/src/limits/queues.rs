//! Runs CPU-bound work off the serving threads.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tidegate_base::Tenancy;
use tidegate_net::{fair_limiter::FairQueue, platform::Platform};
use tidegate_service::{Reason, ServiceError};
use tokio::{runtime::Handle, sync::watch};

use crate::operation::Queue;

/// Signals that the request for some work has been canceled.
#[derive(Clone, Debug)]
pub struct Cancellation(watch::Receiver<()>);

impl Cancellation {
    /// Returns true once the request has been canceled. Long loops poll this.
    pub fn is_cancelled(&self) -> bool {
        self.0.has_changed().is_err()
    }
}

/// Returns the error for canceled work. No client receives it.
pub(crate) fn cancelled() -> ServiceError {
    ServiceError::new(Reason::Overloaded, "the request was canceled")
}

/// One [`FairQueue`] for each [`Queue`]: a tenant runs one job of a kind at a time, and few jobs
/// of a kind run concurrently.
#[derive(Debug)]
pub struct WorkQueues {
    platform: Arc<dyn Platform>,
    queues: Mutex<BTreeMap<Queue, Arc<FairQueue>>>,
}

impl WorkQueues {
    pub(crate) fn new(platform: Arc<dyn Platform>) -> Self {
        Self { platform, queues: Mutex::default() }
    }

    /// Waits for the tenant's permit, then polls the future that `work` returns on a blocking
    /// thread.
    ///
    /// Dropping the returned future cancels the work at its next `await`, or earlier if it polls
    /// the [`Cancellation`]. The permit is held until the thread has actually stopped, so
    /// disconnecting does not let a client exceed its budget.
    ///
    /// # Errors
    /// `Internal` if the work panics.
    pub async fn run<F>(
        &self,
        queue: Queue,
        tenancy: Tenancy,
        work: impl FnOnce(Cancellation) -> F,
    ) -> Result<F::Output, ServiceError>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let queue = Arc::clone(self.queues.lock().entry(queue).or_default());
        let permit = queue.acquire(tenancy).await;
        let (_cancel_on_drop, mut receiver) = watch::channel(());
        let work = tracing::Instrument::in_current_span(work(Cancellation(receiver.clone())));
        if !self.platform.has_threads() {
            return Ok(work.await);
        }
        let runtime = Handle::current();
        let job = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = receiver.changed() => Err(cancelled()),
                    output = work => Ok(output),
                }
            })
        });
        job.await.map_err(ServiceError::internal)?
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tidegate_net::platform::TokioPlatform;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_busy_job_blocks_only_its_tenant_and_stops_when_dropped() {
        let queues = WorkQueues::new(Arc::new(TokioPlatform::default()));
        let [busy, other] =
            [1, 2].map(|account| Tenancy { account, sponsor: account, is_operator: false });
        let (started, has_started) = oneshot::channel();
        let mut job = Box::pin(queues.run(Queue::Reports, busy, |cancellation| async move {
            started.send(()).unwrap();
            while !cancellation.is_cancelled() {
                std::thread::yield_now();
            }
        }));
        tokio::select! {
            _ = &mut job => panic!("the job ended before it was canceled"),
            _ = has_started => {}
        }
        assert_eq!(queues.run(Queue::Reports, other, |_| async { 1 }).await.unwrap(), 1);
        let mut next = Box::pin(queues.run(Queue::Reports, busy, |_| async { 2 }));
        assert!(tokio::time::timeout(Duration::from_millis(50), &mut next).await.is_err());
        drop(job);
        assert_eq!(next.await.unwrap(), 2);
    }
}
