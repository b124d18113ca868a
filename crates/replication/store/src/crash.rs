//! Property test: after any merges and crashes, records, indexes and the clock agree, and synced
//! data survives.

use core::ops::Bound;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use proptest::prelude::*;
use tidegate_replica::{Clock, Dot, GroupId, Origin, Record, Records, Replacement, Stamp};

use crate::{Batch, Committer, Engine, Faults, FaultyEngine, MemoryEngine, NodeStore, Tree, keys};

#[derive(Clone, Debug)]
enum Step {
    /// An origin writes some keys; a value of 0 is a tombstone.
    Merge {
        group: u32,
        writes: Vec<(u8, u8)>,
    },
    /// An origin is replaced as a whole.
    Replace {
        group: u32,
        writes: Vec<(u8, u8)>,
    },
    /// Tombstones of an origin are collected, but not those of its newest writes.
    Collect {
        group: u32,
        behind: u64,
        limit: usize,
    },
    Sync,
    /// Some of the unsynced batches survive.
    Crash {
        kept: usize,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let writes = || prop::collection::vec((0..12u8, 0..4u8), 0..5);
    let step = prop_oneof![
        6 => (0..3u32, writes()).prop_map(|(group, writes)| Step::Merge { group, writes }),
        1 => (0..3u32, writes()).prop_map(|(group, writes)| Step::Replace { group, writes }),
        2 => (0..3u32, 0..3u64, 1..4usize)
            .prop_map(|(group, behind, limit)| Step::Collect { group, behind, limit }),
        2 => Just(Step::Sync),
        1 => (0..4usize).prop_map(|kept| Step::Crash { kept }),
    ];
    prop::collection::vec(step, 1..60)
}

/// Checks that the indexes match the records and tombstones, and that the clock covers them and the
/// floors.
fn check(store: &NodeStore) {
    let mut record_rows = Vec::new();
    let mut tombstones = Vec::new();
    store
        .for_each_record(|r| {
            let row = (r.dot.origin, r.dot.sequence, r.key);
            tombstones.extend(r.value.is_none().then(|| row.clone()));
            record_rows.push(row);
        })
        .unwrap();
    record_rows.sort();
    tombstones.sort();
    let index = |tree| -> Vec<_> {
        let rows =
            store.engine().scan(tree, Bound::Unbounded, Bound::Unbounded, usize::MAX).unwrap();
        rows.iter().map(|(row, _)| keys::read_index(row).unwrap()).collect()
    };
    let index_rows = index(Tree::Index);
    assert_eq!(index_rows, record_rows);
    assert_eq!(index(Tree::Tombstone), tombstones);
    let clock = store.clock().unwrap();
    for (origin, sequence) in clock.iter() {
        assert!(store.floor(origin) <= sequence);
    }
    for (origin, sequence, _) in index_rows {
        assert!(clock.covers(Dot { origin, sequence }));
    }
}

/// Checks that reading in small pages returns exactly the stored records.
fn check_pages(store: &NodeStore) {
    for (origin, end) in store.clock().unwrap().iter() {
        let (mut after, mut seen) = (0, BTreeMap::new());
        loop {
            let page = store.range(origin, after, 1);
            assert!(page.upto > after || !page.more, "a page must make progress");
            assert!(
                page.records.iter().all(|r| r.dot.sequence > after && r.dot.sequence <= page.upto)
            );
            seen.extend(page.records.into_iter().map(|r| (r.key.clone(), r)));
            after = page.upto;
            if !page.more {
                break;
            }
        }
        assert_eq!(after, end);
        let mut here = BTreeMap::new();
        store
            .for_each_record(|r| {
                here.extend((r.dot.origin == origin).then(|| (r.key.clone(), r)));
            })
            .unwrap();
        assert_eq!(seen, here);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn store_is_consistent_after_any_crash(steps in steps(), seed: u64) {
        let engine = Arc::new(FaultyEngine::seeded(MemoryEngine::default(), seed));
        let store = NodeStore::open(engine.clone(), Committer::inline(engine.clone())).unwrap();
        engine.set(Faults { apply_fails_one_in: 5, ..Faults::default() });
        let mut sequences = [0u64; 3];
        let mut synced = Clock::default();
        for step in steps {
            match step {
                Step::Merge { group, writes } => {
                    write(&store, group, &writes, &mut sequences, false);
                }
                Step::Replace { group, writes } => {
                    write(&store, group, &writes, &mut sequences, true);
                }
                Step::Collect { group, behind, limit } => collect(&store, group, behind, limit),
                Step::Sync => {
                    engine.sync().unwrap();
                    synced = store.clock().unwrap();
                }
                Step::Crash { kept } => {
                    engine.inner().lose_unsynced(kept);
                    prop_assert!(
                        store.clock().unwrap().covers_clock(&synced),
                        "synced data must survive"
                    );
                }
            }
            check(&store);
        }
        check_pages(&store);
    }
}

fn write(
    store: &NodeStore,
    group: u32,
    writes: &[(u8, u8)],
    sequences: &mut [u64; 3],
    replace: bool,
) {
    let origin = Origin::Group { group: GroupId(group), generation: 0 };
    let next = &mut sequences[group as usize];
    *next += 1;
    let sequence = *next;
    let records: Vec<Record> = writes
        .iter()
        .map(|(key, value)| Record {
            // Each group owns its keys, as an account belongs to one group.
            key: Bytes::copy_from_slice(&[u8::try_from(group).unwrap(), *key]),
            value: (*value != 0).then(|| vec![*value].into()),
            stamp: Stamp { epoch: 0, revision: sequence },
            dot: Dot { origin, sequence },
        })
        .collect();
    let replaced = replace.then(|| Replacement { origin, kept: BTreeSet::new() });
    let clock = Clock::from_iter([(origin, sequence)]);
    let (batch, _) = store.merge(&records, &clock, replaced.as_ref()).unwrap();
    let before = rows(store);
    if store.engine().apply(&batch).is_err() {
        assert_eq!(rows(store), before, "a batch that failed changed nothing");
    }
}

fn collect(store: &NodeStore, group: u32, behind: u64, limit: usize) {
    let origin = Origin::Group { group: GroupId(group), generation: 0 };
    let upto = store.position(origin).unwrap().saturating_sub(behind);
    let mut batch = Batch::default();
    let found = store.collect(origin, upto, limit, &BTreeSet::new(), &mut batch).unwrap();
    if store.engine().apply(&batch).is_err() || found == limit {
        return;
    }
    store
        .for_each_record(|r| {
            let tombstones = r.value.is_none() && r.dot.origin == origin;
            assert!(!tombstones || r.dot.sequence > upto, "a tombstone was left");
        })
        .unwrap();
    assert!(
        found == 0 || store.floor(origin) >= upto,
        "lagging peers must need a full state transfer"
    );
}

fn rows(store: &NodeStore) -> Vec<(Bytes, Bytes)> {
    let trees = [Tree::Record, Tree::Index, Tree::Clock, Tree::Tombstone, Tree::Floor];
    let scan =
        |tree| store.engine().scan(tree, Bound::Unbounded, Bound::Unbounded, usize::MAX).unwrap();
    trees.into_iter().flat_map(scan).collect()
}
