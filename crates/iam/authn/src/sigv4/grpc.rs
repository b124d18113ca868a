//! Verification of gRPC requests, as specified in `docs/reference/signing.md`.

use core::time::Duration;

use tidegate_base::UnixMillis;

use super::{
    AuthnError, CanonicalRequest, GRPC_SERVICE, Malformed, Query, RequestSignature,
    SIGNED_HEADERS_MAX, STATUS_SERVICE, SignatureDetails, SigningKey,
};

/// Maximum clock skew of a client: five minutes, as in AWS.
const SKEW_MAX_MILLIS: u64 = 300_000;
/// Replaces the session token in a canonical request that is returned to the client.
const MASKED_TOKEN: &str = "<masked>";

const INCOMPLETE: fn(&'static str) -> AuthnError = AuthnError::IncompleteSignature;

fn malformed(error: Malformed<'_>) -> AuthnError {
    INCOMPLETE(match error {
        Malformed::Algorithm(_) => "the algorithm must be AWS4-HMAC-SHA256",
        Malformed::Duplicate => "`authorization` has a duplicate parameter",
        Malformed::Missing("Credential") => "`Credential` is missing",
        Malformed::Missing("SignedHeaders") => "`SignedHeaders` is missing",
        Malformed::Missing(_) => "`Signature` is missing",
        Malformed::MissingTime => "`x-amz-date` is missing",
        Malformed::Credential => "`Credential` must be KEY/DATE/REGION/tidegate/aws4_request",
        Malformed::Time => "`x-amz-date` must have the form 20261123T210000Z",
        Malformed::Date => "the credential's date must match `x-amz-date`",
        Malformed::Signature => "`Signature` must be 64 lowercase hexadecimal digits",
        _ => "`authorization` has an unknown parameter",
    })
}

impl RequestSignature {
    /// Parses the signature of a gRPC request. `header` looks up a header by its lowercase name.
    pub fn parse<'h>(header: &impl Fn(&str) -> Option<&'h str>) -> Result<Self, AuthnError> {
        let authorization =
            header("authorization").ok_or(AuthnError::MissingAuthenticationToken)?;
        let (time, token) = (header("x-amz-date"), header("x-amz-security-token"));
        let parsed = Self::from_header(authorization, time, token).map_err(malformed)?;
        if parsed.service != GRPC_SERVICE && !parsed.is_status_only() {
            return Err(malformed(Malformed::Credential));
        }
        let hash = header("x-amz-content-sha256");
        let hash = hash.ok_or(INCOMPLETE("`x-amz-content-sha256` is missing"))?;
        Ok(Self { content_sha256: hash.to_owned(), ..parsed })
    }

    /// Returns true if the signature is scoped to reading status. The caller must reject it for
    /// every other operation.
    pub fn is_status_only(&self) -> bool {
        self.service == STATUS_SERVICE
    }

    /// Returns how long after `now` [`Self::verify`] still accepts the signature.
    pub fn remaining_validity(&self, now: UnixMillis) -> Duration {
        Duration::from_millis((self.signed_at.0 + SKEW_MAX_MILLIS).saturating_sub(now.0))
    }

    /// Verifies the time and the signature. The caller must check that the payload matches its
    /// hash.
    pub fn verify<'h>(
        &self,
        key: &SigningKey,
        path: &str,
        header: &impl Fn(&str) -> Option<&'h str>,
        now: UnixMillis,
    ) -> Result<(), AuthnError> {
        self.check_time(SKEW_MAX_MILLIS, now).map_err(|_| AuthnError::RequestTimeTooSkewed {
            signed: self.amz_date.clone(),
            off_seconds: self.signed_at.0.abs_diff(now.0) / 1000,
        })?;
        let canonical = self.canonicalize_grpc(path, header)?;
        key.verify(&self.string_to_sign(canonical), &self.signature)
    }

    /// Like [`Self::details`], for a gRPC request. The session token is masked in the canonical
    /// request, but the string to sign covers the real one.
    pub fn grpc_details<'h>(
        &self,
        path: &str,
        header: &impl Fn(&str) -> Option<&'h str>,
    ) -> Option<SignatureDetails> {
        let masked_header = |name: &str| match name {
            "x-amz-security-token" => Some(MASKED_TOKEN),
            name => header(name),
        };
        let masked = self.details(self.canonicalize_grpc(path, &masked_header).ok()?)?;
        let string_to_sign = self.string_to_sign(self.canonicalize_grpc(path, header).ok()?);
        Some(SignatureDetails { string_to_sign, ..masked })
    }

    fn canonicalize_grpc<'h>(
        &self,
        path: &str,
        header: &impl Fn(&str) -> Option<&'h str>,
    ) -> Result<CanonicalRequest, AuthnError> {
        let names = self.signed_header_names(SIGNED_HEADERS_MAX);
        let names =
            names.ok_or(INCOMPLETE("`SignedHeaders` must be at most 64 names in sorted order"))?;
        let headers: Option<Vec<_>> = names.iter().map(|&n| Some((n, header(n)?))).collect();
        let headers = headers.ok_or(INCOMPLETE("a signed header is missing"))?;
        if !["host", "x-amz-date", "x-amz-content-sha256"].iter().all(|n| names.contains(n)) {
            return Err(INCOMPLETE("host, x-amz-date and x-amz-content-sha256 must be signed"));
        }
        if self.session_token.is_some() && !names.contains(&"x-amz-security-token") {
            return Err(INCOMPLETE("x-amz-security-token must be signed"));
        }
        Ok(self.canonical_request("POST", path, &Query::default(), &headers))
    }
}
