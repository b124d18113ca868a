//! Signatures that a client made for another service, and that a gateway relays for verification.
//!
//! The gateway sends the string to sign instead of the request. Its first three lines must match
//! the credential, so that the time and scope that are checked are the ones that were signed.

use tidegate_base::UnixMillis;

use super::{
    ALGORITHM, AuthnError, NotCurrent, PRESIGNED_MILLIS_MAX, RequestSignature, SKEW_MAX_MILLIS,
    STATUS_SERVICE, SignatureKind, SigningKey, derive_key_bytes, hmac_sha256, payload_hash,
};
use crate::Secret;

/// How long after a request was signed the chunks of its body are accepted.
const UPLOAD_MILLIS_MAX: u64 = 24 * 3_600_000;
/// The start of the year 10000, which `x-amz-date` cannot express.
const TIME_LIMIT_MILLIS: u64 = 253_402_300_800_000;
/// Maximum length of a region or service name.
const NAME_MAX: usize = 64;
/// The algorithms of a streamed body, each with the number of hashes in its string to sign.
const BODY_ALGORITHMS: [(&str, usize); 2] =
    [("AWS4-HMAC-SHA256-PAYLOAD", 3), ("AWS4-HMAC-SHA256-TRAILER", 2)];
/// The services that Tidegate serves itself.
const OWN_SERVICES: [&str; 8] = [
    "iam",
    "sts",
    "cloudtrail",
    "access-analyzer",
    "organizations",
    "tidegate",
    STATUS_SERVICE,
    "signin",
];

/// Returns true if Tidegate itself serves `service`, a lowercase signing name or action prefix.
pub fn is_own_service(service: &str) -> bool {
    OWN_SERVICES.contains(&service)
}

/// Signs a gateway's readiness probe as a client would sign a request. Returns the credential, the
/// string to sign and the signature, which is valid for no real request.
pub fn sign_probe(
    access_key_id: String,
    secret: &Secret,
    session_token: Option<String>,
    now: UnixMillis,
) -> (RequestSignature, String, Vec<u8>) {
    let (kind, scope) = (SignatureKind::Request, ("us-east-1".into(), "tidegate-gateway".into()));
    let credential = RequestSignature::for_scope(kind, access_key_id, session_token, scope, now);
    let RequestSignature { amz_date, date, region, service, .. } = &credential;
    let text = format!("{ALGORITHM}\n{amz_date}\n{}\n{}", credential.scope(), payload_hash(b""));
    let key = derive_key_bytes(secret, date, region, service);
    let signature = hmac_sha256(key.as_ref(), &text).as_ref().to_vec();
    (credential, text, signature)
}

/// The signer, scope and time of a relayed signature, not yet verified.
#[derive(Clone, Debug)]
pub struct RelayedCredential {
    scope: RequestSignature,
}

fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    (1..=NAME_MAX).contains(&text.len()) && text.bytes().all(is_allowed)
}

