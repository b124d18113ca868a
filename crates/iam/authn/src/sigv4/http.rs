//! Verification of requests to the AWS APIs: signed in a header or the query string, over any
//! method, path, query and body.
//!
//! The payload hash is always computed from the body. IAM and STS do not accept unsigned payloads,
//! so such a request fails verification.

use tidegate_base::UnixMillis;

use super::{
    AuthnError, CanonicalRequest, Malformed, NotCurrent, Query, RequestSignature,
    SIGNED_HEADERS_MAX, SKEW_MAX_MILLIS, SigningKey, amz_date, payload_hash,
};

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

fn malformed(error: Malformed<'_>) -> AuthnError {
    INCOMPLETE(match error {
        Malformed::Algorithm(_) => "the algorithm must be AWS4-HMAC-SHA256",
        Malformed::Unknown => {
            "Authorization header requires 'Credential', 'Signature' and 'SignedHeaders' parameters"
        }
        Malformed::Duplicate => "the Authorization header has a duplicate parameter",
        Malformed::Missing("Credential") => "Authorization header requires 'Credential' parameter.",
        Malformed::Missing("Signature") => "Authorization header requires 'Signature' parameter.",
        Malformed::Missing(_) => "Authorization header requires 'SignedHeaders' parameter.",
        Malformed::MissingTime => {
            "Authorization header requires existence of an 'X-Amz-Date' header."
        }
        Malformed::QueryMissing("X-Amz-Algorithm") => "'X-Amz-Algorithm' is missing",
        Malformed::QueryMissing("X-Amz-Credential") => "'X-Amz-Credential' is missing",
        Malformed::QueryMissing("X-Amz-SignedHeaders") => "'X-Amz-SignedHeaders' is missing",
        Malformed::QueryMissing("X-Amz-Signature") => "'X-Amz-Signature' is missing",
        Malformed::QueryMissing(_) => "'X-Amz-Date' is missing",
        Malformed::QueryDuplicate(_) => "a signature query parameter is duplicated",
        Malformed::QueryEncoding(_) => "a signature query parameter is not valid UTF-8",
        Malformed::Credential => "'Credential' must be KEY/DATE/REGION/SERVICE/aws4_request",
        Malformed::Time => "the date must be in ISO-8601 'basic format', as 20261123T210000Z",
        Malformed::Date => "the credential's date must match the request's date",
        Malformed::Signature => "'Signature' must be 64 lowercase hexadecimal digits",
    })
}

fn parse_presigned(query: &Query) -> Result<RequestSignature, AuthnError> {
    let params = query.select(|name| name.starts_with("X-Amz-")).map_err(malformed)?;
    if params.get("X-Amz-Expires").is_some_and(|seconds| seconds.parse::<u64>().is_err()) {
        return Err(INCOMPLETE("'X-Amz-Expires' must be a number of seconds"));
    }
    RequestSignature::from_query(&params).map_err(|error| match error {
        Malformed::Algorithm(_) => INCOMPLETE("'X-Amz-Algorithm' must be AWS4-HMAC-SHA256"),
        _ => malformed(error),
    })
}

impl RequestSignature {
    /// Parses the signature of an AWS API request from its `Authorization` header or query string.
    ///
    /// # Errors
    ///
    /// `MissingAuthenticationToken` if there is no signature, or `IncompleteSignature` if it is
    /// malformed.
    pub fn parse_http(request: &HttpRequest<'_>) -> Result<Self, AuthnError> {
        let (query, header) = (Query::parse(request.query), request.header);
        let is_in_query = query.pairs().iter().any(|(name, _)| name == "X-Amz-Algorithm");
        let parsed = match header("authorization") {
            Some(_) if is_in_query => {
                return Err(INCOMPLETE(
                    "the signature must be in either the Authorization header or the query, not \
                     both",
                ));
            }
            Some(authorization) => {
                let (time, token) = (header("x-amz-date"), header("x-amz-security-token"));
                Self::from_header(&authorization, time.as_deref(), token.as_deref())
                    .map_err(malformed)?
            }
            None if is_in_query => parse_presigned(&query)?,
            None => return Err(AuthnError::MissingAuthenticationToken),
        };
        Ok(Self { content_sha256: payload_hash(request.body), ..parsed })
    }

    /// Checks that the credential scope names `service` and one of `regions`.
    pub fn check_scope(&self, service: &str, regions: &[&str]) -> Result<(), AuthnError> {
        if self.service != service {
            return Err(AuthnError::WrongScope(format!("correct service: '{service}'")));
        }
        if !regions.contains(&self.region.as_str()) {
            let mut valid = regions.to_vec();
            valid.sort_unstable();
            valid.dedup();
            let scope = format!("a valid region. Valid regions: {}", valid.join(", "));
            return Err(AuthnError::WrongScope(scope));
        }
        Ok(())
    }

    /// Returns the error, with the message that AWS services use.
    fn time_error(&self, problem: NotCurrent, now: UnixMillis) -> AuthnError {
        let (problem, relation, bound, sign) = match problem {
            NotCurrent::Future => ("not yet current", "still later", now.0 + SKEW_MAX_MILLIS, '+'),
            NotCurrent::Past => {
                ("expired", "now earlier", now.0.saturating_sub(SKEW_MAX_MILLIS), '-')
            }
            NotCurrent::Expired(_) => return AuthnError::RequestExpired,
        };
        let (signed, bound, now) = (&self.amz_date, amz_date(UnixMillis(bound)), amz_date(now));
        AuthnError::SignatureNotCurrent(format!(
            "Signature {problem}: {signed} is {relation} than {bound} ({now} {sign} 15 min.)"
        ))
    }

    /// Checks that the required headers are signed, and returns the canonical request.
    pub fn canonicalize(&self, request: &HttpRequest<'_>) -> Result<CanonicalRequest, AuthnError> {
        let names = self.signed_header_names(SIGNED_HEADERS_MAX);
        let names =
            names.ok_or(INCOMPLETE("'SignedHeaders' must be at most 64 names in sorted order"))?;
        let covers = |name: &str| names.contains(&name);
        if !covers("host") {
            return Err(INCOMPLETE(
                "'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization.",
            ));
        }
        let is_in_header = self.expires_at.is_none();
        if is_in_header && !covers("x-amz-date") {
            return Err(INCOMPLETE("'X-Amz-Date' must be a 'SignedHeader'"));
        }
        if is_in_header && self.session_token.is_some() && !covers("x-amz-security-token") {
            return Err(INCOMPLETE("'X-Amz-Security-Token' must be a 'SignedHeader'"));
        }
        let HttpRequest { method, path, query, header, .. } = *request;
        let headers: Option<Vec<_>> = names.iter().map(|&n| Some((n, header(n)?))).collect();
        let headers = headers.ok_or(INCOMPLETE("a signed header is missing"))?;
        Ok(self.canonical_request(method, path, &Query::parse(query), &headers))
    }

    /// Verifies the time and signature of a request parsed by [`RequestSignature::parse_http`].
    pub fn verify_http(
        &self,
        key: &SigningKey,
        request: &HttpRequest<'_>,
        now: UnixMillis,
    ) -> Result<(), AuthnError> {
        self.check_time(SKEW_MAX_MILLIS, now).map_err(|problem| self.time_error(problem, now))?;
        key.verify(&self.string_to_sign(self.canonicalize(request)?), &self.signature)
    }
}

#[cfg(test)]
mod tests;
