//! Tests on real files: a rewrite keeps every row, wherever it is interrupted.

use std::{fs, path::Path};

use tempfile::TempDir;

use super::*;
use crate::{Batch, DataDirectory, Disk as _, Engine, MemoryEngine, SledEngine, SledOptions, Tree};

/// A store whose reclaimer runs only when the test calls it, and the rows that it must have.
struct Fixture {
    engine: SledEngine,
    reclaimer: Reclaimer,
    expected: MemoryEngine,
    dir: TempDir,
}

fn all_rows(engine: &dyn Engine) -> Rows {
    let scan = |tree| engine.scan(tree, Bound::Unbounded, Bound::Unbounded, usize::MAX).unwrap();
    [scan(Tree::Record), scan(Tree::Log)].concat()
}

fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        if entry.path().is_dir() {
            copy_tree(&entry.path(), &to.join(entry.file_name()));
        } else {
            fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

fn contains(path: &Path, text: &str) -> bool {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().any(|entry| contains(&entry.unwrap().path(), text));
    }
    String::from_utf8_lossy(&fs::read(path).unwrap()).contains(text)
}

fn open(path: &Path) -> Result<SledEngine, StoreError> {
    SledEngine::open(path, SledOptions::default())
}

impl Fixture {
    fn new() -> Self {
        let fixture = Self::open(tempfile::tempdir().unwrap(), MemoryEngine::default());
        (0..4).for_each(|round| fixture.write_round(round));
        fixture
    }

    fn open(dir: TempDir, expected: MemoryEngine) -> Self {
        let directory = Arc::new(format::open_directory(dir.path()).unwrap());
        let options = SledOptions::default();
        let mut engine =
            SledEngine::open_directory(&directory, options, &mut |_, _| Ok(())).unwrap();
        engine.buffered_max = 1_000;
        engine.reclaimer = None;
        engine.shared.reclaimer.state.lock().is_stopped = false;
        let reclaimer = Reclaimer::new(Arc::clone(&engine.shared), directory);
        Self { engine, reclaimer, expected, dir }
    }

    fn restart(self) -> Self {
        drop((self.engine, self.reclaimer));
        Self::open(self.dir, self.expected)
    }

    /// Writes a batch, and waits for its flush.
    fn commit(&self, batch: &Batch) {
        self.expected.apply(batch).unwrap();
        self.engine.apply(batch).unwrap();
        self.engine.sync().unwrap();
        self.engine.shared.journal_state.lock().join_flush().unwrap();
    }

    /// Adds, changes and deletes rows throughout the key space.
    fn write_round(&self, round: u8) {
        let mut batch = Batch::of(Tree::Log, vec![round], vec![round; 50]);
        for n in 0..40u8 {
            if (n + round).is_multiple_of(3) {
                batch.delete(Tree::Record, vec![n]);
            } else {
                batch.put(Tree::Record, vec![n], vec![round; 100]);
            }
        }
        self.commit(&batch);
    }

    fn step(&self) -> Result<bool, StoreError> {
        self.reclaimer.copy_step(&mut self.engine.shared.stored.lock(), 2_000)
    }

    fn rewrite(&self) -> Result<(), StoreError> {
        self.reclaimer.reclaim_if_due(self.manifest().erased_at + ERASE_INTERVAL)?;
        self.engine.shared.journal_state.lock().join_flush()
    }

    fn manifest(&self) -> Manifest {
        Manifest::read(&*self.reclaimer.directory).unwrap()
    }

    fn copies(&self) -> Vec<u64> {
        database::copies(&*self.reclaimer.directory).unwrap().into_iter().collect()
    }

    /// Returns the files that a killed process would leave.
    fn crash(&self) -> TempDir {
        let image = tempfile::tempdir().unwrap();
        copy_tree(self.dir.path(), image.path());
        image
    }

    /// Checks the rows, both now and after a crash.
    #[track_caller]
    fn check(&self) {
        assert_eq!(all_rows(&self.engine), all_rows(&self.expected));
        let recovered = Self::open(self.crash(), MemoryEngine::default());
        assert_eq!(all_rows(&recovered.engine), all_rows(&self.expected));
        assert_eq!(recovered.copies(), [self.manifest().copy]);
    }
}

