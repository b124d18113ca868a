//! A cache for values that are derived from text that tenants supply.

use core::{
    hash::BuildHasher as _,
    sync::atomic::{AtomicBool, Ordering},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    hash::RandomState,
};

use parking_lot::RwLock;
use tidegate_base::TenantPart;

/// Estimated size of an entry without its key and its value.
const ENTRY_BYTES: usize = 384;

/// A cache that is bounded in bytes and divided fairly among tenants.
///
/// - A hit requires the same scope and the same key, byte for byte. Keys are compared only after a
///   hash with a secret seed has matched, so the time of a lookup does not reveal a cached token.
/// - A full cache evicts from the holder that has the most bytes. A flood therefore displaces only
///   its own entries, and those of holders with even more.
/// - The order of eviction does not depend on the seed, so simulations stay deterministic.
pub struct TenantCache<V> {
    entries: RwLock<Entries<V>>,
    hasher: RandomState,
    bytes_max: usize,
}

struct Entry<V> {
    scope: u64,
    key: Box<[Box<str>]>,
    value: V,
    bytes: usize,
    /// The entry's key in [`Entries::queues`].
    place: (TenantPart, u64),
    /// Set by a hit, and cleared when eviction passes over the entry.
    is_referenced: AtomicBool,
}

struct Entries<V> {
    /// A collision replaces the entry.
    by_hash: BTreeMap<u64, Box<Entry<V>>>,
    /// The hashes of each holder's entries, oldest first.
    queues: BTreeMap<(TenantPart, u64), u64>,
    next_place: u64,
    bytes_by_holder: BTreeMap<TenantPart, usize>,
    holders_by_bytes: BTreeSet<(usize, TenantPart)>,
    bytes: usize,
}

impl<V> Entries<V> {
    fn resize_share(&mut self, holder: TenantPart, resize: impl FnOnce(usize) -> usize) {
        let old = self.bytes_by_holder.remove(&holder).unwrap_or(0);
        self.holders_by_bytes.remove(&(old, holder));
        let new = resize(old);
        if new > 0 {
            self.bytes_by_holder.insert(holder, new);
            self.holders_by_bytes.insert((new, holder));
        }
        self.bytes = self.bytes - old + new;
    }

    /// Adds an entry at the end of its holder's queue. `hash` must be vacant.
    fn push(&mut self, hash: u64, mut entry: Box<Entry<V>>) {
        self.next_place += 1;
        entry.place.1 = self.next_place;
        self.queues.insert(entry.place, hash);
        self.resize_share(entry.place.0, |bytes| bytes + entry.bytes);
        self.by_hash.insert(hash, entry);
    }

    fn remove(&mut self, hash: u64) -> Option<Box<Entry<V>>> {
        let entry = self.by_hash.remove(&hash)?;
        self.queues.remove(&entry.place);
        self.resize_share(entry.place.0, |bytes| bytes - entry.bytes);
        Some(entry)
    }

    /// Removes the largest holder's oldest entry that has had no hit since it was last passed over.
    fn evict(&mut self) -> Option<Box<Entry<V>>> {
        let &(_, holder) = self.holders_by_bytes.last()?;
        loop {
            let (_, &hash) = self.queues.range((holder, 0)..=(holder, u64::MAX)).next()?;
            let entry = self.remove(hash)?;
            if !entry.is_referenced.swap(false, Ordering::Relaxed) {
                return Some(entry);
            }
            self.push(hash, entry);
        }
    }
}

impl<V: Clone> TenantCache<V> {
    /// Creates a cache whose entries have an estimated size of at most `bytes_max` together.
    pub fn new(bytes_max: usize) -> Self {
        let entries = Entries {
            by_hash: BTreeMap::new(),
            queues: BTreeMap::new(),
            next_place: 0,
            bytes_by_holder: BTreeMap::new(),
            holders_by_bytes: BTreeSet::new(),
            bytes: 0,
        };
        Self { entries: RwLock::new(entries), hasher: RandomState::new(), bytes_max }
    }

