//! The listener: HTTP/2 settings, and the services for unauthenticated clients.

use std::sync::{Arc, LazyLock};

use futures::future::BoxFuture;
use http::{Request, Response};
use tidegate_api::{Api, ApiError, pipeline, registry::proxies::EXT_AUTHZ, request::Source};
use tidegate_net::{
    connection::{Acceptor, PeerIdentity},
    forwarded::HttpProxies,
    http_server::{Server, Versions},
};
use tidegate_proto::FILE_DESCRIPTORS;
use tokio::sync::watch;
use tonic::{body::Body, service::Routes};
use tonic_health::{
    pb::health_server::HealthServer,
    server::{HealthReporter, HealthService},
};
use tower::Service as _;

use super::{envoy, health, routes, status};
use crate::http_server;

/// Concurrent requests on one connection.
const STREAMS_MAX: u32 = 256;
/// The size of a request to a standard service, which only has a name.
const STANDARD_MESSAGE_BYTES_MAX: usize = 4 << 10;
/// The memory of a reflection call, which queues a few file descriptors for its client.
const REFLECTION_BYTES: usize = 512 << 10;
/// The path prefixes of gRPC's standard services. They reveal nothing about accounts, so they
/// bypass the pipeline.
const HEALTH: &str = "/grpc.health.v1.";
const REFLECTION: &str = "/grpc.reflection.";

/// Built on first use, because that decodes every descriptor twice, and few clients need it.
static REFLECTION_ROUTES: LazyLock<Routes> =
    LazyLock::new(|| with_reflection(Routes::default()).prepare());

/// Serves clients until `stop` becomes true.
pub fn serve(
    api: Arc<Api>,
    acceptor: Acceptor,
    proxies: HttpProxies,
    stop: watch::Receiver<bool>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let reporter = HealthReporter::new();
        let health_service =
            HealthServer::new(HealthService::from_health_reporter(reporter.clone()))
                .max_decoding_message_size(STANDARD_MESSAGE_BYTES_MAX);
        let statuses = Arc::new(health::Statuses::new(reporter));
        let shared = Arc::new(Shared {
            api: Arc::clone(&api),
            proxies,
            statuses: Arc::clone(&statuses),
            health_routes: Routes::new(health_service).prepare(),
        });
        let server = Server::new(Versions::Http2, move |request, peer| {
            let shared = Arc::clone(&shared);
            async move { Ok(route(&shared, request.map(Body::new), &peer).await) }
        });
        tokio::select! {
            biased;
            never = statuses.follow(&api.cluster) => match never {},
            () = http_server::serve(server, STREAMS_MAX, acceptor, stop) => {}
        }
    })
}

fn with_reflection(routes: Routes) -> Routes {
    let builder = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(FILE_DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            // The types of error details, which a client must look up to print them.
            .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
    };
    // Some clients, including Python's, only support v1alpha.
    match (builder().build_v1(), builder().build_v1alpha()) {
        (Ok(v1), Ok(v1alpha)) => routes
            .add_service(v1.max_decoding_message_size(STANDARD_MESSAGE_BYTES_MAX))
            .add_service(v1alpha.max_decoding_message_size(STANDARD_MESSAGE_BYTES_MAX)),
        (Err(error), _) | (_, Err(error)) => {
            tracing::error!(%error, "failed to start the reflection service");
            routes
        }
    }
}

struct Shared {
    api: Arc<Api>,
    proxies: HttpProxies,
    statuses: Arc<health::Statuses>,
    health_routes: Routes,
}

/// Sends a request to the pipeline or to a standard service.
async fn route(shared: &Shared, request: Request<Body>, peer: &PeerIdentity) -> Response<Body> {
    let path = request.uri().path();
    let method = routes::find(path);
    let is_reflection = path.starts_with(REFLECTION);
    let is_standard = is_reflection || path.starts_with(HEALTH);
    let is_envoy = path == envoy::PATH;
    let source = match peer.client(&shared.proxies, &request) {
        Ok(client) => Source::direct(Some(&client)),
        // A proxy makes health checks and Envoy's checks on its own behalf.
        Err(error) if error.is_missing() && (is_standard || is_envoy) => Source::direct(Some(peer)),
        Err(error) => return reject(&shared.api, &ApiError::invalid(error.to_string())),
    };
    if is_reflection && let Some(slot) = &source.slot {
        slot.hold(REFLECTION_BYTES);
    }
    if path.starts_with(HEALTH) {
        shared.statuses.prepare(&shared.api.cluster, path).await;
    }
    if is_standard {
        let service = if is_reflection { &*REFLECTION_ROUTES } else { &shared.health_routes };
        let Ok(response) = service.clone().call(request).await;
        response
    } else if is_envoy {
        Box::pin(super::run_codec(&shared.api, EXT_AUTHZ, envoy::CheckCodec, request, source)).await
    } else {
        super::run(&shared.api, method, request, source).await
    }
}

/// Responds to a request that has not reached the pipeline.
fn reject(api: &Api, error: &ApiError) -> Response<Body> {
    pipeline::count_error(api, error);
    status::from_error(error).into_http()
}
