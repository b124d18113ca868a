//! The peer protocol's representation of forwarded HTTP requests and responses.

use std::{
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};

use bytes::Bytes;
use futures::stream;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, request::Parts};
use http_body::Frame;
use http_body_util::{BodyExt as _, Full, StreamBody};
use tidegate_proto::peer::v1::{Endpoint, ForwardCallResponse, ForwardedCall, Header, IngressInfo};
use tonic::{Status, body::Body};

use super::{Redirect, VOTER_FAILURE_HEADER};
use crate::request::{Forwarded, Protocol, Relayed, RequestHead, Source};

/// Between nodes, the [`Relayed`] extension. A client's own header is dropped.
const RELAYED_HEADER: HeaderName = HeaderName::from_static("x-tidegate-relayed");
/// Between nodes, [`Source::is_plaintext`]. A client's own header is dropped.
const PLAINTEXT_HEADER: HeaderName = HeaderName::from_static("x-tidegate-plaintext");

fn encode_headers(headers: &HeaderMap) -> Vec<Header> {
    let encode = |(name, value): (&HeaderName, &HeaderValue)| Header {
        name: name.as_str().to_owned(),
        value: Bytes::copy_from_slice(value.as_bytes()),
    };
    headers.iter().map(encode).collect()
}

fn decode_headers(headers: Vec<Header>) -> Option<HeaderMap> {
    let mut map = HeaderMap::try_with_capacity(headers.len()).ok()?;
    for Header { name, value } in headers {
        let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
        map.try_append(name, HeaderValue::from_maybe_shared(value).ok()?).ok()?;
    }
    Some(map)
}

/// Encodes a request exactly as the client sent it.
pub fn encode_request(
    head: &RequestHead,
    body: Bytes,
    arrival: Option<IngressInfo>,
) -> ForwardedCall {
    let protocol = match head.protocol {
        Protocol::Aws => Endpoint::Aws,
        Protocol::Grpc => Endpoint::Grpc,
        Protocol::Browser => Endpoint::SignIn,
    };
    let mut headers = head.parts.headers.clone();
    let is_relayed = head.parts.extensions.get::<Relayed>().is_some();
    for (name, is_set) in
        [(RELAYED_HEADER, is_relayed), (PLAINTEXT_HEADER, head.source.is_plaintext)]
    {
        headers.remove(&name);
        if is_set {
            headers.insert(name, HeaderValue::from_static("true"));
        }
    }
    ForwardedCall {
        endpoint: protocol.into(),
        method: head.parts.method.as_str().to_owned(),
        uri: head.parts.uri.to_string(),
        headers: encode_headers(&headers),
        body,
        source: head.source.address.to_string(),
        ingress: arrival,
        timeout_ms: 0,
        proposal_timeout_ms: 0,
    }
}

/// A request that another node forwarded to this one.
#[derive(Debug)]
pub struct ForwardedRequest {
    /// The front end that it is for.
    pub protocol: Protocol,
    /// The HTTP method, URI and headers.
    pub parts: Parts,
    /// The body.
    pub body: Bytes,
    /// The client, as the forwarding node reports it.
    pub source: Source,
}

/// Reverses [`encode_request`]. `region` is that of the forwarding node. Returns `None` if the
/// request is malformed.
pub fn decode_request(request: ForwardedCall, region: String) -> Option<ForwardedRequest> {
    let protocol = match request.endpoint() {
        Endpoint::Aws => Protocol::Aws,
        Endpoint::Grpc => Protocol::Grpc,
        Endpoint::SignIn => Protocol::Browser,
        Endpoint::Unspecified => return None,
    };
    let builder = Request::builder().method(request.method.as_bytes()).uri(request.uri.as_bytes());
    let (mut parts, ()) = builder.body(()).ok()?.into_parts();
    parts.headers = decode_headers(request.headers)?;
    if parts.headers.remove(RELAYED_HEADER).is_some() {
        parts.extensions.insert(Relayed);
    }
    // A peer must not be able to end a sign-in before its failure is counted.
    let limit = |millis: u64| {
        (millis > 0 && protocol != Protocol::Browser).then(|| Duration::from_millis(millis))
    };
    let forwarded = Forwarded {
        region,
        arrival: request.ingress,
        timeout: limit(request.timeout_ms),
        proposal_timeout: limit(request.proposal_timeout_ms),
    };
    let source = Source {
        address: request.source.parse().unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
        tls: "".into(),
        is_plaintext: parts.headers.remove(PLAINTEXT_HEADER).is_some(),
        slot: None,
        permits: None,
        forwarded: Some(forwarded),
    };
    Some(ForwardedRequest { protocol, parts, body: request.body, source })
}

/// Encodes this node's response to a forwarded request.
///
/// # Errors
/// The body's error.
pub async fn encode_response<B: http_body::Body>(
    response: Response<B>,
) -> Result<ForwardCallResponse, B::Error> {
    let (parts, body) = response.into_parts();
    let collected = body.collect().await?;
    Ok(ForwardCallResponse {
        status: u32::from(parts.status.as_u16()),
        headers: encode_headers(&parts.headers),
        trailers: collected.trailers().map_or_default(encode_headers),
        body: collected.to_bytes(),
        group: parts.extensions.get().map(|Redirect(group)| group.0),
    })
}

/// A voter's response to a request that this node forwarded.
#[derive(Debug)]
pub struct ForwardedResponse {
    /// The HTTP status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
    /// The trailers, which only gRPC has.
    pub trailers: HeaderMap,
}

impl ForwardedResponse {
    /// Reverses [`encode_response`]. Returns `None` if the response is malformed.
    pub fn decode(response: ForwardCallResponse) -> Option<Self> {
        let mut headers = decode_headers(response.headers)?;
        headers.remove(VOTER_FAILURE_HEADER);
        Some(Self {
            status: StatusCode::from_u16(u16::try_from(response.status).ok()?).ok()?,
            headers,
            body: response.body,
            trailers: decode_headers(response.trailers)?,
        })
    }

    /// Converts it to a plain HTTP response.
    pub fn into_http(self) -> Response<Full<Bytes>> {
        let mut response = Response::new(Full::new(self.body));
        (*response.status_mut(), *response.headers_mut()) = (self.status, self.headers);
        response
    }

    /// Converts it to a gRPC response.
    pub fn into_grpc(self) -> Response<Body> {
        let data = (!self.body.is_empty()).then(|| Frame::data(self.body));
        let trailers = (!self.trailers.is_empty()).then(|| Frame::trailers(self.trailers));
        // An error is a trailers-only response, which must not be followed by any frame.
        let body = if data.is_none() && trailers.is_none() {
            Body::empty()
        } else {
            let frames = data.into_iter().chain(trailers).map(Ok::<_, Status>);
            Body::new(StreamBody::new(stream::iter(frames)))
        };
        let mut response = Response::new(body);
        (*response.status_mut(), *response.headers_mut()) = (self.status, self.headers);
        response
    }
}
