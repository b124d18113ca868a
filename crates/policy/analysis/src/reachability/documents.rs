//! A cache of parsed policy sources, shared across queries.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_policy::{
    CompiledPolicy, PolicyDocument, PolicySet, Statement, StatementRef, Version,
};

/// Parsed documents, keyed by the address of their policy.
#[derive(Debug, Default)]
pub(crate) struct DocumentCache(BTreeMap<usize, Entry>);

#[derive(Debug)]
struct Entry {
    /// Keeps the address from being reused for another policy.
    _policy: Arc<CompiledPolicy>,
    document: Option<PolicyDocument>,
}

fn cache_key(policy: &Arc<CompiledPolicy>) -> usize {
    Arc::as_ptr(policy).addr()
}

/// Iterates over all policies in a set, in unspecified order.
pub(crate) fn policies(set: &PolicySet) -> impl Iterator<Item = &Arc<CompiledPolicy>> {
    let levels = set.service_control.iter().chain(&set.resource_control).flatten();
    let single = [&set.boundary, &set.resource, &set.endpoint];
    set.identity
        .iter()
        .chain(set.session.iter().flatten())
        .chain(levels)
        .chain(single.into_iter().flatten())
}

/// Iterates over the statements of a policy.
pub(crate) fn policy_statements(
    policy: &Arc<CompiledPolicy>,
) -> impl Iterator<Item = StatementRef> {
    (0..policy.len()).map(|index| StatementRef { policy: Arc::clone(policy), index })
}

/// Returns `true` if both refer to the same statement of the same policy.
pub(crate) fn is_same_statement(one: &StatementRef, other: &StatementRef) -> bool {
    one.index == other.index && Arc::ptr_eq(&one.policy, &other.policy)
}

impl DocumentCache {
    /// Creates a cache with the documents of `sets`.
    pub(crate) fn new(sets: &[&PolicySet]) -> Self {
        let mut cache = Self::default();
        for set in sets {
            cache.load(set);
        }
        cache
    }

    /// Parses the policies of `set` that are not cached yet.
    pub(crate) fn load(&mut self, set: &PolicySet) {
        for policy in policies(set) {
            self.0.entry(cache_key(policy)).or_insert_with(|| Entry {
                _policy: Arc::clone(policy),
                document: policy.document(),
            });
        }
    }

    /// Returns the document of a loaded policy.
    pub(crate) fn get(&self, policy: &Arc<CompiledPolicy>) -> Option<&PolicyDocument> {
        self.0.get(&cache_key(policy))?.document.as_ref()
    }

    /// Returns all loaded documents, in unspecified order.
    pub(crate) fn all(&self) -> Vec<&PolicyDocument> {
        self.0.values().filter_map(|entry| entry.document.as_ref()).collect()
    }

    /// Returns a statement's source form, and `true` if its policy version supports variables.
    pub(crate) fn statement(&self, statement_ref: &StatementRef) -> Option<(&Statement, bool)> {
        let document = self.get(&statement_ref.policy)?;
        let statement = document.statements().get(statement_ref.index)?;
        Some((statement, document.version() == Version::V2012))
    }
}
