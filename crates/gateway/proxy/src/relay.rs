//! Relays requests for IAM, STS, Organizations, `CloudTrail` and IAM Access Analyzer to a node.
//!
//! The node authenticates, authorizes and audits such a request itself, so the gateway passes it on
//! unchanged. It adds only a [`RelayHeader`] with the client's address and transport. A relayed
//! request never reaches the upstream.

use std::sync::Arc;

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Request,
    header::{self, CONTENT_LENGTH, HOST},
    request::Parts,
};
use tidegate_authn::{HttpRequest, RELAY_HEADER, RelayHeader, Secret, is_own_service};
use tidegate_base::Timeout;
use tidegate_gateway_protocol::{Error, ErrorKind, access_log::Outcome, own_services};

use crate::{
    body::{self, ClientBody, Response},
    relay_client::{malformed, unknown_outcome},
    state::{RequestContext, now},
};

/// Maximum size of a relayed request's body: a node's default `limits.message_bytes_max`.
const RELAYED_BODY_BYTES_MAX: usize = 1 << 20;
/// Time until a node's response starts. It exceeds the node's own deadline.
const RESPONSE_TIMEOUT: Timeout = Timeout::from_secs(60);
/// The headers that describe one connection.
const HOP_BY_HOP: [HeaderName; 8] = [
    header::CONNECTION,
    header::EXPECT,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    HeaderName::from_static("keep-alive"),
];

/// Returns whether a request is for Tidegate itself. `head` is as received, and `service` is the
/// unverified service in its credential scope, or `None` if it is not signed.
pub(crate) fn handles(head: &Parts, service: Option<&str>) -> bool {
    service.map_or_else(|| own_services::is_unsigned_sts(head), is_own_service)
}

/// Relays a request. The caller encodes an error in the service's format.
pub(crate) async fn handle(
    cx: &mut RequestContext,
    head: &Parts,
    body: &mut ClientBody,
) -> Result<Response, Error> {
    let gateway = Arc::clone(&cx.gateway);
    let relay = &gateway.relay;
    // A request without a signature has no service yet.
    if !is_own_service(&cx.record.service) {
        "sts".clone_into(&mut cx.record.service);
    }
    own_services::check(head, &cx.record.service)?;
    if gateway.nodes.in_turn().iter().all(|node| node.aws.is_none()) {
        let message = "The gateway's profile lists no node with an `aws` endpoint, so it cannot \
                       serve this service.";
        return Err(Error::new(ErrorKind::NotImplemented, message));
    }
    let body = body.read_all(RELAYED_BODY_BYTES_MAX).await?;
    cx.record.operation = own_services::operation(head, &body).unwrap_or_default();
    let request = to_request(cx, head, body)?;

    cx.record.outcome = Outcome::Failed;
    let _relay = gateway.limits.relays.charge(cx.slot.holder(), 1);
    let response = tokio::select! {
        response = relay.send(&gateway.nodes, &request) => response?,
        () = tokio::time::sleep(RESPONSE_TIMEOUT.get()) => return Err(unknown_outcome()),
    };
    cx.record.outcome = Outcome::Forwarded;
    let mut response = response.map(body::streamed);
    remove_hop_by_hop(response.headers_mut());
    // The node's ID is also in its audit record.
    if let Some(id) = response.headers().get("x-amzn-requestid").and_then(|id| id.to_str().ok()) {
        id.clone_into(&mut cx.record.request_id);
    }
    Ok(response)
}

fn remove_hop_by_hop(headers: &mut HeaderMap) {
    for name in HOP_BY_HOP {
        headers.remove(name);
    }
}

/// Returns the client's request with the gateway's signed header.
fn to_request(cx: &RequestContext, head: &Parts, body: Bytes) -> Result<Request<Bytes>, Error> {
    let mut headers = head.headers.clone();
    remove_hop_by_hop(&mut headers);
    // The client signed the gateway's host, which HTTP/2 puts in the URI.
    if let Some(authority) = head.uri.authority() {
        headers.insert(HOST, HeaderValue::try_from(authority.as_str()).map_err(malformed)?);
    }
    if !body.is_empty() || headers.contains_key(CONTENT_LENGTH) {
        headers.insert(CONTENT_LENGTH, body.len().into());
    }
    let joined = |name: &str| {
        let values = head.headers.get_all(name).iter().map(|value| value.to_str().ok());
        Some(values.collect::<Option<Vec<_>>>()?.join(","))
    };
    let signed = HttpRequest {
        method: head.method.as_str(),
        path: head.uri.path(),
        query: head.uri.query().unwrap_or_default(),
        header: &joined,
        body: &body,
    };
    let key = &cx.gateway.config.cluster.credentials;
    let secret = Secret::new(key.secret_access_key.clone());
    let key = (key.access_key_id.as_str(), &secret, key.session_token.as_deref());
    let client = (cx.peer.address, if cx.peer.is_secure() { "TLS" } else { "" });
    let header = RelayHeader::sign(client, &signed, key, now()).encode();
    headers.insert(RELAY_HEADER, HeaderValue::try_from(header).map_err(malformed)?);

    let mut request = Request::new(body);
    (*request.method_mut(), *request.uri_mut()) = (head.method.clone(), head.uri.clone());
    *request.headers_mut() = headers;
    Ok(request)
}
