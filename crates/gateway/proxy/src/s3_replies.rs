//! The errors and the region that both object and bucket operations report.

use tidegate_gateway_protocol::{Error, ErrorKind, Permission, s3::Profile, signature::Signature};

use crate::{authorize::Decisions, state::Gateway};

/// Returns the region that all buckets appear to be in.
pub(crate) fn region<'a>(gateway: &'a Gateway, signature: Option<&'a Signature>) -> &'a str {
    let signed = signature.map(|signature| &signature.credential.region);
    gateway.config.s3_region.as_ref().or(signed).unwrap_or(&gateway.upstream.region)
}

/// Returns the value of `aws:RequestedRegion` for S3, unless the signature determines it. A real
/// store is in one place whatever a client signs, and only moto has every region.
pub(crate) fn requested_region(gateway: &Gateway) -> Option<&str> {
    match gateway.upstream.profile {
        Profile::Moto => gateway.config.s3_region.as_deref(),
        _ => Some(region(gateway, None)),
    }
}

/// Returns the region of requests with Signature Version 2, or `None` if they are not accepted.
pub(crate) fn version_2_region(gateway: &Gateway) -> Option<&str> {
    gateway.config.allow_signature_v2.then(|| region(gateway, None))
}

/// Returns S3's error for a permission that is not permitted.
pub(crate) fn denial(decisions: &Decisions, permission: &Permission) -> Error {
    if decisions.is_missing(permission) {
        return no_such_bucket();
    }
    let message = decisions.message(permission);
    if decisions.signer.is_none() || message.is_empty() {
        return access_denied();
    }
    // Unlike other services, S3 quotes the resource.
    let resource = &permission.resource;
    let (plain, quoted) = (format!("resource: {resource}"), format!("resource: \"{resource}\""));
    Error::new(ErrorKind::AccessDenied, message.replacen(&plain, &quoted, 1))
}

pub(crate) fn access_denied() -> Error {
    Error::new(ErrorKind::AccessDenied, "Access Denied")
}

pub(crate) fn no_such_bucket() -> Error {
    Error::new(ErrorKind::Service(404, "NoSuchBucket"), "The specified bucket does not exist")
}
