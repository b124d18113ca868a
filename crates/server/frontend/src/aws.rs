//! The front end for unmodified AWS clients: the Query protocol of IAM and STS, the JSON protocol
//! of Organizations and `CloudTrail`, and the REST-JSON protocol of IAM Access Analyzer, on one
//! listener. The `AuthZEN` API and the Kubernetes webhook share it.

mod authzen;
mod json;
mod kubernetes;
mod organizations;
mod query;
mod rest_json;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderName, HeaderValue, Method, Request, header, request::Parts};
use tidegate_api::{
    Api, ApiError, Context, Operation, Service,
    authenticate::read_aws_signature,
    consistency::ConsistencyMetadata,
    forward::Redirect,
    observer::Observation,
    ops::federation,
    pipeline::{self, Codec, Outcome},
    registry::proxies::TOKEN_REVIEW,
    relay,
    request::{Payload, Protocol, RequestHead, Source, TOKEN_HEADER, claimed_access_key},
};
use tidegate_authn::{AuthnError, RELAY_HEADER};
use tidegate_net::{
    connection::{Acceptor, PeerIdentity},
    forwarded::HttpProxies,
    http_server::{RequestBody, Server, Versions},
    platform::random_id,
    telemetry::trace,
};
use tidegate_service::ServiceError;
use tokio::sync::{Semaphore, watch};
use tracing::Instrument as _;

use self::{
    authzen::Routed, json::JsonCodec, kubernetes::TokenReviewCodec,
    organizations::OrganizationsCodec, query::QueryCodec, rest_json::RestJsonCodec,
};
use crate::http_server::{self, HttpResponse, response};

/// The request headers that SDKs in browsers send.
const PREFLIGHT_HEADERS: &str = "authorization, content-type, x-amz-date, x-amz-security-token, \
    x-amz-content-sha256, x-amz-user-agent, amz-sdk-invocation-id, amz-sdk-request, \
    x-tidegate-consistency, x-tidegate-token";
/// The longest request ID that is returned. Response headers are not charged to the memory budget.
const REQUEST_ID_BYTES_MAX: usize = 1_024;

/// Serves AWS clients until the node stops.
pub fn serve(
    api: Arc<Api>,
    acceptor: Acceptor,
    proxies: HttpProxies,
    stop: watch::Receiver<bool>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let permits = Arc::new(Semaphore::new(api.cluster.config.limits.requests_max));
        let server = Server::new(Versions::Http1And2, move |request, peer| {
            let (api, permits) = (Arc::clone(&api), Arc::clone(&permits));
            let client = peer.client(&proxies, &request);
            async move {
                let request_id = request.headers().get(authzen::REQUEST_ID_HEADER).cloned();
                let mut response = match client {
                    Ok(client) => receive(&api, permits, request, &client).await,
                    Err(error) => {
                        reject(&api, &request.into_parts().0, &ApiError::invalid(error.to_string()))
                    }
                };
                if let Some(id) = request_id
                    && id.len() <= REQUEST_ID_BYTES_MAX
                {
                    response.headers_mut().insert(authzen::REQUEST_ID_HEADER, id);
                }
                Ok(response)
            }
        });
        http_server::serve(server, http_server::STREAMS_MAX, acceptor, stop).await;
    })
}

