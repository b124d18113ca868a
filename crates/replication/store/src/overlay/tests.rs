//! Tests that sled with the overlay behaves like a plain map, regardless of when syncs happen.

use proptest::prelude::*;

use super::*;
use crate::{
    Engine, MemoryEngine, SledEngine, SledOptions, StoreError, Tree,
    files::Directory,
    journal,
    manifest::{Manifest, checksum_after},
};

#[derive(Clone, Debug)]
enum Step {
    /// Writes keys of one byte; a value of 0 removes.
    Apply(Vec<(u8, u8)>),
    Sync,
    Restart,
    Scan {
        from: u8,
        to: u8,
        limit: usize,
    },
    Get(u8),
    Last(u8),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        12 => prop::collection::vec((0..16u8, 0..3u8), 0..6).prop_map(Step::Apply),
        4 => Just(Step::Sync),
        1 => Just(Step::Restart),
        6 => (0..17u8, 0..17u8, 0..20usize)
            .prop_map(|(from, to, limit)| Step::Scan { from, to, limit }),
        3 => (0..16u8).prop_map(Step::Get),
        3 => (0..5u8).prop_map(Step::Last),
    ];
    prop::collection::vec(step, 1..40)
}

/// Two bytes, so that prefixes of one byte hold several keys.
fn key(n: u8) -> [u8; 2] {
    [n / 4, n]
}

fn batch(tree: Tree, writes: &[(u8, u8)]) -> Batch {
    let mut batch = Batch::default();
    for (n, value) in writes {
        match value {
            0 => batch.delete(tree, key(*n).to_vec()),
            value => batch.put(tree, key(*n).to_vec(), vec![*value]),
        }
    }
    // Rows in adjacent trees, which must never appear in results.
    batch.put(Tree::Clock, vec![255, 255], vec![1]);
    batch.put(Tree::Meta, vec![0], vec![1]);
    batch.put(Tree::Tombstone, vec![0], vec![1]);
    batch
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn sled_behaves_like_a_map(
        steps in steps(),
        tree in prop::sample::select(vec![Tree::Log, Tree::Log, Tree::Local]),
        gathered_max in prop::sample::select(vec![1, 500, 1 << 20]),
    ) {
        let dir = tempfile::tempdir().unwrap();
        let options = SledOptions { cache_bytes: 1 << 20, ..SledOptions::default() };
        let open = || {
            let mut sled = SledEngine::open(dir.path(), options).unwrap();
            sled.buffered_max = gathered_max;
            sled
        };
        let mut sled = open();
        let plain = MemoryEngine::default();
        for step in steps {
            match step {
                Step::Apply(writes) => {
                    let batch = batch(tree, &writes);
                    sled.apply(&batch).unwrap();
                    plain.apply(&batch).unwrap();
                }
                Step::Sync => {
                    sled.sync().unwrap();
                    plain.sync().unwrap();
                }
                Step::Restart => {
                    drop(sled);
                    sled = open();
                }
                Step::Scan { from, to, limit } => {
                    let (from, to) = (key(from), key(to));
                    for bounds in [
                        (Bound::Included(&from[..]), Bound::Excluded(&to[..])),
                        (Bound::Excluded(&from[..]), Bound::Included(&to[..])),
                        (Bound::Unbounded, Bound::Included(&to[..])),
                        (Bound::Included(&from[..]), Bound::Unbounded),
                    ] {
                        let [a, b] = [&sled as &dyn Engine, &plain]
                            .map(|e| e.scan(tree, bounds.0, bounds.1, limit));
                        prop_assert_eq!(a, b, "{:?} limit {}", bounds, limit);
                    }
                }
                Step::Get(n) => prop_assert_eq!(sled.get(tree, &key(n)), plain.get(tree, &key(n))),
                Step::Last(n) => prop_assert_eq!(sled.last(tree, &[n]), plain.last(tree, &[n])),
            }
        }
        // Everything synced or written at a clean shutdown survives reopening.
        drop(sled);
        let sled = open();
        let all = |e: &dyn Engine| e.scan(tree, Bound::Unbounded, Bound::Unbounded, usize::MAX);
        prop_assert_eq!(all(&sled), all(&plain));
    }
}

#[test]
fn a_log_that_is_purged_in_time_never_reaches_sled() {
    // With enough space, there are two retained journals and a spare.
    for (reserve_bytes, in_sled, journals) in [(0, 0, 4), (u64::MAX / 2, 2, 1)] {
        let dir = tempfile::tempdir().unwrap();
        let options = SledOptions { reserve_bytes, ..SledOptions::default() };
        let mut sled = SledEngine::open(dir.path(), options).unwrap();
        // Each batch ends a journal, and purges the entry before the last.
        sled.buffered_max = 0;
        for n in 2..9 {
            sled.apply(&batch(Tree::Log, &[(n, 1), (n - 2, 0)])).unwrap();
            assert!(sled.flushed_rows(Tree::Log) <= in_sled);
        }
        assert_eq!([Tree::Log, Tree::Meta].map(|tree| sled.flushed_rows(tree)), [in_sled, 1]);
        let names = std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().file_name());
        assert_eq!(
            names.filter(|name| name.to_string_lossy().starts_with("journal")).count(),
            journals
        );
        // Unpurged rows reach sled later, and a start reads the rest from the journals.
        for n in 9..12 {
            sled.apply(&batch(Tree::Log, &[(n, 1)])).unwrap();
        }
        assert!(sled.flushed_rows(Tree::Log) >= 3);
        drop(sled);
        assert_eq!(SledEngine::open(dir.path(), options).unwrap().flushed_rows(Tree::Log), 5);
    }
}

