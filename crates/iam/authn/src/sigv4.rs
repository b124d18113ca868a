//! Signature Version 4: the one implementation of parsing, canonicalization, key derivation,
//! verification and signing.
//!
//! Each protocol adds its own rules and error messages:
//!
//! | | gRPC (`grpc.rs`) | AWS APIs (`http.rs`) | gateway (`tidegate-gateway-protocol`) |
//! |--|--|--|--|
//! | clock skew | 5 minutes | 15 minutes | 15 minutes |
//! | presigned | no | for 15 minutes | for `X-Amz-Expires`, up to 7 days |
//! | must sign | host, date, token, hash | host, date, token | host and all `x-amz-*` headers |
//! | payload hash | declared | computed | declared for S3, otherwise computed |
//! | malformed escapes | signed as they are | signed as they are | rejected |
//!
//! A gateway has no secrets, so it sends the string to sign to a node (`relayed.rs`). Only on
//! that path can a signature be of another [`SignatureKind`].

mod canonical;
mod details;
mod grpc;
mod http;
mod kind;
mod params;
mod relay_header;
mod relayed;

use std::{collections::BTreeMap, sync::Arc};

use aws_lc_rs::{digest, hmac};
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tidegate_base::UnixMillis;

use crate::{IssuerSignature, Secret, VerifiedSignatures};

pub use canonical::{CanonicalRequest, Query, remove_dots};
pub use details::SignatureDetails;
pub use http::HttpRequest;
pub use kind::{PostPolicy, SignatureKind};
pub use params::{Malformed, parse_hex};
pub use relay_header::{RELAY_HEADER, RELAY_PATH, RelayHeader};
pub use relayed::{RelayedCredential, is_own_service, sign_probe};

/// The `x-amz-content-sha256` value for an unsigned payload, used for streams over TLS.
pub const UNSIGNED_PAYLOAD: &str = "UNSIGNED-PAYLOAD";
/// Maximum clock skew of an AWS client: 15 minutes, as in IAM, STS and S3.
pub const SKEW_MAX_MILLIS: u64 = 15 * 60_000;
/// Maximum validity of a presigned URL, as in S3.
pub const PRESIGNED_MILLIS_MAX: u64 = 7 * 24 * 3_600_000;
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const GRPC_SERVICE: &str = "tidegate";
/// The signing name for gRPC requests that only read status. A read replica that verifies one gets
/// signing keys for this name, which are useless for any other request.
const STATUS_SERVICE: &str = "tidegate-status";
/// Maximum number of signed headers in a request to a node.
const SIGNED_HEADERS_MAX: usize = 64;
/// Maximum number of cached signing keys.
const KEYS_MAX: usize = 4_096;
/// Maximum number of keys granted by voters that are cached per day. Further grants are dropped.
const GRANTS_MAX: usize = 65_536;
/// Number of days for which granted keys are cached: the requested days and yesterday.
const GRANT_DAYS_MAX: usize = 4;

/// A request signature error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthnError {
    /// The request is not signed.
    #[error("the request is not signed: the `authorization` header is missing")]
    MissingAuthenticationToken,
    /// A header is malformed or missing.
    #[error("the signature is incomplete: {0}")]
    IncompleteSignature(&'static str),
    /// The signature does not match.
    #[error("the signature does not match the request")]
    SignatureDoesNotMatch,
    /// The client's clock is too far from this node's.
    #[error(
        "the request was signed at {signed}, more than {} from this node's clock; at most 5 \
         minutes are accepted",
        tidegate_base::units::duration(core::time::Duration::from_secs(*.off_seconds))
    )]
    RequestTimeTooSkewed {
        /// The request's `x-amz-date`.
        signed: String,
        /// The clock difference, in seconds.
        off_seconds: u64,
    },
    /// The request's time is out of range, with the message that AWS services use.
    #[error("{0}")]
    SignatureNotCurrent(String),
    /// A presigned request has expired.
    #[error("Request has expired.")]
    RequestExpired,
    /// The credential scope names another service or region.
    #[error("Credential should be scoped to {0}.")]
    WrongScope(String),
}

/// The reason why a signature is not valid at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotCurrent {
    /// The signing time is too far in the future.
    Future,
    /// The signing time is too far in the past, and the request is not presigned.
    Past,
    /// The presigned request expired at this time.
    Expired(UnixMillis),
}

