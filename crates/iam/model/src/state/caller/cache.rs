//! A cache of resolved principals, shared by all accounts and all views of them.
//!
//! Writes never touch the cache. Instead, every lookup checks the entry's [`Dependencies`] against
//! the state that is being read. A full cache evicts single entries with the CLOCK algorithm.

use core::{
    hash::{BuildHasher as _, BuildHasherDefault},
    sync::atomic::{AtomicBool, Ordering},
};
use std::{
    borrow::Cow,
    collections::{BTreeMap, btree_map},
    hash::DefaultHasher,
    sync::Arc,
};

use parking_lot::RwLock;
use tidegate_policy::CompiledPolicy;

use super::stamps::{Dependencies, Slot, Stamps};
use crate::ResolvedCaller;

/// Estimated size of the cached principals and of the policies that they keep alive.
const BYTES_MAX: usize = 128 << 20;
/// Estimated size of an entry without its tags, its policies and the strings in its key.
const ENTRY_BYTES: usize = 1_024;
/// Estimated size of a tag without its text.
const TAG_BYTES: usize = 80;

pub(super) static PRINCIPALS: PrincipalCache = PrincipalCache::new(BYTES_MAX);

/// A principal within an account.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) enum PrincipalKey<'a> {
    /// A user's lowercase name.
    User(Cow<'a, str>),
    /// A user's lowercase name, and the policy of one of its service accounts.
    ServiceAccount(Cow<'a, str>, Cow<'a, str>),
    /// A role's lowercase name, a session name, and the session policies if there are any.
    Session(Cow<'a, str>, Cow<'a, str>, Option<Cow<'a, [String]>>),
}

impl PrincipalKey<'_> {
    fn into_owned(self) -> PrincipalKey<'static> {
        let own = |text: Cow<'_, str>| Cow::Owned(text.into_owned());
        match self {
            Self::User(name) => PrincipalKey::User(own(name)),
            Self::ServiceAccount(name, text) => PrincipalKey::ServiceAccount(own(name), own(text)),
            Self::Session(role, session, policies) => {
                let policies = policies.map(|texts| Cow::Owned(texts.into_owned()));
                PrincipalKey::Session(own(role), own(session), policies)
            }
        }
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Self::User(name) => name.len(),
            Self::ServiceAccount(name, text) => name.len() + text.len(),
            Self::Session(role, session, policies) => {
                let texts = policies.as_deref().unwrap_or_default();
                role.len() + session.len() + texts.iter().map(String::len).sum::<usize>()
            }
        }
    }
}

#[derive(Debug)]
struct Entry {
    key: PrincipalKey<'static>,
    dependencies: Dependencies,
    resolved: Arc<ResolvedCaller>,
    /// Set by a hit, and cleared when eviction passes over the entry.
    is_referenced: AtomicBool,
}

impl Entry {
    /// Returns the estimated size without the policies, which entries share.
    fn bytes(&self) -> usize {
        let ResolvedCaller { principal, policies, .. } = &*self.resolved;
        let tags = principal.tags.iter().map(|(key, value)| TAG_BYTES + key.len() + value.len());
        ENTRY_BYTES
            + self.key.heap_bytes()
            + self.dependencies.heap_bytes()
            + principal.entity_arn.len()
            + size_of_val(policies.identity.as_slice())
            + tags.sum::<usize>()
    }
}

#[derive(Debug)]
struct Entries {
    /// Keyed by a hash of the state's origin and the principal. A collision replaces the entry.
    by_hash: BTreeMap<u64, Box<Entry>>,
    /// The number of references to each policy, by address, so that its size counts once.
    policies: BTreeMap<usize, usize>,
    bytes: usize,
    /// The hash at which eviction continues.
    hand: u64,
}

fn address(policy: &Arc<CompiledPolicy>) -> usize {
    Arc::as_ptr(policy).addr()
}

impl Entries {
    fn insert(&mut self, hash: u64, entry: Box<Entry>) -> Option<Box<Entry>> {
        self.bytes += entry.bytes();
        for policy in entry.resolved.policies.all() {
            let count = self.policies.entry(address(policy)).or_default();
            if *count == 0 {
                self.bytes += policy.estimated_bytes();
            }
            *count += 1;
        }
        self.by_hash.insert(hash, entry).inspect(|replaced| self.release(replaced))
    }

    fn release(&mut self, entry: &Entry) {
        self.bytes -= entry.bytes();
        for policy in entry.resolved.policies.all() {
            if let btree_map::Entry::Occupied(mut count) = self.policies.entry(address(policy)) {
                *count.get_mut() -= 1;
                if *count.get() == 0 {
                    count.remove();
                    self.bytes -= policy.estimated_bytes();
                }
            }
        }
    }

