//! Signature Version 4 for a proxy that does not have the client's secret.
//!
//! [`parse`] reduces a request to a [`Signature`], which a node can verify without seeing the
//! request. [`UpstreamKey`] signs the rebuilt request. The algorithm is in
//! [`tidegate_authn::sigv4`]; this module adds the rules of S3 and rejects ambiguous requests.
//!
//! # The normalized head
//!
//! Requests that differ on the wire can share a signature, and presigners move `x-amz-*` headers
//! into the query. So that later stages authorize what was signed, [`parse`] returns a normalized
//! copy of the head, which they must read instead of the original:
//!
//! - The signature, its parameters and the session token are removed.
//! - Other `x-amz-*` query parameters are headers again.
//! - The query is canonically encoded, so a space is `%20` and never `+`.
//! - A repeated signed header is one comma-separated value.
//! - `host` is set, also for HTTP/2.
//! - For services other than S3, the path has no `.`, `..` or empty segments.

mod form;
mod normalize;
mod params;
mod upstream;
mod version_2;

use http::{HeaderMap, HeaderValue, header::HOST, request::Parts};
use tidegate_authn::{
    RequestSignature, UNSIGNED_PAYLOAD, payload_hash,
    sigv4::{CanonicalRequest, NotCurrent, Query, SKEW_MAX_MILLIS, remove_dots},
};
use tidegate_base::{UnixMillis, has_valid_escapes};

use crate::{
    Error, ErrorKind, SignedString,
    syntax::{CONTENT_SHA256, invalid, single},
};

pub(crate) use form::parse_form;
pub use upstream::{Destination, UpstreamKey};
pub use version_2::is_version_2;
pub(crate) use version_2::parse_url;

const S3: &str = "s3";
const DATE: &str = "x-amz-date";
const SECURITY_TOKEN: &str = "x-amz-security-token";
/// Maximum number of headers, and of query parameters.
const FIELDS_MAX: usize = 256;
/// Maximum total size of the headers. [`http::Uri`] has the same limit.
const HEADER_BYTES_MAX: usize = 64 * 1024;

/// The result of [`parse`].
#[derive(Debug)]
pub struct Parsed {
    /// The client's unverified claim to an identity.
    pub authentication: Authentication,
    /// The [normalized head](self#the-normalized-head).
    pub head: Parts,
}

/// The way in which a request is signed.
#[derive(Debug)]
pub enum Authentication {
    /// The request has no signature.
    Anonymous,
    /// The request is signed for S3. The signature covers the body only through
    /// `x-amz-content-sha256`, so the body must pass through [`crate::payload`].
    S3(Signature),
    /// The request is signed for another service, and the signature covers the whole body.
    NeedsBody(PendingSignature),
}

/// The values that a node needs to verify a request's signature.
#[derive(Clone, Debug)]
pub struct Signature {
    /// The signer, scope, time and payload hash. The access key ID, region and service consist of
    /// letters, digits, `-`, `_` and `.`.
    pub credential: RequestSignature,
    /// The string to sign and the signature.
    pub signed: SignedString,
    /// The canonical request, if the string to sign is derived from one.
    pub canonical: Option<CanonicalRequest>,
}

impl Signature {
    /// Adds what this signature should have covered to an error that reports a mismatch.
    pub fn explain(&self, mut error: Error) -> Error {
        if error.kind == ErrorKind::SignatureDoesNotMatch {
            let details = match self.canonical.clone() {
                Some(request) => self.credential.details(request),
                None => self.credential.details_of_text(&self.signed.string_to_sign),
            };
            error.signature = details.map(Box::new);
        }
        error
    }
}

/// A signature whose string to sign depends on a body that has not been read yet.
#[derive(Debug)]
pub struct PendingSignature {
    credential: RequestSignature,
    canonical: CanonicalRequest,
}

impl PendingSignature {
    /// Returns the credential, whose service determines how to route the request.
    pub fn credential(&self) -> &RequestSignature {
        &self.credential
    }

    /// Completes the signature with the whole body, as received.
    pub fn with_body(self, body: &[u8]) -> Signature {
        self.with_hash(payload_hash(body))
    }

    fn with_hash(self, hash: String) -> Signature {
        let Self { mut credential, canonical } = self;
        credential.content_sha256 = hash;
        let (string_to_sign, signature) =
            (credential.string_to_sign(canonical.clone()), credential.signature.to_vec());
        let signed = SignedString { string_to_sign, signature };
        Signature { credential, signed, canonical: Some(canonical) }
    }
}

fn check_time(credential: &RequestSignature, now: UnixMillis) -> Result<(), Error> {
    credential.check_time(SKEW_MAX_MILLIS, now).map_err(|problem| match problem {
        NotCurrent::Expired(expires_at) => {
            let message = format!("Request has expired: it was valid until {expires_at}");
            Error::new(ErrorKind::RequestExpired, message)
        }
        NotCurrent::Future | NotCurrent::Past => {
            let message = format!(
                "the request was signed at {}, more than 15 minutes from the server's time, {now}",
                credential.signed_at
            );
            Error::new(ErrorKind::RequestTimeTooSkewed, message)
        }
    })
}

