//! Signature Version 4 for gRPC, as specified in `docs/reference/signing.md`. The variant for AWS's
//! own services is in `http.rs`.

mod http;
mod relay_header;
mod relayed;

use std::collections::{BTreeMap, VecDeque};

use aws_lc_rs::{digest, hmac};
use parking_lot::Mutex;
use subtle::ConstantTimeEq;
use tidegate_base::UnixMillis;

use crate::{IssuerSignature, Secret, VerifiedSignatures};

pub use http::HttpRequest;
pub use relay_header::{RELAY_HEADER, RELAY_PATH, RelayHeader};
pub use relayed::{RelayedCredential, is_own_service};

/// The `x-amz-content-sha256` value for an unsigned payload, used for streams over TLS.
pub const UNSIGNED_PAYLOAD: &str = "UNSIGNED-PAYLOAD";
/// Maximum clock skew of a client: five minutes, as in AWS.
const SKEW_MAX_MILLIS: u64 = 300_000;
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const SERVICE: &str = "tidegate";
/// Maximum number of cached signing keys. The oldest is evicted first.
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

/// A request's parsed signature, not yet verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestSignature {
    /// The access key id.
    pub access_key_id: String,
    /// The date in the credential scope, such as `20261123`.
    pub date: String,
    /// The region in the credential scope.
    pub region: String,
    /// The service in the credential scope.
    pub service: String,
    /// The signing time, such as `20261123T210000Z`.
    pub amz_date: String,
    /// The hex-encoded payload hash, or [`UNSIGNED_PAYLOAD`].
    pub content_sha256: String,
    /// The session token, if any.
    pub session_token: Option<String>,
    signed_headers: String,
    signature: [u8; 32],
    /// The validity period of a presigned request.
    presigned_ttl_ms: Option<u64>,
}

/// A signing key derived for one access key, day, region and service.
#[derive(Clone)]
pub struct SigningKey(hmac::Key);

impl core::fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("SigningKey(…)")
    }
}

fn hmac_sha256(key: &[u8], text: &str) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes())
}

