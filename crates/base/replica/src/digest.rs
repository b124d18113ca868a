//! Order-independent state digests: the sum of a keyed hash of each record.
//!
//! An unkeyed sum can be forged by anyone who chooses many values (the generalized birthday
//! attack), so the key is kept from tenants. Tombstones are excluded, because nodes collect them at
//! different times.

use crate::{Record, Stamp, sha256};

/// The sum, modulo 2^256, of a keyed hash of each live record. It is updated incrementally.
///
/// Nodes that share the key have equal digests at equal positions of an origin. Digests with
/// different keys never compare equal. The default key is all zeros.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct StateDigest {
    secret: [u8; 32],
    sum: [u64; 4],
}

impl core::fmt::Debug for StateDigest {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_tuple("StateDigest").field(&self.sum).finish()
    }
}

/// SHA-256 of the secret, the length-prefixed record key, the stamp and the value. A prefixed
/// secret is safe from length extension, because individual hashes are never exposed.
fn hash(secret: &[u8; 32], key: &[u8], value: &[u8], stamp: Stamp) -> [u64; 4] {
    let length = (key.len() as u64).to_be_bytes();
    let (epoch, revision) = (stamp.epoch.to_be_bytes(), stamp.revision.to_be_bytes());
    let hash = sha256(&[secret.as_slice(), &length, key, &epoch, &revision, value].concat());
    let mut words = [0; 4];
    for (word, bytes) in words.iter_mut().zip(hash.as_chunks::<8>().0) {
        *word = u64::from_be_bytes(*bytes);
    }
    words
}

impl StateDigest {
    /// Returns the digest of an empty state under a cluster's key.
    pub fn keyed(secret: [u8; 32]) -> Self {
        Self { secret, sum: [0; 4] }
    }

    fn accumulate(&mut self, words: [u64; 4], negate: bool) {
        // Subtract by adding the two's complement: invert the words and start with a carry.
        let mut carry = negate;
        for (sum, word) in self.sum.iter_mut().zip(words).rev() {
            let word = if negate { !word } else { word };
            let (a, c1) = sum.overflowing_add(word);
            let (b, c2) = a.overflowing_add(u64::from(carry));
            *sum = b;
            carry = c1 || c2;
        }
    }

    /// Adds a record. Tombstones are ignored.
    pub fn add(&mut self, record: &Record) {
        if let Some(value) = &record.value {
            self.accumulate(hash(&self.secret, &record.key, value, record.stamp), false);
        }
    }

    /// Removes a previously added record.
    pub fn remove(&mut self, record: &Record) {
        if let Some(value) = &record.value {
            self.accumulate(hash(&self.secret, &record.key, value, record.stamp), true);
        }
    }

    /// Returns the sum as big-endian bytes.
    pub fn to_bytes(self) -> [u8; 32] {
        let mut bytes = [0; 32];
        for (out, word) in bytes.as_chunks_mut::<8>().0.iter_mut().zip(self.sum) {
            *out = word.to_be_bytes();
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Dot, GroupId, Origin};

    fn record(key: u8, value: Vec<u8>, revision: u64) -> Record {
        let origin = Origin::Group { group: GroupId(1), generation: 0 };
        let dot = Dot { origin, sequence: revision };
        Record {
            key: vec![key].into(),
            value: Some(value.into()),
            stamp: Stamp { epoch: 0, revision },
            dot,
        }
    }

    proptest! {
        #[test]
        fn is_order_independent_and_invertible(
            records in prop::collection::vec(
                (any::<u8>(), prop::collection::vec(any::<u8>(), 0..4), 0..9u64),
                1..20,
            ),
        ) {
            let records: Vec<_> = records.into_iter().map(|(k, v, r)| record(k, v, r)).collect();
            let (mut forward, mut backward) = (StateDigest::default(), StateDigest::default());
            for record in &records {
                forward.add(record);
            }
            for record in records.iter().rev() {
                backward.add(record);
            }
            prop_assert_eq!(forward, backward);
            for record in &records {
                forward.remove(record);
            }
            prop_assert_eq!(forward, StateDigest::default());
        }
    }

    #[test]
    fn depends_on_value_revision_and_key() {
        let digest = |r: Record| {
            let mut d = StateDigest::default();
            d.add(&r);
            d.to_bytes()
        };
        assert_ne!(digest(record(1, vec![1], 1)), digest(record(1, vec![2], 1)));
        assert_ne!(digest(record(1, vec![1], 1)), digest(record(1, vec![1], 2)));
        let mut keyed = StateDigest::keyed([1; 32]);
        keyed.add(&record(1, vec![1], 1));
        assert_ne!(keyed.to_bytes(), digest(record(1, vec![1], 1)), "different key");
    }
}