#[test]
fn concurrently_flushed_rows_appear_once() {
    let row = |n: u8| (Bytes::from(vec![n]), Bytes::from(vec![n]));
    let over = (1..=3).map(row).map(|(key, value)| (key, Some(value))).collect();
    // An iterator that is exhausted at first and then yields the flushed rows.
    let mut calls = 0_u8;
    let under = core::iter::from_fn(|| {
        calls += 1;
        (2..=4).contains(&calls).then(|| Ok::<_, StoreError>(row(calls - 1)))
    });
    assert_eq!(merge_with_overlay(over, under, 10).unwrap(), (1..=3).map(row).collect::<Vec<_>>());
}

#[test]
fn flushes_large_buffer_without_sync() {
    let dir = tempfile::tempdir().unwrap();
    let sled = SledEngine::open(dir.path(), SledOptions::default()).unwrap();
    for n in 0..1_200u32 {
        let mut batch = Batch::default();
        batch.put(Tree::Log, n.to_be_bytes().to_vec(), vec![7; 40 << 10]);
        sled.apply(&batch).unwrap();
    }
    assert!(sled.buffered_bytes() < 33 << 20);
    assert_eq!(
        sled.scan(Tree::Log, Bound::Unbounded, Bound::Unbounded, usize::MAX).unwrap().len(),
        1_200
    );
}

#[test]
fn readers_see_every_row_once_during_flush() {
    const ROWS: u32 = 600;
    let dir = tempfile::tempdir().unwrap();
    let sled = SledEngine::open(dir.path(), SledOptions::default()).unwrap();
    let write = |round: u8| {
        for n in 0..ROWS {
            let mut batch = Batch::default();
            batch.put(
                Tree::Log,
                n.to_be_bytes().to_vec(),
                vec![round; 1 + (n as usize % 2) * (55 << 10)],
            );
            // Add and delete these rows so that leaves split and merge.
            let transient = n.to_be_bytes().to_vec();
            match round % 2 {
                0 => batch.put(Tree::Meta, transient, vec![round; 900]),
                _ => batch.delete(Tree::Meta, transient),
            }
            sled.apply(&batch).unwrap();
        }
        sled.sync().unwrap();
    };
    write(0);
    let done = core::sync::atomic::AtomicBool::new(false);
    let scans = std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            let mut scans = 0;
            while !done.load(core::sync::atomic::Ordering::Acquire) {
                let all = sled.scan(Tree::Log, Bound::Unbounded, Bound::Unbounded, usize::MAX);
                let keys = all.unwrap().into_iter().map(|(key, _)| key);
                assert!(keys.eq((0..ROWS).map(|n| Bytes::from(n.to_be_bytes().to_vec()))));
                for n in 0..ROWS {
                    assert!(sled.get(Tree::Log, &n.to_be_bytes()).unwrap().is_some(), "{n}");
                }
                let last = sled.last(Tree::Log, &[]).unwrap().map(|(key, _)| key);
                assert_eq!(last.as_deref(), Some(&(ROWS - 1).to_be_bytes()[..]));
                scans += 1;
            }
            scans
        });
        (1..=12).for_each(write);
        done.store(true, core::sync::atomic::Ordering::Release);
        reader.join().unwrap()
    });
    assert!(scans > 0);
}

#[test]
fn repeats_flush_interrupted_by_crash() {
    let (dir, image) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let sled = SledEngine::open(dir.path(), SledOptions::default()).unwrap();
    let plain = MemoryEngine::default();
    for round in 1..=2 {
        let writes: Vec<(u8, u8)> =
            (0..16).map(|n| (n, if n % 5 == round { 0 } else { round })).collect();
        for engine in [&sled as &dyn Engine, &plain] {
            engine.apply(&batch(Tree::Log, &writes)).unwrap();
            engine.sync().unwrap();
        }
    }
    // Copy the files while all rows are in the journal and none are in the database.
    for file in std::fs::read_dir(dir.path()).unwrap().map(Result::unwrap) {
        if file.file_type().unwrap().is_file() {
            std::fs::copy(file.path(), image.path().join(file.file_name())).unwrap();
        }
    }
    let all = |e: &dyn Engine| e.scan(Tree::Log, Bound::Unbounded, Bound::Unbounded, usize::MAX);
    let expected = all(&plain).unwrap();
    assert!(!expected.is_empty());
    // The flush has replaced the manifest, and every second row has reached the database.
    let files = Directory::lock(image.path()).unwrap();
    let before = Manifest::read(&files).unwrap();
    let rows = journal::recover(&files, &before).unwrap().later;
    let checksum = checksum_after(before.checksum, rows.iter(), |_| Ok(None)).unwrap();
    Manifest { checksum_journal: 1, checksum, ..before }.write(&files).unwrap();
    drop(files);
    let half = sled::Config::default().path(image.path()).segment_size(8 << 20);
    let half = half.flush_every_ms(None).open().unwrap();
    assert_eq!(half.len(), 0);
    for (key, value) in expected.iter().step_by(2) {
        half.insert(full_key(Tree::Log, key), &**value).unwrap();
    }
    half.flush().unwrap();
    drop(half);
    let reopened = SledEngine::open(image.path(), SledOptions::default()).unwrap();
    assert_eq!(all(&reopened).unwrap(), expected);
}
