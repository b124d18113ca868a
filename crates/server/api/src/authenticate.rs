//! Authenticates requests by Signature Version 4, console session or bearer token.

mod bearer;
mod stuck;

use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use tidegate_authn::{
    AuthnError, HttpRequest, RequestSignature, Secret, SignatureDetails, SigningKey,
    UNSIGNED_PAYLOAD, payload_hash,
};
use tidegate_aws_protocol::GLOBAL_REGION;
use tidegate_cluster::{Cluster, ClusterHandle};
use tidegate_replica::RegionName;
use tidegate_service::{AuthenticationError, Caller, Reason, ServiceError, View, authenticate};

pub use self::bearer::{bearer_token, verify_bearer};
use crate::{
    dummy_keys,
    error::ApiError,
    forward::{self, signing_keys},
    limits::{BODY_TIMEOUT, UNSIGNED_BODY_TIMEOUT},
    operation::{Flag, Kind, Service},
    request::{Payload, Protocol, Relayed, RequestHead, header, joined_header},
    state::Api,
};

/// The header that names the operation in AWS's JSON protocol.
pub const TARGET_HEADER: &str = "x-amz-target";
/// AWS SDKs identify an API call with this header, and keep its value when they retry.
const INVOCATION_ID_HEADER: &str = "amz-sdk-invocation-id";
/// gRPC's message prefix: one byte of flags and four of length.
const GRPC_PREFIX_BYTES: usize = 5;

/// The regions that a relayed or `CloudTrail` request may be signed for, besides the cluster's own.
/// A client signs for one region at the gateway's address, whichever node serves it. The list is
/// fixed because nodes cache a signing key for each region.
const AWS_REGIONS: &str = "af-south-1 ap-east-1 ap-east-2 ap-northeast-1 \
    ap-northeast-2 ap-northeast-3 ap-south-1 ap-south-2 ap-southeast-1 ap-southeast-2 \
    ap-southeast-3 ap-southeast-4 ap-southeast-5 ap-southeast-6 ap-southeast-7 ca-central-1 \
    ca-west-1 eu-central-1 eu-central-2 eu-north-1 eu-south-1 eu-south-2 eu-west-1 eu-west-2 \
    eu-west-3 il-central-1 me-central-1 me-south-1 mx-central-1 sa-east-1 us-east-1 us-east-2 \
    us-west-1 us-west-2";

/// A verified caller.
#[derive(Debug)]
pub(crate) struct Authenticated {
    /// Boxed, because it is large and passes through several futures.
    pub(crate) caller: Box<Caller>,
    /// `None` for a console session or a bearer token.
    pub(crate) signature: Option<RequestSignature>,
}

/// Verifies a request's credentials. Returns `None` for an unsigned operation.
///
/// An AWS signature covers `body`. A gRPC signature covers only the body's hash, which
/// [`read_grpc_body`] checks afterwards.
pub(crate) async fn verify_head(
    api: &Api,
    head: &RequestHead,
    body: &Bytes,
    timeout: Duration,
) -> Result<Option<Authenticated>, ApiError> {
    if head.operation.has(Flag::Unsigned) {
        return Ok(None);
    }
    let keys = || condition_keys(api, head, head.endpoint_region(api.cluster.region.as_str()));
    if let Some(session) = head.session.as_deref() {
        let caller = Box::new(session.with_context(keys()));
        return Ok(Some(Authenticated { caller, signature: None }));
    }
    if let Some(token) = bearer::accepted_token(head)? {
        let caller = Box::new(verify_bearer(api, &token, tidegate_authzen::AUDIENCE, keys())?);
        return Ok(Some(Authenticated { caller, signature: None }));
    }
    let (caller, signature) =
        verify_signature(api, head, body, timeout).await.map_err(|error| {
            let is_mismatch = error.service().reason == Reason::SignatureDoesNotMatch;
            error.with_signature_details(is_mismatch.then(|| details(api, head, body)).flatten())
        })?;
    Ok(Some(Authenticated { caller, signature: Some(signature) }))
}

/// Returns what the signature of a request should have covered.
fn details(api: &Api, head: &RequestHead, body: &[u8]) -> Option<SignatureDetails> {
    if head.protocol == Protocol::Grpc {
        let header = |name: &str| header(&head.parts, name);
        return RequestSignature::parse(&header).ok()?.grpc_details(head.parts.uri.path(), &header);
    }
    let signature = read_aws_signature(&head.parts, body).ok()?;
    // A wrong scope has the same error code.
    check_scope(&api.cluster, head, &signature).ok()?;
    let header = |name: &str| joined_header(&head.parts, name);
    signature.details(signature.canonicalize(&as_signed(&head.parts, body, &header)).ok()?)
}

