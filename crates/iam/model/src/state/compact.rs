//! Persistent ordered collections that take little memory while they are small.
//!
//! An [`OrdMap`] allocates room for 16 entries along with its first one. An account has about
//! twenty maps, and most of them have one or two entries.

use core::{borrow::Borrow, cmp::Ordering, fmt, ops::RangeFrom};
use std::sync::Arc;

use imbl::OrdMap;

/// Maximum number of entries that are stored in a slice.
const FEW_MAX: usize = 12;

/// An ordered map whose clones share their entries.
#[derive(Clone)]
pub(crate) struct CompactMap<K, V>(Storage<K, V>);

#[derive(Clone)]
enum Storage<K, V> {
    Empty,
    /// Sorted by key.
    Few(Arc<[(K, V)]>),
    Many(OrdMap<K, V>),
}

/// An iterator over the entries of either kind of storage.
enum Iter<'a, K, V, I> {
    Few(core::slice::Iter<'a, (K, V)>),
    Many(I),
}

impl<'a, K, V, I: Iterator<Item = (&'a K, &'a V)>> Iterator for Iter<'a, K, V, I> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Few(entries) => {
                let entry = entries.next()?;
                Some((&entry.0, &entry.1))
            }
            Self::Many(entries) => entries.next(),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match self {
            Self::Few(entries) => entries.size_hint(),
            Self::Many(entries) => entries.size_hint(),
        }
    }
}

impl<'a, K, V, I> ExactSizeIterator for Iter<'a, K, V, I> where
    I: ExactSizeIterator<Item = (&'a K, &'a V)>
{
}

fn search<K: Borrow<Q>, V, Q: Ord + ?Sized>(entries: &[(K, V)], key: &Q) -> Result<usize, usize> {
    entries.binary_search_by(|entry| Q::cmp(entry.0.borrow(), key))
}

impl<K: Ord, V> CompactMap<K, V> {
    /// Returns the entries, unless they are in a tree.
    fn few(&self) -> &[(K, V)] {
        match &self.0 {
            Storage::Few(entries) => entries,
            Storage::Empty | Storage::Many(_) => &[],
        }
    }

    pub(crate) fn len(&self) -> usize {
        if let Storage::Many(map) = &self.0 { map.len() } else { self.few().len() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self.0, Storage::Empty)
    }

    pub(crate) fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        if let Storage::Many(map) = &self.0 {
            return map.get_key_value(key);
        }
        let entry = self.few().get(search(self.few(), key).ok()?)?;
        Some((&entry.0, &entry.1))
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    pub(crate) fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).is_some()
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (&K, &V)> {
        if let Storage::Many(map) = &self.0 {
            return Iter::Many(map.iter());
        }
        Iter::Few(self.few().iter())
    }

    pub(crate) fn range(&self, range: RangeFrom<K>) -> impl Iterator<Item = (&K, &V)> {
        if let Storage::Many(map) = &self.0 {
            return Iter::Many(map.range::<_, K>(range));
        }
        let start = self.few().partition_point(|entry| entry.0 < range.start);
        Iter::Few(self.few().split_at(start).1.iter())
    }

    pub(crate) fn keys(&self) -> impl ExactSizeIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl ExactSizeIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the smallest key. Unlike an iterator, this does not allocate.
    pub(crate) fn first_key(&self) -> Option<&K> {
        let first =
            if let Storage::Many(map) = &self.0 { map.get_min() } else { self.few().first() };
        first.map(|entry| &entry.0)
    }
}

impl<K: Ord + Clone, V: Clone> CompactMap<K, V> {
    fn from_sorted(entries: Vec<(K, V)>) -> Self {
        Self(match entries.len() {
            0 => Storage::Empty,
            1..=FEW_MAX => Storage::Few(entries.into()),
            _ => Storage::Many(entries.into_iter().collect()),
        })
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        match &mut self.0 {
            Storage::Empty => None,
            Storage::Few(entries) => {
                let position = search::<K, V, Q>(entries, key).ok()?;
                Arc::make_mut(entries).get_mut(position).map(|entry| &mut entry.1)
            }
            Storage::Many(map) => map.get_mut(key),
        }
    }

    /// Adds an entry, or replaces both its key and its value. Returns the previous value.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        if let Storage::Many(map) = &mut self.0 {
            return map.insert(key, value);
        }
        let mut entries = Vec::with_capacity(self.few().len() + 1);
        entries.extend_from_slice(self.few());
        let (position, old) = match search::<K, V, K>(&entries, &key) {
            Ok(position) => (position, Some(entries.remove(position).1)),
            Err(position) => (position, None),
        };
        entries.insert(position, (key, value));
        *self = Self::from_sorted(entries);
        old
    }

    /// Changes the value of `key`, which starts as the default.
    pub(crate) fn update(&mut self, key: K, change: impl FnOnce(&mut V))
    where
        V: Default,
    {
        if let Some(value) = self.get_mut::<K>(&key) {
            change(value);
        } else {
            let mut value = V::default();
            change(&mut value);
            self.insert(key, value);
        }
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        if let Storage::Many(map) = &mut self.0 {
            let old = map.remove(key);
            if map.is_empty() {
                self.0 = Storage::Empty;
            }
            return old;
        }
        let position = search(self.few(), key).ok()?;
        let mut entries = self.few().to_vec();
        let (_, old) = entries.remove(position);
        *self = Self::from_sorted(entries);
        Some(old)
    }
}

