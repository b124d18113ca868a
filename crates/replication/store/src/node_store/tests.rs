//! Reads of fixed-size rows, per-group metadata and pages.

use tidegate_replica::Stamp;

use super::*;
use crate::MemoryEngine;

fn store(rows: &[(u32, &str, &'static [u8])]) -> NodeStore {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    for (group, name, row) in rows {
        let key = NodeStore::group_key(GroupId(*group), name.as_bytes());
        engine.apply(&Batch::of(Tree::Meta, key, *row)).unwrap();
    }
    NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap()
}

#[test]
fn row_of_wrong_length_is_corrupt_and_not_absent() {
    let store = store(&[(1, "a", b"1234"), (2, "a", b"123"), (3, "a", b"12345"), (4, "a", b"")]);
    let read = |group| store.get_array(Tree::Meta, &NodeStore::group_key(GroupId(group), b"a"));
    assert_eq!(read(0).unwrap(), None);
    assert_eq!(read(1).unwrap(), Some(*b"1234"));
    for group in 2..=4 {
        assert!(matches!(read(group), Err(StoreError::Corrupt(_))), "g{group}");
    }
}

#[test]
fn group_rows_match_the_whole_name() {
    let store = store(&[(1, "joining", b"x"), (1, "joining-voters", b"y"), (7, "joining", b"z")]);
    let expected = [(GroupId(1), Bytes::from("x")), (GroupId(7), Bytes::from("z"))];
    assert_eq!(store.group_rows(b"joining").unwrap(), expected);
}

#[test]
fn pages_have_each_row_of_the_prefix_once() {
    let names: Vec<_> = (0..2 * SCAN_STEP).map(|n| format!("{n:04}")).collect();
    let others = [(1, "z"), (2, ""), (3, "")];
    let rows = names.iter().map(|name| (2, name.as_str())).chain(others);
    let store = store(&rows.map(|(group, name)| (group, name, &b""[..])).collect::<Vec<_>>());
    let lengths = |group| -> Vec<_> {
        let prefix = NodeStore::group_key(GroupId(group), &[]);
        store.pages(Tree::Meta, &prefix).map(|page| page.unwrap().len()).collect()
    };
    assert_eq!(lengths(2), [SCAN_STEP, SCAN_STEP, 1]);
    assert!(lengths(0).is_empty());
}

#[test]
fn full_state_deletes_a_record_that_is_newer_than_its_tombstone() {
    let (store, origin) = (store(&[]), Origin::Group { group: GroupId(1), generation: 0 });
    let merge = |sequence, value: Option<&'static str>, upto, replaced| {
        let (stamp, dot) = (Stamp { epoch: 0, revision: sequence }, Dot { origin, sequence });
        let record = Record { key: "k".into(), value: value.map(Bytes::from), stamp, dot };
        let clock = Clock::from_iter([(origin, upto)]);
        let (batch, changes) = store.merge(&[record], &clock, replaced).unwrap();
        store.engine().apply(&batch).unwrap();
        changes.into_iter().map(|change| change.new.value).collect::<Vec<_>>()
    };
    let full_state = Replacement { origin, kept: [].into() };
    merge(10, Some("created again"), 10, None);
    assert!(merge(3, None, 11, None).is_empty(), "an old tombstone alone deletes nothing");
    assert_eq!(merge(3, None, 12, Some(&full_state)), [None]);
    assert_eq!(store.record(b"k").unwrap(), None);
}
