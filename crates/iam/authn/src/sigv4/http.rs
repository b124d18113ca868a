//! Signature Version 4 as AWS services implement it: in a header or the query string, over any
//! method, path, query and body.
//!
//! The payload hash is always computed from the body. IAM and STS do not accept unsigned payloads,
//! so such a request fails verification.

use std::collections::BTreeMap;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use super::{
    ALGORITHM, AuthnError, RequestSignature, SigningKey, amz_date, parse_amz_date, payload_hash,
    string_to_sign_for,
};
use tidegate_base::UnixMillis;

/// Maximum clock skew of a client: 15 minutes, as in IAM and STS.
const SKEW_MAX_MILLIS: u64 = 900_000;
/// Validity of a presigned request. `X-Amz-Expires` is ignored, as in AWS STS:
/// <https://github.com/aws/aws-sdk-go/issues/2167>.
const PRESIGNED_TTL_MILLIS: u64 = 900_000;
/// Maximum number of signed headers.
const SIGNED_HEADERS_MAX: usize = 64;

/// The parts of an HTTP request that a signature covers.
#[derive(Clone, Copy)]
pub struct HttpRequest<'a> {
    /// The method, such as `POST`.
    pub method: &'a str,
    /// The raw, still encoded path.
    pub path: &'a str,
    /// The raw query string, without the leading `?`.
    pub query: &'a str,
    /// Looks up a header by its lowercase name. Repeated values are joined with commas, in order.
    pub header: &'a dyn Fn(&str) -> Option<String>,
    /// The body.
    pub body: &'a [u8],
}

impl core::fmt::Debug for HttpRequest<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("HttpRequest").field("path", &self.path).finish_non_exhaustive()
    }
}

const INCOMPLETE: fn(&'static str) -> AuthnError = AuthnError::IncompleteSignature;

/// The signature parameters, from the header or the query string.
struct SignatureParams {
    credential: String,
    signed_headers: String,
    signature: String,
    amz_date: String,
    session_token: Option<String>,
    presigned: Option<u64>,
}

/// Bytes that are encoded in a canonical query: all but RFC 3986's unreserved characters.
const QUERY_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Bytes that are encoded in a canonical path.
const PATH_SET: &AsciiSet = &QUERY_SET.remove(b'/');

/// Decodes a query component, with `+` as a space. Malformed escapes and invalid UTF-8 are
/// preserved, so that components with different bytes never share a canonical form.
fn unescape(text: &str) -> Vec<u8> {
    percent_decode_str(&text.replace('+', " ")).collect()
}

/// Returns a query's canonically encoded names and values, in their original order.
fn pairs(query: &str) -> impl Iterator<Item = (String, String)> {
    query.split('&').filter(|p| !p.is_empty()).map(|pair| {
        let canonical = |text| percent_encode(&unescape(text), QUERY_SET).to_string();
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (canonical(name), canonical(value))
    })
}

fn canonical_query(query: &str, presigned: bool) -> String {
    let mut sorted: Vec<_> =
        pairs(query).filter(|(name, _)| !(presigned && name == "X-Amz-Signature")).collect();
    sorted.sort();
    let sorted: Vec<String> =
        sorted.into_iter().map(|(name, value)| format!("{name}={value}")).collect();
    sorted.join("&")
}

/// Removes `.`, `..` and empty segments, and encodes the path a second time.
fn canonical_path(path: &str) -> String {
    let mut segments: Vec<&str> = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            other => segments.push(other),
        }
    }
    let mut canonical = format!("/{}", segments.join("/"));
    let has_trailing_slash = path.ends_with('/') || path.ends_with("/.") || path.ends_with("/..");
    if has_trailing_slash && !segments.is_empty() {
        canonical.push('/');
    }
    percent_encode(canonical.as_bytes(), PATH_SET).to_string()
}

/// Trims a header value and collapses runs of whitespace to one space.
fn canonical_value(value: &str) -> String {
    value.split_whitespace().collect::<Vec<_>>().join(" ")
}