impl<K, V> Default for CompactMap<K, V> {
    fn default() -> Self {
        Self(Storage::Empty)
    }
}

impl<K: Ord, V: PartialEq> PartialEq for CompactMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Ord + fmt::Debug, V: fmt::Debug> fmt::Debug for CompactMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// An ordered set whose clones share their values.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CompactSet<T: Ord>(CompactMap<T, ()>);

impl<T: Ord> Default for CompactSet<T> {
    fn default() -> Self {
        Self(CompactMap::default())
    }
}

impl<T: Ord + Clone> CompactSet<T> {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, value: &T) -> bool {
        self.0.contains_key(value)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.keys()
    }

    pub(crate) fn range(&self, range: RangeFrom<T>) -> impl Iterator<Item = &T> {
        self.0.range(range).map(|entry| entry.0)
    }

    pub(crate) fn insert(&mut self, value: T) {
        self.0.insert(value, ());
    }

    pub(crate) fn remove(&mut self, value: &T) {
        self.0.remove(value);
    }
}

/// A record that contains its own ID.
pub(crate) trait Identified {
    fn id(&self) -> &str;
}

/// Records ordered by their IDs. An entry is one pointer, where a map would also copy the ID.
#[derive(Clone, Debug)]
pub(crate) struct IdMap<T: Identified>(CompactMap<ById<T>, ()>);

#[derive(Clone, Debug)]
struct ById<T>(Arc<T>);

impl<T: Identified> Borrow<str> for ById<T> {
    fn borrow(&self) -> &str {
        self.0.id()
    }
}

impl<T: Identified> Ord for ById<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.id().cmp(other.0.id())
    }
}

impl<T: Identified> PartialOrd for ById<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T: Identified> PartialEq for ById<T> {
    fn eq(&self, other: &Self) -> bool {
        self.0.id() == other.0.id()
    }
}

impl<T: Identified> Eq for ById<T> {}

impl<T: Identified + Clone> IdMap<T> {
    pub(crate) fn get(&self, id: &str) -> Option<&Arc<T>> {
        self.0.get_key_value(id).map(|entry| &entry.0.0)
    }

    pub(crate) fn contains_key(&self, id: &str) -> bool {
        self.0.contains_key(id)
    }

    pub(crate) fn values(&self) -> impl ExactSizeIterator<Item = &Arc<T>> {
        self.0.keys().map(|record| &record.0)
    }

    /// Adds a record, or replaces the one with its ID.
    pub(crate) fn insert(&mut self, record: Arc<T>) {
        self.0.insert(ById(record), ());
    }

    pub(crate) fn remove(&mut self, id: &str) {
        self.0.remove(id);
    }
}

impl<T: Identified> Default for IdMap<T> {
    fn default() -> Self {
        Self(CompactMap::default())
    }
}

impl<T: Identified + Clone + PartialEq> PartialEq for IdMap<T> {
    fn eq(&self, other: &Self) -> bool {
        self.values().eq(other.values())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::{Arc, CompactMap, IdMap, Identified};

    impl Identified for (String, u8) {
        fn id(&self) -> &str {
            &self.0
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn behaves_like_a_map_and_leaves_clones_unchanged(
            steps in prop::collection::vec((0..4_u8, 0..40_u8, any::<u8>()), 0..120),
        ) {
            let mut map = CompactMap::<u8, u8>::default();
            let mut model = BTreeMap::<u8, u8>::new();
            // The last steps empty the map.
            for (step, key, value) in steps.into_iter().chain((0..40).map(|key| (0, key, 0))) {
                let before = (map.clone(), model.clone());
                match step {
                    0 => assert_eq!(map.remove(&key), model.remove(&key)),
                    1 => {
                        map.update(key, |old| *old ^= value);
                        *model.entry(key).or_default() ^= value;
                    }
                    _ => assert_eq!(map.insert(key, value), model.insert(key, value)),
                }
                assert!(before.0.iter().eq(&before.1));
                assert!(map.iter().eq(&model));
                assert!(map.range(key..).eq(model.range(key..)));
                assert_eq!(map.get(&key), model.get(&key));
                assert_eq!(map.first_key(), model.keys().next());
                assert_eq!((map.len(), map.values().len()), (model.len(), model.len()));
                assert_eq!(map.is_empty(), model.is_empty());
            }
        }
    }

    #[test]
    fn a_record_replaces_the_one_with_its_id() {
        for count in [3, 300] {
            let mut records = IdMap::default();
            for version in [1_u8, 2] {
                for id in 0..count {
                    records.insert(Arc::new((id.to_string(), version)));
                }
            }
            assert!((0..count).all(|id| records.get(&id.to_string()).unwrap().1 == 2));
            assert_eq!(records.values().len(), count);
        }
    }
}