#[test]
fn a_rewrite_is_due_for_a_large_file_or_old_deletions() {
    let usage = Usage { file_bytes: 300 << 20, row_bytes: 100 << 20, unerased_seconds: 60 };
    assert!(!usage.is_oversized() && !usage.needs_erasure());
    assert!(usage.space_to_keep(64 << 20) > 64 << 20);
    assert!(Usage { unerased_seconds: ERASE_INTERVAL, ..usage }.needs_erasure());
    assert!(!Usage { file_bytes: 8 << 20, row_bytes: 0, ..usage }.is_oversized());
    let emptied = Usage { row_bytes: 1 << 20, ..usage };
    assert!(emptied.is_oversized() && emptied.space_to_keep(64 << 20) < 64 << 20);
}

#[test]
fn a_crash_after_any_step_keeps_every_row() {
    let fixture = Fixture::new();
    let mut rounds = 4..;
    for copy in 1..=2 {
        fixture.reclaimer.begin().unwrap();
        loop {
            fixture.write_round(rounds.next().unwrap());
            fixture.check();
            // The second step reaches the end before the next round adds a row there.
            if fixture.step().unwrap() || fixture.step().unwrap() {
                break;
            }
        }
        fixture.check();
        fixture.reclaimer.switch(&mut fixture.engine.shared.stored.lock(), None).unwrap();
        fixture.write_round(rounds.next().unwrap());
        fixture.check();
        fixture.reclaimer.clean_up().unwrap();
        assert_eq!(fixture.copies(), [copy]);
        fixture.check();
    }
}

#[test]
fn a_rewrite_that_fails_leaves_the_store_usable() {
    let fixture = Fixture::new();
    let full = StoreError::Full { available: 0, reserve: 0 };
    let assert_abandoned = || {
        fixture.reclaimer.clean_up().unwrap();
        assert_eq!(fixture.copies(), [0]);
        fixture.write_round(9);
        fixture.check();
    };

    let result = fixture.reclaimer.rewrite(u64::MAX, None);
    assert!(matches!(result, Err(StoreError::Full { .. })), "{result:?}");
    assert_abandoned();

    fixture.reclaimer.begin().unwrap();
    fixture.step().unwrap();
    fixture.engine.shared.stored.lock().rewrite.as_mut().unwrap().failure = Some(full.clone());
    fixture.write_round(5);
    assert_eq!(fixture.step(), Err(full));
    assert_abandoned();

    // The manifest cannot be replaced while a directory has the name of its temporary file.
    let obstacle = fixture.dir.path().join("MANIFEST.part");
    fs::create_dir(&obstacle).unwrap();
    fixture.reclaimer.rewrite(0, None).unwrap_err();
    fs::remove_dir(obstacle).unwrap();
    assert_abandoned();

    fixture.rewrite().unwrap();
    assert_eq!(fixture.copies(), [1]);
}

#[test]
fn a_quiet_store_erases_deleted_rows_after_a_day_despite_restarts() {
    let fixture = Fixture::new();
    fixture.commit(&Batch::of(Tree::Record, "a", "secret in sled"));
    let erased_at = fixture.manifest().erased_at;
    let fixture = fixture.restart();
    fixture.commit(&Batch::of(Tree::Log, "b", "secret in a journal"));
    let mut batch = Batch::default();
    batch.delete(Tree::Record, "a");
    batch.delete(Tree::Log, "b");
    fixture.commit(&batch);

    fixture.reclaimer.reclaim_if_due(erased_at + ERASE_INTERVAL - 1).unwrap();
    assert!(contains(fixture.dir.path(), "secret in sled"));
    assert_eq!(fixture.manifest().erased_at, erased_at);
    fixture.rewrite().unwrap();
    assert!(!contains(fixture.dir.path(), "secret"));
    assert_eq!(fixture.manifest().erased_at, erased_at + ERASE_INTERVAL);
    assert_eq!(all_rows(&fixture.engine), all_rows(&fixture.expected));
}