impl SignatureParams {
    fn from_header(authorization: &str, request: &HttpRequest<'_>) -> Result<Self, AuthnError> {
        let rest = authorization
            .strip_prefix(ALGORITHM)
            .ok_or(INCOMPLETE("the algorithm must be AWS4-HMAC-SHA256"))?;
        let mut parts = BTreeMap::new();
        for part in rest.split(',') {
            let (name, value) = part.trim().split_once('=').ok_or(INCOMPLETE(
                "Authorization header requires 'Credential', 'Signature' and 'SignedHeaders' \
                 parameters",
            ))?;
            if parts.insert(name, value).is_some() {
                return Err(INCOMPLETE("the Authorization header has a duplicate parameter"));
            }
        }
        let mut part =
            |name, missing| parts.remove(name).map(ToOwned::to_owned).ok_or(INCOMPLETE(missing));
        Ok(Self {
            credential: part(
                "Credential",
                "Authorization header requires 'Credential' parameter.",
            )?,
            signed_headers: part(
                "SignedHeaders",
                "Authorization header requires 'SignedHeaders' parameter.",
            )?,
            signature: part("Signature", "Authorization header requires 'Signature' parameter.")?,
            amz_date: (request.header)("x-amz-date").ok_or(INCOMPLETE(
                "Authorization header requires existence of an 'X-Amz-Date' header.",
            ))?,
            session_token: (request.header)("x-amz-security-token"),
            presigned: None,
        })
    }

    fn from_query(query: &str) -> Result<Self, AuthnError> {
        let mut params = BTreeMap::new();
        for pair in query.split('&') {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = String::from_utf8(unescape(name)).unwrap_or_default();
            if !name.starts_with("X-Amz-") {
                continue;
            }
            let value = String::from_utf8(unescape(value))
                .map_err(|_| INCOMPLETE("a signature query parameter is not valid UTF-8"))?;
            if params.insert(name, value).is_some() {
                return Err(INCOMPLETE("a signature query parameter is duplicated"));
            }
        }
        let expires = params.remove("X-Amz-Expires");
        if expires.is_some_and(|seconds| seconds.parse::<u64>().is_err()) {
            return Err(INCOMPLETE("'X-Amz-Expires' must be a number of seconds"));
        }
        let mut part = |name, missing| params.remove(name).ok_or(INCOMPLETE(missing));
        let algorithm = part("X-Amz-Algorithm", "'X-Amz-Algorithm' is missing")?;
        if algorithm != ALGORITHM {
            return Err(INCOMPLETE("'X-Amz-Algorithm' must be AWS4-HMAC-SHA256"));
        }
        Ok(Self {
            credential: part("X-Amz-Credential", "'X-Amz-Credential' is missing")?,
            signed_headers: part("X-Amz-SignedHeaders", "'X-Amz-SignedHeaders' is missing")?,
            signature: part("X-Amz-Signature", "'X-Amz-Signature' is missing")?,
            amz_date: part("X-Amz-Date", "'X-Amz-Date' is missing")?,
            session_token: params.remove("X-Amz-Security-Token"),
            presigned: Some(PRESIGNED_TTL_MILLIS),
        })
    }
}

impl RequestSignature {
    /// Parses the signature of an AWS API request from its `Authorization` header or query string.
    ///
    /// # Errors
    ///
    /// `MissingAuthenticationToken` if there is no signature, or `IncompleteSignature` if it is
    /// malformed.
    pub fn parse_http(request: &HttpRequest<'_>) -> Result<Self, AuthnError> {
        let is_in_query = pairs(request.query).any(|(name, _)| name == "X-Amz-Algorithm");
        let params = match (request.header)("authorization") {
            Some(_) if is_in_query => {
                return Err(INCOMPLETE(
                    "the signature must be in either the Authorization header or the query, not \
                     both",
                ));
            }
            Some(authorization) => SignatureParams::from_header(&authorization, request)?,
            None if is_in_query => SignatureParams::from_query(request.query)?,
            None => return Err(AuthnError::MissingAuthenticationToken),
        };
        let [id, date, region, service, "aws4_request"] =
            *params.credential.split('/').collect::<Vec<_>>()
        else {
            return Err(INCOMPLETE("'Credential' must be KEY/DATE/REGION/SERVICE/aws4_request"));
        };
        if parse_amz_date(&params.amz_date).is_none() {
            return Err(INCOMPLETE(
                "the date must be in ISO-8601 'basic format', as 20261123T210000Z",
            ));
        }
        if params.amz_date.get(..8) != Some(date) {
            return Err(INCOMPLETE("the credential's date must match the request's date"));
        }
        let mut signature = [0; 32];
        hex::decode_to_slice(&params.signature, &mut signature)
            .map_err(|_| INCOMPLETE("'Signature' must be 64 hexadecimal digits"))?;
        Ok(Self {
            access_key_id: id.to_owned(),
            date: date.to_owned(),
            region: region.to_owned(),
            service: service.to_owned(),
            content_sha256: payload_hash(request.body),
            session_token: params.session_token,
            signed_headers: params.signed_headers,
            signature,
            presigned_ttl_ms: params.presigned,
            amz_date: params.amz_date,
        })
    }