/// Parses a request's signature and checks its time. It does not verify the signature.
///
/// # Errors
///
/// Fails if the signature is malformed, ambiguous, unsupported or not current, or if it does not
/// cover `host` and every `x-amz-*` header. A request with part of a signature is never anonymous.
pub fn parse(head: &Parts, now: UnixMillis) -> Result<Parsed, Error> {
    check_size(head)?;
    let query = query(head)?;
    let mut normalized = head.clone();
    normalized.headers.insert(HOST, host(head)?);
    let Some(credential) = params::parse(&head.headers, &query)? else {
        normalize::apply(&mut normalized, head.uri.path(), &query)?;
        return Ok(Parsed { authentication: Authentication::Anonymous, head: normalized });
    };
    check_time(&credential, now)?;
    let names = signed_header_names(&credential, &head.headers)?;
    if credential.service == S3 {
        check_escapes(head.uri.path())?;
    }
    let headers = header_values(&normalized.headers, &names)?;
    let canonical =
        credential.canonical_request(head.method.as_str(), head.uri.path(), &query, &headers);
    normalize::join_repeated(&mut normalized.headers, &names)?;
    let pending = PendingSignature { credential, canonical };

    if pending.credential.service != S3 {
        normalize::apply(&mut normalized, &remove_dots(head.uri.path()), &query)?;
        return Ok(Parsed { authentication: Authentication::NeedsBody(pending), head: normalized });
    }
    normalize::apply(&mut normalized, head.uri.path(), &query)?;
    let hash = match single(&normalized.headers, CONTENT_SHA256)? {
        Some(hash) => hash,
        None if pending.credential.expires_at.is_some() => UNSIGNED_PAYLOAD,
        None => return Err(invalid(format!("missing required header `{CONTENT_SHA256}`"))),
    };
    let authentication = Authentication::S3(pending.with_hash(hash.to_owned()));
    Ok(Parsed { authentication, head: normalized })
}

fn check_size(head: &Parts) -> Result<(), Error> {
    let size: usize = head.headers.iter().map(|(n, v)| n.as_str().len() + v.len()).sum();
    if head.headers.len() > FIELDS_MAX || size > HEADER_BYTES_MAX {
        return Err(Error::new(ErrorKind::TooLarge, "the request's headers are too large"));
    }
    Ok(())
}

fn query(head: &Parts) -> Result<Query, Error> {
    let text = head.uri.query().unwrap_or_default();
    if text.split('&').filter(|pair| !pair.is_empty()).count() > FIELDS_MAX {
        return Err(Error::new(ErrorKind::TooLarge, "the query has too many parameters"));
    }
    check_escapes(text)?;
    Ok(Query::parse(text))
}

fn check_escapes(text: &str) -> Result<(), Error> {
    let malformed = || invalid("the URI has a malformed percent-encoding");
    has_valid_escapes(text).then_some(()).ok_or_else(malformed)
}

/// Returns the `host` header or the URI's authority. If both are present, they must be equal.
fn host(head: &Parts) -> Result<HeaderValue, Error> {
    let authority = head.uri.authority().map(http::uri::Authority::as_str);
    let host = match (single(&head.headers, "host")?, authority) {
        (Some(host), Some(authority)) if !host.eq_ignore_ascii_case(authority) => {
            return Err(invalid("the `host` header differs from the request's authority"));
        }
        (Some(host), _) | (None, Some(host)) => host,
        (None, None) => return Err(invalid("the request has no `host` header")),
    };
    HeaderValue::from_str(host).map_err(|_| invalid("the request's host is not valid"))
}

/// Splits `SignedHeaders`, and checks that it lists every header that must be signed.
fn signed_header_names<'a>(
    credential: &'a RequestSignature,
    headers: &HeaderMap,
) -> Result<Vec<&'a str>, Error> {
    let Some(names) = credential.signed_header_names(FIELDS_MAX) else {
        return Err(incomplete("`SignedHeaders` must be lowercase, sorted and without duplicates"));
    };
    if !names.contains(&"host") {
        return Err(incomplete("`SignedHeaders` must include `host`"));
    }
    let is_unsigned = |name: &&str| name.starts_with("x-amz-") && !names.contains(name);
    if let Some(name) = headers.keys().map(http::HeaderName::as_str).find(is_unsigned) {
        let message =
            format!("There were headers present in the request which were not signed: {name}");
        return Err(Error::new(ErrorKind::AccessDenied, message));
    }
    Ok(names)
}

/// Returns every value of each header in `names`.
fn header_values<'a>(
    headers: &'a HeaderMap,
    names: &[&'a str],
) -> Result<Vec<(&'a str, &'a HeaderValue)>, Error> {
    if let Some(name) = names.iter().find(|name| !headers.contains_key(**name)) {
        return Err(incomplete(format!("the signed header `{name:.64}` is missing")));
    }
    Ok(names
        .iter()
        .flat_map(|&name| headers.get_all(name).iter().map(move |v| (name, v)))
        .collect())
}

fn incomplete(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::IncompleteSignature, message)
}

/// Normalizes a head without reading its signature.
#[cfg(test)]
pub(crate) fn normalized(head: &Parts) -> Result<Parts, Error> {
    let query = query(head)?;
    let mut normalized = head.clone();
    normalized.headers.insert(HOST, host(head)?);
    normalize::apply(&mut normalized, head.uri.path(), &query)?;
    Ok(normalized)
}

#[cfg(test)]
mod tests;
