//! Bounds the look-ups of CORS rules.
//!
//! The rules also apply to requests that are not authenticated, so anyone can cause a look-up.
//! Concurrent requests for a bucket therefore share one call to a node, and the number of calls in
//! progress is limited. Nothing is cached: a request uses only a call that started after it did.

use std::sync::atomic::{AtomicU64, Ordering};

use http::HeaderMap;
use tidegate_gateway_protocol::{
    Error,
    s3::cors::{CrossOrigin, Rules},
};
use tokio::sync::Semaphore;

use crate::locks::Locks;

/// Maximum number of look-ups in progress.
const LOOKUPS_MAX: usize = 32;

/// The look-ups in progress.
pub(crate) struct CorsLookups {
    /// The start and result of each bucket's latest call, while any request is waiting for one.
    latest: Locks<Option<(u64, Result<Rules, Error>)>>,
    slots: Semaphore,
    /// Orders the arrivals of requests and the starts of calls.
    sequence: AtomicU64,
}

impl Default for CorsLookups {
    fn default() -> Self {
        Self {
            latest: Locks::default(),
            slots: Semaphore::new(LOOKUPS_MAX),
            sequence: AtomicU64::new(0),
        }
    }
}

impl CorsLookups {
    /// Matches a request against the rules that `fetch`, or a concurrent call, returns.
    pub(crate) async fn headers(
        &self,
        request: &CrossOrigin,
        fetch: impl Future<Output = Result<Rules, Error>>,
    ) -> Result<Option<HeaderMap>, Error> {
        let next = || self.sequence.fetch_add(1, Ordering::SeqCst);
        let arrived = next();
        let mut latest = self.latest.lock(request.bucket()).await;
        let (_, rules) = match &mut *latest {
            Some(call) if call.0 > arrived => call,
            outdated => {
                let _slot = self.slots.acquire().await;
                outdated.insert((next(), fetch.await))
            }
        };
        rules.as_ref().map(|rules| rules.headers(request)).map_err(Clone::clone)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    };

    use tokio::task::{JoinSet, yield_now};

    use super::*;

    /// Starts a request for each bucket, and returns the number of calls that have started before
    /// the node answers any, and in total.
    async fn count_calls(buckets: impl Iterator<Item = usize>) -> (usize, usize) {
        let shared = Arc::new((CorsLookups::default(), AtomicUsize::new(0), Semaphore::new(0)));
        let (arrived, mut requests) = (Arc::new(AtomicUsize::new(0)), JoinSet::new());
        for bucket in buckets {
            let head = http::Request::get(format!("http://s3.test/bucket-{bucket}"));
            let head = head.header("origin", "a").body(()).unwrap().into_parts().0;
            let request = CrossOrigin::parse(&head, &[]).unwrap();
            let (shared, arrived) = (Arc::clone(&shared), Arc::clone(&arrived));
            requests.spawn(async move {
                let (lookups, calls, node) = &*shared;
                let fetch = async {
                    calls.fetch_add(1, Relaxed);
                    drop(node.acquire().await);
                    Ok(Rules::default())
                };
                arrived.fetch_add(1, Relaxed);
                lookups.headers(&request, fetch).await.unwrap()
            });
        }
        while arrived.load(Relaxed) < requests.len() {
            yield_now().await;
        }
        let (_, calls, node) = &*shared;
        let in_progress = calls.load(Relaxed);
        node.close();
        requests.join_all().await;
        (in_progress, calls.load(Relaxed))
    }

    #[tokio::test]
    async fn calls_are_shared_and_limited() {
        // The first call started before the other requests, so they share a second one.
        assert_eq!(count_calls(std::iter::repeat_n(0, 100)).await, (1, 2));
        assert_eq!(count_calls(0..100).await, (LOOKUPS_MAX, 100));
    }
}
