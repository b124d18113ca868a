//! A collision-resistant hash of a record set, used for signatures over a whole state.
//!
//! [`StateDigest`](crate::StateDigest) sums 256-bit hashes, so anyone who knows its key can find
//! another set with the same sum in about 2^32 hashes (generalized birthday attack, Wagner 2002).
//! This module sums vectors of 1,024 16-bit elements instead. That is `LtHash` (Bellare and
//! Micciancio, 1997) with the parameters from Lewi et al., "Securing Update Propagation with
//! Homomorphic Hashing" (2019). The sum provides over 200 bits of security and still supports
//! incremental updates. Each vector is expanded from a record's SHA-256, so a forger cannot choose
//! it, and the collision resistance of the whole is that of SHA-256: 128 bits.

use chacha20::{ChaChaCore, R20, rand_core::block::Generator as _, variants::Legacy};
use rand::SeedableRng as _;

use crate::{Record, Stamp, sha256};

/// Number of 16-bit elements in the vector.
const ELEMENTS: usize = 1_024;
/// Number of 32-bit keystream words that the cipher generates at once.
const BATCH_WORDS: usize = 64;

/// The element-wise sum, modulo 2^16, of a 2 KiB hash of each live record.
///
/// Tombstones are excluded because nodes garbage collect them at different times. All nodes
/// compute the same hash at the same position of an origin. Its collision resistance needs no key,
/// so a rotation of the cluster key does not affect it.
#[derive(Clone, PartialEq, Eq)]
pub struct SetHash {
    elements: Box<[u16; ELEMENTS]>,
}

impl Default for SetHash {
    fn default() -> Self {
        Self { elements: Box::new([0; ELEMENTS]) }
    }
}

impl core::fmt::Debug for SetHash {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_tuple("SetHash").field(&self.to_bytes()).finish()
    }
}

/// Derives the seed of a record's vector from every field that distinguishes two records.
fn seed(record: &Record, value: &[u8]) -> [u8; 32] {
    let Stamp { epoch, revision } = record.stamp;
    let (key, length) = (record.key.as_ref(), (record.key.len() as u64).to_be_bytes());
    sha256(&[length.as_slice(), key, &epoch.to_be_bytes(), &revision.to_be_bytes(), value].concat())
}

impl SetHash {
    /// Combines a record's vector into the sum. The vector is the start of the `ChaCha20` keystream
    /// with the seed as key and a zero nonce, read as little-endian elements.
    fn update(&mut self, record: &Record, combine: impl Fn(u16, u16) -> u16) {
        let Some(value) = &record.value else { return };
        // `ChaCha20Rng` would copy each word separately, which costs more than generating it.
        let mut cipher = ChaChaCore::<R20, Legacy>::from_seed(seed(record, value));
        let mut words = [0_u32; BATCH_WORDS];
        let (pairs, _) = self.elements.as_chunks_mut::<2>();
        for batch in pairs.as_chunks_mut::<BATCH_WORDS>().0 {
            cipher.generate(&mut words);
            for ([low, high], word) in batch.iter_mut().zip(&words) {
                let [b0, b1, b2, b3] = word.to_le_bytes();
                *low = combine(*low, u16::from_le_bytes([b0, b1]));
                *high = combine(*high, u16::from_le_bytes([b2, b3]));
            }
        }
    }

    /// Adds a record. Tombstones are ignored.
    pub fn add(&mut self, record: &Record) {
        self.update(record, u16::wrapping_add);
    }

    /// Removes a previously added record.
    pub fn remove(&mut self, record: &Record) {
        self.update(record, u16::wrapping_sub);
    }

    /// Returns a 32-byte digest for comparison and signing.
    pub fn to_bytes(&self) -> [u8; 32] {
        let mut bytes = [0; 2 * ELEMENTS];
        for (out, element) in bytes.as_chunks_mut().0.iter_mut().zip(self.elements.iter()) {
            *out = element.to_le_bytes();
        }
        sha256(&bytes)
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
        let stamp = Stamp { epoch: 0, revision };
        Record { key: vec![key].into(), value: Some(value.into()), stamp, dot }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn is_order_independent_and_invertible(
            records in prop::collection::vec(
                (any::<u8>(), prop::collection::vec(any::<u8>(), 0..4), 0..9u64),
                1..12,
            ),
        ) {
            let records: Vec<_> = records.into_iter().map(|(k, v, r)| record(k, v, r)).collect();
            let (mut forward, mut reversed) = (SetHash::default(), SetHash::default());
            for r in &records {
                forward.add(r);
            }
            records.iter().rev().for_each(|r| reversed.add(r));
            prop_assert_eq!(forward.to_bytes(), reversed.to_bytes());
            prop_assert_ne!(forward.to_bytes(), SetHash::default().to_bytes());
            for r in &records {
                forward.remove(r);
            }
            prop_assert_eq!(forward, SetHash::default());
        }
    }

    /// Stored signatures and other builds depend on this construction, so it must never change.
    /// The expected value is from an independent implementation of RFC 8439.
    #[test]
    fn matches_documented_construction() {
        let record = record(7, vec![1, 2, 3], 5);
        let mut hash = SetHash::default();
        hash.add(&record);
        let hex = hash.to_bytes().map(|byte| format!("{byte:02x}")).concat();
        assert_eq!(hex, "a641da69d495402e59800d4dc8286de0bb04f540ccea6a9f1eb8f934ed145aad");
    }

    #[test]
    fn covers_all_fields_and_ignores_tombstones() {
        let hash = |r: &Record| {
            let mut h = SetHash::default();
            h.add(r);
            h.to_bytes()
        };
        let base = record(1, vec![1], 1);
        let others = [record(2, vec![1], 1), record(1, vec![2], 1), record(1, vec![1], 2)];
        assert!(others.iter().all(|other| hash(other) != hash(&base)));
        let epoch = Record { stamp: Stamp { epoch: 1, revision: 1 }, ..base.clone() };
        assert_ne!(hash(&epoch), hash(&base));
        let tombstone = Record { value: None, ..base.clone() };
        assert_eq!(hash(&tombstone), SetHash::default().to_bytes());
    }
}
