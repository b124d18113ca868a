//! The gateway's rules and error messages for the signature's parameters.

use std::collections::BTreeMap;

use http::HeaderMap;
use tidegate_authn::{
    RequestSignature,
    sigv4::{Malformed, PRESIGNED_MILLIS_MAX, Query},
};
use tidegate_base::UnixMillis;

use super::{DATE, SECURITY_TOKEN, incomplete, single};
use crate::{Error, signed_string::parse_decimal};

/// The query parameters of a presigned request.
const PRESIGNED: [&str; 7] = [
    "X-Amz-Algorithm",
    "X-Amz-Credential",
    "X-Amz-Date",
    "X-Amz-Expires",
    "X-Amz-Security-Token",
    "X-Amz-Signature",
    "X-Amz-SignedHeaders",
];
/// Maximum length of an access key ID, region or service.
const NAME_MAX: usize = 128;
pub(super) const VERSION_2: &str = "Signature Version 2 is accepted only in presigned S3 URLs and \
    forms, and only if the gateway runs with --allow-signature-v2; use AWS4-HMAC-SHA256 (in boto3, \
    set signature_version to s3v4)";

/// Returns true if `name` is a query parameter of a presigned request, in any case.
pub(super) fn is_presigned_param(name: &str) -> bool {
    PRESIGNED.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Returns `None` if the request is anonymous.
pub(super) fn parse(headers: &HeaderMap, query: &Query) -> Result<Option<RequestSignature>, Error> {
    let in_query = presigned_params(query)?;
    let token = single(headers, SECURITY_TOKEN)?;
    let parsed = match (single(headers, "authorization")?, in_query.is_empty()) {
        (Some(_), false) => {
            return Err(incomplete(
                "the signature must be in either the `authorization` header or the query, not both",
            ));
        }
        (Some(value), true) => RequestSignature::from_header(value, single(headers, DATE)?, token)
            .map_err(malformed)?,
        (None, false) => parse_presigned(&in_query, token)?,
        (None, true) if token.is_some() => {
            return Err(incomplete("the request has a session token but no signature"));
        }
        (None, true) => return Ok(None),
    };
    validate(parsed).map(Some)
}

/// Checks the names in a credential.
pub(super) fn validate(mut parsed: RequestSignature) -> Result<RequestSignature, Error> {
    // The region and the service become parts of ARNs, and all three are logged.
    let is_name = |name: &String, symbols: &[u8]| {
        (1..=NAME_MAX).contains(&name.len())
            && name.bytes().all(|b| b.is_ascii_alphanumeric() || symbols.contains(&b))
    };
    let is_scope = [&parsed.region, &parsed.service].iter().all(|name| is_name(name, b"-_."));
    if !is_scope || !is_name(&parsed.access_key_id, b"-_.+@") {
        return Err(malformed(Malformed::Credential));
    }
    // Some clients send an empty token with long-term credentials.
    parsed.session_token.take_if(|token| token.is_empty());
    Ok(parsed)
}

/// Parses the signature in a query. `token` is the session token in the headers.
fn parse_presigned(
    params: &BTreeMap<&str, String>,
    token: Option<&str>,
) -> Result<RequestSignature, Error> {
    let mut parsed = RequestSignature::from_query(params).map_err(malformed)?;
    if token.is_some_and(|token| parsed.session_token.replace(token.to_owned()).is_some()) {
        return Err(incomplete("the request has two session tokens"));
    }
    let missing = || malformed(Malformed::QueryMissing("X-Amz-Expires"));
    let seconds = parse_decimal(params.get("X-Amz-Expires").ok_or_else(missing)?)
        .filter(|seconds| *seconds <= PRESIGNED_MILLIS_MAX / 1000)
        .ok_or_else(|| incomplete("`X-Amz-Expires` must be at most 604800 seconds"))?;
    parsed.expires_at = Some(UnixMillis(parsed.signed_at.0 + seconds * 1000));
    Ok(parsed)
}

/// Returns the decoded signature parameters in the query.
fn presigned_params(query: &Query) -> Result<BTreeMap<&str, String>, Error> {
    if query.pairs().iter().any(|(name, _)| name == "AWSAccessKeyId") {
        return Err(incomplete(VERSION_2));
    }
    let params = query.select(is_presigned_param).map_err(malformed)?;
    match params.keys().find(|name| !PRESIGNED.contains(name)) {
        Some(name) => Err(invalid_param(name, "has the wrong case")),
        None => Ok(params),
    }
}

fn invalid_param(name: &str, problem: &str) -> Error {
    incomplete(format!("the query parameter `{name}` {problem}"))
}

pub(super) fn malformed(error: Malformed<'_>) -> Error {
    incomplete(match error {
        Malformed::Algorithm("AWS") => VERSION_2,
        Malformed::Algorithm("AWS4-ECDSA-P256-SHA256") => {
            "Signature Version 4A is not supported; use AWS4-HMAC-SHA256"
        }
        Malformed::Algorithm(_) => "the signing algorithm must be AWS4-HMAC-SHA256",
        Malformed::Unknown | Malformed::Duplicate | Malformed::Missing(_) => {
            "`authorization` must have `Credential`, `SignedHeaders` and `Signature` once each"
        }
        Malformed::MissingTime => "the `x-amz-date` header is missing",
        Malformed::QueryMissing(name) => return invalid_param(name, "is missing"),
        Malformed::QueryDuplicate(name) => return invalid_param(name, "is repeated"),
        Malformed::QueryEncoding(name) => return invalid_param(name, "is not UTF-8"),
        Malformed::Credential => "the credential must be KEY/DATE/REGION/SERVICE/aws4_request",
        Malformed::Time => "`X-Amz-Date` must have the form 20261123T210000Z",
        Malformed::Date => "the credential's date must match `X-Amz-Date`",
        Malformed::Signature => "the signature must be 64 lowercase hexadecimal digits",
    })
}
