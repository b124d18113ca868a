//! The listener: HTTP/2 settings, and the services and limit for unauthenticated clients.

use std::{
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body::{Frame, SizeHint};
use tidegate_api::{Api, ApiError, Flag, pipeline, registry::proxies::EXT_AUTHZ, request::Source};
use tidegate_base::Timeout;
use tidegate_net::{
    connection::{Connections, PeerIdentity},
    connection_limiter::{ConnectionLimiter, Slot},
    forwarded::HttpProxies,
};
use tidegate_proto::FILE_DESCRIPTORS;
use tokio::sync::watch;
use tonic::{Status, body::Body, service::Routes, transport::Server};
use tower::Service;

use super::{envoy, health, routes, status};

/// Concurrent requests on one connection.
const STREAMS_MAX: u32 = 256;
/// The size of a request's metadata. A session token takes a few hundred bytes, and its session
/// policies up to a few thousand more.
const HEADERS_BYTES_MAX: u32 = 64 << 10;
/// Concurrent requests that need no signature: health, reflection, workload credentials and Envoy.
const UNSIGNED_REQUESTS_MAX: usize = 1_024;
/// Pings free the connection slot of a client that has vanished.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
const KEEPALIVE_TIMEOUT: Timeout = Timeout::from_secs(20);
/// The path prefixes of gRPC's standard services. They reveal nothing about accounts, so they
/// bypass the pipeline.
const STANDARD_SERVICES: [&str; 2] = ["/grpc.health.v1.", "/grpc.reflection."];

/// Serves clients until `stop` becomes true or `incoming` ends.
pub fn serve(
    api: Arc<Api>,
    incoming: Connections,
    proxies: HttpProxies,
    mut stop: watch::Receiver<bool>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (reporter, health_service) = tonic_health::server::health_reporter();
        let router = Router(Arc::new(Shared {
            api: Arc::clone(&api),
            proxies,
            standard_services: with_reflection(Routes::new(health_service)).prepare(),
            unsigned_requests: ConnectionLimiter::new(UNSIGNED_REQUESTS_MAX),
        }));
        let stopped = async move {
            // A dropped sender also means that the node is stopping.
            let _ = stop.wait_for(|stop| *stop).await;
        };
        let server = Server::builder()
            .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT.get()))
            .max_concurrent_streams(STREAMS_MAX)
            .http2_max_header_list_size(HEADERS_BYTES_MAX)
            .serve_with_incoming_shutdown(router, incoming, stopped);
        tokio::select! {
            biased;
            never = health::report(&api.cluster, reporter) => match never {},
            result = server => if let Err(error) = result {
                tracing::error!(%error, "the gRPC listener failed");
            },
        }
    })
}

fn with_reflection(routes: Routes) -> Routes {
    let builder = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(FILE_DESCRIPTORS)
    };
    // Some clients, including Python's, only support v1alpha.
    match (builder().build_v1(), builder().build_v1alpha()) {
        (Ok(v1), Ok(v1alpha)) => routes.add_service(v1).add_service(v1alpha),
        (Err(error), _) | (_, Err(error)) => {
            tracing::error!(%error, "failed to start the reflection service");
            routes
        }
    }
}

/// Sends each request to the pipeline or to a standard service.
#[derive(Clone)]
struct Router(Arc<Shared>);

struct Shared {
    api: Arc<Api>,
    proxies: HttpProxies,
    standard_services: Routes,
    unsigned_requests: Arc<ConnectionLimiter>,
}

impl Service<Request<Body>> for Router {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(route(Arc::clone(&self.0), request))
    }
}

async fn route(shared: Arc<Shared>, request: Request<Body>) -> Result<Response<Body>, Infallible> {
    let path = request.uri().path();
    let method = routes::find(path);
    let is_standard = STANDARD_SERVICES.iter().any(|prefix| path.starts_with(prefix));
    let is_envoy = path == envoy::PATH;
    let peer = request.extensions().get::<PeerIdentity>();
    let source = match peer.map(|peer| peer.client(&shared.proxies, &request)).transpose() {
        Ok(client) => Source::direct(client.as_ref()),
        // A proxy makes health checks and Envoy's checks on its own behalf.
        Err(error) if error.is_missing() && (is_standard || is_envoy) => Source::direct(peer),
        Err(error) => return Ok(reject(&shared.api, &ApiError::invalid(error.to_string()))),
    };
    let is_unsigned = is_standard
        || is_envoy
        || method.is_some_and(|method| method.operation.has(Flag::Unsigned));
    let slot =
        if is_unsigned { shared.unsigned_requests.try_acquire(source.address) } else { None };
    if is_unsigned && slot.is_none() {
        return Ok(reject(&shared.api, &ApiError::throttled()));
    }
    let response = if is_standard {
        shared.standard_services.clone().call(request).await?
    } else if is_envoy {
        Box::pin(super::run_codec(&shared.api, EXT_AUTHZ, envoy::CheckCodec, request, source)).await
    } else {
        super::run(&shared.api, method, request, source).await
    };
    Ok(match slot {
        Some(slot) => response.map(|body| Body::new(Evictable { body, slot })),
        None => response,
    })
}

/// Responds to a request that has not reached the pipeline.
fn reject(api: &Api, error: &ApiError) -> Response<Body> {
    pipeline::count_error(api, error);
    status::from_error(error).into_http()
}

/// A response body that holds a slot, and fails once it is evicted. A health watch would otherwise
/// never end.
struct Evictable {
    body: Body,
    slot: Slot,
}

impl http_body::Body for Evictable {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.slot.poll_evicted(cx).is_ready() {
            return Poll::Ready(Some(Err(status::from_error(&ApiError::throttled()))));
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
