//! Authenticates every call before its handler sees it. No door is open, but health and reflection, which tell nothing about accounts.

use std::{
    future::Future,
    net::{IpAddr, Ipv4Addr},
    ops::ControlFlow,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures::future::Either;
use http::{HeaderValue, Request, Response, request::Parts};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use tidegate_authn::{Presented, UNSIGNED_PAYLOAD, payload_hash};
use tidegate_aws_protocol::AwsError;
use tidegate_policy::UnixMillis;
use tidegate_proto::peer::v1::{CarriedCall, Door};
use tidegate_replica::Clock;
use tidegate_service::{Caller, Reason, ServiceError, Token, authenticate, check_session};
use tonic::body::Body;
use tower::{Layer, Service};

use super::{
    recorded::{self, Method},
    status::status,
};
use crate::{aws::GLOBAL, grpc::timeout};
use tidegate_api::ops::{wire, workload::ROLE_CREDENTIALS};
use tidegate_api::{condition_keys, forward};
use tidegate_audit_log::log;
use tidegate_cluster::{cluster::Cluster, local_log};
use tidegate_net::{
    connection::PeerIdentity,
    connection_limiter::Slot,
    fair_limiter::Permit,
    telemetry::{metrics::ReasonLabel, trace},
};

/// Calls that may come without a signed payload, under TLS: they change nothing, and gRPC's own
/// call credentials, which never see the payload, can sign them. Whoever breaks TLS and takes such
/// a header may ask other questions with it for five minutes, and do nothing else: the path is
/// signed.
const UNSIGNED: [&str; 4] = [
    "/tidegate.decision.v1.DecisionService/Authorize",
    "/tidegate.decision.v1.DecisionService/BatchAuthorize",
    "/tidegate.decision.v1.DecisionService/AuthorizeStream",
    "/tidegate.decision.v1.DecisionService/Explain",
];
/// Services whose calls are not signed: health and reflection, which anybody may call, and that of workloads, whose requests hold the
/// proof of who asks.
const OPEN: [&str; 3] =
    ["/grpc.health.v1.", "/grpc.reflection.", "/tidegate.workload.v1.WorkloadService/"];
/// Metadata of a call: tokens that its answer must cover, separated by commas.
const AT_LEAST: &str = "x-tidegate-at-least";
/// Metadata of an answer: the join of those tokens, where they were several.
const JOINED: &str = "x-tidegate-joined";
/// Most tokens of a call.
const TOKENS_MAX: usize = 32;
/// How long the message of a call may take to arrive.
const BODY_WAIT_MAX: Duration = Duration::from_secs(30);
/// Longest wait for a view that knows the caller.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Puts [`Auth`] around the services.
#[derive(Clone, Debug)]
pub(crate) struct AuthLayer(Arc<Cluster>);

impl AuthLayer {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        Self(cluster)
    }
}

impl<S> Layer<S> for AuthLayer {
    type Service = Auth<S>;

    fn layer(&self, inner: S) -> Auth<S> {
        Auth { cluster: Arc::clone(&self.0), inner }
    }
}

/// Lets only authenticated calls through, with their [`Caller`] as an extension.
#[derive(Clone, Debug)]
pub(crate) struct Auth<S> {
    cluster: Arc<Cluster>,
    inner: S,
}

impl<S> Service<Request<Body>> for Auth<S>
where
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send,
    S::Error: Send,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let cluster = Arc::clone(&self.cluster);
        let fresh = self.inner.clone();
        let mut inner = core::mem::replace(&mut self.inner, fresh);
        Box::pin(async move {
            let path = request.uri().path();
            if OPEN.iter().any(|open| path.starts_with(open)) {
                let address = request.extensions().get::<PeerIdentity>().map(|peer| peer.address);
                let address = address.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
                let Some(place) = cluster.open_calls.take(address) else {
                    return Ok(turned_away(&cluster, &overloaded()));
                };
                let answer = if path == ROLE_CREDENTIALS {
                    Box::pin(unsigned(&cluster, &mut inner, request)).await?
                } else {
                    inner.call(request).await?
                };
                return Ok(answer.map(|body| Body::new(Placed { body, place })));
            }
            let span = tracing::info_span!("call", path, node = %cluster.me);
            trace::follow(
                &span,
                request.headers().get("traceparent").and_then(|v| v.to_str().ok()),
            );
            let timeout = request.headers().get("grpc-timeout").and_then(|v| v.to_str().ok());
            let timeout = timeout.map(ToOwned::to_owned);
            // On the heap at once: what is laid around it would otherwise move it again and again.
            let answer = if UNSIGNED.contains(&path) && !path.ends_with("/Explain") {
                Either::Left(Box::pin(decided(&cluster, &mut inner, request)))
            } else {
                Either::Right(Box::pin(served(&cluster, &mut inner, request)))
            };
            let answer = timeout::within(timeout.as_deref(), cluster.platform.monotonic(), answer);
            tracing::Instrument::instrument(answer, span).await
        })
    }
}

