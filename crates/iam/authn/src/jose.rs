//! JSON Web Signature verification against an issuer's key set (RFC 7515, 7517, 7518).
//!
//! Implemented directly on `aws-lc-rs` instead of a JWT library: it is small, reads no clock,
//! supports ES512, and omits the risky features of a general library (`none`, shared secrets and
//! keys embedded in the token).

use aws_lc_rs::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde::{Deserialize, de::DeserializeOwned};

/// Maximum number of keys per issuer. The largest issuers publish about ten.
const KEYS_MAX: usize = 100;
/// Maximum token size (AWS, `AssumeRoleWithWebIdentity`).
const TOKEN_BYTES_MAX: usize = 20_000;

/// A supported signature algorithm. All others are rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JwsAlgorithm {
    /// RSA, PKCS #1 v1.5, SHA-256.
    Rs256,
    /// RSA, PKCS #1 v1.5, SHA-384.
    Rs384,
    /// RSA, PKCS #1 v1.5, SHA-512.
    Rs512,
    /// RSA-PSS, SHA-256.
    Ps256,
    /// RSA-PSS, SHA-384.
    Ps384,
    /// RSA-PSS, SHA-512.
    Ps512,
    /// ECDSA on P-256, SHA-256.
    Es256,
    /// ECDSA on P-384, SHA-384.
    Es384,
    /// ECDSA on P-521, SHA-512.
    Es512,
}

impl JwsAlgorithm {
    /// All supported algorithms.
    pub const ALL: [Self; 9] = [
        Self::Rs256,
        Self::Rs384,
        Self::Rs512,
        Self::Ps256,
        Self::Ps384,
        Self::Ps512,
        Self::Es256,
        Self::Es384,
        Self::Es512,
    ];

    /// Returns the value of the `alg` header.
    pub fn name(self) -> &'static str {
        match self {
            Self::Rs256 => "RS256",
            Self::Rs384 => "RS384",
            Self::Rs512 => "RS512",
            Self::Ps256 => "PS256",
            Self::Ps384 => "PS384",
            Self::Ps512 => "PS512",
            Self::Es256 => "ES256",
            Self::Es384 => "ES384",
            Self::Es512 => "ES512",
        }
    }

    /// Parses the value of an `alg` header.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|a| a.name() == name)
    }

    fn rsa(self) -> Option<&'static signature::RsaParameters> {
        Some(match self {
            Self::Rs256 => &signature::RSA_PKCS1_2048_8192_SHA256,
            Self::Rs384 => &signature::RSA_PKCS1_2048_8192_SHA384,
            Self::Rs512 => &signature::RSA_PKCS1_2048_8192_SHA512,
            Self::Ps256 => &signature::RSA_PSS_2048_8192_SHA256,
            Self::Ps384 => &signature::RSA_PSS_2048_8192_SHA384,
            Self::Ps512 => &signature::RSA_PSS_2048_8192_SHA512,
            Self::Es256 | Self::Es384 | Self::Es512 => return None,
        })
    }

    /// Returns the ECDSA algorithm, the curve name and the coordinate size in bytes.
    fn ecdsa(
        self,
    ) -> Option<(&'static signature::EcdsaVerificationAlgorithm, &'static str, usize)> {
        match self {
            Self::Es256 => Some((&signature::ECDSA_P256_SHA256_FIXED, "P-256", 32)),
            Self::Es384 => Some((&signature::ECDSA_P384_SHA384_FIXED, "P-384", 48)),
            Self::Es512 => Some((&signature::ECDSA_P521_SHA512_FIXED, "P-521", 66)),
            _ => None,
        }
    }
}

/// An error parsing a token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JwsError {
    /// The token is not three base64url parts with valid JSON.
    #[error("not a JSON Web Token")]
    Malformed,
    /// The signature algorithm is not supported.
    #[error("the signature algorithm `{0}` is not accepted")]
    Algorithm(String),
    /// The header lists critical extensions, none of which are supported.
    #[error("the token has critical extensions")]
    Critical,
}

/// An error verifying a token's signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JwkError {
    /// No key matches the token's key id and type. The key set may be out of date.
    #[error("no key matches the token")]
    Unknown,
    /// No matching key verifies the signature.
    #[error("the token's signature is invalid")]
    Signature,
}

/// A parsed token whose signature has not been verified.
#[derive(Clone, Debug)]
pub struct Jws {
    /// The algorithm from the header.
    pub algorithm: JwsAlgorithm,
    /// The key id from the header.
    pub key_id: Option<String>,
    payload: Vec<u8>,
    signing_input: Vec<u8>,
    signature: Vec<u8>,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<serde_json::Value>,
}

fn decode(part: &str) -> Result<Vec<u8>, JwsError> {
    URL_SAFE_NO_PAD.decode(part).map_err(|_| JwsError::Malformed)
}