    /// Returns the value that was inserted for `key` in `scope`.
    pub fn get(&self, scope: u64, key: &[&str]) -> Option<V> {
        let hash = self.hasher.hash_one((scope, key));
        let entries = self.entries.read();
        let entry = entries.by_hash.get(&hash)?;
        if entry.scope != scope || !entry.key.iter().map(|part| &**part).eq(key.iter().copied()) {
            return None;
        }
        entry.is_referenced.store(true, Ordering::Relaxed);
        Some(entry.value.clone())
    }

    /// Inserts or replaces a value of about `value_bytes`, and counts it against `holder`.
    pub fn insert(
        &self,
        holder: TenantPart,
        scope: u64,
        key: &[&str],
        value: V,
        value_bytes: usize,
    ) {
        let hash = self.hasher.hash_one((scope, key));
        let entry = Box::new(Entry {
            scope,
            key: key.iter().copied().map(Box::from).collect(),
            value,
            bytes: ENTRY_BYTES + value_bytes + key.iter().copied().map(str::len).sum::<usize>(),
            place: (holder, 0),
            is_referenced: AtomicBool::new(false),
        });
        // Declared before the lock guard, so that the entries are freed after it is released.
        let mut removed = Vec::new();
        let mut entries = self.entries.write();
        removed.extend(entries.remove(hash));
        entries.push(hash, entry);
        while entries.bytes > self.bytes_max
            && let Some(evicted) = entries.evict()
        {
            removed.push(evicted);
        }
    }
}

/// Omits the keys, which can be credentials.
impl<V> core::fmt::Debug for TenantCache<V> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("TenantCache").field("bytes_max", &self.bytes_max).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUIET: TenantPart = TenantPart::Sponsor(1);
    const FLOODER: TenantPart = TenantPart::Members(1);

    #[test]
    fn a_hit_needs_the_same_scope_and_key() {
        let cache = TenantCache::new(1 << 20);
        cache.insert(QUIET, 1, &["a", "b"], 7, 0);
        assert_eq!(cache.get(1, &["a", "b"]), Some(7));
        let others: [(u64, &[&str]); 3] = [(2, &["a", "b"]), (1, &["ab"]), (1, &["a", "c"])];
        let mut hash = cache.hasher.hash_one((1_u64, ["a", "b"].as_slice()));
        for (scope, key) in others {
            assert_eq!(cache.get(scope, key), None);
            // Moves the entry to where a collision would put it.
            let entry = cache.entries.write().remove(hash).unwrap();
            hash = cache.hasher.hash_one((scope, key));
            cache.entries.write().push(hash, entry);
            assert_eq!(cache.get(scope, key), None);
        }
    }

    #[test]
    fn a_flood_evicts_only_its_own_idle_entries() {
        let cache = TenantCache::new(100_000);
        let names: Vec<String> = (0..20).map(|n| n.to_string()).collect();
        for name in &names {
            cache.insert(QUIET, 1, &[name.as_str()], (), 1_000);
        }
        cache.insert(FLOODER, 2, &["busy"], (), 1_000);
        for n in 0..500 {
            assert!(cache.get(2, &["busy"]).is_some());
            cache.insert(FLOODER, 2, &[n.to_string().as_str()], (), 1_000);
            assert!(cache.entries.read().bytes <= 100_000);
        }
        cache.insert(FLOODER, 2, &["too large"], (), 100_000);
        assert!(cache.get(2, &["too large"]).is_none());
        assert!(names.iter().all(|name| cache.get(1, &[name.as_str()]).is_some()));
    }

    #[test]
    fn replaced_and_evicted_entries_leave_nothing_behind() {
        let cache = TenantCache::new(1 << 20);
        cache.insert(QUIET, 1, &["a"], 1, 10);
        cache.insert(FLOODER, 1, &["a"], 2, 20);
        assert_eq!(cache.get(1, &["a"]), Some(2));
        let mut entries = cache.entries.write();
        assert!(entries.evict().is_some() && entries.evict().is_none());
        assert_eq!((entries.bytes, entries.queues.len(), entries.bytes_by_holder.len()), (0, 0, 0));
    }
}