/// Answers a call of somebody who is known: here, or by a voter of the group that it turns out to be about.
async fn served<S>(
    cluster: &Cluster,
    inner: &mut S,
    mut request: Request<Body>,
) -> Result<Response<Body>, S::Error>
where
    S: Service<Request<Body>, Response = Response<Body>>,
{
    let end = cluster.platform.monotonic() + cluster.patience();
    loop {
        let (parts, body) = request.into_parts();
        let record = begin(cluster, &parts);
        match record.scope(Box::pin(tried(cluster, inner, parts, body, end))).await? {
            ControlFlow::Break(answer) => return Ok(finish(cluster, record, answer).await),
            ControlFlow::Continue(again) => request = again,
        }
        record.discard();
    }
}

/// One try of such a call. It gives the answer, or the request for the next try.
async fn tried<S>(
    cluster: &Cluster,
    inner: &mut S,
    mut parts: Parts,
    body: Body,
    end: Duration,
) -> Result<ControlFlow<Response<Body>, Request<Body>>, S::Error>
where
    S: Service<Request<Body>, Response = Response<Body>>,
{
    let method = Method::named(parts.uri.path());
    let Admitted { body, joined, _share, kept } =
        match admit(cluster, &mut parts, body, method).await {
            Ok(admitted) => admitted,
            Err(error) => return Ok(ControlFlow::Break(turned_away(cluster, &error))),
        };
    let handled = inner.call(Request::from_parts(parts, body));
    let (answer, to) =
        if kept.is_some() { forward::noting(handled).await } else { (handled.await, None) };
    let mut answer = answer?;
    if let Some((to, Kept { call, over })) = to.zip(kept) {
        let carried = match forward::carry(cluster, to, &call).await {
            Ok(Some(carried)) => {
                log::call::answered_elsewhere();
                forward::answered(carried)
            }
            Ok(None) if to.optional => Ok(answer),
            Ok(None) if cluster.platform.monotonic() >= end => Err(forward::elsewhere()),
            Ok(None) => match forward::again(call, over) {
                Ok(again) => return Ok(ControlFlow::Continue(again)),
                Err(error) => Err(error),
            },
            Err(error) => Err(error),
        };
        answer = carried.unwrap_or_else(|error| turned_away(cluster, &error));
    }
    if let Some(method) = method {
        answer = method.response(answer).await;
    }
    Ok(ControlFlow::Break(with_joined(answer, joined)))
}

/// Answers a question for a decision. It is never carried, and its handler chooses what is recorded.
async fn decided<S>(
    cluster: &Cluster,
    inner: &mut S,
    request: Request<Body>,
) -> Result<Response<Body>, S::Error>
where
    S: Service<Request<Body>, Response = Response<Body>>,
{
    let (mut parts, body) = request.into_parts();
    match admit(cluster, &mut parts, body, None).await {
        Ok(Admitted { body, joined, _share, .. }) => {
            Ok(with_joined(inner.call(Request::from_parts(parts, body)).await?, joined))
        }
        Err(error) => {
            let address = source(&parts).map(|address| address.to_string()).unwrap_or_default();
            log::call::count(
                cluster,
                &address,
                log::call::named_key(&parts),
                AwsError::from(error.clone()).code,
            );
            Ok(turned_away(cluster, &error))
        }
    }
}

/// Answers a workload. Its handler finds out who calls.
async fn unsigned<S>(
    cluster: &Cluster,
    inner: &mut S,
    request: Request<Body>,
) -> Result<Response<Body>, S::Error>
where
    S: Service<Request<Body>, Response = Response<Body>>,
{
    let (parts, body) = request.into_parts();
    let record = begin(cluster, &parts);
    let answer = record.scope(async {
        let method = Method::named(parts.uri.path());
        let answer = inner.call(Request::from_parts(parts, body)).await?;
        Ok(match method {
            Some(method) => method.response(answer).await,
            None => answer,
        })
    });
    let answer = answer.await?;
    Ok(finish(cluster, record, answer).await)
}

fn begin<'c>(cluster: &'c Cluster, parts: &Parts) -> log::Call<'c> {
    log::Call::begin(cluster, parts, source(parts), forward::endpoint(cluster, parts), "")
}

/// Records a call before its answer leaves.
async fn finish(
    cluster: &Cluster,
    record: log::Call<'_>,
    mut answer: Response<Body>,
) -> Response<Body> {
    match record.finish(recorded::succeeded(&answer), answer.headers_mut()).await {
        Ok(()) => answer,
        Err(error) => turned_away(cluster, &error),
    }
}