    /// Removes the next entry that has had no hit since the hand last passed it.
    fn evict(&mut self) -> Option<Box<Entry>> {
        let mut ring = self.by_hash.range(self.hand..).chain(&self.by_hash).chain(&self.by_hash);
        let (&hash, _) = ring.find(|(_, e)| !e.is_referenced.swap(false, Ordering::Relaxed))?;
        self.hand = hash;
        self.by_hash.remove(&hash).inspect(|evicted| self.release(evicted))
    }
}

#[derive(Debug)]
pub(super) struct PrincipalCache {
    entries: RwLock<Entries>,
    bytes_max: usize,
}

impl PrincipalCache {
    const fn new(bytes_max: usize) -> Self {
        let entries =
            Entries { by_hash: BTreeMap::new(), policies: BTreeMap::new(), bytes: 0, hand: 0 };
        Self { entries: RwLock::new(entries), bytes_max }
    }

    /// Returns the principal `key` in the state that has `stamps`. On a miss, `build` resolves it
    /// and lists every slot that it reads. Unknown principals are not cached.
    pub(super) fn get_or_build(
        &self,
        stamps: &Stamps,
        key: PrincipalKey<'_>,
        build: impl FnOnce(&mut Vec<Slot>) -> Option<ResolvedCaller>,
    ) -> Option<Arc<ResolvedCaller>> {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((stamps.origin, &key));
        if let Some(entry) = self.entries.read().by_hash.get(&hash)
            && entry.key == key
            && stamps.satisfy(&entry.dependencies)
        {
            entry.is_referenced.store(true, Ordering::Relaxed);
            return Some(Arc::clone(&entry.resolved));
        }
        let mut slots = vec![Slot::SETTINGS];
        let resolved = Arc::new(build(&mut slots)?);
        let entry = Box::new(Entry {
            key: key.into_owned(),
            dependencies: stamps.capture(&slots),
            resolved: Arc::clone(&resolved),
            is_referenced: AtomicBool::new(false),
        });
        // Declared before the lock guard, so that the entries are freed after it is released.
        let mut removed = Vec::new();
        let mut entries = self.entries.write();
        removed.extend(entries.insert(hash, entry));
        while entries.bytes > self.bytes_max
            && let Some(evicted) = entries.evict()
        {
            removed.push(evicted);
        }
        Some(resolved)
    }
}

#[cfg(test)]
mod tests {
    use tidegate_policy::{PolicyDocument, PolicyKind, PolicySet, PolicySource, Principal};

    use super::*;

    fn policy() -> Arc<CompiledPolicy> {
        let resource = "x".repeat(2_000);
        let text = format!(
            r#"{{"Statement":{{"Effect":"Allow","Action":"*","Resource":"arn:a:b:::{resource}"}}}}"#
        );
        let document = PolicyDocument::parse(&text, PolicyKind::Identity).unwrap();
        Arc::new(CompiledPolicy::compile(PolicySource::Session(0), &document))
    }

    /// Looks up a user who has one policy, and returns `true` if it was cached.
    fn is_hit(
        cache: &PrincipalCache,
        stamps: &Stamps,
        name: &str,
        own: &Arc<CompiledPolicy>,
    ) -> bool {
        let mut is_hit = true;
        cache.get_or_build(stamps, PrincipalKey::User(name.into()), |_| {
            is_hit = false;
            let policies = PolicySet { identity: vec![Arc::clone(own)], ..PolicySet::default() };
            Some(ResolvedCaller::new(Principal::anonymous(), policies))
        });
        is_hit
    }

    #[test]
    fn bounds_policies_across_accounts_and_keeps_a_busy_principal() {
        let cache = PrincipalCache::new(20 * policy().estimated_bytes());
        let (busy, own) = (Stamps::default(), policy());
        assert!(!is_hit(&cache, &busy, "busy", &own));
        let mut policies = Vec::new();
        for _ in 0..500 {
            assert!(is_hit(&cache, &busy, "busy", &own));
            let other = policy();
            assert!(!is_hit(&cache, &Stamps::default(), "busy", &other));
            policies.push(Arc::downgrade(&other));
        }
        let alive = policies.iter().filter(|policy| policy.strong_count() > 0).count();
        assert!((15..20).contains(&alive), "{alive}");
    }

    #[test]
    fn counts_a_shared_policy_once() {
        let (stamps, shared) = (Stamps::default(), policy());
        let cache = PrincipalCache::new(shared.estimated_bytes() + 200 * ENTRY_BYTES);
        for expected in [false, true] {
            assert!((0..100).all(|n| is_hit(&cache, &stamps, &n.to_string(), &shared) == expected));
        }
        let mut entries = cache.entries.write();
        while entries.evict().is_some() {}
        assert_eq!((entries.bytes, entries.policies.len()), (0, 0));
    }
}
