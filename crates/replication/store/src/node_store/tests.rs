//! Reads of fixed-size rows and of per-group metadata.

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