fn overloaded() -> ServiceError {
    ServiceError::new(Reason::Overloaded, "too many calls are under way")
}

/// An answer to somebody unknown, which ends when its place is another's: a health watch has no end of
/// its own.
struct Placed {
    body: Body,
    place: Slot,
}

impl http_body::Body for Placed {
    type Data = Bytes;
    type Error = tonic::Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, tonic::Status>>> {
        if self.place.poll_gone(cx).is_ready() {
            return Poll::Ready(Some(Err(status(&overloaded()))));
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> http_body::SizeHint {
        self.body.size_hint()
    }
}

fn turned_away(cluster: &Cluster, error: &ServiceError) -> Response<Body> {
    let label = ReasonLabel { reason: error.reason.row().0.to_owned() };
    cluster.metrics.refused.get_or_create(&label).inc();
    status(error).into_http()
}

fn with_joined(mut answer: Response<Body>, joined: Option<HeaderValue>) -> Response<Body> {
    if let Some(joined) = joined {
        answer.headers_mut().insert(JOINED, joined);
    }
    answer
}

/// The request of a caller who is known.
struct Admitted {
    body: Body,
    /// The join of the tokens that he sent, where they were several.
    joined: Option<HeaderValue>,
    /// Its part of what the account may have under way.
    _share: Permit,
    /// At a node that may have to carry it to a voter.
    kept: Option<Kept>,
}

/// A call as it came.
struct Kept {
    call: CarriedCall,
    over: Option<PeerIdentity>,
}

/// The value of a header as signatures cover it.
fn header_of<'p>(parts: &'p Parts, name: &str) -> Option<&'p str> {
    let plain = || parts.headers.get(name).and_then(|v| v.to_str().ok());
    match name {
        "host" => parts.uri.authority().map(http::uri::Authority::as_str).or_else(plain),
        _ => plain(),
    }
}

fn source(parts: &Parts) -> Option<IpAddr> {
    parts.extensions.get::<PeerIdentity>().map(|peer| peer.address)
}

/// Who signed a call, by its headers; its body is still to be held against the hash that they name.
async fn caller(
    cluster: &Cluster,
    parts: &Parts,
    presented: &Presented,
) -> Result<(Caller, UnixMillis), ServiceError> {
    let now = cluster.platform.wall();
    let of_iam = parts.uri.path().starts_with("/tidegate.iam.");
    let region = if of_iam { GLOBAL } else { forward::endpoint(cluster, parts) };
    let context = circumstances(
        cluster,
        &|name| header_of(parts, name).map(ToOwned::to_owned),
        source(parts),
        region,
    );
    let known = |context| {
        let view = cluster.views.load();
        authenticate(&view, &cluster.cluster_key, &cluster.signing_keys, presented, now, context)
    };
    let (caller, key) = match known(context.clone()) {
        Err(e) if forward::is_unverifiable(presented, &e) => {
            let call = forward::kept(Door::Grpc, parts, Bytes::new(), source(parts));
            forward::ask_grant(cluster, presented, call).await?;
            known(context)?
        }
        known => known?,
    };
    let header = |name: &str| header_of(parts, name);
    presented.verify(&key.key, parts.uri.path(), &header, cluster.platform.real_wall())?;
    cluster.signing_keys.keep(key);
    Ok((caller, now))
}

/// The signature of a call that another node brought, which is yet to be verified. It must cover
/// the payload: the carrier could have put another in its place.
pub(super) fn brought(parts: &Parts) -> Result<Presented, ServiceError> {
    let presented = Presented::read(&|name: &str| header_of(parts, name))?;
    if !presented.signs_payload() {
        let message = format!("a call that another node brings may not have {UNSIGNED_PAYLOAD}");
        return Err(ServiceError::new(Reason::IncompleteSignature, message));
    }
    Ok(presented)
}

/// The signature of a carried call, if whoever made it holds the secret.
pub(super) async fn verified(cluster: &Cluster, parts: &Parts) -> Result<Presented, ServiceError> {
    let presented = Presented::read(&|name: &str| header_of(parts, name))?;
    caller(cluster, parts, &presented).await?;
    Ok(presented)
}

