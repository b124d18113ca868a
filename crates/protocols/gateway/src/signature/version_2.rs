//! Presigned S3 URLs with Signature Version 2.
//!
//! The signature covers the method, the bucket, the key, `Content-MD5`, `Content-Type`, every
//! `x-amz-*` header and a fixed list of query parameters. It covers no signing time and no region.
//! See <https://docs.aws.amazon.com/AmazonS3/latest/API/RESTAuthentication.html>.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{HeaderName, HeaderValue, request::Parts};
use tidegate_authn::{
    RequestSignature, UNSIGNED_PAYLOAD,
    sigv4::{PRESIGNED_MILLIS_MAX, Query, SignatureKind},
};
use tidegate_base::UnixMillis;

use super::{
    Authentication, CONTENT_SHA256, DATE, HOST, Parsed, S3, SECURITY_TOKEN, Signature,
    check_escapes, check_size, check_time, host, incomplete, invalid, normalize,
    params::{self, is_presigned_param, malformed},
    query, single,
};
use crate::{Error, ErrorKind, SignedString, signed_string::parse_decimal};

const ACCESS_KEY: &str = "AWSAccessKeyId";
/// The headers that have their own line in the string to sign. Presigners copy them to the query.
const CONTENT_HEADERS: [&str; 2] = ["content-md5", "content-type"];
/// The query parameters that are signed, as in botocore.
const SIGNED_PARAMS: &str = "accelerate acl analytics cors defaultObjectAcl delete inventory \
    lifecycle location logging metrics notification object-lock partNumber policy replication \
    requestPayment response-cache-control response-content-disposition response-content-encoding \
    response-content-language response-content-type response-expires restore select select-type \
    storageClass tagging torrent uploadId uploads versionId versioning versions website";

fn is_signed(name: &str) -> bool {
    SIGNED_PARAMS.split(' ').any(|signed| signed == name)
}

/// Returns true if a request has the form of a presigned URL with Signature Version 2.
pub fn is_version_2(head: &Parts) -> bool {
    let mut pairs = head.uri.query().unwrap_or_default().split('&');
    pairs.any(|pair| pair.split('=').next() == Some(ACCESS_KEY))
}

/// Like [`parse`](super::parse), for a request that [`is_version_2`]. `path` includes the bucket,
/// and `has_effect` tells whether a query parameter must be signed.
pub(crate) fn parse_url(
    raw: &Parts,
    path: String,
    has_effect: fn(&str) -> bool,
    region: &str,
    now: UnixMillis,
) -> Result<Parsed, Error> {
    check_size(raw)?;
    check_escapes(raw.uri.path())?;
    let query = query(raw)?;
    let params = query.select(|_| true).map_err(malformed)?;
    let required = |name: &str| {
        let missing = || incomplete(format!("the query parameter `{name}` is missing"));
        params.get(name).ok_or_else(missing)
    };
    let (id, expires) = (required(ACCESS_KEY)?, required("Expires")?);
    let expires_at = parse_decimal(expires).and_then(|seconds| seconds.checked_mul(1000));
    let expires_at = expires_at.ok_or_else(|| incomplete("`Expires` must be a Unix time"))?;
    let token = session_token(raw, &params)?;
    let head = normalized(raw, &query, &params)?;

    let mut lines = vec![head.method.to_string()];
    for name in CONTENT_HEADERS {
        lines.push(single(&head.headers, name)?.unwrap_or_default().to_owned());
    }
    lines.push(expires.clone());
    lines.extend(canonical_headers(&head, token)?);
    lines.push(canonical_resource(path, &params, has_effect)?);
    let string_to_sign = lines.join("\n");
    let (kind, expires_at) = (SignatureKind::UrlV2, UnixMillis(expires_at));
    if kind.signed_expiration(&string_to_sign) != Some(expires_at) {
        return Err(invalid("the request cannot be signed with Signature Version 2"));
    }
    let mut credential = credential(kind, (id, token), region, expires_at, now)?;
    let hash = single(&head.headers, CONTENT_SHA256)?;
    hash.unwrap_or(UNSIGNED_PAYLOAD).clone_into(&mut credential.content_sha256);
    let signed = SignedString { string_to_sign, signature: decode(required("Signature")?)? };
    Ok(Parsed {
        authentication: Authentication::S3(Signature { credential, signed, canonical: None }),
        head,
    })
}

/// Returns the credential of a URL or form, and checks its expiration time.
pub(super) fn credential(
    kind: SignatureKind,
    (access_key_id, token): (&str, Option<&str>),
    region: &str,
    expires_at: UnixMillis,
    now: UnixMillis,
) -> Result<RequestSignature, Error> {
    if expires_at.0 > now.0 + PRESIGNED_MILLIS_MAX {
        return Err(incomplete("Signature Version 2 must expire within 604800 seconds"));
    }
    let (token, scope) = (token.map(str::to_owned), (region.to_owned(), S3.to_owned()));
    let mut credential = RequestSignature::for_scope(kind, access_key_id.into(), token, scope, now);
    credential.expires_at = Some(expires_at);
    check_time(&credential, now)?;
    params::validate(credential)
        .map_err(|_| Error::new(ErrorKind::InvalidAccessKey, "the access key ID is malformed"))
}

