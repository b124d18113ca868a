//! Tests on real files: a store opens with exactly the rows that were synced, or reports damage.

use std::{collections::BTreeMap, fs};

use tempfile::TempDir;

use super::*;
use crate::{journal::SYNCED_FILE, manifest::MANIFEST_FILE};

/// The contents of a directory's files, by name.
type Image = BTreeMap<String, Vec<u8>>;

fn open(path: &Path) -> Result<SledEngine, StoreError> {
    SledEngine::open(path, SledOptions::default())
}

fn all_rows(engine: &SledEngine) -> Result<Rows, StoreError> {
    let scan = |tree| engine.scan(tree, Bound::Unbounded, Bound::Unbounded, usize::MAX);
    Ok([scan(Tree::Record)?, scan(Tree::Log)?].concat())
}

/// Writes and deletes rows, in enough batches to fill several journals.
fn write_round(engine: &SledEngine, round: u8) {
    for n in 0..60u8 {
        let mut batch = Batch::of(Tree::Record, vec![n, round % 2], vec![round + 1; 100]);
        batch.put(Tree::Log, vec![round, n], vec![n + 1; 50]);
        batch.delete(Tree::Record, vec![n.wrapping_mul(7), 0]);
        engine.apply(&batch).unwrap();
        if n % 4 == 3 {
            engine.sync().unwrap();
        }
    }
}

fn read_image(path: &Path) -> Image {
    let names = crate::files::list(path).unwrap().into_iter();
    let files = names.filter(|name| path.join(name).is_file());
    files.map(|name| (name.clone(), fs::read(path.join(name)).unwrap())).collect()
}

fn write_image(image: &Image) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, contents) in image {
        fs::write(dir.path().join(name), contents).unwrap();
    }
    dir
}

/// A closed store that has been restarted, and has rows in both sled and several journals.
struct Store {
    image: Image,
    /// Its files at earlier times.
    older: Vec<Image>,
    rows: Rows,
}

impl Store {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut older = Vec::new();
        let mut rows = Rows::new();
        for round in 0..2 {
            let mut engine = open(dir.path()).unwrap();
            engine.buffered_max = 5_000;
            write_round(&engine, round);
            // This waits for the flush.
            engine.flushed_rows(Tree::Record);
            older.push(read_image(dir.path()));
            engine.apply(&Batch::of(Tree::Record, "last", vec![round + 1])).unwrap();
            engine.sync().unwrap();
            rows = all_rows(&engine).unwrap();
        }
        Self { image: read_image(dir.path()), older, rows }
    }

    /// Returns damaged versions of a file, each with a description. `None` deletes the file.
    fn damage(&self, name: &str) -> Vec<(String, Option<Vec<u8>>)> {
        let contents = &self.image[name];
        // Zeros fill the rest of a journal, and of sled's segment.
        let used = contents.iter().rposition(|byte| *byte != 0).unwrap();
        let mut versions = vec![("deleted".to_owned(), None)];
        let steps = if name == "db" { 8 } else { 2 };
        for offset in (0..=steps).map(|step| used * step / steps) {
            let mut flipped = contents.clone();
            flipped[offset] ^= 1 << (offset % 8);
            versions.push((format!("flipped at {offset}"), Some(flipped)));
            let mut zeroed = contents.clone();
            zeroed[offset..contents.len().min(offset + 512)].fill(0);
            versions.push((format!("zeroed at {offset}"), Some(zeroed)));
            versions.push((format!("cut at {offset}"), Some(contents[..offset].to_vec())));
        }
        let older = self.older.iter().filter_map(|image| image.get(name));
        for (index, old) in older.filter(|old| *old != contents).enumerate() {
            versions.push((format!("older copy {index}"), Some(old.clone())));
        }
        versions
    }
}

/// Damages each file with this prefix in many ways. Returns the cases in which the store opened.
fn sweep(prefix: &str) -> Vec<String> {
    let store = Store::new();
    let is_swept = |name: &&String| name.starts_with(prefix) && *name != journal::SPARE_FILE;
    let names: Vec<_> = store.image.keys().filter(is_swept).collect();
    assert!(!names.is_empty());
    let mut harmless = Vec::new();
    for name in names {
        for (damage, contents) in store.damage(name) {
            let case = format!("{name} {damage}");
            let dir = write_image(&store.image);
            let path = dir.path().join(name);
            contents.map_or_else(|| fs::remove_file(&path), |new| fs::write(&path, new)).unwrap();
            let journals = || {
                let mut image = read_image(dir.path());
                image.retain(|name, _| name.starts_with("journal-"));
                image
            };
            let before = journals();
            match open(dir.path()) {
                Ok(engine) => {
                    assert!(all_rows(&engine).as_ref() == Ok(&store.rows), "{case}");
                    harmless.push(case);
                }
                Err(StoreError::Corrupt(_)) => assert!(journals() == before, "{case}"),
                Err(error) => panic!("{case}: {error}"),
            }
        }
    }
    harmless
}

#[test]
fn damage_to_a_journal_is_detected() {
    assert_eq!(sweep("journal-"), [""; 0]);
}

#[test]
fn damage_to_the_manifest_or_the_sync_record_is_detected_or_harmless() {
    for name in [MANIFEST_FILE, SYNCED_FILE] {
        let harmless = sweep(name);
        assert!(harmless.iter().all(|case| case.contains("older copy")), "{harmless:?}");
    }
}

