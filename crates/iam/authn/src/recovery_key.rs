//! The Ed25519 key with which operators authorize a recovery, in the PEM formats of
//! `openssl genpkey -algorithm ed25519` and `openssl pkey -pubout`. The private key is stored
//! outside the cluster.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use tidegate_base::text::trim_credential;
use x509_parser::pem::Pem;

use crate::node_key::{PUBLIC_KEY_BYTES, SIGNATURE_BYTES, signing_input};

/// The signature purpose for a cluster `RecoveryPlan`.
pub const RECOVERY_PURPOSE: &str = "recovery";
/// The signature purpose for a request to plan or run a cluster recovery. The signature covers the
/// node's challenge and the encoded request.
pub const RECOVERY_REQUEST_PURPOSE: &str = "recovery request";
/// The signature purpose for recovering a root user. The signature covers four strings: the
/// console's host name, the account, the time in milliseconds since the Unix epoch, and the
/// hex-encoded SHA-256 of the recovery code.
pub const ROOT_RECOVERY_PURPOSE: &str = "root recovery";
/// The signature purpose for recovering a root user through a stopped node's data directory. The
/// signature covers the encoded request.
pub const OFFLINE_ROOT_RECOVERY_PURPOSE: &str = "offline root recovery";

/// The DER that precedes the raw public key: a sequence, the Ed25519 OID (1.3.101.112), and the
/// header of a 33-byte bit string.
const PUBLIC_KEY_DER_PREFIX: [u8; 12] = *b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";

/// An error parsing a recovery key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryKeyError {
    /// The private key is invalid.
    #[error(
        "not an Ed25519 private key in PEM format; generate one with `openssl genpkey -algorithm \
         ed25519`"
    )]
    Private,
    /// The public key is invalid.
    #[error("not an Ed25519 public key in PEM format; export one with `openssl pkey -pubout`")]
    Public,
}

/// A private recovery key.
pub struct RecoveryKey(Ed25519KeyPair);

impl core::fmt::Debug for RecoveryKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_tuple("RecoveryKey").field(&hex::encode(self.0.public_key())).finish()
    }
}

fn single_pem_block(text: &str, label: &str) -> Option<Vec<u8>> {
    let mut blocks = Pem::iter_from_buffer(trim_credential(text).as_bytes());
    let pem = blocks.next()?.ok().filter(|pem| pem.label == label)?;
    blocks.next().is_none().then_some(pem.contents)
}

impl RecoveryKey {
    /// Parses a private key.
    ///
    /// # Errors
    ///
    /// Fails unless `text` contains exactly one Ed25519 private key.
    pub fn from_pem(text: &str) -> Result<Self, RecoveryKeyError> {
        let der = single_pem_block(text, "PRIVATE KEY").ok_or(RecoveryKeyError::Private)?;
        let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&der);
        Ok(Self(pair.map_err(|_| RecoveryKeyError::Private)?))
    }

    /// Signs `parts` for `purpose`, in the format that [`crate::verify_signature`] expects.
    pub fn sign(&self, purpose: &str, parts: &[&[u8]]) -> [u8; SIGNATURE_BYTES] {
        let mut signature = [0; SIGNATURE_BYTES];
        let signed = self.0.sign(&signing_input(purpose, parts));
        signature.iter_mut().zip(signed.as_ref()).for_each(|(out, byte)| *out = *byte);
        signature
    }
}

/// Parses a public recovery key.
///
/// # Errors
///
/// Fails unless `text` contains exactly one Ed25519 public key.
pub fn recovery_public_key(text: &str) -> Result<[u8; PUBLIC_KEY_BYTES], RecoveryKeyError> {
    let der = single_pem_block(text, "PUBLIC KEY").ok_or(RecoveryKeyError::Public)?;
    let key = der.strip_prefix(&PUBLIC_KEY_DER_PREFIX).and_then(|key| key.try_into().ok());
    key.ok_or(RecoveryKeyError::Public)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verify_signature;

    // RFC 8410, sections 10.1 and 10.3.
    const PRIVATE: &str = "-----BEGIN PRIVATE KEY-----\n\
         MC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC\n-----END PRIVATE \
         KEY-----\n";
    const PUBLIC: &str = "-----BEGIN PUBLIC KEY-----\n\
         MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n-----END PUBLIC KEY-----\n";

    #[test]
    fn signs_and_verifies_with_openssl_keys() {
        let key = RecoveryKey::from_pem(PRIVATE).unwrap();
        let public = recovery_public_key(PUBLIC).unwrap();
        let signature = key.sign("recovery", &[b"an order"]);
        assert!(verify_signature(&public, "recovery", &[b"an order"], &signature));
        assert!(!verify_signature(&public, "recovery", &[b"another"], &signature));
        assert!(!verify_signature(&public, "batch", &[b"an order"], &signature));
        assert!(!format!("{key:?}").contains("d4ee"), "Debug must not reveal the private key");
    }

    #[test]
    fn rejects_invalid_keys() {
        for text in ["", "19bf44", PUBLIC, &PRIVATE.repeat(2)] {
            assert_eq!(
                RecoveryKey::from_pem(text).unwrap_err(),
                RecoveryKeyError::Private,
                "{text}"
            );
        }
        // An X25519 key.
        let other = PUBLIC.replace("MCowBQYDK2Vw", "MCowBQYDK2Vu");
        for text in ["", PRIVATE, &other, &PUBLIC.repeat(2)] {
            assert_eq!(recovery_public_key(text).unwrap_err(), RecoveryKeyError::Public, "{text}");
        }
    }
}
