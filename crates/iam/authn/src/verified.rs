//! A cache of verified signatures.

use quick_cache::sync::Cache;

use crate::merkle::Hash;

const SIGNATURES_MAX: usize = 8_192;

/// A bounded set of verified signatures.
#[derive(Debug)]
pub struct VerifiedSignatures(Cache<Hash, ()>);

impl Default for VerifiedSignatures {
    fn default() -> Self {
        Self(Cache::new(SIGNATURES_MAX))
    }
}

impl VerifiedSignatures {
    /// Returns true if the signature is in the cache, or else if `verify` accepts it.
    ///
    /// `digest` must be a hash of everything that `verify` checks: signer, purpose, message and
    /// signature.
    pub fn is_valid(&self, digest: &Hash, verify: impl FnOnce() -> bool) -> bool {
        // With `get_or_insert_with`, copies of one forged signature would block each other.
        if self.0.get(digest).is_some() {
            return true;
        }
        let is_valid = verify();
        if is_valid {
            self.0.insert(*digest, ());
        }
        is_valid
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retains_a_bounded_number_of_valid_signatures() {
        let verified = VerifiedSignatures::default();
        let digest = |n: usize| crate::merkle::leaf([&n.to_be_bytes()[..]]);
        for n in 0..2 * SIGNATURES_MAX {
            assert!(!verified.is_valid(&digest(n), || false));
            assert!(!verified.is_valid(&digest(n), || false), "a failure is not cached");
            assert!(verified.is_valid(&digest(n), || true));
            assert!(verified.is_valid(&digest(n), || false), "a success is cached");
        }
        assert!(verified.0.len() <= SIGNATURES_MAX);
    }
}
