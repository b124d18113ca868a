//! The codec of Envoy's external authorization service.

mod messages;

use std::{collections::BTreeMap, net::IpAddr};

use futures::future::BoxFuture;
use http::StatusCode;
use prost::Message as _;
use tidegate_api::{
    ApiError, ClusterContext, Context,
    consistency::ConsistencyMetadata,
    ops::proxies::envoy::{self, ClientRequest, Verdict},
    pipeline::Codec,
    request::Payload,
};
use tonic::Code;

use self::messages::{
    CheckRequest, CheckResponse, DeniedHttpResponse, HeaderValue, HeaderValueOption,
    OkHttpResponse, Status,
};
use super::framing::{self, ResponseBody};

/// The path of the service's only method.
pub(super) const PATH: &str = "/envoy.service.auth.v3.Authorization/Check";
/// The upstream can trust headers with this prefix, because a client's own are removed.
const RESERVED_PREFIX: &str = "x-tidegate-";
/// The message is decoded before anyone is authenticated. Envoy allows 60 KiB of headers.
const MESSAGE_BYTES_MAX: usize = 128 << 10;

/// The codec of a check.
pub(super) struct CheckCodec;

impl Codec for CheckCodec {
    /// `None` if the message is too large, which a client can cause.
    type Input = Option<ClientRequest>;
    type Output = ResponseBody;

    fn decode(&self, _: &Context, payload: Payload) -> Result<Self::Input, ApiError> {
        let message = framing::single_message(payload.bytes())?;
        if message.len() > MESSAGE_BYTES_MAX {
            return Ok(None);
        }
        decode_check_request(&message).map(Some)
    }

    fn dispatch<'a>(
        &'a self,
        cx: &'a ClusterContext,
        request: Self::Input,
    ) -> BoxFuture<'a, Result<ResponseBody, ApiError>> {
        Box::pin(async move {
            let response = match request {
                None => reject(StatusCode::PAYLOAD_TOO_LARGE, "the request is too large"),
                Some(request) => match envoy::check(cx, &request).await? {
                    Verdict::Allow { principal, metadata } => {
                        allow(&request, &principal, &metadata)
                    }
                    Verdict::Reject { status, message } => reject(status, &message),
                },
            };
            ResponseBody::unary(&response.encode_to_vec())
        })
    }
}

/// Decodes Envoy's `CheckRequest`. Public so that it can be fuzzed.
///
/// # Errors
/// The message is not valid protobuf, or its peer address is not an IP address.
pub fn decode_check_request(message: &[u8]) -> Result<ClientRequest, ApiError> {
    let request = CheckRequest::decode(message)
        .map_err(|error| ApiError::invalid(format!("invalid message: {error}")))?;
    to_client_request(request)
}

/// Parses the address of Envoy's peer. Ignoring an invalid one would lift a `Deny` on it.
fn parse_peer_address(text: &str) -> Result<Option<IpAddr>, ApiError> {
    if text.is_empty() {
        return Ok(None);
    }
    // A link-local IPv6 address ends with its zone, as in `fe80::1%2`.
    let address = text.split_once('%').map_or(text, |(address, _)| address);
    let invalid = |_| ApiError::invalid(format!("the peer `{text:.64}` is not an IP address"));
    address.parse().map(Some).map_err(invalid)
}

fn to_client_request(request: CheckRequest) -> Result<ClientRequest, ApiError> {
    let attributes = request.attributes.unwrap_or_default();
    let http = attributes.request.and_then(|request| request.http).unwrap_or_default();
    let socket = attributes.source.and_then(|peer| peer.address?.socket_address);
    // The scheme alone proves nothing: a client sets it with `:scheme` or `x-forwarded-proto`.
    let has_tls = attributes.destination.is_some_and(|envoy| !envoy.principal.is_empty());
    let mut headers = BTreeMap::<String, String>::new();
    for header in http.headers.iter().chain(http.header_map.iter().flat_map(|map| &map.headers)) {
        let name = String::from_utf8_lossy(&header.key).to_ascii_lowercase();
        let value = if header.value.is_empty() { &header.raw_value } else { &header.value };
        let value = String::from_utf8_lossy(value);
        headers
            .entry(name)
            .and_modify(|joined| joined.extend([",", &*value]))
            .or_insert_with(|| value.to_string());
    }
    Ok(ClientRequest {
        settings: attributes.context_extensions,
        target: String::from_utf8_lossy(&http.path).into_owned(),
        headers,
        address: parse_peer_address(&socket.unwrap_or_default().address)?,
        is_secure: has_tls && http.scheme == b"https",
    })
}

fn set_header((name, value): (&str, &str)) -> HeaderValueOption {
    let header = HeaderValue { key: name.into(), value: value.into(), raw_value: Vec::new() };
    HeaderValueOption { header, append: Some(false) }
}

fn allow(
    request: &ClientRequest,
    principal: &str,
    metadata: &ConsistencyMetadata,
) -> CheckResponse {
    let staleness = metadata.staleness.map(|bound| bound.as_millis().to_string());
    // All are always set, because Envoy can be configured not to report a client's headers.
    let headers = [
        ("x-tidegate-principal", principal),
        ("x-tidegate-staleness-ms", staleness.as_deref().unwrap_or("unknown")),
        ("x-tidegate-decision-id", metadata.decision_id.as_str()),
        ("x-tidegate-token", metadata.token.as_str()),
    ];
    // CGI and its descendants read `x_tidegate_principal` as the same header.
    let is_forged = |name: &&String| {
        name.replace(|c: char| !c.is_ascii_alphanumeric(), "-").starts_with(RESERVED_PREFIX)
            && headers.iter().all(|(own, _)| *own != name.as_str())
    };
    CheckResponse {
        status: Status { code: Code::Ok as i32 },
        denied_response: None,
        ok_response: Some(OkHttpResponse {
            headers_to_remove: request.headers.keys().filter(is_forged).cloned().collect(),
            headers: headers.map(set_header).into(),
        }),
    }
}

fn reject(status: StatusCode, message: &str) -> CheckResponse {
    let mut headers = vec![
        set_header(("content-type", "text/plain; charset=utf-8")),
        set_header(("x-content-type-options", "nosniff")),
    ];
    let code = if status == StatusCode::UNAUTHORIZED {
        headers.push(set_header(("www-authenticate", "Bearer")));
        Code::Unauthenticated
    } else {
        Code::PermissionDenied
    };
    CheckResponse {
        status: Status { code: code as i32 },
        denied_response: Some(DeniedHttpResponse {
            status: Status { code: status.as_u16().into() },
            headers,
            body: format!("{message}\n"),
        }),
        ok_response: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_address_is_never_ignored() {
        for (text, expected) in [
            ("10.0.0.1", Some("10.0.0.1".parse().ok())),
            ("fe80::1%2", Some("fe80::1".parse().ok())),
            ("", Some(None)),
            ("10.0.0.1:80", None),
        ] {
            assert_eq!(parse_peer_address(text).ok(), expected, "{text}");
        }
    }
}
