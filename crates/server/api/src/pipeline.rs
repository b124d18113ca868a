//! The one sequence that every request goes through, whatever its protocol.
//!
//! ```text
//! admit         the node is ready and has caught up with the request's consistency tokens
//! authenticate  a signature, bearer token or console session; unsigned operations do their own
//! limit         session restrictions and the tenant's share of concurrent requests
//! validate      the codec decodes the input
//! execute       the handler authorizes, then reads or commits; expensive ones run in a queue
//! forward       only if the handler needs a voter of another Raft group
//! record        the audit event and metrics, for every outcome
//! ```
//!
//! A request is canceled when its client disconnects, unless it has proposed a change: then it
//! runs to completion, so that its audit record and any alarms report what happened.

mod admit;
mod compare;
mod detach;
mod message;
mod metrics;
mod observe;

use std::{pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::{BoxFuture, poll_immediate};
use http::HeaderMap;
use tidegate_aws_protocol::Code;
use tidegate_cluster::{attestation, clock_status};
use tidegate_net::fair_limiter::Permit;
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError, check_session};

pub(crate) use self::message::{StreamedCall, UnaryHandler};
pub use self::{
    admit::read_aws_body,
    metrics::{count_error, initialize_metrics},
};
use self::{detach::Detachable, metrics::Measurement};
use crate::{
    audit::facts,
    authenticate::{self, Authenticated},
    consistency::parse_tokens,
    context::{ClusterContext, Context},
    error::ApiError,
    forward::{self, Target},
    operation::{Flag, Kind},
    request::{Payload, Protocol, RequestHead, TOKEN_HEADER},
    state::Api,
};

/// The protocol-specific part of a request.
pub trait Codec: Send + Sync + 'static {
    /// The decoded input.
    type Input: Send + 'static;
    /// The encoded output.
    type Output: Send + 'static;

    /// Decodes and validates the input, sets the options that it contains and records it for the
    /// audit log. It runs after authentication, and again if the request is retried.
    fn decode(&self, cx: &Context, payload: Payload) -> Result<Self::Input, ApiError>;

    /// Calls the operation's handler, records its output for the audit log and encodes it.
    fn dispatch<'a>(
        &'a self,
        cx: &'a ClusterContext,
        input: Self::Input,
    ) -> BoxFuture<'a, Result<Self::Output, ApiError>>;
}

/// The result of a request.
#[derive(Debug)]
pub struct Response<T> {
    /// The output, error or forwarded response.
    pub outcome: Outcome<T>,
    /// Headers to add, whatever the outcome.
    pub headers: HeaderMap,
    /// True if the caller's signature or session was verified.
    pub is_authenticated: bool,
    /// Set if the request was forwarded here but belongs to the voters of another Raft group.
    pub redirect: Option<GroupId>,
}

/// The content of the response that a front end sends.
#[derive(Debug)]
pub enum Outcome<T> {
    /// The handler's output.
    Success(T),
    /// An error for the front end to encode.
    Error(ApiError),
    /// A voter's response, already encoded in the request's protocol.
    Forwarded(Box<forward::ForwardedResponse>),
}

/// Runs a request through the pipeline.
pub async fn run<C: Codec>(
    api: &Arc<Api>,
    mut head: RequestHead,
    mut payload: Payload,
    codec: C,
) -> Response<C::Output> {
    let wait_max = api.cluster.config.wait_max();
    let timeout = head.timeout.map_or(wait_max, |timeout| timeout.min(wait_max));
    let time_left = head.source.forwarded.as_ref().and_then(|forwarded| forwarded.timeout);
    let timeout = time_left.map_or(timeout, |time_left| time_left.min(timeout));
    let started = api.cluster.platform.monotonic();
    let deadline = started + timeout;
    let codec = Arc::new(codec);
    if let Some(history) = api.history.get() {
        let view = compare::select_view(api, history, &head, &mut payload, &codec, deadline);
        head.view = Box::pin(view).await;
    }
    let head = Arc::new(head);
    let measurement = Measurement::new(&api.cluster, &head, started);
    loop {
        let cx = Arc::new(ClusterContext::new(api, &head, deadline));
        let attempt = attempt(Arc::clone(api), Arc::clone(&cx), payload, Arc::clone(&codec));
        match Detachable::new(api, cx, attempt).await {
            Attempt::Finished(response) => {
                measurement.finish(&response);
                return response;
            }
            Attempt::Retry(body) => payload = Payload::Buffered(body),
        }
    }
}