/// A request's parsed signature, not yet verified.
#[derive(Clone, PartialEq, Eq)]
pub struct RequestSignature {
    /// The signed content and the algorithm.
    pub kind: SignatureKind,
    /// The access key id.
    pub access_key_id: String,
    /// The session token, if any.
    pub session_token: Option<String>,
    /// The date in the credential scope, such as `20261123`.
    pub date: String,
    /// The region in the credential scope.
    pub region: String,
    /// The service in the credential scope.
    pub service: String,
    /// The signing time.
    pub signed_at: UnixMillis,
    /// The expiration time if the request is presigned.
    pub expires_at: Option<UnixMillis>,
    /// The hex-encoded payload hash, or a placeholder such as [`UNSIGNED_PAYLOAD`]. It is empty
    /// until the protocol has determined it.
    pub content_sha256: String,
    /// The signature that the client presented.
    pub signature: [u8; 32],
    /// The signing time, such as `20261123T210000Z`.
    amz_date: String,
    signed_headers: String,
}

impl core::fmt::Debug for RequestSignature {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "RequestSignature({}/{})", self.access_key_id, self.scope())
    }
}

/// A signing key derived for one access key, day, region and service. Clones share the HMAC state,
/// which is too large to copy for every request.
#[derive(Clone)]
pub struct SigningKey(Arc<hmac::Key>);

impl core::fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("SigningKey(…)")
    }
}

fn hmac_sha256(key: &[u8], text: &str) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes())
}

impl SigningKey {
    /// Derives the key for a signature's credential scope. Version 2 signs with the secret itself.
    pub fn derive(secret: &Secret, request_signature: &RequestSignature) -> Self {
        if request_signature.kind.is_version_2() {
            let secret = secret.expose().as_bytes();
            return Self(Arc::new(hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret)));
        }
        Self::new(
            secret,
            &request_signature.date,
            &request_signature.region,
            &request_signature.service,
        )
    }

    /// Derives the key for a date (`20261123`), region and service (`iam`).
    pub fn new(secret: &Secret, date: &str, region: &str, service: &str) -> Self {
        Self::from_bytes(derive_key_bytes(secret, date, region, service).as_ref())
    }

    /// Returns the raw bytes of the derived key. They can verify and create signatures, but only
    /// for that date, region and service.
    pub fn derive_bytes(secret: &Secret, date: &str, region: &str, service: &str) -> Vec<u8> {
        derive_key_bytes(secret, date, region, service).as_ref().to_vec()
    }

    fn from_bytes(bytes: &[u8]) -> Self {
        Self(Arc::new(hmac::Key::new(hmac::HMAC_SHA256, bytes)))
    }

    /// Checks a signature in constant time.
    fn verify(&self, string_to_sign: &str, signature: &[u8]) -> Result<(), AuthnError> {
        hmac::verify(&self.0, string_to_sign.as_bytes(), signature)
            .map_err(|_| AuthnError::SignatureDoesNotMatch)
    }
}

fn derive_key_bytes(secret: &Secret, date: &str, region: &str, service: &str) -> hmac::Tag {
    let first = format!("AWS4{}", secret.expose());
    let day = hmac_sha256(first.as_bytes(), date);
    let regional = hmac_sha256(day.as_ref(), region);
    let service = hmac_sha256(regional.as_ref(), service);
    hmac_sha256(service.as_ref(), "aws4_request")
}

/// A cache of derived signing keys, so that verifying a request costs one HMAC.
#[derive(Debug)]
pub struct SigningKeyCache {
    derived_keys: Cache<String, SigningKey>,
    /// Session signatures that have been verified.
    verified_sessions: VerifiedSignatures,
    /// Keys granted by voters, by date and then by cache key.
    granted: Mutex<BTreeMap<String, BTreeMap<String, SigningKey>>>,
}

impl Default for SigningKeyCache {
    fn default() -> Self {
        Self {
            derived_keys: Cache::new(KEYS_MAX),
            verified_sessions: VerifiedSignatures::default(),
            granted: Mutex::default(),
        }
    }
}

