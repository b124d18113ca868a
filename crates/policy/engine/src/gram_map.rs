//! A hash table of 4-byte substrings (grams), used to find which of many patterns may occur in a
//! string.
//!
//! Each pattern is keyed by one rare gram. A search looks up every gram of the input, so its cost
//! does not depend on the number of patterns.

use std::collections::BTreeMap;

/// Four consecutive bytes of a string.
pub(crate) type Gram = [u8; 4];

/// An immutable map from grams to values.
#[derive(Clone, Debug)]
pub(crate) struct GramMap<V> {
    /// Byte offset at which searches start.
    start_offset: usize,
    /// Open-addressed table with linear probing. Its size is a power of two and it is at most 25%
    /// full.
    grams: Box<[u32]>,
    /// The value for each slot, or `None` if it is free.
    values: Box<[Option<V>]>,
}

impl<V: Clone> GramMap<V> {
    /// Creates a map whose searches start at byte offset `from`.
    pub(crate) fn new(from: usize, entries: BTreeMap<Gram, V>) -> Self {
        let slots = (entries.len() * 4).next_power_of_two();
        let (mut grams, mut values) = (vec![0; slots], vec![None; slots]);
        for (gram, value) in entries {
            let gram = u32::from_le_bytes(gram);
            let mut probes = probe_sequence(gram, slots);
            // At least 75% of the slots are free, so this always finds one.
            let free = probes.find(|index| values.get(*index).is_some_and(Option::is_none));
            let slot = free.and_then(|index| Some((grams.get_mut(index)?, values.get_mut(index)?)));
            if let Some((slot, stored)) = slot {
                *slot = gram;
                *stored = Some(value);
            }
        }
        Self { start_offset: from, grams: grams.into(), values: values.into() }
    }

    /// Returns the value of each gram in `text`, once per occurrence.
    pub(crate) fn search<'m>(&'m self, text: &'m str) -> impl Iterator<Item = &'m V> {
        let text = text.as_bytes().get(self.start_offset..).unwrap_or_default();
        text.windows(size_of::<Gram>()).filter_map(|window| self.get(window))
    }

    fn get(&self, window: &[u8]) -> Option<&V> {
        let gram = u32::from_le_bytes(window.try_into().ok()?);
        for index in probe_sequence(gram, self.grams.len()) {
            let found = *self.grams.get(index)?;
            if found == gram {
                return self.values.get(index)?.as_ref();
            }
            // The all-zero gram is never a key, so this slot is free.
            if found == 0 {
                return None;
            }
        }
        None
    }
}

/// Returns the probe sequence for a gram. `slots` must be a power of two.
fn probe_sequence(gram: u32, slots: usize) -> impl Iterator<Item = usize> {
    // Fibonacci hashing (Knuth, "The Art of Computer Programming", volume 3, section 6.4).
    let hash = (u64::from(gram).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as usize;
    (0..slots).map(move |step| (hash + step) & (slots - 1))
}

/// Returns all non-zero grams of `texts`.
pub(crate) fn grams<'t>(texts: impl Iterator<Item = &'t str>) -> impl Iterator<Item = Gram> {
    texts
        .flat_map(|text| text.as_bytes().windows(size_of::<Gram>()))
        .filter_map(|window| window.try_into().ok())
        .filter(|gram| *gram != [0; 4])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn finds_exactly_the_contained_grams(
            keys in prop::collection::btree_set("[ab\0]{4}", 0..20),
            text in "[ab\0]{0,12}",
            from in 0_usize..4,
        ) {
            let keys: Vec<Gram> = grams(keys.iter().map(String::as_str)).collect();
            let map = GramMap::new(from, keys.iter().map(|gram| (*gram, *gram)).collect());
            let search = text.as_bytes().get(from..).unwrap_or_default();
            let expected: Vec<Gram> = search
                .windows(4)
                .map(|window| window.try_into().unwrap())
                .filter(|gram| keys.contains(gram))
                .collect();
            prop_assert_eq!(map.search(&text).copied().collect::<Vec<_>>(), expected);
        }
    }
}
