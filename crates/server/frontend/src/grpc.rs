//! The gRPC front end for clients.
//!
//! One codec serves every method. Tidegate's own methods have handlers that take protobuf messages.
//! IAM and STS methods are transcoded onto the handlers of the AWS API.

mod codec;
mod envoy;
mod framing;
mod health;
mod routes;
mod server;
mod status;
mod timeout;
mod transcode;

use std::sync::Arc;

use http::{HeaderValue, Request, Response};
use tidegate_api::{
    Api, Operation, Service,
    forward::Redirect,
    pipeline::{self, Codec, Outcome},
    request::{Payload, Protocol, RequestHead, Source},
};
use tidegate_net::telemetry::trace;
use tonic::body::Body;
use tracing::Instrument as _;

use self::{codec::GrpcCodec, framing::ResponseBody, routes::Method};
pub use self::{envoy::decode_check_request, routes::prepare, server::serve};

/// Handles one request without a listener. Health checks and reflection are not available here.
pub async fn handle(api: &Arc<Api>, request: Request<Body>, source: Source) -> Response<Body> {
    let method = routes::find(request.uri().path());
    run(api, method, request, source).await
}

async fn run(
    api: &Arc<Api>,
    method: Option<&'static Method>,
    request: Request<Body>,
    source: Source,
) -> Response<Body> {
    let operation =
        method.map_or(Operation::unsupported(Service::Tidegate, None), |method| method.operation);
    let codec = GrpcCodec { cluster: Arc::clone(&api.cluster), method };
    run_codec(api, operation, codec, request, source).await
}

async fn run_codec(
    api: &Arc<Api>,
    operation: Operation,
    codec: impl Codec<Output = ResponseBody>,
    request: Request<Body>,
    source: Source,
) -> Response<Body> {
    let (parts, body) = request.into_parts();
    let header = |name| parts.headers.get(name).map(HeaderValue::to_str).and_then(Result::ok);
    // The sampler limits the traces that clients request by this span kind.
    let path = parts.uri.path();
    let span = tracing::info_span!("call", otel.kind = "server", path, node = %api.cluster.me);
    trace::set_remote_parent(&span, header("traceparent"));
    let timeout = header("grpc-timeout").and_then(timeout::from_header);
    let head =
        RequestHead { timeout, ..RequestHead::new(Protocol::Grpc, operation, parts, source) };

    let result = pipeline::run(api, head, Payload::Streaming(body), codec).instrument(span).await;
    let mut response = match result.outcome {
        Outcome::Success(body) => body.into_response(),
        Outcome::Error(error) => status::from_error(&error).into_http(),
        Outcome::Forwarded(response) => response.into_grpc(),
    };
    response.headers_mut().extend(result.headers);
    if let Some(group) = result.redirect {
        response.extensions_mut().insert(Redirect(group));
    }
    response
}