enum Attempt<T> {
    Finished(Response<T>),
    /// The account moved to one of this node's Raft groups while the request was being forwarded.
    Retry(Bytes),
}

async fn attempt<C: Codec>(
    api: Arc<Api>,
    cx: Arc<ClusterContext>,
    mut payload: Payload,
    codec: Arc<C>,
) -> Attempt<C::Output> {
    let authenticated = async {
        if admit::uses_operator_reserve(&api, cx.head()) {
            admit::admit_to_reserve(&api, &cx)?;
        } else {
            admit::admit(&api, &cx).await?;
        }
        authenticate(&api, &cx, &mut payload).await
    };
    if let Err(error) = authenticated.await {
        if cx.operation().kind == Kind::Decision {
            cx.audit().count_failure(error.aws().code);
        }
        return Attempt::Finished(record(&api, &cx, Outcome::Error(error)).await);
    }
    let body = payload.bytes();
    // Decoded before the limits apply, so that a rejected request's record has its parameters.
    let input = codec.decode(&cx, payload);
    let (_permit, result) = match limit(&api, &cx).and_then(|permit| Ok((permit, input?))) {
        Ok((permit, input)) => (permit, execute(&api, &cx, codec, input).await),
        Err(error) => (None, Err(error)),
    };
    let result = result.map_err(|error| cx.check_doubt().err().map_or(error, ApiError::from));
    let local = result.map_or_else(Outcome::Error, Outcome::Success);
    let outcome = match cx.forward_target() {
        Some(target) if !cx.head().is_forwarded() => {
            match Box::pin(forward(&api, &cx, target, body.clone())).await {
                Ok(Some(response)) => Outcome::Forwarded(Box::new(response)),
                Ok(None) if target.is_optional => local,
                Ok(None) if cx.remaining() > Duration::ZERO => {
                    cx.audit().discard();
                    return Attempt::Retry(body);
                }
                Ok(None) => Outcome::Error(forward::must_forward().into()),
                Err(error) => Outcome::Error(error.into()),
            }
        }
        _ => local,
    };
    Attempt::Finished(record(&api, &cx, outcome).await)
}

/// Establishes the caller and buffers the body.
async fn authenticate(api: &Api, cx: &Context, payload: &mut Payload) -> Result<(), ApiError> {
    let head = cx.head();
    let verified = authenticate::verify_head(api, head, &payload.bytes(), cx.remaining()).await?;
    let Some(Authenticated { mut caller, signature }) = verified else {
        if head.protocol == Protocol::Grpc {
            authenticate::read_grpc_body(api, head, None, payload).await?;
        }
        return Ok(());
    };
    let identified = cx.audit().identify(&mut caller);
    identified.map_err(|error| ApiError::new(Code::Throttling, error.message))?;
    if cx.is_probe() {
        cx.audit().log_checks(&mut caller);
    }
    api.charge_to(&head.source, &caller);
    if head.protocol == Protocol::Grpc {
        let mut read = pin!(authenticate::read_grpc_body(api, head, signature.as_ref(), payload));
        if poll_immediate(&mut read).await.transpose()?.is_none() {
            read.await?;
            // The credentials may have been revoked while the body was arriving.
            caller.revalidate(&api.cluster.views.load(), cx.now())?;
        }
    }
    let retry_key = authenticate::retry_key(head, &caller, signature.as_ref(), &payload.bytes());
    cx.set_caller(caller, retry_key);
    if api.observer.get().is_some() {
        observe::begin(cx);
    }
    Ok(())
}

/// Applies the limits on an authenticated caller, and notes its activity for last-used data.
fn limit(api: &Api, cx: &Context) -> Result<Option<Permit>, ApiError> {
    let operation = cx.operation();
    if operation.has(Flag::Unsigned) {
        return Ok(None);
    }
    let caller = cx.caller()?;
    api.usage.record_credentials(caller, operation.namespace, None, cx.now());
    let acquire = || {
        let is_administrator = || facts::is_administrator(&facts::identity(caller), &caller.state);
        let tenancy = api.tenancy(api.payer(caller));
        let permit = api.limits.requests.try_acquire(tenancy, is_administrator);
        permit.ok_or_else(ApiError::throttled)
    };
    let permit = (!operation.has(Flag::Delegated)).then(acquire).transpose()?;
    check_session(&caller.reference, operation.namespace, operation.name)?;
    api.usage.accesses.record_operation(&caller.resolved.principal, operation, cx.now());
    Ok(permit)
}