/// The request of a caller who is known.
async fn admit(
    cluster: &Cluster,
    parts: &mut Parts,
    body: Body,
    method: Option<&Method>,
) -> Result<Admitted, ServiceError> {
    cluster.check_ready()?;
    let path = parts.uri.path();
    let unsigned = UNSIGNED.contains(&path) && cluster.platform.tls();
    let header = |name: &str| header_of(parts, name);
    let presented = Presented::read(&header)?;
    let joined = match header(AT_LEAST) {
        Some(tokens) => Box::pin(wait_for(cluster, tokens)).await?,
        None => None,
    };
    let (mut caller, now) = caller(cluster, parts, &presented).await?;
    log::call::identify(cluster, &mut caller)?;
    let (service, operation) = named(path);
    check_session(&caller.reference, service, operation)?;
    cluster.uses.note(&caller, path, now);
    let (service, action) = local_log::of_path(path);
    cluster.uses.accesses.note_call(&caller.resolved.principal, service, action, now);
    let mut kept = None;
    let body = match (presented.signs_payload(), unsigned) {
        (true, _) => {
            let bytes = signed_body(cluster, body, &presented, source(parts)).await?;
            // Much can happen while a message is on its way.
            caller.renew(&cluster.views.load(), cluster.platform.wall())?;
            if let Some(method) = method {
                method.request(&bytes);
            }
            if method.is_some() && cluster.carries() && !forward::is_brought() {
                log::call::hand_on(parts);
                let call = forward::kept(Door::Grpc, parts, bytes.clone(), source(parts));
                kept = Some(Kept { call, over: parts.extensions.get::<PeerIdentity>().cloned() });
            }
            Body::new(Full::new(bytes).map_err(|never| match never {}))
        }
        (false, true) => body,
        (false, false) => {
            let message = format!(
                "only questions for decisions may send {UNSIGNED_PAYLOAD}, under TLS; \
                 sign the payload of this call"
            );
            return Err(ServiceError::new(Reason::IncompleteSignature, message));
        }
    };
    if let Some(place) = parts.extensions.get::<PeerIdentity>().and_then(|p| p.place.as_ref()) {
        place.belongs_to(caller.account.as_u64());
    }
    let share = cluster.calls.take(caller.account.as_u64()).ok_or_else(overloaded)?;
    parts.extensions.insert::<Caller>(caller);
    Ok(Admitted { body, joined, _share: share, kept })
}

/// The service and the operation of a path: `iam` and `GetUser` of `/tidegate.iam.v1.IamService/GetUser`.
fn named(path: &str) -> (&str, &str) {
    let (service, operation) = path.rsplit_once('/').unwrap_or_default();
    let package = service.strip_prefix("/tidegate.").and_then(|rest| rest.split('.').next());
    (package.unwrap_or_default(), operation)
}

/// Waits until this node's view covers all `tokens`: what makes a fresh key usable at another node. Gives their join where they are
/// several, unless it would name too many groups for one token.
async fn wait_for(cluster: &Cluster, tokens: &str) -> Result<Option<HeaderValue>, ServiceError> {
    let present = cluster.views.load();
    let count = tokens.split(',').count();
    if count > TOKENS_MAX {
        let message = format!("{count} consistency tokens are more than {TOKENS_MAX}");
        return Err(ServiceError::new(Reason::InvalidToken, message));
    }
    let mut positions = Clock::default();
    for token in tokens.split(',') {
        positions.join(&Token::read_in(&cluster.cluster_key, &present, token.trim())?.positions);
    }
    let Some(view) = cluster.views.covering(&positions, cluster.patience().min(WAIT_MAX)).await
    else {
        return Err(wire::not_yet(cluster, &positions));
    };
    let joined = if count > 1 { cluster.token(&view, positions).ok() } else { None };
    Ok(joined.and_then(|token| HeaderValue::try_from(token).ok()))
}

/// Reads the whole message and checks that it has the hash that was signed.
async fn signed_body(
    cluster: &Cluster,
    body: Body,
    presented: &Presented,
    address: Option<IpAddr>,
) -> Result<Bytes, ServiceError> {
    let limit = cluster.config.limits.message_bytes_max + 5;
    let address = address.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    let place = cluster.arrivals.take(address).ok_or_else(overloaded)?;
    let collected = tokio::select! {
        biased;
        collected = Limited::new(body, limit).collect() => collected,
        () = place.gone() => return Err(overloaded()),
        () = tokio::time::sleep(BODY_WAIT_MAX) => {
            let message = "the message did not arrive in time";
            return Err(ServiceError::new(Reason::ValidationError, message));
        }
    };
    let bytes: Bytes = match collected {
        Ok(collected) => collected.to_bytes(),
        Err(error) if error.downcast_ref::<LengthLimitError>().is_some() => {
            return Err(ServiceError::new(
                Reason::TooLarge,
                format!("a message of more than {} bytes is too large", limit - 5),
            ));
        }
        Err(error) => {
            return Err(ServiceError::new(
                Reason::ValidationError,
                format!("the message did not arrive whole: {error}"),
            ));
        }
    };
    // Behind gRPC's prefix: one byte of flags and four of length.
    let message = bytes.get(5..).unwrap_or_default();
    if payload_hash(message) != presented.content_sha256 {
        return Err(ServiceError::new(
            Reason::SignatureDoesNotMatch,
            "the message does not have the hash that was signed",
        ));
    }
    Ok(bytes)
}
