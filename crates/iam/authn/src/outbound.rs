//! Outbound federation: keys with which the cluster signs tokens for its principals, and their
//! JWKs.

use aws_lc_rs::{
    encoding::AsDer as _,
    rand::SystemRandom,
    rsa,
    signature::{
        ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _, RSA_PKCS1_2048_8192_SHA256,
        RSA_PKCS1_SHA256, RsaKeyPair, UnparsedPublicKey,
    },
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::JwsAlgorithm;

/// The supported signing algorithms (AWS, `GetWebIdentityToken`).
pub const SIGNING_ALGORITHMS: [JwsAlgorithm; 2] = [JwsAlgorithm::Es384, JwsAlgorithm::Rs256];

/// An error generating, parsing or using a signing key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("failed to generate, parse or use a signing key")]
pub struct SigningError;

/// A key that signs tokens.
pub struct TokenKey {
    algorithm: JwsAlgorithm,
    pair: Pair,
}

enum Pair {
    Rsa(RsaKeyPair),
    Ecdsa(EcdsaKeyPair),
}

impl core::fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("TokenKey").field("algorithm", &self.algorithm).finish_non_exhaustive()
    }
}

impl TokenKey {
    /// Generates a key with the cryptographic library's own random source. Takes up to a second for
    /// RSA.
    pub fn generate(algorithm: JwsAlgorithm) -> Result<Self, SigningError> {
        let pair = match algorithm {
            JwsAlgorithm::Rs256 => {
                Pair::Rsa(RsaKeyPair::generate(rsa::KeySize::Rsa2048).map_err(|_| SigningError)?)
            }
            JwsAlgorithm::Es384 => Pair::Ecdsa(
                EcdsaKeyPair::generate(&ECDSA_P384_SHA384_FIXED_SIGNING)
                    .map_err(|_| SigningError)?,
            ),
            _ => return Err(SigningError),
        };
        Ok(Self { algorithm, pair })
    }

    /// Exports the private key as PKCS #8. Seal it before storing it.
    pub fn to_pkcs8(&self) -> Result<Zeroizing<Vec<u8>>, SigningError> {
        Ok(Zeroizing::new(match &self.pair {
            Pair::Rsa(pair) => pair.as_der().map_err(|_| SigningError)?.as_ref().to_vec(),
            Pair::Ecdsa(pair) => pair.to_pkcs8v1().map_err(|_| SigningError)?.as_ref().to_vec(),
        }))
    }

    /// Imports a key that [`TokenKey::to_pkcs8`] exported.
    pub fn from_pkcs8(algorithm: JwsAlgorithm, der: &[u8]) -> Result<Self, SigningError> {
        let pair = match algorithm {
            JwsAlgorithm::Rs256 => {
                Pair::Rsa(RsaKeyPair::from_pkcs8(der).map_err(|_| SigningError)?)
            }
            JwsAlgorithm::Es384 => Pair::Ecdsa(
                EcdsaKeyPair::from_pkcs8(&ECDSA_P384_SHA384_FIXED_SIGNING, der)
                    .map_err(|_| SigningError)?,
            ),
            _ => return Err(SigningError),
        };
        Ok(Self { algorithm, pair })
    }

    /// Returns the public key as a JWK.
    pub fn jwk(&self, key_id: &str) -> Value {
        let text = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        let common = json!({ "use": "sig", "alg": self.algorithm.name(), "kid": key_id });
        let key_members = match &self.pair {
            Pair::Rsa(pair) => json!({
                "kty": "RSA",
                "n": text(pair.public_key().modulus().big_endian_without_leading_zero()),
                "e": text(pair.public_key().exponent().big_endian_without_leading_zero()),
            }),
            Pair::Ecdsa(pair) => {
                // An uncompressed point is the byte 4 followed by both coordinates.
                let point = pair.public_key().as_ref().get(1..).unwrap_or_default();
                let (x, y) = point.split_at(point.len() / 2);
                json!({ "kty": "EC", "crv": "P-384", "x": text(x), "y": text(y) })
            }
        };
        let members = |value: Value| match value {
            Value::Object(members) => members,
            _ => serde_json::Map::new(),
        };
        Value::Object(members(key_members).into_iter().chain(members(common)).collect())
    }

    /// Signs `claims` and returns a JWT.
    pub fn sign(&self, key_id: &str, claims: &Value) -> Result<String, SigningError> {
        let header = json!({ "alg": self.algorithm.name(), "kid": key_id, "typ": "JWT" });
        let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let signed = format!("{}.{}", part(&header), part(claims));
        Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(self.sign_bytes(signed.as_bytes())?)))
    }

    /// Returns the public key: PKCS #1 for RSA, an uncompressed point for ECDSA.
    pub fn public_key(&self) -> &[u8] {
        match &self.pair {
            Pair::Rsa(pair) => pair.public_key().as_ref(),
            Pair::Ecdsa(pair) => pair.public_key().as_ref(),
        }
    }

    /// Returns the raw signature of `message`.
    pub fn sign_bytes(&self, message: &[u8]) -> Result<Vec<u8>, SigningError> {
        let random = SystemRandom::new();
        let signature = match &self.pair {
            Pair::Rsa(pair) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(&RSA_PKCS1_SHA256, &random, message, &mut signature)
                    .map_err(|_| SigningError)?;
                signature
            }
            Pair::Ecdsa(pair) => {
                let signature = pair.sign(&random, message).map_err(|_| SigningError)?;
                signature.as_ref().to_vec()
            }
        };
        Ok(signature)
    }
}

/// Verifies an RSA signature from [`TokenKey::sign_bytes`] with a PKCS #1 public key.
pub fn verify_rsa(public_key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, public_key)
        .verify(message, signature)
        .is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{JwkError, JwkSet, Jws};

    #[test]
    fn published_jwk_verifies_signed_token() {
        for algorithm in SIGNING_ALGORITHMS {
            let generated = TokenKey::generate(algorithm).unwrap();
            let key = TokenKey::from_pkcs8(algorithm, &generated.to_pkcs8().unwrap()).unwrap();
            let token = key.sign("k1", &json!({ "sub": "ada" })).unwrap();
            let published = json!({ "keys": [generated.jwk("k1")] }).to_string();
            let set = JwkSet::parse(published.as_bytes()).unwrap();
            let jws = Jws::parse(&token).unwrap();
            assert_eq!(set.verify(&jws), Ok(()));
            assert_eq!(jws.claims::<Value>().unwrap(), json!({ "sub": "ada" }));
            let other = TokenKey::generate(algorithm).unwrap();
            let forged = Jws::parse(&other.sign("k1", &json!({})).unwrap()).unwrap();
            assert_eq!(set.verify(&forged), Err(JwkError::Signature));
            let published = published.to_lowercase();
            assert!(!published.contains("\"d\""), "the private key must not be published");
        }
    }

    #[test]
    fn rejects_unsupported_algorithms() {
        for algorithm in JwsAlgorithm::ALL {
            let is_supported = SIGNING_ALGORITHMS.contains(&algorithm);
            assert!(TokenKey::from_pkcs8(algorithm, b"no key").is_err());
            assert_eq!(is_supported, matches!(algorithm.name(), "RS256" | "ES384"));
        }
        assert_eq!(TokenKey::generate(JwsAlgorithm::Rs512).unwrap_err(), SigningError);
    }
}