/// Verifies a request's signature, and returns it with the caller.
///
/// # Errors
/// AWS's authentication errors; `NotReady` if this node lacks the secret and reaches no voter.
pub async fn verify_signature(
    api: &Api,
    head: &RequestHead,
    body: &Bytes,
    timeout: Duration,
) -> Result<(Box<Caller>, RequestSignature), ApiError> {
    let (cluster, parts) = (&api.cluster, &head.parts);
    let grpc_header = |name: &str| header(parts, name);
    let aws_header = |name: &str| joined_header(parts, name);
    let signature = match head.protocol {
        Protocol::Aws => {
            let signature = read_aws_signature(parts, body)?;
            check_scope(cluster, head, &signature)?;
            signature
        }
        Protocol::Grpc => {
            let signature = RequestSignature::parse(&grpc_header)?;
            if signature.is_status_only() && !head.operation.has(Flag::Status) {
                let message = "this method must be signed for the service `tidegate`";
                return Err(AuthnError::IncompleteSignature(message).into());
            }
            signature
        }
        Protocol::Browser => return Err(AuthnError::MissingAuthenticationToken.into()),
    };
    stuck::check_key(cluster, &head.operation, &signature.access_key_id)?;
    let is_aws = head.protocol == Protocol::Aws;
    let region =
        if is_aws { &signature.region } else { head.endpoint_region(cluster.region.as_str()) };
    let now = cluster.platform.wall();
    let verify = |key: &SigningKey| {
        let now = cluster.platform.real_wall();
        if is_aws {
            signature.verify_http(key, &as_signed(parts, body, &aws_header), now)
        } else {
            signature.verify(key, parts.uri.path(), &grpc_header, now)
        }
    };
    let real = dummy_keys::exchange(&api.dummy_keys, cluster, &signature, verify)?;
    let presented = real.as_deref().unwrap_or(&signature);
    let verify = |key: &SigningKey| if real.is_some() { Ok(()) } else { verify(key) };
    let attempt = || {
        let (view, context) = (head.load_view(cluster), condition_keys(api, head, region));
        let cluster_key = cluster.cluster_key();
        authenticate(&view, cluster_key, &api.credentials, presented, now, context, verify)
            .map(Box::new)
    };
    let caller = match attempt() {
        // A read replica holds no secrets. Sessions need none.
        Err(AuthenticationError::Credentials(error))
            if error.reason == Reason::NotReady && signature.session_token.is_none() =>
        {
            // Any key reveals the faults that do not depend on the secret, such as clock skew,
            // which SDKs correct when they see it. These need no voter.
            match verify(&SigningKey::derive(&Secret::new(String::new()), &signature)) {
                Ok(()) | Err(AuthnError::SignatureDoesNotMatch) => {}
                Err(error) => return Err(error.into()),
            }
            let request = forward::encode_request(head, body.clone(), None);
            Box::pin(signing_keys::fetch(api, &signature, request, timeout)).await?;
            attempt()?
        }
        result => result?,
    };
    Ok((caller, signature))
}

/// Parses the signature of an AWS request without verifying it.
pub fn read_aws_signature(parts: &Parts, body: &[u8]) -> Result<RequestSignature, AuthnError> {
    RequestSignature::parse_http(&as_signed(parts, body, &|name| joined_header(parts, name)))
}

fn as_signed<'a>(
    parts: &'a Parts,
    body: &'a [u8],
    header: &'a dyn Fn(&str) -> Option<String>,
) -> HttpRequest<'a> {
    let (path, query) = (parts.uri.path(), parts.uri.query().unwrap_or_default());
    HttpRequest { method: parts.method.as_str(), path, query, header, body }
}

/// IAM and Organizations are global services: their `aws:RequestedRegion` is [`GLOBAL_REGION`].
fn condition_keys(api: &Api, head: &RequestHead, region: &str) -> tidegate_policy::Context {
    let is_global = head.operation.namespace == Service::Iam.name()
        || head.operation.service == Service::Organizations;
    let region = if is_global { GLOBAL_REGION } else { region };
    api.global_keys.for_request(&api.cluster, &head.parts, &head.source, region)
}