async fn receive(
    api: &Arc<Api>,
    permits: Arc<Semaphore>,
    request: Request<RequestBody>,
    peer: &PeerIdentity,
) -> HttpResponse {
    let (mut parts, body) = request.into_parts();
    let mut source = Source::direct(Some(peer));
    let relayed = match relay::identify_client(api, &mut parts, &mut source).await {
        Ok(relayed) => relayed,
        Err(error) => {
            let mut response = reject(api, &parts, &error);
            set_header(&mut response, RELAY_HEADER, "rejected".to_owned());
            return response;
        }
    };
    if relayed.is_none() {
        if let Some(document) = federation::serve_document(api, &parts.method, parts.uri.path()) {
            return document;
        }
        if parts.method == Method::OPTIONS {
            return preflight();
        }
    } else if kubernetes::cluster_path(&parts).is_some() || authzen::is_authzen(&parts) {
        // A gateway can be public while this port is not.
        return reject(api, &parts, &ApiError::invalid("a gateway may relay only AWS requests"));
    }
    let body = pipeline::read_aws_body(api, &parts, body, &source).await;
    let admit = |body: Bytes| {
        if relayed.is_some_and(|header| !header.matches_body(&body)) {
            return Err(ApiError::from(AuthnError::SignatureDoesNotMatch));
        }
        let reserved = || api.operator_permit(&claimed_access_key(&parts));
        let permit = permits.try_acquire_owned().ok().or_else(reserved);
        Ok((body, permit.ok_or_else(ApiError::throttled)?))
    };
    match body.and_then(admit) {
        Ok((body, permit)) => {
            source.permits = Some(Arc::new(permit));
            handle(api, parts, body, source, None).await
        }
        Err(error) => reject(api, &parts, &error),
    }
}

/// Responds to a request that has not reached the pipeline.
fn reject(api: &Api, parts: &Parts, error: &ApiError) -> HttpResponse {
    pipeline::count_error(api, error);
    if let Some(observer) = api.observer.get() {
        let service = signed_service(parts, &[]).service.name();
        observer(&Observation::Rejection { service, error });
    }
    let request_id = new_request_id(api);
    let response = if kubernetes::cluster_path(parts).is_some() {
        kubernetes::encode_error(error)
    } else if authzen::is_authzen(parts) {
        authzen::encode_error(error)
    } else if json::is_json(parts) {
        json::encode_error(error)
    } else if organizations::is_organizations(parts) {
        organizations::encode_error(error)
    } else if rest_json::is_rest_json(parts) {
        rest_json::encode_error(error)
    } else {
        query::encode_error(api, error, query::Format::default(), &request_id)
    };
    with_node_headers(api, response, &request_id)
}

/// Handles a request whose body has arrived.
pub(crate) async fn handle(
    api: &Arc<Api>,
    parts: Parts,
    body: Bytes,
    source: Source,
    timeout: Option<Duration>,
) -> HttpResponse {
    let request_id = new_request_id(api);
    let is_secure = api.cluster.platform.tls() && !source.is_plaintext;
    let build_head = |operation, parts| RequestHead {
        request_id: request_id.clone(),
        timeout,
        ..RequestHead::new(Protocol::Aws, operation, parts, source)
    };
    if kubernetes::cluster_path(&parts).is_some() {
        let encode_error = |error: &ApiError, _| kubernetes::encode_error(error);
        return run(api, build_head(TOKEN_REVIEW, parts), body, TokenReviewCodec, encode_error)
            .await;
    }
    if authzen::is_authzen(&parts) {
        let (operation, codec) = match authzen::route(&parts, is_secure) {
            Routed::Operation(operation, codec) => (operation, codec),
            Routed::Response(response) => return with_node_headers(api, response, &request_id),
        };
        let encode_error = |error: &ApiError, _| authzen::encode_error(error);
        return run(api, build_head(operation, parts), body, codec, encode_error).await;
    }
    if json::is_json(&parts) {
        let (operation, codec) = JsonCodec::route(&parts);
        let encode_error = |error: &ApiError, _| json::encode_error(error);
        return run(api, build_head(operation, parts), body, codec, encode_error).await;
    }
    if organizations::is_organizations(&parts) {
        let (operation, codec) = OrganizationsCodec::route(&parts);
        let encode_error = |error: &ApiError, _| organizations::encode_error(error);
        return run(api, build_head(operation, parts), body, codec, encode_error).await;
    }
    if rest_json::is_rest_json(&parts) {
        let (operation, codec) = RestJsonCodec::route(&parts);
        let encode_error = |error: &ApiError, _| rest_json::encode_error(error);
        return run(api, build_head(operation, parts), body, codec, encode_error).await;
    }
    let (operation, codec) = QueryCodec::route(&parts, &body);
    let format = codec.error_format();
    let encode_error = |error: &ApiError, is_authenticated| {
        query::encode_error(api, error, format(is_authenticated), &request_id)
    };
    run(api, build_head(operation, parts), body, codec, encode_error).await
}

