//! Tracks the size of each node's records, so that no writer can fill the other nodes' stores.

use std::collections::BTreeMap;

use tidegate_model::region::{NODE_MAX, RegionKey};
use tidegate_replica::{INCARNATIONS_MAX, NodeId, Origin, Record};

/// A record takes at least this many bytes with its index and its place in the view.
const RECORD_BYTES_MIN: usize = 512;
/// No node of ours writes a larger record.
const RECORD_BYTES_MAX: usize = 8 << 10;
/// Each incarnation writes the quarantines of the last one again, and sweeps lag.
const QUARANTINES_KEPT: usize = (INCARNATIONS_MAX + 2) * NODE_MAX;

/// Each has room of its own: last uses never keep a denial out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Shelf {
    Quarantines,
    Voids,
    Rest,
}

/// The bytes in the store, by origin and shelf.
#[derive(Debug)]
pub(crate) struct Ledger {
    /// Bytes of one shelf of one node.
    most: usize,
    taken: BTreeMap<(Origin, Shelf), usize>,
}

fn size(record: &Record) -> usize {
    record.key.len() + record.value.as_ref().map_or(0, bytes::Bytes::len)
}

impl Ledger {
    pub(super) fn new(most: usize) -> Self {
        Self { most, taken: BTreeMap::new() }
    }

    fn cost(&self, record: &Record) -> (Shelf, usize) {
        let bytes = size(record).max(RECORD_BYTES_MIN);
        match RegionKey::decode(&record.key) {
            // Calls look through them, so their number is bounded, too.
            Some((RegionKey::Quarantine(..), _)) => {
                (Shelf::Quarantines, bytes.max(self.most / QUARANTINES_KEPT))
            }
            Some((RegionKey::Void(..), _)) => (Shelf::Voids, bytes),
            _ => (Shelf::Rest, bytes),
        }
    }

    fn taken_by(&self, node: NodeId, shelf: Shelf) -> usize {
        let of = |incarnation| (Origin::Node { node, incarnation }, shelf);
        let all = self.taken.range(of(0)..=of(u32::MAX));
        all.filter(|((_, other), _)| *other == shelf).map(|(_, bytes)| bytes).sum()
    }

    /// Counts a record that the store has.
    pub(super) fn count(&mut self, record: &Record) {
        let (shelf, bytes) = self.cost(record);
        *self.taken.entry((record.dot.origin, shelf)).or_default() += bytes;
    }

    /// Takes room for a record in the place of `old`. False: its writer has none left.
    ///
    /// The node `me` stops earlier than its peers do, so that they take all that it has written.
    pub(super) fn take(&mut self, me: NodeId, record: &Record, old: Option<&Record>) -> bool {
        let Some(writer) = record.dot.origin.node() else { return true };
        let (shelf, bytes) = self.cost(record);
        let more = bytes.saturating_sub(old.map_or(0, |old| self.cost(old).1));
        let most = if writer == me { self.most - self.most / 8 } else { self.most };
        let fits = size(record) <= RECORD_BYTES_MAX
            && (more == 0 || self.taken_by(writer, shelf) + more <= most);
        if fits {
            *self.taken.entry((record.dot.origin, shelf)).or_default() += more;
        }
        fits
    }

    /// The origins that have records.
    pub(super) fn origins(&self) -> impl Iterator<Item = Origin> {
        self.taken.keys().map(|(origin, _)| *origin)
    }

    /// Begins to count anew.
    pub(super) fn clear(&mut self) {
        self.taken.clear();
    }
}

#[cfg(test)]
mod tests {
    use tidegate_replica::{Dot, Stamp};

    use super::*;

    fn record(node: u64, incarnation: u32, key: &RegionKey) -> Record {
        let dot = Dot { origin: Origin::Node { node: NodeId(node), incarnation }, sequence: 1 };
        Record {
            key: key.encode(dot.origin).unwrap(),
            value: Some("v".into()),
            stamp: Stamp { epoch: 0, revision: 1 },
            dot,
        }
    }

    #[test]
    fn a_writer_fills_only_its_own_shelf() {
        let (me, mut ledger) = (NodeId(1), Ledger::new(16 * RECORD_BYTES_MIN));
        let used = |node, n: u32| record(node, n % 3, &RegionKey::LastUsed(7, n.to_string()));
        assert_eq!((0..99).filter(|n| ledger.take(me, &used(5, *n), None)).count(), 16);
        assert_eq!((0..99).filter(|n| ledger.take(me, &used(1, *n), None)).count(), 14);
        assert!(ledger.take(me, &used(5, 0), Some(&used(5, 0))), "a known cell moves on");
        assert!(ledger.take(me, &record(5, 0, &RegionKey::Quarantine(7, "q".into())), None));
    }
}
