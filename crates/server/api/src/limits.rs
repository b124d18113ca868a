//! Bounds on the work that clients can cause.

mod attempts;
mod change_sets;
mod parser_pool;
mod queues;
mod requests;
mod searches;
pub(crate) mod sign_in_queue;
mod steps;
pub(crate) mod streams;

use std::{pin::pin, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use tidegate_aws_protocol::Code;
use tidegate_base::Timeout;
use tidegate_cluster::ClusterHandle;
use tidegate_net::fair_limiter::{ClientLimiter, FairLimiter, FairQueue};
use tokio::sync::Semaphore;

pub use self::{
    attempts::AttemptLimiter,
    parser_pool::ParserPool,
    queues::{Cancellation, WorkQueues},
};
pub(crate) use self::{queues::cancelled, searches::CachedSearch};
use self::{requests::RequestLimiter, searches::SearchCache, sign_in_queue::SignInQueue};
use crate::{error::ApiError, request::Source};

/// One tenant may use at most this fraction (1/n) of `limits.requests_max`.
const TENANT_FRACTION: usize = 4;
/// Requests of the operator that a node admits beyond `limits.requests_max`.
const OPERATOR_REQUESTS_MAX: usize = 64;
/// Large results that are waiting to be read by one tenant.
const TENANT_RESULTS_MAX: usize = 2;
/// Large results that are waiting to be read by all tenants.
const RESULTS_MAX: usize = 16;
/// How long the body of a signed request may take to arrive.
pub const BODY_TIMEOUT: Timeout = Timeout::from_secs(30);
/// How long the body of an unsigned request may take to arrive.
pub const UNSIGNED_BODY_TIMEOUT: Timeout = Timeout::from_secs(5);
/// How often a request's body is in memory while it is decoded, recorded and forwarded.
pub const BODY_COPIES: usize = 4;

/// The limits of one node.
#[derive(Debug)]
pub struct Limits {
    /// Requests in progress, by tenant.
    pub(crate) requests: RequestLimiter,
    /// The reserve of the listeners, which count requests before they are authenticated.
    pub(crate) operator_requests: Arc<Semaphore>,
    /// Relayed requests whose signature is not verified yet, by tenant and source network.
    pub(crate) unverified_clients: ClientLimiter,
    /// Verified requests that gateways and proxies relay, by the client's tenant.
    pub(crate) signed_clients: FairLimiter,
    /// Calls to the registry of resources, by the tenant that owns the resource.
    pub(crate) registry_calls: FairLimiter,
    /// Like `registry_calls`, for the look-ups that any client of a gateway can cause.
    pub(crate) registry_lookups: FairLimiter,
    /// Anonymous requests that gateways relay, by the tenant that owns the resource.
    pub(crate) anonymous_clients: FairLimiter,
    /// Open gRPC streams, by method and tenant.
    pub(crate) streams: streams::StreamLimiter,
    /// Large results that stay in memory until their clients have read them, by tenant.
    pub(crate) large_results: FairLimiter,
    /// Expensive permission checks, by tenant.
    pub(crate) steps: Arc<steps::StepLimiter>,
    /// The steps of change sets in progress, by tenant.
    pub(crate) change_sets: change_sets::ChangeSetLimiter,
    /// CPU-bound work.
    pub queues: WorkQueues,
    /// Recent searches for administrators.
    pub(crate) searches: Arc<SearchCache>,
    /// Backups in progress.
    pub backups: FairQueue,
    /// Password hashing for authenticated callers, which also takes a lot of memory.
    pub password_hashes: FairQueue,
    /// Parsing of unauthenticated input.
    pub(crate) parsers: ParserPool,
    /// Failed guesses of MFA codes and passwords.
    pub attempts: AttemptLimiter,
    /// Sign-in tokens issued by the federation endpoint, by access key.
    pub(crate) sign_in_tokens: AttemptLimiter,
    /// Password checks and code exchanges of unauthenticated clients.
    pub(crate) sign_in_queue: SignInQueue,
}

impl Limits {
    pub(crate) fn new(cluster: &ClusterHandle) -> Self {
        let requests_max = cluster.config.limits.requests_max;
        let tenant_max = (requests_max / TENANT_FRACTION).max(1);
        Self {
            requests: RequestLimiter::new(tenant_max),
            operator_requests: Arc::new(Semaphore::new(OPERATOR_REQUESTS_MAX)),
            unverified_clients: ClientLimiter::new(tenant_max),
            signed_clients: FairLimiter::new(tenant_max),
            registry_calls: FairLimiter::new(tenant_max),
            registry_lookups: FairLimiter::new(tenant_max),
            anonymous_clients: FairLimiter::new(tenant_max),
            streams: streams::StreamLimiter::default(),
            large_results: FairLimiter::with_total(TENANT_RESULTS_MAX, RESULTS_MAX),
            steps: steps::StepLimiter::new(Arc::clone(&cluster.platform)),
            change_sets: change_sets::ChangeSetLimiter::default(),
            queues: WorkQueues::new(Arc::clone(&cluster.platform)),
            searches: Arc::default(),
            backups: FairQueue::default(),
            password_hashes: FairQueue::default(),
            parsers: ParserPool::new(Arc::clone(&cluster.platform)),
            attempts: AttemptLimiter::default(),
            sign_in_tokens: AttemptLimiter::default(),
            sign_in_queue: SignInQueue::default(),
        }
    }
}

/// Reads a request body of at most `bytes_max` bytes. It is charged to the request's slot as it
/// arrives, and until the request ends.
///
/// # Errors
/// `RequestEntityTooLarge`; `MalformedInput` if the body is cut short or `timeout` expires.
pub async fn read_body<B>(
    body: B,
    source: &Source,
    bytes_max: usize,
    timeout: Duration,
) -> Result<Bytes, ApiError>
where
    B: http_body::Body<Data = Bytes>,
    B::Error: Into<Box<dyn core::error::Error + Send + Sync>>,
{
    let read = async {
        let mut body = pin!(Limited::new(body, bytes_max));
        // The data is copied, because even a tiny frame keeps a buffer of the connection alive.
        let mut buffer = BytesMut::new();
        while let Some(frame) = body.frame().await {
            let data = frame?.into_data().unwrap_or_default();
            if let Some(slot) = &source.slot {
                slot.hold(BODY_COPIES * data.len());
            }
            buffer.extend_from_slice(&data);
        }
        Ok::<_, Box<dyn core::error::Error + Send + Sync>>(buffer.freeze())
    };
    let malformed = |message: String| ApiError::new(Code::MalformedInput, message);
    match tokio::time::timeout(timeout, read).await {
        Ok(Ok(body)) => Ok(body),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(ApiError::new(
            Code::RequestEntityTooLarge,
            format!("the request body exceeds the limit of {bytes_max} bytes"),
        )),
        Ok(Err(error)) => Err(malformed(format!("the body is incomplete: {error}"))),
        Err(_) => Err(malformed("the body did not arrive in time".to_owned())),
    }
}