async fn execute<C: Codec>(
    api: &Api,
    cx: &Arc<ClusterContext>,
    codec: Arc<C>,
    input: C::Input,
) -> Result<C::Output, ApiError> {
    let operation = cx.operation();
    cx.audit().check_size()?;
    cx.audit().check_share()?;
    if operation.kind == Kind::Session {
        // Other nodes accept a session only once they can know this node's signing key.
        Box::pin(attestation::wait_until_registered(&api.cluster, cx.remaining())).await;
        Box::pin(clock_status::check(&api.cluster)).await?;
    }
    let output = match operation.queue() {
        None => codec.dispatch(cx, input).await?,
        Some(queue) => {
            // Waiting for consistency must not occupy the queue.
            Box::pin(cx.consistent_view()).await?;
            let (tenancy, timeout) = (api.tenancy(cx.caller()?.account), cx.remaining_for_work());
            let cx = Arc::clone(cx);
            let job = api.limits.queues.run(queue, tenancy, |cancellation| async move {
                cx.set_cancellation(cancellation);
                codec.dispatch(&cx, input).await
            });
            let timed_out =
                |_| ServiceError::new(Reason::Overloaded, "the request did not finish in time");
            Box::pin(tokio::time::timeout(timeout, job)).await.map_err(timed_out)???
        }
    };
    cx.require_authorization()?;
    if operation.kind == Kind::Session {
        // The clock may have jumped while the handler was waiting.
        Box::pin(clock_status::check(&api.cluster)).await?;
    }
    Ok(output)
}

/// Returns a voter's response, once this node serves the voter's write. `None` if this node should
/// respond itself.
async fn forward(
    api: &Api,
    cx: &Context,
    target: Target,
    body: Bytes,
) -> Result<Option<forward::ForwardedResponse>, ServiceError> {
    let request = forward::encode_request(cx.head(), body, cx.audit().arrival());
    let response = forward::send(&api.cluster, target, &request, cx.remaining()).await?;
    let Some(response) = response else { return Ok(None) };
    cx.audit().discard();
    let response = forward::ForwardedResponse::decode(response)
        .ok_or_else(|| ServiceError::internal("the voter's response is malformed"))?;
    let must_wait = cx.options().read_your_writes
        || (cx.operation().kind == Kind::Write && cx.reads_own_writes());
    let token = response.headers.get(TOKEN_HEADER).and_then(|token| token.to_str().ok());
    if let Some(token) = token.filter(|_| must_wait) {
        let result = async { cx.wait_for_write(&parse_tokens(&api.cluster, [token])?).await }.await;
        // A sign-in step cannot be repeated, and its cookie makes the next request wait instead.
        if cx.head().protocol != Protocol::Browser {
            result?;
        }
    }
    Ok(Some(response))
}

async fn record<T>(api: &Api, cx: &Context, mut outcome: Outcome<T>) -> Response<T> {
    let head = cx.head();
    let redirect = cx.forward_target().filter(|_| head.is_forwarded()).map(|target| target.group);
    if redirect.is_some() {
        cx.audit().discard();
    } else if head.is_forwarded()
        && let Ok(Some(token)) = cx.commit_token()
    {
        // The forwarding node waits for this position.
        cx.set_header(TOKEN_HEADER, &token);
    }
    let mut headers = cx.take_headers();
    let error = if let Outcome::Error(error) = &outcome { Some(error) } else { None };
    if let Some(observer) = api.observer.get()
        && redirect.is_none()
        && !matches!(outcome, Outcome::Forwarded(_))
    {
        observe::finish(observer, cx, error);
    }
    if let Err(error) = cx.audit().finish(error, &mut headers).await {
        outcome = Outcome::Error(error.into());
    }
    if let (Outcome::Error(error), None) = (&outcome, redirect) {
        count_error(api, error);
        if head.is_forwarded() {
            forward::mark_voter_failure(&mut headers, head.operation.kind, error);
        }
    }
    Response { outcome, headers, is_authenticated: cx.caller().is_ok(), redirect }
}

#[cfg(test)]
mod tests;
