//! A map of lattices, merged key by key. Keys are never removed; deletion is up to the value's
//! lattice.

use std::collections::BTreeMap;

use super::Lattice;

impl<K: Ord + Clone, L: Lattice + Clone> Lattice for BTreeMap<K, L> {
    fn merge(&mut self, other: &Self) {
        for (key, value) in other {
            match self.get_mut(key) {
                Some(existing) => existing.merge(value),
                None => {
                    self.insert(key.clone(), value.clone());
                }
            }
        }
    }
}
