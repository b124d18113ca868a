//! The interface to an authorization server, and the load that measures one.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::future::BoxFuture;
use tidegate_bench::BoxError;
use tonic::{Request, client::Grpc, codegen::http::uri::PathAndQuery, transport::Channel};
use tonic_prost::ProstCodec;

use super::workload::{Case, Workload};
use crate::stats::{Round, load};

/// Changes to users' permissions per second, while decisions are measured.
pub(super) const WRITES_PER_SECOND: u32 = 50;
/// Number of connections to a gRPC server, which the client tasks share.
pub(super) const CONNECTIONS: usize = 4;
/// Number of distinct requests in a round, unless there are few users.
const REQUESTS_MAX: usize = 20_000;

/// A request that is ready to be sent by the given client task. It returns whether each of its
/// cases is allowed.
pub(super) type Call =
    Box<dyn Fn(usize) -> BoxFuture<'static, Result<Vec<bool>, BoxError>> + Send + Sync>;

/// A client for an authorization server.
#[tonic::async_trait]
pub(super) trait Engine: Sync {
    /// Builds a unary request for one case, or a batch for several.
    fn prepare(&self, cases: &[Case]) -> Result<Call, BoxError>;

    /// Rewrites a user's permissions without changing any result, if the server stores them.
    async fn write(&self, _user: usize, _revision: usize) -> Result<(), BoxError> {
        Ok(())
    }

    /// Returns false if the API has only unary requests.
    fn has_batches(&self) -> bool {
        true
    }

    /// Returns true if the API allows only one user per batch.
    fn has_one_user_per_batch(&self) -> bool {
        false
    }

    /// Returns false if the responses do not depend on the requests.
    fn evaluates(&self) -> bool {
        true
    }
}

/// Prepared requests with their cases.
pub(super) struct Requests {
    calls: Vec<(Call, Vec<Case>)>,
    size: usize,
    verify: bool,
    next: AtomicUsize,
}

/// Returns the numbers of the requests of a round.
pub(super) fn request_numbers(workload: Workload, round: usize) -> std::ops::Range<usize> {
    let count = REQUESTS_MAX.min(4 * workload.users);
    round * count..(round + 1) * count
}

impl Requests {
    /// Prepares the requests of a round, with `size` cases each.
    pub(super) fn prepare(
        engine: &dyn Engine,
        workload: Workload,
        round: usize,
        size: usize,
    ) -> Result<Arc<Self>, BoxError> {
        let mut calls = Vec::new();
        for first in request_numbers(workload, round).step_by(size) {
            let user = |n| if engine.has_one_user_per_batch() { first / size } else { n };
            let cases: Vec<Case> =
                (first..first + size).map(|n| workload.case(n, workload.user(user(n)))).collect();
            calls.push((engine.prepare(&cases)?, cases));
        }
        Ok(Arc::new(Self { calls, size, verify: engine.evaluates(), next: AtomicUsize::new(0) }))
    }

    /// Sends the next request and checks its results.
    async fn send(&self, task: usize) -> Result<(), BoxError> {
        let next = self.next.fetch_add(1, Ordering::Relaxed) % self.calls.len();
        let (call, cases) = self.calls.get(next).ok_or("no request")?;
        let results = call(task).await?;
        if results.len() != cases.len() {
            return Err(format!("{} results for {} cases", results.len(), cases.len()).into());
        }
        match cases.iter().zip(results).find(|(case, is_allowed)| case.is_allowed != *is_allowed) {
            Some((case, _)) if self.verify => Err(format!("wrong decision for {case:?}").into()),
            _ => Ok(()),
        }
    }

    /// Keeps `tasks` requests in flight for `time`. Fails on any error or wrong decision.
    pub(super) async fn measure(
        self: &Arc<Self>,
        tasks: usize,
        time: Duration,
    ) -> Result<Round, BoxError> {
        load(tasks, time, u32::try_from(self.size)?, |task| {
            let requests = Arc::clone(self);
            move || {
                let requests = Arc::clone(&requests);
                async move { requests.send(task).await }
            }
        })
        .await
    }
}

/// Runs `measurement` while writing to `engine` at a constant rate.
pub(super) async fn with_writes<T>(
    engine: &dyn Engine,
    workload: Workload,
    measurement: impl Future<Output = Result<T, BoxError>>,
) -> Result<T, BoxError> {
    static REVISION: AtomicUsize = AtomicUsize::new(1);
    let writes = async {
        let mut interval = tokio::time::interval(Duration::from_secs(1) / WRITES_PER_SECOND);
        loop {
            interval.tick().await;
            let revision = REVISION.fetch_add(1, Ordering::Relaxed);
            engine.write(workload.user(revision), revision).await?;
        }
    };
    tokio::select! {
        result = measurement => result,
        error = writes => error,
    }
}

/// Returns the connection that a client task uses.
pub(super) fn for_task<T: Clone>(connections: &[T], task: usize) -> Result<T, BoxError> {
    Ok(connections.iter().cycle().nth(task).ok_or("no connection")?.clone())
}

/// Makes a unary gRPC call.
pub(super) async fn unary<M, R>(
    channel: Channel,
    path: &'static str,
    request: Request<M>,
) -> Result<R, BoxError>
where
    M: prost::Message + 'static,
    R: prost::Message + Default + 'static,
{
    let mut grpc = Grpc::new(channel);
    grpc.ready().await?;
    let path = PathAndQuery::from_static(path);
    Ok(grpc.unary(request, path, ProstCodec::<M, R>::default()).await?.into_inner())
}