#[test]
fn the_file_follows_the_rows_under_churn_and_restarts() {
    let mut fixture = Fixture::new();
    for round in 0..30u8 {
        let mut batch = Batch::default();
        for n in 0..20u8 {
            batch.put(Tree::Record, vec![100, round, n], vec![round; 50_000]);
            batch.delete(Tree::Record, vec![100, round.wrapping_sub(1), n]);
        }
        fixture.commit(&batch);
        fixture.reclaimer.reclaim_if_due(unix_seconds()).unwrap();
        let usage = fixture.reclaimer.usage(0).unwrap();
        assert!(usage.row_bytes < 1 << 20 && usage.file_bytes < 31 << 20, "{usage:?}");
        if round % 8 == 7 {
            fixture = fixture.restart();
        }
    }
    assert!(fixture.manifest().copy >= 2);
    fixture.check();
}

#[test]
fn a_grown_store_keeps_its_format_until_it_may_shrink() {
    let fixture = Fixture::new();
    for round in 0..16 {
        let mut batch = Batch::default();
        (0..20).for_each(|n| batch.put(Tree::Record, vec![n], vec![round; 50_000]));
        fixture.commit(&batch);
    }
    assert!(fixture.reclaimer.usage(0).unwrap().is_oversized());
    let image = fixture.crash();
    let stored_format = || fs::read_to_string(image.path().join(format::FILE)).unwrap();
    drop(open(image.path()).unwrap());
    assert_eq!(stored_format(), "4\n");

    let engine = open(image.path()).unwrap();
    engine.start_reclaiming();
    while image.path().join("db").exists() {
        assert_eq!(all_rows(&engine), all_rows(&fixture.expected));
    }
    assert_eq!(stored_format(), "5\n");
    assert!(image.path().join("db-1/db").metadata().unwrap().len() <= SEGMENT_BYTES as u64);
}

#[test]
fn a_rewrite_does_not_hide_a_lost_row() {
    let fixture = Fixture::new();
    let key = crate::keys::full_key(Tree::Record, b"old");
    fixture.commit(&Batch::of(Tree::Record, "old", "row"));
    let fixture = fixture.restart();
    fixture.engine.shared.database().write(&key, None).unwrap();
    fixture.rewrite().unwrap();
    assert!(matches!(open(fixture.crash().path()), Err(StoreError::Corrupt(_))));
}

#[test]
fn an_older_manifest_is_damage_and_the_current_copy_is_salvaged() {
    let fixture = Fixture::new();
    let fixture = fixture.restart();
    let older = fs::read(fixture.dir.path().join("MANIFEST")).unwrap();
    fixture.reclaimer.rewrite(0, None).unwrap();
    fixture.reclaimer.clean_up().unwrap();
    fixture.commit(&Batch::of(Tree::Local, "last", "row"));
    let image = fixture.crash();
    fs::write(image.path().join("MANIFEST"), older).unwrap();
    let disk = Arc::new(DataDirectory::lock(image.path(), SledOptions::default()).unwrap());
    let result = Arc::clone(&disk).open().map(drop);
    assert!(matches!(result, Err(StoreError::Corrupt(_))), "{result:?}");
    let salvaged = disk.salvage(&[(Tree::Record, Bytes::new()), (Tree::Log, Bytes::new())]);
    assert_eq!(salvaged.unwrap().concat(), all_rows(&fixture.expected));
    disk.set_aside("1-damaged", &Batch::default()).unwrap();
    assert!(image.path().join("set-aside/1-damaged/db-1/db").exists());
}

#[test]
fn damage_to_a_rewritten_database_is_detected_or_harmless() {
    let fixture = Fixture::new();
    fixture.rewrite().unwrap();
    let mut detected = 0;
    for name in ["db-1/db", "db-1/conf"] {
        let contents = fs::read(fixture.dir.path().join(name)).unwrap();
        let middle = contents.iter().rposition(|byte| *byte != 0).unwrap() / 2;
        let mut flipped = contents.clone();
        flipped[middle] ^= 1;
        for damaged in [None, Some(&flipped[..]), Some(&contents[..middle])] {
            let image = fixture.crash();
            let path = image.path().join(name);
            damaged.map_or_else(|| fs::remove_file(&path), |new| fs::write(&path, new)).unwrap();
            match open(image.path()) {
                Ok(engine) => assert_eq!(all_rows(&engine), all_rows(&fixture.expected)),
                Err(StoreError::Corrupt(text)) if text.contains("db-1/db`") => detected += 1,
                Err(error) => panic!("{name}: {error}"),
            }
        }
    }
    assert!(detected >= 3, "{detected}");
}
