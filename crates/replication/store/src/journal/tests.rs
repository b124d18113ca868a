//! Tests that a truncated or corrupted journal recovers a prefix of complete frames.

use proptest::prelude::*;

use super::*;
use crate::Tree;
use crate::keys::full_key;

fn batch(n: u8) -> Batch {
    let mut batch = Batch::default();
    batch.put(Tree::Local, vec![n], vec![n; usize::from(n)]);
    batch.delete(Tree::Local, vec![n.wrapping_add(100)]);
    batch
}

fn write_journal(dir: &Path, frames: u8) -> PathBuf {
    let mut journal = Journal::create(dir, 1).unwrap();
    for n in 1..=frames {
        let mut body = Vec::new();
        write_rows(&batch(n), &mut body);
        journal.append(&body, false).unwrap();
    }
    dir.join("journal-1")
}

fn puts(rows: &Layer) -> usize {
    rows.values().filter(|v| v.is_some()).count()
}

#[test]
fn replays_multiple_journals_in_order() {
    let dir = tempfile::tempdir().unwrap();
    let mut journal = Journal::create(dir.path(), 9).unwrap();
    let write = |journal: &mut Journal, value: &'static [u8]| {
        let mut batch = Batch::default();
        batch.put(Tree::Local, &b"k"[..], value);
        let mut body = Vec::new();
        write_rows(&batch, &mut body);
        journal.append(&body, true).unwrap();
    };
    write(&mut journal, b"old");
    // Journal 10 must sort after journal 9.
    journal.rotate().unwrap();
    write(&mut journal, b"new");
    let (rows, paths) = recover(dir.path()).unwrap();
    assert_eq!(rows.values().collect::<Vec<_>>(), [&Some(Bytes::from_static(b"new"))]);
    assert_eq!(next_number(&paths), 11);
    remove(dir.path(), &paths).unwrap();
    assert!(recover(dir.path()).unwrap().0.is_empty());
}

#[test]
fn damage_before_the_last_journal_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let path = write_journal(dir.path(), 3);
    let mut bytes = fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&path, &bytes).unwrap();
    assert_eq!(
        puts(&recover(dir.path()).unwrap().0),
        2,
        "the last frame of the last journal may be torn"
    );
    Journal::create(dir.path(), 2).unwrap();
    assert!(matches!(recover(dir.path()), Err(StoreError::Corrupt(_))));
}

proptest! {
    #[test]
    fn truncation_or_bit_flip_leaves_prefix(
        frames in 1..6u8,
        offset in 0..4_000usize,
        bit in 0..8u32,
        cut: bool,
    ) {
        let dir = tempfile::tempdir().unwrap();
        let path = write_journal(dir.path(), frames);
        let mut bytes = fs::read(&path).unwrap();
        let offset = offset % bytes.len();
        if cut { bytes.truncate(offset) } else { bytes[offset] ^= 1 << bit }
        fs::write(&path, &bytes).unwrap();
        let (rows, _) = recover(dir.path()).unwrap();
        let recovered = puts(&rows);
        prop_assert!(recovered < usize::from(frames));
        for n in 1..=recovered {
            let n = u8::try_from(n).unwrap();
            prop_assert_eq!(
                rows.get(&full_key(Tree::Local, &[n])),
                Some(&Some(vec![n; usize::from(n)].into()))
            );
        }
    }
}