#[test]
fn damage_to_sleds_files_is_detected_or_harmless() {
    for prefix in ["db", "conf", "snap."] {
        sweep(prefix);
    }
}

#[test]
fn a_torn_write_and_unfinished_files_are_not_damage() {
    let mut store = Store::new();
    let number = |name: &String| name.strip_prefix("journal-")?.parse().ok();
    let newest = journal::file_name(store.image.keys().filter_map(number).max().unwrap());
    store.image.get_mut(&newest).unwrap().extend([7; 100]);
    store.image.insert(journal::SPARE_FILE.to_owned(), vec![7; 100]);
    store.image.insert("snap.7FFFFFFFFFFFFFFF.generating".to_owned(), Vec::new());
    let dir = write_image(&store.image);
    for _ in 0..2 {
        assert_eq!(all_rows(&open(dir.path()).unwrap()).unwrap(), store.rows);
    }
}

#[test]
fn the_verification_visits_the_records_as_they_are_after_all_journals() {
    let visit = |path: &Path| {
        let directory = Arc::new(format::open_directory(path).unwrap());
        let mut visited = Rows::new();
        let mut push = |key, row: &Bytes| {
            visited.push((key, row.clone()));
            Ok(())
        };
        let engine =
            SledEngine::open_directory(&directory, SledOptions::default(), &mut push).unwrap();
        assert!(!visited.is_empty());
        let stored = engine.scan(Tree::Record, Bound::Unbounded, Bound::Unbounded, usize::MAX);
        assert_eq!(visited, stored.unwrap());
    };
    visit(write_image(&Store::new().image).path());
    visit(legacy_store().path());
}

/// Returns a journal of version 0.1 that writes one record.
fn legacy_journal(key: &'static str) -> Vec<u8> {
    let mut body = Vec::new();
    journal::write_rows(&Batch::of(Tree::Record, key, "row"), &mut body);
    let length = u32::try_from(body.len()).unwrap().to_le_bytes();
    [&b"TGJRNL01"[..], &length, &crc32fast::hash(&body).to_le_bytes(), &body].concat()
}

/// Returns a store of version 0.1 that has `a` in sled, and `b` and `c` in two journals.
fn legacy_store() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let directory = format::open_directory(dir.path()).unwrap();
    let database = Sled::open(&directory, 0, 1 << 20, true).unwrap();
    database.write(&full_key(Tree::Record, b"a"), Some(&"row".into())).unwrap();
    database.sync().unwrap();
    directory.replace("journal-1", &legacy_journal("b")).unwrap();
    directory.replace("journal-2", &legacy_journal("c")).unwrap();
    dir
}

fn stored_keys(path: &Path) -> Vec<Bytes> {
    all_rows(&open(path).unwrap()).unwrap().into_iter().map(|(key, _)| key).collect()
}

fn stored_format(path: &Path) -> String {
    fs::read_to_string(path.join(format::FILE)).unwrap()
}

#[test]
fn a_store_of_version_0_1_is_migrated() {
    let dir = legacy_store();
    assert_eq!(stored_format(dir.path()), "3\n");
    for _ in 0..2 {
        assert_eq!(stored_keys(dir.path()), ["a", "b", "c"]);
        assert_eq!(stored_format(dir.path()), "4\n");
    }
}

#[test]
fn only_the_newest_journal_of_version_0_1_may_be_torn() {
    let torn = &legacy_journal("c")[..20];
    let dir = legacy_store();
    fs::write(dir.path().join("journal-2"), torn).unwrap();
    assert_eq!(stored_keys(dir.path()), ["a", "b"]);
    assert_eq!(fs::read(dir.path().join("journal-2.torn")).unwrap(), torn);

    let dir = legacy_store();
    fs::write(dir.path().join("journal-1"), torn).unwrap();
    assert!(matches!(open(dir.path()), Err(StoreError::Corrupt(_))));
    assert_eq!(stored_format(dir.path()), "3\n");
}

#[test]
fn no_new_journal_is_written_until_the_format_is_raised() {
    let dir = legacy_store();
    // The format file cannot be replaced while a directory has the name of its temporary file.
    let obstacle = dir.path().join("FORMAT.part");
    fs::create_dir(&obstacle).unwrap();
    assert!(matches!(open(dir.path()), Err(StoreError::Io(_))));
    assert!(!read_image(dir.path()).values().any(|contents| contents.starts_with(b"TGJRNL02")));
    fs::remove_dir(obstacle).unwrap();
    assert_eq!(stored_keys(dir.path()), ["a", "b", "c"]);
}

#[test]
fn an_old_format_file_does_not_discard_new_journals() {
    let mut store = Store::new();
    store.image.insert(format::FILE.to_owned(), b"3\n".into());
    let dir = write_image(&store.image);
    assert_eq!(all_rows(&open(dir.path()).unwrap()).unwrap(), store.rows);
}

#[test]
fn an_old_format_file_without_a_sync_record_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    write_round(&open(dir.path()).unwrap(), 0);
    fs::write(dir.path().join(format::FILE), "3\n").unwrap();
    fs::remove_file(dir.path().join(SYNCED_FILE)).unwrap();
    assert!(matches!(open(dir.path()), Err(StoreError::Corrupt(_))));
}