impl SigningKey {
    /// Derives the key for a signature's credential scope.
    pub fn derive(secret: &Secret, request_signature: &RequestSignature) -> Self {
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
        Self(hmac::Key::new(hmac::HMAC_SHA256, bytes))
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
#[derive(Debug, Default)]
pub struct SigningKeyCache {
    derived_keys: Mutex<DerivedKeys>,
    /// Session signatures that have been verified.
    verified_sessions: Mutex<VerifiedSignatures>,
    /// Keys granted by voters, by date and then by cache key.
    granted: Mutex<BTreeMap<String, BTreeMap<String, SigningKey>>>,
}

/// The cache keys in insertion order, and the signing keys.
type DerivedKeys = (VecDeque<String>, BTreeMap<String, SigningKey>);

impl SigningKeyCache {
    /// Returns the signing key for a signature whose access key was created at `created`. On a
    /// miss, derives it from `secret` without caching it; see [`SigningKeyCache::insert`].
    pub fn get<E>(
        &self,
        request_signature: &RequestSignature,
        created: u64,
        secret: impl FnOnce() -> Result<Secret, E>,
    ) -> Result<CachedKey, E> {
        let name = cache_key(request_signature, &request_signature.date, created);
        if let Some(key) = self.derived_keys.lock().1.get(&name) {
            return Ok(CachedKey { key: key.clone(), cache_key: None });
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
        created: u64,
        key: &[u8],
    ) {
        let mut granted = self.granted.lock();
        let day_keys = granted.entry(date.to_owned()).or_default();
        if day_keys.len() < GRANTS_MAX {
            day_keys
                .insert(cache_key(request_signature, date, created), SigningKey::from_bytes(key));
        }
        while granted.len() > GRANT_DAYS_MAX {
            granted.pop_first();
        }
    }

    /// Verifies a session's issuer signature, caching successful results.
    pub fn is_issuer_valid(&self, issuer: &IssuerSignature, public: &[u8]) -> bool {
        let name = issuer.digest(public);
        if self.verified_sessions.lock().contains(&name) {
            return true;
        }
        let is_valid = issuer.is_valid(public);
        if is_valid {
            self.verified_sessions.lock().insert(name);
        }
        is_valid
    }

    /// Caches a key after it has verified a signature. Caching earlier would let a client that only
    /// knows an access key id fill the cache with arbitrary dates and regions.
    pub fn insert(&self, cached: CachedKey) {
        let Some(name) = cached.cache_key else { return };
        let (order, keys) = &mut *self.derived_keys.lock();
        if keys.insert(name.clone(), cached.key).is_none() {
            order.push_back(name);
        }
        if order.len() > KEYS_MAX
            && let Some(oldest) = order.pop_front()
        {
            keys.remove(&oldest);
        }
    }
}

/// Returns the cache key. An access key's secret never changes, so its id and creation time
/// identify the secret.
fn cache_key(request_signature: &RequestSignature, date: &str, created: u64) -> String {
    let RequestSignature { access_key_id, region, service, .. } = request_signature;
    [access_key_id.as_str(), &created.to_string(), date, region, service].join("/")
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
    /// Wraps a key that is never cached, such as a session's.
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

fn parse_amz_date(text: &str) -> Option<u64> {
    let part = |from: usize, to: usize| text.get(from..to);
    if text.len() != 16 {
        return None;
    }
    let (year, month, day) = (part(0, 4)?, part(4, 6)?, part(6, 8)?);
    let (hour, minute, second) = (part(9, 11)?, part(11, 13)?, part(13, 15)?);
    let iso = [year, "-", month, "-", day, "T", hour, ":", minute, ":", second, "Z"].concat();
    u64::try_from(tidegate_base::parse_date(&iso)?).ok()
}

/// Returns the string to sign for a gRPC request. `headers` are the signed headers, sorted by name.
pub fn string_to_sign(
    path: &str,
    headers: &[(&str, &str)],
    content_sha256: &str,
    amz_date: &str,
    region: &str,
) -> String {
    let mut canonical = String::with_capacity(512);
    canonical.extend(["POST\n", path, "\n\n"]);
    for &(name, value) in headers {
        canonical.extend([name, ":", value.trim(), "\n"]);
    }
    canonical.push('\n');
    for (n, &(name, _)) in headers.iter().enumerate() {
        canonical.extend([if n > 0 { ";" } else { "" }, name]);
    }
    canonical.extend(["\n", content_sha256]);
    string_to_sign_for(&canonical, amz_date, region, SERVICE)
}

/// Returns the string to sign for a canonical request.
fn string_to_sign_for(canonical: &str, amz_date: &str, region: &str, service: &str) -> String {
    let date = amz_date.get(..8).unwrap_or_default();
    let hash = payload_hash(canonical.as_bytes());
    [ALGORITHM, "\n", amz_date, "\n", date, "/", region, "/", service, "/aws4_request\n", &hash]
        .concat()
}

/// Returns the `authorization` header for an S3 `PutObject`. `headers` must be sorted by name and
/// include `host`, `x-amz-content-sha256` and `x-amz-date`. `path` must not need encoding.
pub fn sign_put(
    access_key_id: &str,
    secret: &Secret,
    region: &str,
    path: &str,
    headers: &[(&str, &str)],
) -> String {
    sign_request(access_key_id, secret, (region, "s3"), ("PUT", path), headers)
}

/// Like [`sign_put`], for any service and method.
pub fn sign_request(
    access_key_id: &str,
    secret: &Secret,
    (region, service): (&str, &str),
    (method, path): (&str, &str),
    headers: &[(&str, &str)],
) -> String {
    let header =
        |wanted: &str| headers.iter().find(|(name, _)| *name == wanted).map_or("", |h| h.1);
    let (amz_date, hash) = (header("x-amz-date"), header("x-amz-content-sha256"));
    let lines: String = headers.iter().flat_map(|(name, value)| [name, ":", value, "\n"]).collect();
    let names = headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
    let signed = string_to_sign_for(
        &format!("{method}\n{path}\n\n{lines}\n{names}\n{hash}"),
        amz_date,
        region,
        service,
    );
    let date = amz_date.get(..8).unwrap_or_default();
    let signature = hex::encode(hmac::sign(
        &SigningKey::new(secret, date, region, service).0,
        signed.as_bytes(),
    ));
    format!(
        "{ALGORITHM} Credential={access_key_id}/{date}/{region}/{service}/aws4_request, \
         SignedHeaders={names}, Signature={signature}"
    )
}

/// Returns the `authorization` header for a gRPC request. `headers` are the signed headers, sorted
/// by name.
pub fn sign(
    key: &SigningKey,
    access_key_id: &str,
    path: &str,
    headers: &[(&str, &str)],
    content_sha256: &str,
    amz_date: &str,
    region: &str,
) -> String {
    let signed = string_to_sign(path, headers, content_sha256, amz_date, region);
    let signature = hex::encode(hmac::sign(&key.0, signed.as_bytes()));
    let names: Vec<&str> = headers.iter().map(|(name, _)| *name).collect();
    let date = amz_date.get(..8).unwrap_or_default();
    format!(
        "{ALGORITHM} Credential={access_key_id}/{date}/{region}/{SERVICE}/aws4_request, \
         SignedHeaders={}, Signature={signature}",
        names.join(";")
    )
}

impl RequestSignature {
    /// Parses the signature of a gRPC request. `header` looks up a header by its lowercase name.
    pub fn parse<'h>(header: &impl Fn(&str) -> Option<&'h str>) -> Result<Self, AuthnError> {
        let authorization =
            header("authorization").ok_or(AuthnError::MissingAuthenticationToken)?;
        let incomplete = AuthnError::IncompleteSignature;
        let rest = authorization
            .strip_prefix(ALGORITHM)
            .ok_or(incomplete("the algorithm must be AWS4-HMAC-SHA256"))?;
        let (mut credential, mut signed_headers, mut signature) = (None, None, None);
        for part in rest.split(',') {
            match part.trim().split_once('=') {
                Some(("Credential", value)) => credential = Some(value),
                Some(("SignedHeaders", value)) => signed_headers = Some(value),
                Some(("Signature", value)) => signature = Some(value),
                _ => return Err(incomplete("`authorization` has an unknown parameter")),
            }
        }
        let credential = credential.ok_or(incomplete("`Credential` is missing"))?;
        let [id, date, region, SERVICE, "aws4_request"] =
            *credential.split('/').collect::<Vec<_>>()
        else {
            return Err(incomplete("`Credential` must be KEY/DATE/REGION/tidegate/aws4_request"));
        };
        let mut bytes = [0; 32];
        let signature = signature.ok_or(incomplete("`Signature` is missing"))?;
        hex::decode_to_slice(signature, &mut bytes)
            .map_err(|_| incomplete("`Signature` must be 64 hexadecimal digits"))?;
        let amz_date = header("x-amz-date").ok_or(incomplete("`x-amz-date` is missing"))?;
        if amz_date.get(..8) != Some(date) {
            return Err(incomplete("the credential's date must match `x-amz-date`"));
        }
        Ok(Self {
            access_key_id: id.to_owned(),
            date: date.to_owned(),
            region: region.to_owned(),
            service: SERVICE.to_owned(),
            amz_date: amz_date.to_owned(),
            content_sha256: header("x-amz-content-sha256")
                .ok_or(incomplete("`x-amz-content-sha256` is missing"))?
                .to_owned(),
            session_token: header("x-amz-security-token").map(str::to_owned),
            signed_headers: signed_headers
                .ok_or(incomplete("`SignedHeaders` is missing"))?
                .to_owned(),
            signature: bytes,
            presigned_ttl_ms: None,
        })
    }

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

    /// Verifies the time and the signature. The caller must check that the payload matches its
    /// hash.
    pub fn verify<'h>(
        &self,
        key: &SigningKey,
        path: &str,
        header: &impl Fn(&str) -> Option<&'h str>,
        now: UnixMillis,
    ) -> Result<(), AuthnError> {
        let incomplete = AuthnError::IncompleteSignature;
        let signed_at = parse_amz_date(&self.amz_date)
            .ok_or(incomplete("`x-amz-date` must have the form 20261123T210000Z"))?;
        let skew = signed_at.abs_diff(now.0);
        if skew > SKEW_MAX_MILLIS {
            return Err(AuthnError::RequestTimeTooSkewed {
                signed: self.amz_date.clone(),
                off_seconds: skew / 1000,
            });
        }
        let mut headers = Vec::with_capacity(4);
        for name in self.signed_headers.split(';') {
            let value = header(name).ok_or(incomplete("a signed header is missing"))?;
            headers.push((name, value));
        }
        let covers = |name: &str| headers.iter().any(|(n, _)| *n == name);
        if !covers("host") || !covers("x-amz-date") || !covers("x-amz-content-sha256") {
            return Err(incomplete("host, x-amz-date and x-amz-content-sha256 must be signed"));
        }
        if self.session_token.is_some() && !covers("x-amz-security-token") {
            return Err(incomplete("x-amz-security-token must be signed"));
        }
        let signed =
            string_to_sign(path, &headers, &self.content_sha256, &self.amz_date, &self.region);
        self.check_signature(key, &signed)
    }

    fn check_signature(&self, key: &SigningKey, signed: &str) -> Result<(), AuthnError> {
        let expected = hmac::sign(&key.0, signed.as_bytes());
        if bool::from(expected.as_ref().ct_eq(&self.signature)) {
            Ok(())
        } else {
            Err(AuthnError::SignatureDoesNotMatch)
        }
    }
}

#[cfg(test)]
mod tests;
