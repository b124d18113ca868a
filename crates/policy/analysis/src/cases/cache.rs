//! Bounded caches, with which the cases of a file share their loaded and compiled policies.

use core::cell::RefCell;
use std::{collections::BTreeMap, sync::Arc};

use tidegate_policy::{CompiledPolicy, PolicyKind, PolicySource};

/// A cache starts over once it has this many entries.
const ENTRIES_MAX: usize = 256;

/// Compiled policies by everything that compiling depends on: the kind, the source and the text.
pub(crate) type PolicyCache = Cache<(PolicyKind, PolicySource, String), Arc<CompiledPolicy>>;

/// The successful results of a function.
pub(crate) struct Cache<K, V>(RefCell<BTreeMap<K, V>>);

impl<K: Ord, V: Clone> Cache<K, V> {
    pub(crate) fn new() -> Self {
        Self(RefCell::default())
    }

    /// Returns the value for `key`, and computes it if the cache lacks it.
    pub(crate) fn get_or_compute(
        &self,
        key: K,
        compute: impl FnOnce(&K) -> Result<V, String>,
    ) -> Result<V, String> {
        if let Some(value) = self.0.borrow().get(&key) {
            return Ok(value.clone());
        }
        let value = compute(&key)?;
        let mut entries = self.0.borrow_mut();
        if entries.len() >= ENTRIES_MAX {
            entries.clear();
        }
        entries.insert(key, value.clone());
        Ok(value)
    }
}