async fn run(
    api: &Arc<Api>,
    head: RequestHead,
    body: Bytes,
    codec: impl Codec<Output = HttpResponse>,
    encode_error: impl FnOnce(&ApiError, bool) -> HttpResponse,
) -> HttpResponse {
    let span =
        tracing::info_span!("call", otel.kind = "server", path = "aws", node = %api.cluster.me);
    trace::set_remote_parent(&span, tidegate_api::request::header(&head.parts, "traceparent"));
    let request_id = head.request_id.clone();
    let result = pipeline::run(api, head, Payload::Buffered(body), codec).instrument(span).await;
    let mut response = match result.outcome {
        Outcome::Success(response) => with_node_headers(api, response, &request_id),
        Outcome::Error(error) => {
            let error = error.for_client();
            let mut response = encode_error(&error, result.is_authenticated);
            if let Some(hint) = error.aws().hint_header() {
                set_header(&mut response, tidegate_aws_protocol::HINT_HEADER, hint);
            }
            with_node_headers(api, response, &request_id)
        }
        Outcome::Forwarded(response) => response.into_http(),
    };
    response.headers_mut().extend(result.headers);
    if let Some(group) = result.redirect {
        response.extensions_mut().insert(Redirect(group));
    }
    response
}

/// Returns a placeholder operation of the service that a request is signed for, which is enough to
/// verify its signature.
pub(crate) fn signed_service(parts: &Parts, body: &[u8]) -> Operation {
    let service = if authzen::is_authzen(parts) {
        Service::Tidegate
    } else if json::is_json(parts) {
        Service::CloudTrail
    } else if organizations::is_organizations(parts) {
        Service::Organizations
    } else if rest_json::is_rest_json(parts) {
        Service::AccessAnalyzer
    } else {
        scope(parts, body).into()
    };
    Operation::unsupported(service, None)
}

/// Returns the Query service that a request claims to be signed for.
fn scope(parts: &Parts, body: &[u8]) -> tidegate_aws_protocol::Service {
    use tidegate_aws_protocol::Service::{Iam, Sts};
    let is_sts = read_aws_signature(parts, body).is_ok_and(|signed| signed.service == Sts.scope());
    if is_sts { Sts } else { Iam }
}

fn new_request_id(api: &Api) -> String {
    tidegate_audit::uuid(&random_id(api.cluster.platform.as_ref()))
}

fn set_header(response: &mut HttpResponse, name: &'static str, value: String) {
    if let Ok(value) = HeaderValue::try_from(value.into_bytes()) {
        response.headers_mut().insert(HeaderName::from_static(name), value);
    }
}

fn with_node_headers(api: &Api, mut response: HttpResponse, request_id: &str) -> HttpResponse {
    set_header(&mut response, "x-amzn-requestid", request_id.to_owned());
    set_header(&mut response, "x-tidegate-node", api.cluster.me.to_string());
    set_header(&mut response, "x-tidegate-region", api.cluster.region.to_string());
    response
}

/// Reports the consistency metadata in headers, which AWS clients ignore.
fn set_metadata_headers(cx: &Context) -> Result<(), ServiceError> {
    if let Some(metadata) = cx.metadata()? {
        report_metadata(cx, &metadata);
    }
    Ok(())
}

fn report_metadata(cx: &Context, metadata: &ConsistencyMetadata) {
    cx.set_header(TOKEN_HEADER, &metadata.token);
    cx.set_header(HeaderName::from_static("x-tidegate-decision-id"), &metadata.decision_id);
    if let Some(staleness) = metadata.staleness {
        let millis = staleness.as_millis().to_string();
        cx.set_header(HeaderName::from_static("x-tidegate-staleness-ms"), &millis);
    }
}

/// Responds to a CORS preflight request, so that pages of any origin can call STS. Browsers send no
/// cookies with such requests.
fn preflight() -> HttpResponse {
    let headers = [
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
        (header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST"),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, PREFLIGHT_HEADERS),
        (header::ACCESS_CONTROL_MAX_AGE, "172800"),
    ];
    let mut response = HttpResponse::default();
    let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
    response.headers_mut().extend(headers);
    response
}
