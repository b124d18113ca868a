//! A cache of verified signatures.

use std::collections::BTreeSet;

use crate::merkle::Hash;

/// Capacity of one generation.
const GENERATION_MAX: usize = 4_096;

/// A bounded set of verified signatures. It has two generations; the older is dropped when the
/// newer fills up.
///
/// Each entry must be a hash of everything that was verified: signer, purpose, message and
/// signature.
#[derive(Debug, Default)]
pub struct VerifiedSignatures {
    current: BTreeSet<Hash>,
    previous: BTreeSet<Hash>,
}

impl VerifiedSignatures {
    /// Returns true if the signature is in the cache.
    pub fn contains(&self, digest: &Hash) -> bool {
        self.current.contains(digest) || self.previous.contains(digest)
    }

    /// Records a verified signature.
    pub fn insert(&mut self, digest: Hash) {
        if self.current.len() >= GENERATION_MAX {
            self.previous = core::mem::take(&mut self.current);
        }
        self.current.insert(digest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retains_two_generations() {
        let mut verified = VerifiedSignatures::default();
        let digest = |n: usize| crate::merkle::leaf([&n.to_be_bytes()[..]]);
        for n in 0..3 * GENERATION_MAX {
            assert!(!verified.contains(&digest(n)));
            verified.insert(digest(n));
            assert!(verified.contains(&digest(n)));
        }
        assert!(
            verified.contains(&digest(3 * GENERATION_MAX - GENERATION_MAX)),
            "the previous generation is retained"
        );
        assert!(!verified.contains(&digest(0)));
        assert!(verified.current.len() + verified.previous.len() <= 2 * GENERATION_MAX);
    }
}
