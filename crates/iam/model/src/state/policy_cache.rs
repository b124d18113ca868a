//! A cache of compiled policies, shared by all accounts in the process.
//!
//! A compiled policy is several times the size of its document, and most policies of a large
//! account are idle, so the state holds only documents. Compilation is a pure function of a
//! document, so the contents of the cache affect no result.

use core::sync::atomic::{AtomicU64, Ordering};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use parking_lot::Mutex;
use tidegate_policy::CompiledPolicy;

/// Estimated size of an entry without its policy.
const ENTRY_BYTES: usize = 128;
/// Maximum estimated size of all entries.
const CACHE_BYTES_MAX: usize = 64 << 20;

static CACHE: Mutex<Cache> = Mutex::new(Cache::new(CACHE_BYTES_MAX));

/// A compiled policy, or `None` if its document cannot be parsed.
type Compiled = Option<Arc<CompiledPolicy>>;

/// Identifies one stored document within this process.
///
/// A record that changes a document creates a new key, so entries are never invalidated, and an
/// older view keeps finding its own version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CacheKey(u64);

impl CacheKey {
    /// Returns a key that was never returned before.
    pub(super) fn unique() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns the cached policy, or else calls `compile` without holding the cache's lock.
    pub(super) fn get_or_compile(self, compile: impl FnOnce() -> Compiled) -> Compiled {
        let cached = CACHE.lock().get(self);
        cached.unwrap_or_else(|| {
            let policy = compile();
            let weight = ENTRY_BYTES + policy.as_ref().map_or(0, |p| p.estimated_bytes());
            CACHE.lock().insert(self, policy, weight)
        })
    }
}

#[derive(Debug)]
struct Entry {
    policy: Compiled,
    weight: usize,
    /// `true` if the entry was read since eviction last passed over it.
    is_referenced: bool,
}

/// A cache with second-chance (CLOCK) eviction.
#[derive(Debug)]
struct Cache {
    entries: BTreeMap<CacheKey, Entry>,
    /// The keys, in the order in which eviction considers them.
    queue: VecDeque<CacheKey>,
    bytes: usize,
    bytes_max: usize,
}

impl Cache {
    const fn new(bytes_max: usize) -> Self {
        Self { entries: BTreeMap::new(), queue: VecDeque::new(), bytes: 0, bytes_max }
    }

    fn get(&mut self, key: CacheKey) -> Option<Compiled> {
        let entry = self.entries.get_mut(&key)?;
        entry.is_referenced = true;
        Some(entry.policy.clone())
    }

    /// Adds a policy and returns it, unless another thread has already added one for `key`.
    fn insert(&mut self, key: CacheKey, policy: Compiled, weight: usize) -> Compiled {
        if let Some(existing) = self.get(key) {
            return existing;
        }
        self.entries.insert(key, Entry { policy: policy.clone(), weight, is_referenced: false });
        self.queue.push_back(key);
        self.bytes += weight;
        while self.bytes > self.bytes_max
            && let Some(oldest) = self.queue.pop_front()
        {
            let entry = self.entries.get_mut(&oldest);
            if entry.is_some_and(|entry| core::mem::take(&mut entry.is_referenced)) {
                self.queue.push_back(oldest);
            } else if let Some(evicted) = self.entries.remove(&oldest) {
                self.bytes -= evicted.weight;
            }
        }
        policy
    }
}

#[cfg(test)]
mod tests {
    use tidegate_policy::{PolicyKind, PolicySource};

    use super::*;
    use crate::validate::compile_policy;

    #[test]
    fn evicts_unreferenced_entries_first() {
        let mut cache = Cache::new(30);
        let [hot, cold, warm, new, oversized] = [(); 5].map(|()| CacheKey::unique());
        for key in [hot, cold, warm] {
            cache.insert(key, None, 10);
        }
        assert!(cache.get(hot).is_some());
        cache.insert(new, None, 10);
        assert!(cache.entries.keys().eq(&[hot, warm, new]));
        cache.insert(oversized, None, 31);
        assert_eq!((cache.bytes, cache.entries.len(), cache.queue.len()), (0, 0, 0));
    }

    #[test]
    fn estimate_covers_the_heap_of_a_compiled_policy() {
        let list = |count: usize, item: &str| {
            let items: Vec<_> = (0..count).map(|n| item.replace('#', &n.to_string())).collect();
            format!("[{}]", items.join(","))
        };
        let allow = |actions: &str, resources: &str, rest: &str| {
            format!(r#"{{"Effect":"Allow","Action":{actions},"Resource":{resources}{rest}}}"#)
        };
        let (get, any) = (r#""s3:Get#""#, r#""*""#);
        let condition = |operator: &str, value: &str| {
            let values = list(300, value);
            allow(any, any, &format!(r#","Condition":{{"{operator}":{{"a:b":{values}}}}}"#))
        };
        let statements = [
            allow(get, r#""arn:aws:s3:::bucket/*""#, ""),
            list(100, &allow(get, r#""arn:aws:s3:::#""#, "")),
            allow(&list(500, r#""s:#""#), any, ""),
            allow(&list(16, get), &list(16, r#""arn:aws:s3:::#""#), ""),
            allow(get, &list(200, r#""arn:aws:s3:::*a#*bcde*c?""#), ""),
            allow(get, &list(200, r#""arn:aws:s3:::#${a:b}${a:c}""#), ""),
            condition("StringEquals", r##""#""##),
            condition("StringLike", r#""*#*${a:b}""#),
            condition("ArnLike", r#""arn:a:b:c:#:*""#),
            condition("NumericEquals", "#"),
        ];
        for statement in statements {
            let text = format!(r#"{{"Version":"2012-10-17","Statement":{statement}}}"#);
            let compile = || {
                let source = PolicySource::Session(0);
                let policy = compile_policy(&text, PolicyKind::Identity, source).unwrap();
                policy.prepare();
                policy
            };
            // The first compilation also initializes static tables.
            let mut kept = None;
            let weight = compile().estimated_bytes();
            let heap = allocation_counter::measure(|| kept = Some(compile())).bytes_current;
            let heap = usize::try_from(heap).unwrap();
            assert!(weight >= heap, "{weight} for {heap} bytes: {text:.120}");
        }
    }
}