fn is_hash(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn not_current() -> AuthnError {
    let message = "The difference between the request time and the current time is too large.";
    AuthnError::SignatureNotCurrent(message.to_owned())
}

impl RelayedCredential {
    /// Validates a credential. `expires_at` is set for a presigned URL.
    ///
    /// # Errors
    /// The scope is malformed or names one of Tidegate's own services, or a time is out of range.
    pub fn new(
        access_key_id: String,
        session_token: Option<String>,
        (region, service): (String, String),
        signed_at: UnixMillis,
        expires_at: Option<UnixMillis>,
    ) -> Result<Self, AuthnError> {
        let incomplete = AuthnError::IncompleteSignature;
        if !is_name(&region) || !is_name(&service) {
            return Err(incomplete("the credential's region or service is malformed"));
        }
        if is_own_service(&service.to_ascii_lowercase()) {
            return Err(AuthnError::WrongScope("a service behind the gateway".to_owned()));
        }
        let signed_at = signed_at.0 - signed_at.0 % 1000;
        if signed_at >= TIME_LIMIT_MILLIS {
            return Err(incomplete("the signing time is out of range"));
        }
        let validity = signed_at..=signed_at + PRESIGNED_MILLIS_MAX;
        if expires_at.is_some_and(|expires_at| !validity.contains(&expires_at.0)) {
            return Err(incomplete("a presigned URL must expire within 604800 seconds"));
        }
        let (kind, signed_at) = (SignatureKind::Request, UnixMillis(signed_at));
        let scope = (region, service);
        let scope =
            RequestSignature::for_scope(kind, access_key_id, session_token, scope, signed_at);
        Ok(Self { scope: RequestSignature { expires_at, ..scope } })
    }

    /// Sets the kind of the signature.
    ///
    /// # Errors
    /// The kind exists only in S3, and the scope names another service.
    pub fn with_kind(mut self, kind: SignatureKind) -> Result<Self, AuthnError> {
        if kind != SignatureKind::Request && self.scope.service != "s3" {
            return Err(AuthnError::WrongScope("s3".to_owned()));
        }
        self.scope.kind = kind;
        Ok(self)
    }

    /// Returns the access key and scope, for looking up the signing key.
    pub fn scope(&self) -> &RequestSignature {
        &self.scope
    }

    /// Verifies the time and the signature of a request.
    ///
    /// # Errors
    /// The request is not current or has expired, or the signature does not match.
    pub fn verify_request(
        &self,
        key: &SigningKey,
        string_to_sign: &str,
        signature: &[u8],
        now: UnixMillis,
    ) -> Result<(), AuthnError> {
        self.verify_with_grace(key, string_to_sign, signature, now, 0)
    }

    /// Like [`Self::verify_request`], for an upload that is in progress. Its form or URL may have
    /// expired since it started, so the result must not admit a new request.
    ///
    /// # Errors
    /// The upload started too long ago, or the signature does not match.
    pub fn verify_in_progress(
        &self,
        key: &SigningKey,
        string_to_sign: &str,
        signature: &[u8],
        now: UnixMillis,
    ) -> Result<(), AuthnError> {
        self.verify_with_grace(key, string_to_sign, signature, now, UPLOAD_MILLIS_MAX)
    }

    fn verify_with_grace(
        &self,
        key: &SigningKey,
        string_to_sign: &str,
        signature: &[u8],
        now: UnixMillis,
        grace_millis: u64,
    ) -> Result<(), AuthnError> {
        self.scope.check_time(SKEW_MAX_MILLIS, now).map_err(|problem| match problem {
            NotCurrent::Expired(_) => AuthnError::RequestExpired,
            NotCurrent::Future | NotCurrent::Past => not_current(),
        })?;
        let kind = self.scope.kind;
        if kind == SignatureKind::Request {
            return self.verify(key, &[(ALGORITHM, 1)], string_to_sign, signature);
        }
        // The credential's times are only the gateway's claim. The signed one is in the string.
        key.verify(string_to_sign, signature)?;
        let expires_at = kind.signed_expiration(string_to_sign);
        let expires_at = expires_at.ok_or(AuthnError::SignatureDoesNotMatch)?.0;
        if now.0 > expires_at.saturating_add(grace_millis) {
            return Err(AuthnError::RequestExpired);
        }
        if kind.is_version_2() && expires_at > now.0 + PRESIGNED_MILLIS_MAX + SKEW_MAX_MILLIS {
            return Err(not_current());
        }
        Ok(())
    }

    /// Verifies the signature of a chunk or trailer. A request's own signature is not accepted,
    /// because its time limit is shorter.
    ///
    /// # Errors
    /// The upload started too long ago, or the signature does not match.
    pub fn verify_chunk(
        &self,
        key: &SigningKey,
        string_to_sign: &str,
        signature: &[u8],
        now: UnixMillis,
    ) -> Result<(), AuthnError> {
        if now.0 > self.scope.signed_at.0 + UPLOAD_MILLIS_MAX
            || self.scope.check_time(SKEW_MAX_MILLIS, now) == Err(NotCurrent::Future)
        {
            return Err(not_current());
        }
        self.verify(key, &BODY_ALGORITHMS, string_to_sign, signature)
    }

    fn verify(
        &self,
        key: &SigningKey,
        algorithms: &[(&str, usize)],
        string_to_sign: &str,
        signature: &[u8],
    ) -> Result<(), AuthnError> {
        let header = format!("\n{}\n{}\n", self.scope.amz_date, self.scope.scope());
        let is_well_formed =
            string_to_sign.split_once(&header).is_some_and(|(algorithm, hashes)| {
                hashes.split('\n').all(is_hash)
                    && algorithms.contains(&(algorithm, hashes.split('\n').count()))
            });
        if !is_well_formed || self.scope.kind != SignatureKind::Request {
            return Err(AuthnError::SignatureDoesNotMatch);
        }
        key.verify(string_to_sign, signature)
    }
}
