//! Signature Version 4 for a proxy that does not have the client's secret.
//!
//! [`parse`] reduces a request to a [`Signature`], which a node can verify without seeing the
//! request. [`UpstreamKey`] signs the rebuilt request.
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

mod canonical;
mod normalize;
mod params;
mod upstream;

use core::fmt;

use http::{HeaderMap, HeaderValue, header::HOST, request::Parts};
use tidegate_authn::{Secret, UNSIGNED_PAYLOAD, payload_hash};
use tidegate_base::UnixMillis;

use crate::{
    Error, ErrorKind, SignedString,
    syntax::{CONTENT_SHA256, invalid, single},
};
use canonical::Query;
use params::Params;

pub use upstream::{Destination, UpstreamKey};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const S3: &str = "s3";
const DATE: &str = "x-amz-date";
const SECURITY_TOKEN: &str = "x-amz-security-token";
/// Maximum clock skew of a client: 15 minutes, as in S3.
const SKEW_MAX_MILLIS: u64 = 900_000;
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

/// The signer and the scope and time of a signature.
#[derive(Clone, Debug)]
pub struct Credential {
    /// The access key ID.
    pub access_key_id: String,
    /// The session token of temporary credentials.
    pub session_token: Option<Secret>,
    /// The date in the credential scope, such as `20261123`.
    pub date: String,
    /// The region in the credential scope: letters, digits, `-`, `_` and `.`.
    pub region: String,
    /// The service in the credential scope, with the same characters as the region.
    pub service: String,
    /// The signing time.
    pub signed_at: UnixMillis,
    /// The expiration time if the request is presigned.
    pub expires_at: Option<UnixMillis>,
}

/// The values that a node needs to verify a request's signature.
#[derive(Clone, Debug)]
pub struct Signature {
    /// The values that select the signing key.
    pub credential: Credential,
    /// The string to sign and the signature.
    pub signed: SignedString,
    /// The signed hash of the body, or a placeholder such as `UNSIGNED-PAYLOAD`.
    pub payload_hash: String,
}

/// A signature whose string to sign depends on a body that has not been read yet.
pub struct PendingSignature {
    credential: Credential,
    /// The canonical request without its last line, the payload hash.
    canonical: Vec<u8>,
    signature: [u8; 32],
}

impl fmt::Debug for PendingSignature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingSignature")
            .field("credential", &self.credential)
            .finish_non_exhaustive()
    }
}

impl PendingSignature {
    /// Returns the credential, whose service determines how to route the request.
    pub fn credential(&self) -> &Credential {
        &self.credential
    }

    /// Completes the signature with the whole body, as received.
    pub fn with_body(self, body: &[u8]) -> Signature {
        self.with_hash(payload_hash(body).as_bytes())
    }

    fn with_hash(self, hash: &[u8]) -> Signature {
        let Self { credential, canonical, signature } = self;
        let scope = canonical::scope(&credential.date, &credential.region, &credential.service);
        let string_to_sign =
            canonical::string_to_sign(credential.signed_at, &scope, canonical, hash);
        let payload_hash = String::from_utf8_lossy(hash).into_owned();
        Signature { credential, signed: SignedString { string_to_sign, signature }, payload_hash }
    }
}

impl Credential {
    fn check_time(&self, now: UnixMillis) -> Result<(), Error> {
        if let Some(expires_at) = self.expires_at {
            if now > expires_at {
                let message = format!("Request has expired: it was valid until {expires_at}");
                return Err(Error::new(ErrorKind::RequestExpired, message));
            }
            if self.signed_at <= now {
                return Ok(());
            }
        }
        if self.signed_at.0.abs_diff(now.0) > SKEW_MAX_MILLIS {
            let message = format!(
                "the request was signed at {}, more than 15 minutes from the server's time, {now}",
                self.signed_at
            );
            return Err(Error::new(ErrorKind::RequestTimeTooSkewed, message));
        }
        Ok(())
    }
}

/// Parses a request's signature and checks its time. It does not verify the signature.
///
/// # Errors
///
/// Fails if the signature is malformed, ambiguous, unsupported or not current, or if it does not
/// cover `host` and every `x-amz-*` header. A request with part of a signature is never anonymous.
pub fn parse(head: &Parts, now: UnixMillis) -> Result<Parsed, Error> {
    let size: usize = head.headers.iter().map(|(n, v)| n.as_str().len() + v.len()).sum();
    if head.headers.len() > FIELDS_MAX || size > HEADER_BYTES_MAX {
        return Err(Error::new(ErrorKind::TooLarge, "the request's headers are too large"));
    }
    let query = Query::parse(head.uri.query().unwrap_or_default())?;
    let mut normalized = head.clone();
    normalized.headers.insert(HOST, host(head)?);
    let Some(params) = Params::parse(&head.headers, &query)? else {
        normalize::apply(&mut normalized, head.uri.path(), &query)?;
        return Ok(Parsed { authentication: Authentication::Anonymous, head: normalized });
    };
    let Params { credential, signed_headers, signature } = params;
    credential.check_time(now)?;
    let names = signed_header_names(&signed_headers, &head.headers)?;
    let canonical = canonical::request(&normalized, &query, &names, &credential.service)?;
    normalize::join_repeated(&mut normalized.headers, &names)?;
    let pending = PendingSignature { credential, canonical, signature };

    if pending.credential.service != S3 {
        normalize::apply(&mut normalized, &canonical::remove_dots(head.uri.path()), &query)?;
        return Ok(Parsed { authentication: Authentication::NeedsBody(pending), head: normalized });
    }
    normalize::apply(&mut normalized, head.uri.path(), &query)?;
    let hash = match single(&normalized.headers, CONTENT_SHA256)? {
        Some(hash) => hash,
        None if pending.credential.expires_at.is_some() => UNSIGNED_PAYLOAD,
        None => return Err(invalid(format!("missing required header `{CONTENT_SHA256}`"))),
    };
    let authentication = Authentication::S3(pending.with_hash(hash.as_bytes()));
    Ok(Parsed { authentication, head: normalized })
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
fn signed_header_names<'a>(list: &'a str, headers: &HeaderMap) -> Result<Vec<&'a str>, Error> {
    let names: Vec<&str> = list.split(';').take(FIELDS_MAX + 1).collect();
    let is_canonical = names.is_sorted_by(|a, b| a < b) && !list.contains(char::is_uppercase);
    if names.len() > FIELDS_MAX || !is_canonical {
        return Err(incomplete("`SignedHeaders` must be lowercase, sorted and without duplicates"));
    }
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

fn incomplete(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::IncompleteSignature, message)
}

/// Normalizes a head without reading its signature.
#[cfg(test)]
pub(crate) fn normalized(head: &Parts) -> Result<Parts, Error> {
    let query = Query::parse(head.uri.query().unwrap_or_default())?;
    let mut normalized = head.clone();
    normalized.headers.insert(HOST, host(head)?);
    normalize::apply(&mut normalized, head.uri.path(), &query)?;
    Ok(normalized)
}

#[cfg(test)]
mod tests;
