//! Tracks the size of each node's records, so that no writer can fill the other nodes' stores.

use std::collections::BTreeMap;

use tidegate_model::node_local::{NODE_MAX, NodeLocalKey};
use tidegate_replica::{INCARNATIONS_MAX, NodeId, Origin, Record};

/// The minimum cost of a record, which accounts for its index and view entries.
const RECORD_BYTES_MIN: usize = 512;
/// The maximum size of a valid record.
const RECORD_BYTES_MAX: usize = 8 << 10;
/// Each incarnation rewrites the previous one's quarantines, and sweeps lag behind.
const QUARANTINES_KEPT: usize = (INCARNATIONS_MAX + 2) * NODE_MAX;

/// Each category has its own quota, so last-used records never crowd out a denial, and per-service
/// records never crowd out those that show whether a user or key is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Category {
    Quarantines,
    Revocations,
    Activity,
    Other,
}

/// Stored bytes by origin and category.
#[derive(Debug)]
pub(crate) struct Ledger {
    /// The quota per node and category.
    max_bytes: usize,
    used: BTreeMap<(Origin, Category), usize>,
    /// The bytes of session revocations, by writer and account.
    revocations: BTreeMap<(NodeId, u64), usize>,
    /// The number of records.
    pub(super) records: u64,
}

/// Returns the writer and the account of a session revocation.
fn revocation_owner(record: &Record) -> Option<(NodeId, u64)> {
    match NodeLocalKey::decode(&record.key)? {
        (NodeLocalKey::SessionRevocation(account, _), _) => {
            Some((record.dot.origin.node()?, account))
        }
        _ => None,
    }
}

fn size(record: &Record) -> usize {
    record.key.len() + record.value.as_ref().map_or(0, bytes::Bytes::len)
}

impl Ledger {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { max_bytes, used: BTreeMap::new(), revocations: BTreeMap::new(), records: 0 }
    }

    fn cost(&self, record: &Record) -> (Category, usize) {
        let bytes = size(record).max(RECORD_BYTES_MIN);
        match NodeLocalKey::decode(&record.key) {
            // Requests scan all quarantines, so their count is bounded too.
            Some((NodeLocalKey::Quarantine(..), _)) => {
                (Category::Quarantines, bytes.max(self.max_bytes / QUARANTINES_KEPT))
            }
            Some((NodeLocalKey::SessionRevocation(..), _)) => (Category::Revocations, bytes),
            Some((NodeLocalKey::LastUsed(_, cell), _)) if !cell.contains('/') => {
                (Category::Activity, bytes)
            }
            Some((NodeLocalKey::UsageCheckpoint | NodeLocalKey::WatchLease, _)) => {
                (Category::Activity, bytes)
            }
            _ => (Category::Other, bytes),
        }
    }

    fn used_by(&self, node: NodeId, category: Category) -> usize {
        let key_for = |incarnation| (Origin::Node { node, incarnation }, category);
        let all = self.used.range(key_for(0)..=key_for(u32::MAX));
        all.filter(|((_, other), _)| *other == category).map(|(_, bytes)| bytes).sum()
    }

    /// Counts a record that is already stored.
    pub(super) fn count(&mut self, record: &Record) {
        let (category, bytes) = self.cost(record);
        self.add(record, category, bytes);
        self.records += 1;
    }

    fn add(&mut self, record: &Record, category: Category, bytes: usize) {
        *self.used.entry((record.dot.origin, category)).or_default() += bytes;
        if let Some(owner) = revocation_owner(record) {
            *self.revocations.entry(owner).or_default() += bytes;
        }
    }

    /// Reserves space for a record that replaces `old`. Returns false if its writer's quota is
    /// exhausted.
    ///
    /// The local node has a lower limit than its peers enforce, so they accept everything it
    /// writes. It also gives no account more room for session revocations than remains free.
    pub(super) fn try_reserve(
        &mut self,
        me: NodeId,
        record: &Record,
        old: Option<&Record>,
    ) -> bool {
        let Some(writer) = record.dot.origin.node() else { return true };
        let (category, bytes) = self.cost(record);
        let growth = bytes.saturating_sub(old.map_or(0, |old| self.cost(old).1));
        let limit = if writer == me { self.max_bytes - self.max_bytes / 8 } else { self.max_bytes };
        let owner = revocation_owner(record).filter(|_| writer == me);
        let kept_free = owner.and_then(|owner| self.revocations.get(&owner)).copied().unwrap_or(0);
        let fits = size(record) <= RECORD_BYTES_MAX
            && (growth == 0 || self.used_by(writer, category) + growth + kept_free <= limit);
        if fits {
            self.add(record, category, growth);
            self.records += u64::from(old.is_none());
        }
        fits
    }

    /// Returns the origins that have records.
    pub(super) fn origins(&self) -> impl Iterator<Item = Origin> {
        self.used.keys().map(|(origin, _)| *origin)
    }

    pub(super) fn clear(&mut self) {
        self.used.clear();
        self.revocations.clear();
        self.records = 0;
    }
}

#[cfg(test)]
mod tests {
    use tidegate_replica::{Dot, Stamp};

    use super::*;

    fn record(node: u64, incarnation: u32, key: &NodeLocalKey) -> Record {
        let dot = Dot { origin: Origin::Node { node: NodeId(node), incarnation }, sequence: 1 };
        Record {
            key: key.encode(dot.origin).unwrap(),
            value: Some("v".into()),
            stamp: Stamp { epoch: 0, revision: 1 },
            dot,
        }
    }

    #[test]
    fn quota_is_per_writer_and_category() {
        let (me, mut ledger) = (NodeId(1), Ledger::new(16 * RECORD_BYTES_MIN));
        let last_used =
            |node, n: u32| record(node, n % 3, &NodeLocalKey::LastUsed(7, n.to_string()));
        assert_eq!((0..99).filter(|n| ledger.try_reserve(me, &last_used(5, *n), None)).count(), 16);
        assert_eq!((0..99).filter(|n| ledger.try_reserve(me, &last_used(1, *n), None)).count(), 14);
        assert!(
            ledger.try_reserve(me, &last_used(5, 0), Some(&last_used(5, 0))),
            "updating an existing record still works"
        );
        assert!(ledger.try_reserve(
            me,
            &record(5, 0, &NodeLocalKey::Quarantine(7, "q".into())),
            None
        ));
    }
}
