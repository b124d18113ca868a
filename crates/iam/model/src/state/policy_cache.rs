//! A cache of compiled policies, shared by all accounts in the process.
//!
//! A compiled policy is several times the size of its document, and most policies of a large
//! account are idle, so the state holds only documents. Compilation is a pure function of a
//! document, so the contents of the cache affect no result.

use core::{
    convert::Infallible,
    sync::atomic::{AtomicU64, Ordering},
};
use std::sync::{Arc, LazyLock};

use quick_cache::{Weighter, sync::Cache};
use tidegate_policy::CompiledPolicy;

/// Estimated size of an entry without its policy.
const ENTRY_BYTES: usize = 128;
/// Maximum estimated size of all entries.
const CACHE_BYTES_MAX: u64 = 64 << 20;
/// The library makes at most one shard per 32 estimated items, and caches no policy that exceeds a
/// shard. This estimate limits it to eight shards, however many cores the machine has.
const ESTIMATED_ITEMS: usize = 8 * 32;

static CACHE: LazyLock<Cache<CacheKey, Compiled, EstimatedBytes>> =
    LazyLock::new(|| Cache::with_weighter(ESTIMATED_ITEMS, CACHE_BYTES_MAX, EstimatedBytes));

/// A compiled policy, or `None` if its document cannot be parsed.
type Compiled = Option<Arc<CompiledPolicy>>;

/// Identifies one stored document within this process.
///
/// A record that changes a document creates a new key, so entries are never invalidated, and an
/// older view keeps finding its own version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CacheKey(u64);

impl CacheKey {
    /// Returns a key that was never returned before.
    pub(super) fn unique() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns the cached policy, or else calls `compile`. Concurrent callers share one call.
    pub(super) fn get_or_compile(self, compile: impl FnOnce() -> Compiled) -> Compiled {
        let Ok(policy) = CACHE.get_or_insert_with(&self, || Ok::<_, Infallible>(compile()));
        policy
    }
}

/// The weight of an entry.
#[derive(Clone, Debug)]
struct EstimatedBytes;

impl Weighter<CacheKey, Compiled> for EstimatedBytes {
    fn weight(&self, _: &CacheKey, policy: &Compiled) -> u64 {
        (ENTRY_BYTES + policy.as_ref().map_or(0, |policy| policy.estimated_bytes())) as u64
    }
}

#[cfg(test)]
mod tests {
    use tidegate_policy::{PolicyKind, PolicySource};

    use super::*;
    use crate::validate::compile_policy;

    /// Returns a policy whose estimate is about 260 bytes per wildcard.
    fn policy(wildcards: usize) -> Compiled {
        let resource = format!("arn:aws:s3:::{}", "?".repeat(wildcards));
        let text =
            format!(r#"{{"Statement":{{"Effect":"Allow","Action":"*","Resource":"{resource}"}}}}"#);
        compile_policy(&text, PolicyKind::Identity, PolicySource::Session(0))
    }

    #[test]
    fn bounds_the_bytes_and_keeps_a_busy_policy() {
        let policy = policy(10).unwrap();
        let bytes_max = 80 * (ENTRY_BYTES + policy.estimated_bytes()) as u64;
        let cache = Cache::with_weighter(ESTIMATED_ITEMS, bytes_max, EstimatedBytes);
        let busy = CacheKey::unique();
        cache.insert(busy, Some(Arc::clone(&policy)));
        for _ in 0..1_000 {
            assert!(cache.get(&busy).is_some());
            cache.insert(CacheKey::unique(), Some(Arc::clone(&policy)));
            assert!(cache.len() <= 80);
        }
    }

    #[test]
    fn a_shard_holds_a_policy_of_the_largest_size() {
        let weight = EstimatedBytes.weight(&CacheKey::unique(), &policy(10_240));
        assert!(weight > 2 << 20, "the policy is valid");
        assert!(2 * weight < CACHE.shard_capacity());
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