/// Decodes a signature. Some clients do not escape `+`, which then arrives as a space.
pub(super) fn decode(signature: &str) -> Result<Vec<u8>, Error> {
    let bytes = STANDARD.decode(signature.replace(' ', "+")).ok();
    bytes.filter(|bytes| bytes.len() == 20).ok_or_else(|| {
        Error::new(ErrorKind::SignatureDoesNotMatch, "the signature must be 20 bytes in Base64")
    })
}

/// Returns the session token, and rejects every other part of a Version 4 signature.
fn session_token<'a>(
    raw: &'a Parts,
    params: &'a BTreeMap<&str, String>,
) -> Result<Option<&'a str>, Error> {
    let mixed = || incomplete("the request has more than one signature or session token");
    if raw.headers.contains_key("authorization") || raw.headers.contains_key(DATE) {
        return Err(mixed());
    }
    let mut token = single(&raw.headers, SECURITY_TOKEN)?;
    for (name, value) in params.iter().filter(|(name, _)| is_presigned_param(name)) {
        if !name.eq_ignore_ascii_case(SECURITY_TOKEN) || token.replace(value).is_some() {
            return Err(mixed());
        }
    }
    if token.is_some_and(|token| token.contains(char::is_control)) {
        return Err(incomplete("the session token is malformed"));
    }
    Ok(token)
}

/// Returns the [normalized head](super#the-normalized-head).
fn normalized(raw: &Parts, query: &Query, params: &BTreeMap<&str, String>) -> Result<Parts, Error> {
    let mut head = raw.clone();
    head.headers.insert(HOST, host(raw)?);
    let names = raw.headers.keys().map(HeaderName::as_str);
    let names: Vec<_> = names.filter(|name| name.starts_with("x-amz-")).collect();
    normalize::join_repeated(&mut head.headers, &names)?;
    let content_header =
        |name: &str| CONTENT_HEADERS.into_iter().find(|known| known.eq_ignore_ascii_case(name));
    for (name, value) in params {
        if let Some(name) = content_header(name) {
            let value = HeaderValue::from_bytes(value.trim_ascii().as_bytes());
            let value = value.map_err(|_| invalid(format!("`{name}` is not valid as a header")))?;
            head.headers.entry(name).or_insert(value);
        }
    }
    let is_kept = |name: &str| {
        ![ACCESS_KEY, "Expires", "Signature"].contains(&name) && content_header(name).is_none()
    };
    let kept = query.pairs().iter().filter(|(name, _)| is_kept(name));
    let kept: Vec<_> = kept.map(|(name, value)| format!("{name}={value}")).collect();
    normalize::apply(&mut head, raw.uri.path(), &Query::parse(&kept.join("&")))?;
    Ok(head)
}

/// Returns a line for each `x-amz-*` header, sorted by name.
fn canonical_headers(head: &Parts, token: Option<&str>) -> Result<Vec<String>, Error> {
    let mut headers: BTreeMap<_, _> = token.map(|t| (SECURITY_TOKEN, t)).into_iter().collect();
    for (name, value) in head.headers.iter().filter(|(n, _)| n.as_str().starts_with("x-amz-")) {
        let value = str::from_utf8(value.as_bytes());
        let value = value.map_err(|_| invalid(format!("`{:.64}` is not UTF-8", name.as_str())))?;
        headers.insert(name.as_str(), value.trim_ascii());
    }
    Ok(headers.into_iter().map(|(name, value)| format!("{name}:{value}")).collect())
}

/// Appends the signed parameters to the path in `resource`.
fn canonical_resource(
    mut resource: String,
    params: &BTreeMap<&str, String>,
    has_effect: fn(&str) -> bool,
) -> Result<String, Error> {
    let mut separator = '?';
    for (&name, value) in params {
        if !is_signed(name) {
            if has_effect(name) {
                let message = format!(
                    "Signature Version 2 does not cover the parameter `{name}`; use \
                     AWS4-HMAC-SHA256"
                );
                return Err(Error::new(ErrorKind::AccessDenied, message));
            }
            continue;
        }
        // Values are signed without escaping, so one could swallow the next parameter.
        let mut tails = value.split('&').skip(1).filter_map(|tail| tail.split('=').next());
        if tails.any(is_signed) || value.contains(char::is_control) {
            return Err(invalid(format!("`{name}` is ambiguous in Signature Version 2")));
        }
        resource.push(std::mem::replace(&mut separator, '&'));
        resource.push_str(name);
        if !value.is_empty() {
            resource.extend(["=", value]);
        }
    }
    Ok(resource)
}
