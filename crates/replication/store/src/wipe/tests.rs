//! Tests for wiping a store.

use std::sync::Arc;

use tidegate_replica::{Clock, Dot, GroupId, Origin, Record, Stamp};

use super::*;
use crate::{Committer, Engine, MemoryEngine};

#[tokio::test]
async fn wipe_on_open_keeps_only_the_format() {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let open = || NodeStore::open(Arc::clone(&engine), Committer::inline(Arc::clone(&engine)));
    let store = open().unwrap();
    let origin = Origin::Group { group: GroupId(1), generation: 0 };
    let record = |n: u64| Record {
        key: n.to_be_bytes().to_vec().into(),
        value: n.is_multiple_of(2).then(|| "v".into()),
        stamp: Stamp { epoch: 0, revision: n },
        dot: Dot { origin, sequence: n },
    };
    let records: Vec<Record> = (1..=CHUNK_ROWS as u64 + 10).map(record).collect();
    let clock = Clock::from_iter([(origin, records.len() as u64)]);
    let (mut batch, _) = store.merge(&records, &clock, None).unwrap();
    let (vote, log) =
        (NodeStore::group_key(GroupId(1), b"vote"), NodeStore::group_key(GroupId(1), b"7"));
    batch.put(Tree::Meta, vote, Bytes::from_static(b"vote"));
    batch.put(Tree::Meta, NodeStore::group_key(GroupId(1), b"applied"), Bytes::from_static(b"a"));
    batch.put(Tree::Log, log, Bytes::from_static(b"entry"));
    batch.put(Tree::Store, b"incarnation".as_slice(), Bytes::from_static(b"1234"));
    engine.apply(&batch).unwrap();

    let before = open().unwrap();
    assert_eq!(before.clock().unwrap(), clock, "an unmarked store is not wiped");
    before.mark_for_wipe().await.unwrap();
    assert_eq!(before.clock().unwrap(), clock, "the wipe is deferred until the next open");

    let after = open().unwrap();
    let mut remaining = Vec::new();
    for tree in TREES {
        let rows = engine.scan(tree, Bound::Unbounded, Bound::Unbounded, usize::MAX).unwrap();
        remaining.extend(rows.into_iter().map(|(key, _)| (tree, key)));
    }
    let (wiped, format) = (Bytes::from_static(b"wiped"), Bytes::from_static(FORMAT));
    assert_eq!(remaining, [(Tree::Store, format), (Tree::Store, wiped)]);
    assert!(after.clock().unwrap().is_empty());
    assert!(open().is_ok(), "a wiped store opens normally");
}
