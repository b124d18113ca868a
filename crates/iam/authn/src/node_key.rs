//! A node's Ed25519 signing key. Signatures are deterministic.

use core::sync::atomic::{AtomicBool, Ordering};

use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};

/// Size of a public key, in bytes.
pub const PUBLIC_KEY_BYTES: usize = 32;
/// Size of a signature, in bytes.
pub const SIGNATURE_BYTES: usize = 64;

/// A node's signing key. The private key cannot be exported.
pub struct NodeKey {
    pair: Ed25519KeyPair,
    public: [u8; PUBLIC_KEY_BYTES],
    registered: AtomicBool,
}

impl core::fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("NodeKey").field("public", &hex::encode(self.public)).finish_non_exhaustive()
    }
}

/// An invalid key seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a signing key seed must be 32 bytes")]
pub struct NodeKeyError;

impl NodeKey {
    /// Derives a key from a 32-byte random seed.
    pub fn from_seed(seed: &[u8]) -> Result<Self, NodeKeyError> {
        let pair = Ed25519KeyPair::from_seed_unchecked(seed).map_err(|_| NodeKeyError)?;
        let public = pair.public_key().as_ref().try_into().map_err(|_| NodeKeyError)?;
        Ok(Self { pair, public, registered: AtomicBool::new(false) })
    }

    /// Returns the public key.
    pub fn public(&self) -> [u8; PUBLIC_KEY_BYTES] {
        self.public
    }

    /// Records that the directory lists this key, so other nodes can verify its signatures.
    pub fn mark_registered(&self) {
        self.registered.store(true, Ordering::Release);
    }

    /// Returns true if the directory lists this key.
    pub fn is_registered(&self) -> bool {
        self.registered.load(Ordering::Acquire)
    }

    /// Signs `parts`. `purpose` provides domain separation.
    pub fn sign(&self, purpose: &str, parts: &[&[u8]]) -> [u8; SIGNATURE_BYTES] {
        let mut signature = [0; SIGNATURE_BYTES];
        let signed = self.pair.sign(&signing_input(purpose, parts));
        for (out, byte) in signature.iter_mut().zip(signed.as_ref()) {
            *out = *byte;
        }
        signature
    }
}

/// Encodes the purpose and the parts, each with a length prefix.
pub(crate) fn signing_input(purpose: &str, parts: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    for part in core::iter::once(purpose.as_bytes()).chain(parts.iter().copied()) {
        bytes.extend((part.len() as u64).to_be_bytes());
        bytes.extend(part);
    }
    bytes
}

/// Returns true if `signature` is valid for the public key, purpose and parts.
pub fn verify_signature(public: &[u8], purpose: &str, parts: &[&[u8]], signature: &[u8]) -> bool {
    UnparsedPublicKey::new(&ED25519, public)
        .verify(&signing_input(purpose, parts), signature)
        .is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_binds_key_purpose_and_parts() {
        let key = NodeKey::from_seed(&[7; 32]).unwrap();
        let other = NodeKey::from_seed(&[8; 32]).unwrap();
        let signature = key.sign("test", &[b"ab", b"c"]);
        assert_eq!(signature, key.sign("test", &[b"ab", b"c"]), "signatures are deterministic");
        assert!(verify_signature(&key.public(), "test", &[b"ab", b"c"], &signature));
        assert!(!verify_signature(&other.public(), "test", &[b"ab", b"c"], &signature));
        assert!(!verify_signature(&key.public(), "toast", &[b"ab", b"c"], &signature));
        assert!(!verify_signature(&key.public(), "test", &[b"a", b"bc"], &signature));
        assert!(!verify_signature(b"no key", "test", &[b"ab", b"c"], &signature));
        for index in 0..SIGNATURE_BYTES {
            let mut altered = signature;
            altered[index] ^= 1;
            assert!(!verify_signature(&key.public(), "test", &[b"ab", b"c"], &altered));
        }
        assert_eq!(NodeKey::from_seed(&[1; 31]).unwrap_err(), NodeKeyError);
        assert!(!format!("{key:?}").contains("0707"));
    }
}