impl Jws {
    /// Parses a token in compact serialization.
    pub fn parse(token: &str) -> Result<Self, JwsError> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(JwsError::Malformed);
        }
        let (signed, signature) = token.rsplit_once('.').ok_or(JwsError::Malformed)?;
        let (header, payload) = signed.split_once('.').ok_or(JwsError::Malformed)?;
        let header: Header =
            serde_json::from_slice(&decode(header)?).map_err(|_| JwsError::Malformed)?;
        if header.crit.is_some() {
            return Err(JwsError::Critical);
        }
        let unsupported = || JwsError::Algorithm(header.alg.chars().take(16).collect());
        Ok(Self {
            algorithm: JwsAlgorithm::from_name(&header.alg).ok_or_else(unsupported)?,
            key_id: header.kid,
            payload: decode(payload)?,
            signing_input: signed.as_bytes().to_vec(),
            signature: decode(signature)?,
        })
    }

    /// Deserializes the claims. They are untrusted until [`JwkSet::verify`] succeeds.
    pub fn claims<T: DeserializeOwned>(&self) -> Result<T, JwsError> {
        serde_json::from_slice(&self.payload).map_err(|_| JwsError::Malformed)
    }
}

#[derive(Clone, Debug, Deserialize)]
struct Jwk {
    kty: String,
    #[serde(rename = "use")]
    purpose: Option<String>,
    alg: Option<String>,
    kid: Option<String>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

/// Decodes a big-endian integer, stripping leading zeros.
fn decode_integer(text: Option<&String>) -> Option<Vec<u8>> {
    let bytes = URL_SAFE_NO_PAD.decode(text?).ok()?;
    let start = bytes.iter().position(|b| *b != 0)?;
    bytes.get(start..).map(<[u8]>::to_vec)
}

/// Decodes a curve coordinate, which must be exactly `bytes` long.
fn coordinate(text: Option<&String>, bytes: usize) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text?).ok().filter(|c| c.len() == bytes)
}

impl Jwk {
    /// Returns true if the key's metadata is compatible with the token's header.
    fn is_candidate_for(&self, jws: &Jws) -> bool {
        let kind = if jws.algorithm.rsa().is_some() { "RSA" } else { "EC" };
        let curve = jws.algorithm.ecdsa().map(|(_, curve, _)| curve);
        self.kty == kind
            && (curve.is_none() || self.crv.as_deref() == curve)
            && self.purpose.as_deref().is_none_or(|p| p == "sig")
            && self.alg.as_deref().is_none_or(|a| a == jws.algorithm.name())
            && (jws.key_id.is_none() || self.kid == jws.key_id)
    }

    fn verifies(&self, jws: &Jws) -> bool {
        if let Some(parameters) = jws.algorithm.rsa() {
            let (Some(n), Some(e)) =
                (decode_integer(self.n.as_ref()), decode_integer(self.e.as_ref()))
            else {
                return false;
            };
            let key = RsaPublicKeyComponents { n, e };
            return key.verify(parameters, &jws.signing_input, &jws.signature).is_ok();
        }
        let Some((algorithm, _, bytes)) = jws.algorithm.ecdsa() else { return false };
        let decode_coordinate = |text: &Option<String>| coordinate(text.as_ref(), bytes);
        let (Some(x), Some(y)) = (decode_coordinate(&self.x), decode_coordinate(&self.y)) else {
            return false;
        };
        let point = [[4].as_slice(), &x, &y].concat();
        UnparsedPublicKey::new(algorithm, point).verify(&jws.signing_input, &jws.signature).is_ok()
    }
}

/// The public keys of an issuer.
#[derive(Clone, Debug, Default)]
pub struct JwkSet {
    keys: Vec<Jwk>,
}

impl JwkSet {
    /// Parses a JWK Set, ignoring unsupported key types (RFC 7517, section 5). Returns `None` if
    /// the JSON is invalid or has no usable key or too many keys.
    pub fn parse(json: &[u8]) -> Option<Self> {
        #[derive(Deserialize)]
        struct Set {
            keys: Vec<serde_json::Value>,
        }
        let set: Set = serde_json::from_slice(json).ok()?;
        if set.keys.len() > KEYS_MAX {
            return None;
        }
        let keys: Vec<Jwk> =
            set.keys.into_iter().filter_map(|key| serde_json::from_value(key).ok()).collect();
        let keys: Vec<Jwk> =
            keys.into_iter().filter(|key| matches!(&*key.kty, "RSA" | "EC")).collect();
        (!keys.is_empty()).then_some(Self { keys })
    }

    /// Returns true if the set has a key that matches the token's header.
    pub fn has_key_for(&self, jws: &Jws) -> bool {
        self.keys.iter().any(|key| key.is_candidate_for(jws))
    }

    /// Verifies the signature of a token.
    pub fn verify(&self, jws: &Jws) -> Result<(), JwkError> {
        let mut candidates = self.keys.iter().filter(|key| key.is_candidate_for(jws)).peekable();
        if candidates.peek().is_none() {
            return Err(JwkError::Unknown);
        }
        if candidates.any(|key| key.verifies(jws)) { Ok(()) } else { Err(JwkError::Signature) }
    }
}

#[cfg(test)]
mod tests;