impl SigningKeyCache {
    /// Returns the signing key for a signature whose access key has the secret `version`. On a
    /// miss, derives it from `secret` without caching it; see [`SigningKeyCache::insert`].
    pub fn get<E>(
        &self,
        request_signature: &RequestSignature,
        version: u64,
        secret: impl FnOnce() -> Result<Secret, E>,
    ) -> Result<CachedKey, E> {
        if request_signature.kind.is_version_2() {
            // This key is as powerful as the secret, so it is neither cached nor granted.
            return Ok(CachedKey::uncached(SigningKey::derive(&secret()?, request_signature)));
        }
        let name = cache_key(request_signature, &request_signature.date, version);
        if let Some(key) = self.derived_keys.get(&name) {
            return Ok(CachedKey { key, cache_key: None });
        }
        if let Some(key) = self
            .granted
            .lock()
            .get(&request_signature.date)
            .and_then(|day_keys| day_keys.get(&name))
        {
            return Ok(CachedKey { key: key.clone(), cache_key: None });
        }
        let key = SigningKey::derive(&secret()?, request_signature);
        Ok(CachedKey { key, cache_key: Some(name) })
    }

    /// Caches a key for `date` that a node with the secret derived for the signature's access key,
    /// region and service.
    pub fn grant(
        &self,
        request_signature: &RequestSignature,
        date: &str,
        version: u64,
        key: &[u8],
    ) {
        let mut granted = self.granted.lock();
        let day_keys = granted.entry(date.to_owned()).or_default();
        if day_keys.len() < GRANTS_MAX {
            day_keys
                .insert(cache_key(request_signature, date, version), SigningKey::from_bytes(key));
        }
        while granted.len() > GRANT_DAYS_MAX {
            granted.pop_first();
        }
    }

    /// Verifies a session's issuer signature, caching successful results.
    pub fn is_issuer_valid(&self, issuer: &IssuerSignature, public: &[u8]) -> bool {
        self.verified_sessions.is_valid(&issuer.digest(public), || issuer.is_valid(public))
    }

    /// Caches a key after it has verified a signature. Caching earlier would let a client that only
    /// knows an access key id fill the cache with arbitrary dates and regions.
    pub fn insert(&self, cached: CachedKey) {
        if let Some(name) = cached.cache_key {
            self.derived_keys.insert(name, cached.key);
        }
    }
}

/// Returns the cache key. `version` distinguishes the secrets of access keys that had the same ID.
fn cache_key(request_signature: &RequestSignature, date: &str, version: u64) -> String {
    let RequestSignature { access_key_id, region, service, .. } = request_signature;
    [access_key_id.as_str(), &version.to_string(), date, region, service].join("/")
}

/// A signing key that can be cached once it has verified a signature.
#[derive(Debug)]
pub struct CachedKey {
    /// The signing key.
    pub key: SigningKey,
    /// `None` if the key is already cached or must not be cached.
    cache_key: Option<String>,
}

impl CachedKey {
    /// Wraps a key that [`SigningKeyCache`] never stores, such as a session's.
    pub fn uncached(key: SigningKey) -> Self {
        Self { key, cache_key: None }
    }
}

/// Returns the hex-encoded SHA-256 of a payload.
pub fn payload_hash(payload: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, payload))
}

/// Formats a time for `x-amz-date`.
pub fn amz_date(now: UnixMillis) -> String {
    now.to_string().chars().filter(|c| !matches!(c, '-' | ':')).collect()
}

/// The credentials and the scope with which requests are signed.
#[derive(Clone, Copy, Debug)]
pub struct RequestSigner<'a> {
    /// The access key id.
    pub access_key_id: &'a str,
    /// The secret access key.
    pub secret: &'a Secret,
    /// The region in the credential scope.
    pub region: &'a str,
    /// The service in the credential scope: `tidegate` for gRPC.
    pub service: &'a str,
}

