//! Secondary indexes of an account, which let commands and reads avoid scanning it.

use core::cmp::Ordering;
use std::sync::Arc;

use super::{
    PolicyEdges,
    compact::{CompactMap, CompactSet},
    resources::sealed_header,
};
use crate::{EntityKind, ResourceKind, record::AccessKey};

/// Data that is derived from an account's records. Names are lowercase.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Indexes {
    /// The entities that a managed policy is attached to, by its ARN.
    pub(crate) attached: MultiMap<(EntityKind, Arc<str>)>,
    /// The users and roles that have a managed policy as their boundary, by its ARN.
    pub(crate) bounded: MultiMap<(EntityKind, Arc<str>)>,
    /// The users in each IAM group.
    pub(crate) members: MultiMap<Arc<str>>,
    /// Keys of the inline policies that may allow IAM or STS actions. Usually there are few.
    pub(crate) privileged: PolicyEdges,
    /// Number of times that inline policies name each domain of a gateway.
    pub(crate) inline_domains: Counts<String>,
    /// Names of the users whose status was ever changed.
    pub(crate) users_with_status: CompactSet<Arc<str>>,
    /// Pairs of user name and MFA device name.
    pub(crate) mfa_devices: CompactSet<(Arc<str>, Arc<str>)>,
    pub(crate) resource_counts: Counts<ResourceKind>,
    /// Number of access keys with each [`sealed_header`].
    pub(crate) sealed_headers: Counts<Vec<u8>>,
    /// Number of access keys that have an inactivity warning.
    pub(crate) warned_keys: usize,
    keys_by_user: CompactSet<KeyByUser>,
}

impl Indexes {
    /// Replaces the entries of an access key.
    pub(super) fn replace_access_key(
        &mut self,
        old: Option<Arc<AccessKey>>,
        new: Option<Arc<AccessKey>>,
    ) {
        if let Some(old) = old {
            self.warned_keys -= usize::from(old.inactivity_warning.is_some());
            self.sealed_headers.decrement(&sealed_header(&old.sealed_secret).to_vec());
            self.keys_by_user.remove(&KeyByUser(old));
        }
        if let Some(new) = new {
            self.warned_keys += usize::from(new.inactivity_warning.is_some());
            self.sealed_headers.increment(sealed_header(&new.sealed_secret).to_vec());
            self.keys_by_user.insert(KeyByUser(new));
        }
    }

    /// Returns a user's access keys, ordered by ID.
    pub(super) fn access_keys(&self, user: String) -> impl Iterator<Item = &Arc<AccessKey>> {
        let first = Arc::new(AccessKey { user, ..AccessKey::default() });
        let keys = self.keys_by_user.range(KeyByUser(Arc::clone(&first))..);
        keys.map(|key| &key.0).take_while(move |key| key.user == first.user)
    }
}

/// An access key, ordered by user name and then ID. It takes a quarter of the space of that pair.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KeyByUser(Arc<AccessKey>);

impl Ord for KeyByUser {
    fn cmp(&self, other: &Self) -> Ordering {
        (&self.0.user, &self.0.id).cmp(&(&other.0.user, &other.0.id))
    }
}

impl PartialOrd for KeyByUser {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A map from a name to a non-empty ordered set.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MultiMap<V: Ord>(pub(crate) CompactMap<Arc<str>, CompactSet<V>>);

impl<V: Ord> Default for MultiMap<V> {
    fn default() -> Self {
        Self(CompactMap::default())
    }
}

impl<V: Ord + Clone> MultiMap<V> {
    /// Adds a value, and returns the map's copy of `key` for the caller to share.
    pub(super) fn insert(&mut self, key: &str, value: V) -> Arc<str> {
        let key = shared_key(&self.0, key);
        self.0.update(Arc::clone(&key), |values| values.insert(value));
        key
    }

    pub(super) fn remove(&mut self, key: &str, value: &V) {
        let Some(values) = self.0.get_mut(key) else { return };
        values.remove(value);
        if values.is_empty() {
            self.0.remove(key);
        }
    }

    pub(crate) fn get<'a>(&'a self, key: &str) -> impl Iterator<Item = &'a V> + use<'a, V> {
        self.0.get(key).into_iter().flat_map(CompactSet::iter)
    }

    pub(crate) fn count(&self, key: &str) -> usize {
        self.0.get(key).map_or(0, CompactSet::len)
    }
}

/// The number of occurrences of each key. Keys without any are absent.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Counts<K: Ord>(pub(crate) CompactMap<K, usize>);

impl<K: Ord> Default for Counts<K> {
    fn default() -> Self {
        Self(CompactMap::default())
    }
}

impl<K: Ord + Clone> Counts<K> {
    pub(super) fn increment(&mut self, key: K) {
        self.0.update(key, |count| *count += 1);
    }

    pub(super) fn decrement(&mut self, key: &K) {
        match self.0.get_mut(key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.0.remove(key)),
        }
    }
}

/// Returns the map's copy of `key` if it has one, so that the name is stored only once.
pub(super) fn shared_key<V>(map: &CompactMap<Arc<str>, V>, key: &str) -> Arc<str> {
    map.get_key_value(key).map_or_else(|| key.into(), |(key, _)| Arc::clone(key))
}
