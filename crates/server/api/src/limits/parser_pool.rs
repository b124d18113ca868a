//! Bounded worker pool for parsing unauthenticated input.

use std::{net::IpAddr, sync::Arc};

use tidegate_base::Timeout;
use tokio::sync::Semaphore;

use tidegate_net::{
    blocking,
    budget::{Budget, Holder},
    platform::Platform,
};

/// Maximum documents parsed concurrently.
const WORKERS_MAX: usize = 2;
/// Maximum requests waiting for a worker.
const QUEUED_MAX: usize = 64;
const QUEUE_TIMEOUT: Timeout = Timeout::from_secs(2);

/// A pool that parses documents from unauthenticated clients.
#[derive(Debug)]
pub struct ParserPool {
    platform: Arc<dyn Platform>,
    queue: Arc<Budget>,
    workers: Arc<Semaphore>,
}

impl ParserPool {
    pub(crate) fn new(platform: Arc<dyn Platform>) -> Self {
        Self {
            platform,
            queue: Budget::new("queued documents", QUEUED_MAX),
            workers: Arc::new(Semaphore::new(WORKERS_MAX)),
        }
    }

    /// Runs `parse` once a worker is free. Returns `None` if the wait times out, or if the request
    /// is evicted because too many came from its address.
    ///
    /// A job that has started runs to completion, so the parser must bound its own cost.
    pub async fn run<T: Send + 'static>(
        &self,
        source: IpAddr,
        parse: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let holder = Holder::new(source);
        let place = self.queue.charge(&holder, 1);
        let permit = tokio::select! {
            biased;
            permit = Arc::clone(&self.workers).acquire_owned() => permit.ok()?,
            () = holder.evicted() => return None,
            () = tokio::time::sleep(QUEUE_TIMEOUT.get()) => return None,
        };
        drop(place);
        let job = blocking::run(&*self.platform, move || {
            let _permit = permit;
            parse()
        });
        job.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tidegate_net::platform::TokioPlatform;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn flood_does_not_starve_other_addresses() {
        let pool = Arc::new(ParserPool::new(Arc::new(TokioPlatform::default())));
        let (bad, good) = (IpAddr::from([127, 0, 0, 2]), IpAddr::from([127, 0, 0, 1]));
        let permits: Vec<_> =
            (0..WORKERS_MAX).map(|_| Arc::clone(&pool.workers).try_acquire_owned()).collect();
        let flood: Vec<_> = (0..2 * QUEUED_MAX)
            .map(|_| {
                let pool = Arc::clone(&pool);
                tokio::spawn(async move { pool.run(bad, || ()).await.is_some() })
            })
            .collect();
        tokio::time::sleep(Duration::from_millis(1)).await;
        let honest = tokio::spawn({
            let pool = Arc::clone(&pool);
            async move { pool.run(good, || 7).await }
        });
        tokio::time::sleep(Duration::from_millis(1)).await;
        drop(permits);
        assert_eq!(honest.await.unwrap(), Some(7));
        let mut completed = 0;
        for task in flood {
            completed += usize::from(task.await.unwrap());
        }
        // The eviction frees one place for the honest request, and one more as slack.
        assert_eq!(completed, QUEUED_MAX - 2);
    }

    #[tokio::test(start_paused = true)]
    async fn queue_wait_times_out() {
        let pool = ParserPool::new(Arc::new(TokioPlatform::default()));
        let _permits: Vec<_> =
            (0..WORKERS_MAX).map(|_| Arc::clone(&pool.workers).try_acquire_owned()).collect();
        assert!(pool.run(IpAddr::from([127, 0, 0, 1]), || ()).await.is_none());
    }
}