impl RequestSigner<'_> {
    /// Returns the `authorization` header for a request with the raw `path`. `headers` are the
    /// signed headers, sorted by name, and must include `host` and the `x-amz-date` of `now`.
    pub fn authorization(
        &self,
        method: &str,
        path: &str,
        query: &Query,
        headers: &[(&str, impl AsRef<[u8]>)],
        content_sha256: &str,
        now: UnixMillis,
    ) -> String {
        let (last_key, time) = (LastSigningKey::default(), amz_date(now));
        self.authorization_with(&last_key, (method, path, query), headers, content_sha256, &time)
    }

    /// Like [`Self::authorization`], but derives a key only if `last_key` is for another scope.
    /// `time` is the value of `x-amz-date`.
    pub fn authorization_with(
        &self,
        last_key: &LastSigningKey,
        (method, path, query): (&str, &str, &Query),
        headers: &[(&str, impl AsRef<[u8]>)],
        content_sha256: &str,
        time: &str,
    ) -> String {
        let Self { access_key_id, secret, region, service } = *self;
        let (path, date) = (canonical::path(path, service), time.get(..8).unwrap_or(time));
        let request = CanonicalRequest::new(method, &path, &query.canonical(false), headers);
        let (names, scope) = (request.names.clone(), canonical::scope(date, region, service));
        let key = last_key.get(&scope, || SigningKey::new(secret, date, region, service));
        let text = request.string_to_sign(time, &scope, content_sha256);
        let signature = hex::encode(hmac::sign(&key.0, text.as_bytes()));
        format!(
            "{ALGORITHM} Credential={access_key_id}/{scope}, SignedHeaders={names}, \
             Signature={signature}"
        )
    }
}

/// The key that a signer derived last, with its credential scope. Use it with only one secret.
#[derive(Debug, Default)]
pub struct LastSigningKey(Mutex<Option<(String, SigningKey)>>);

impl LastSigningKey {
    fn get(&self, scope: &str, derive: impl FnOnce() -> SigningKey) -> SigningKey {
        let mut last = self.0.lock();
        last.take_if(|(known, _)| known != scope);
        last.get_or_insert_with(|| (scope.to_owned(), derive())).1.clone()
    }
}

impl RequestSignature {
    /// Returns an id that is unique to the signed request. Only the signer can produce a different
    /// id for the same request.
    pub fn signature_id(&self) -> String {
        hex::encode(self.signature)
    }

    /// Returns true if the signature covers `header`, given in lowercase.
    pub fn signs_header(&self, header: &str) -> bool {
        self.signed_headers.split(';').any(|name| name == header)
    }

    /// Returns true if the payload is signed.
    pub fn signs_payload(&self) -> bool {
        self.content_sha256 != UNSIGNED_PAYLOAD
    }

    /// Checks that the signature is valid at `now`, allowing for a difference between the clocks.
    pub fn check_time(&self, skew_max_millis: u64, now: UnixMillis) -> Result<(), NotCurrent> {
        let is_skewed = self.signed_at.0.abs_diff(now.0) > skew_max_millis;
        match self.expires_at {
            Some(expires_at) if now > expires_at => Err(NotCurrent::Expired(expires_at)),
            _ if is_skewed && self.signed_at > now => Err(NotCurrent::Future),
            None if is_skewed => Err(NotCurrent::Past),
            _ => Ok(()),
        }
    }

    /// Returns the names of the signed headers. Returns `None` unless they are lowercase, sorted,
    /// distinct and at most `count_max`.
    pub fn signed_header_names(&self, count_max: usize) -> Option<Vec<&str>> {
        let names: Vec<&str> = self.signed_headers.split(';').take(count_max + 1).collect();
        let is_canonical =
            names.is_sorted_by(|a, b| a < b) && !self.signed_headers.contains(char::is_uppercase);
        (names.len() <= count_max && is_canonical).then_some(names)
    }

    /// Returns the canonical request for the raw `path`. `headers` has every value of each of the
    /// [signed headers](Self::signed_header_names), in that order.
    pub fn canonical_request(
        &self,
        method: &str,
        path: &str,
        query: &Query,
        headers: &[(&str, impl AsRef<[u8]>)],
    ) -> CanonicalRequest {
        let query = query.canonical(self.expires_at.is_some());
        CanonicalRequest::new(method, &canonical::path(path, &self.service), &query, headers)
    }

    /// Completes a canonical request with `content_sha256`, and returns the string to sign.
    pub fn string_to_sign(&self, request: CanonicalRequest) -> String {
        request.string_to_sign(&self.amz_date, &self.scope(), &self.content_sha256)
    }

    fn scope(&self) -> String {
        canonical::scope(&self.date, &self.region, &self.service)
    }
}

#[cfg(test)]
mod tests;
