//! Identifies the client of an AWS request that a gateway relays.
//!
//! The gateway's address and transport must not replace the client's in condition keys, audit
//! records and limits. The gateway reports them in a [`RelayHeader`], which it signs with its own
//! key. A request with an invalid header is rejected, and is never served as the gateway's.

use bytes::Bytes;
use http::{Request, request::Parts};
use tidegate_authn::{HttpRequest, RELAY_HEADER, RELAY_PATH, RelayHeader};
use tidegate_service::{Reason, ServiceError, check, is_operator};

use crate::{
    authenticate::verify_signature,
    error::ApiError,
    operation::{Operation, Service},
    request::{Protocol, Relayed, RequestHead, Source, joined_header},
    state::Api,
};

const ACTION: &str = "tidegate:RelayRequest";

/// Verifies and removes the request's relay header, if it has one, and makes `source` describe the
/// client. The caller must check the body against the returned header.
///
/// # Errors
/// `NotReady`; an authentication error; `AccessDenied` unless the signer is in the operator account
/// and is allowed `tidegate:RelayRequest`.
pub async fn identify_client(
    api: &Api,
    parts: &mut Parts,
    source: &mut Source,
) -> Result<Option<RelayHeader>, ApiError> {
    if !parts.headers.contains_key(RELAY_HEADER) {
        return Ok(None);
    }
    let verified = Box::pin(verify(api, parts, source)).await;
    let header = verified.map_err(|error| {
        let code = error.aws().code;
        api.audit_log.count_failure(&source.address.to_string(), "", code);
        ApiError::new(code, format!("the {RELAY_HEADER} header was rejected: {error}"))
    })?;
    parts.headers.remove(RELAY_HEADER);
    parts.extensions.insert(Relayed);
    source.is_plaintext = header.tls.is_empty();
    (source.address, source.tls) = (header.address, header.tls.as_str().into());
    if let Some(slot) = &source.slot {
        slot.relay_for(header.address);
    }
    Ok(Some(header))
}

async fn verify(api: &Api, parts: &Parts, source: &Source) -> Result<RelayHeader, ApiError> {
    let cluster = &api.cluster;
    cluster.check_ready()?;
    let header = RelayHeader::parse(&joined_header(parts, RELAY_HEADER).unwrap_or_default())?;
    let signed = signed_request(&header, parts)?;
    let operation = Operation::unsupported(Service::Tidegate, None);
    let head = RequestHead::new(Protocol::Grpc, operation, signed, source.clone());
    let (gateway, _) =
        verify_signature(api, &head, &Bytes::new(), cluster.config.wait_max()).await?;
    if !is_operator(&cluster.views.load(), &gateway) {
        let message = format!("{ACTION} is restricted to the operator account");
        return Err(ServiceError::new(Reason::AccessDenied, message).into());
    }
    check(&gateway, ACTION, "*")?;
    api.charge_to(source, &gateway);
    Ok(header)
}

/// Returns the head of the gRPC request that the gateway must have signed for `parts`.
fn signed_request(header: &RelayHeader, parts: &Parts) -> Result<Parts, ApiError> {
    let relayed = HttpRequest {
        method: parts.method.as_str(),
        path: parts.uri.path(),
        query: parts.uri.query().unwrap_or_default(),
        header: &|name| joined_header(parts, name),
        body: &[],
    };
    let mut request = Request::post(RELAY_PATH);
    for (name, value) in header.grpc_headers(&relayed) {
        request = request.header(name, value.as_bytes());
    }
    Ok(request.body(()).map_err(ApiError::internal)?.into_parts().0)
}