    /// Checks that the credential scope names `service` and one of `regions`.
    pub fn check_scope(&self, service: &str, regions: &[&str]) -> Result<(), AuthnError> {
        if self.service != service {
            return Err(AuthnError::WrongScope(format!("correct service: '{service}'")));
        }
        if !regions.contains(&self.region.as_str()) {
            return Err(AuthnError::WrongScope("a valid region".to_owned()));
        }
        Ok(())
    }

    fn check_time(&self, now: UnixMillis) -> Result<(), AuthnError> {
        let signed = parse_amz_date(&self.amz_date).unwrap_or_default();
        let not_current = |problem: &str, bound: u64, sign: char| {
            let (bound, now) = (amz_date(UnixMillis(bound)), amz_date(now));
            let (bound, now) = (strip_fraction(&bound), strip_fraction(&now));
            AuthnError::SignatureNotCurrent(format!(
                "Signature {problem}: {} is {} than {bound} ({now} {sign} 15 min.)",
                self.amz_date,
                if sign == '-' { "now earlier" } else { "still later" },
            ))
        };
        let (earliest, latest) = (now.0.saturating_sub(SKEW_MAX_MILLIS), now.0 + SKEW_MAX_MILLIS);
        if signed > latest {
            return Err(not_current("not yet current", latest, '+'));
        }
        match self.presigned_ttl_ms {
            Some(expires) if now.0 > signed + expires => Err(AuthnError::RequestExpired),
            None if signed < earliest => Err(not_current("expired", earliest, '-')),
            _ => Ok(()),
        }
    }

    /// Returns the canonical request.
    fn canonical_request(&self, request: &HttpRequest<'_>) -> Result<String, AuthnError> {
        let names: Vec<&str> = self.signed_headers.split(';').collect();
        if names.len() > SIGNED_HEADERS_MAX || !names.is_sorted() {
            return Err(INCOMPLETE("'SignedHeaders' must be at most 64 names in sorted order"));
        }
        let covers = |name: &str| names.contains(&name);
        if !covers("host") {
            return Err(INCOMPLETE(
                "'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization.",
            ));
        }
        let is_in_header = self.presigned_ttl_ms.is_none();
        if is_in_header && !covers("x-amz-date") {
            return Err(INCOMPLETE("'X-Amz-Date' must be a 'SignedHeader'"));
        }
        if is_in_header && self.session_token.is_some() && !covers("x-amz-security-token") {
            return Err(INCOMPLETE("'X-Amz-Security-Token' must be a 'SignedHeader'"));
        }
        let mut headers = String::new();
        for name in &names {
            let value = (request.header)(name).ok_or(INCOMPLETE("a signed header is missing"))?;
            headers.extend([name, ":", &canonical_value(&value), "\n"]);
        }
        Ok(format!(
            "{}\n{}\n{}\n{headers}\n{}\n{}",
            request.method,
            canonical_path(request.path),
            canonical_query(request.query, !is_in_header),
            self.signed_headers,
            self.content_sha256
        ))
    }

    /// Verifies the time and signature of a request parsed by [`RequestSignature::parse_http`].
    pub fn verify_http(
        &self,
        key: &SigningKey,
        request: &HttpRequest<'_>,
        now: UnixMillis,
    ) -> Result<(), AuthnError> {
        self.check_time(now)?;
        let canonical = self.canonical_request(request)?;
        self.check_signature(
            key,
            &string_to_sign_for(&canonical, &self.amz_date, &self.region, &self.service),
        )
    }
}

/// Removes fractional seconds from a time such as `20261123T210000.5Z`.
fn strip_fraction(date: &str) -> String {
    let whole = date.trim_end_matches('Z').split('.').next().unwrap_or_default();
    format!("{whole}Z")
}

#[cfg(test)]
mod tests;