/// Checks the service and region that an AWS request is signed for.
fn check_scope(
    cluster: &ClusterHandle,
    head: &RequestHead,
    signature: &RequestSignature,
) -> Result<(), AuthnError> {
    let service = head.operation.service;
    let is_relayed = head.parts.extensions.get::<Relayed>().is_some();
    let has_target = matches!(service, Service::CloudTrail | Service::Organizations);
    if has_target && !signature.signs_header(TARGET_HEADER) {
        return Err(AuthnError::IncompleteSignature("'X-Amz-Target' must be a 'SignedHeader'"));
    }
    let view = cluster.views.load();
    // An application under test keeps the region that it is deployed in, and a CloudTrail client
    // selects events and log files by its region.
    let serves_all = Cluster::is_development(&view) || is_relayed || service == Service::CloudTrail;
    if serves_all && is_known_region(&view, &signature.region) {
        return signature.check_scope(service.name(), &[signature.region.as_str()]);
    }
    let region = head.endpoint_region(cluster.region.as_str());
    signature.check_scope(service.name(), &[region, GLOBAL_REGION])
}

/// Returns true if `LookupEvents` can be called for `region`.
pub(crate) fn is_known_region(view: &View, region: &str) -> bool {
    AWS_REGIONS.split(' ').any(|known| known == region)
        || view.directory.nodes().any(|node| node.region == region)
        || (Cluster::is_development(view) && RegionName::new(region).is_ok())
}

/// Buffers the body of a gRPC request and checks it against the signed hash. Only a stream
/// without such a hash is left as it is.
pub(crate) async fn read_grpc_body(
    api: &Api,
    head: &RequestHead,
    signature: Option<&RequestSignature>,
    payload: &mut Payload,
) -> Result<(), ApiError> {
    let signed_hash = signature.filter(|signature| signature.signs_payload());
    if signature.is_some() && signed_hash.is_none() {
        check_unsigned_payload(head)?;
    }
    if signed_hash.is_none() && head.operation.has(Flag::StreamingInput) {
        return Ok(());
    }
    let body = match core::mem::replace(payload, Payload::Buffered(Bytes::new())) {
        Payload::Buffered(body) => body,
        Payload::Streaming(body) => {
            let mut bytes_max = api.cluster.config.limits.message_bytes_max;
            if head.operation.has(Flag::ChangeSet) {
                bytes_max = bytes_max.max(tidegate_model::CHANGE_SET_BYTES_MAX);
            }
            bytes_max += GRPC_PREFIX_BYTES;
            let timeout =
                if signature.is_some() { BODY_TIMEOUT.get() } else { UNSIGNED_BODY_TIMEOUT.get() };
            crate::limits::read_body(body, &head.source, bytes_max, timeout).await?
        }
    };
    let message = body.get(GRPC_PREFIX_BYTES..).unwrap_or_default();
    if signed_hash.is_some_and(|signature| signature.content_sha256 != payload_hash(message)) {
        let message = "the message does not match the signed payload hash";
        return Err(ServiceError::new(Reason::SignatureDoesNotMatch, message).into());
    }
    *payload = Payload::Buffered(body);
    Ok(())
}

/// Only TLS protects an unsigned payload, and it does not protect it from a forwarding node.
/// Every listener uses TLS, except in the simulator.
fn check_unsigned_payload(head: &RequestHead) -> Result<(), ServiceError> {
    let message = if head.is_forwarded() {
        format!("a forwarded request may not use {UNSIGNED_PAYLOAD}")
    } else if head.operation.has(Flag::UnsignedPayload) && !head.source.is_plaintext {
        return Ok(());
    } else {
        format!(
            "only authorization requests and followers may use {UNSIGNED_PAYLOAD}, and only over \
             TLS; sign the payload of this request"
        )
    };
    Err(ServiceError::new(Reason::IncompleteSignature, message))
}

/// Returns a value that is the same for every delivery of one request and differs between
/// requests, or `None` if there is none. Idempotency keys are derived from it.
pub(crate) fn retry_key(
    head: &RequestHead,
    caller: &Caller,
    signature: Option<&RequestSignature>,
    body: &[u8],
) -> Option<String> {
    let invocation = header(&head.parts, INVOCATION_ID_HEADER).filter(|id| !id.is_empty());
    let identity = match (head.operation.kind, invocation) {
        // An SDK signs each retry again, possibly with refreshed credentials.
        (Kind::Write, Some(invocation)) => {
            let (user_id, body) = (&caller.resolved.principal.user_id, payload_hash(body));
            let target = head.parts.uri.path_and_query().map_or("", |target| target.as_str());
            let (source, operation) = (&caller.reference.source_identity, head.operation.name);
            format!("{user_id}\0{source}\0{invocation}\0{operation}\0{target}\0{body}")
        }
        // A forwarding node resends the same signature, possibly to another voter.
        (Kind::Write | Kind::Session, _) if head.is_forwarded() => {
            format!("{}\0{}", signature?.signature_id(), invocation.unwrap_or_default())
        }
        _ => return None,
    };
    Some(payload_hash(identity.as_bytes()))
}
