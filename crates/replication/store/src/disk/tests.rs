//! Tests setting a store aside, and salvaging its rows, on real files.

use tempfile::TempDir;

use super::*;

const NAME: &str = "1-damaged";

fn lock(path: &Path) -> Arc<DataDirectory> {
    Arc::new(DataDirectory::lock(path, SledOptions::default()).unwrap())
}

fn commit(engine: &dyn Engine, batch: &Batch) {
    engine.apply(batch).unwrap();
    engine.sync().unwrap();
}

/// Returns an untrusted store with `a1`, `a2` and `b` in its database. Its journal writes `a3` and
/// then deletes `a2`.
fn old_store() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let engine = lock(dir.path()).open().unwrap();
    for key in ["a1", "a2", "b"] {
        commit(&*engine, &Batch::of(Tree::Local, key, "old"));
    }
    drop(engine);
    let engine = lock(dir.path()).open().unwrap();
    commit(&*engine, &Batch::of(Tree::Local, "a3", "old"));
    let mut batch = Batch::default();
    batch.delete(Tree::Local, "a2");
    commit(&*engine, &batch);
    fs::write(dir.path().join(UNTRUSTED_FILE), "reason").unwrap();
    fs::write(dir.path().join("trail.sqlite"), "audit log").unwrap();
    dir
}

fn first_rows() -> Batch {
    Batch::of(Tree::Local, "kept", "new")
}

fn keys(rows: Rows) -> Vec<Bytes> {
    rows.into_iter().map(|(key, _)| key).collect()
}

fn stored_keys(disk: Arc<DataDirectory>) -> Vec<Bytes> {
    let engine = disk.open().unwrap();
    keys(engine.scan(Tree::Local, Bound::Unbounded, Bound::Unbounded, usize::MAX).unwrap())
}

fn write_plan(path: &Path, is_moved: bool) {
    let mut body = Vec::new();
    journal::write_rows(&first_rows(), &mut body);
    let plan = Plan { name: NAME.to_owned(), first_rows: body.into(), is_moved };
    fs::write(path.join(PLAN_FILE), encode_row(&plan)).unwrap();
}

/// Checks that the old store is complete in its new place, and that a new store has replaced it.
#[track_caller]
fn assert_set_aside(path: &Path) {
    let disk = lock(path);
    assert_eq!(disk.set_aside_names().unwrap(), [NAME]);
    assert_eq!(stored_keys(disk), ["kept"]);
    assert!(!path.join(PLAN_FILE).exists());
    assert!(!path.join(UNTRUSTED_FILE).exists());
    assert!(path.join("trail.sqlite").exists());
    let old = path.join(SET_ASIDE_DIRECTORY).join(NAME);
    assert!(old.join(UNTRUSTED_FILE).exists());
    assert_eq!(stored_keys(lock(&old)), ["a1", "a3", "b"]);
}

#[test]
fn setting_aside_keeps_the_old_store_and_never_overwrites_one() {
    let dir = old_store();
    lock(dir.path()).set_aside(NAME, &first_rows()).unwrap();
    let again = lock(dir.path()).set_aside(NAME, &Batch::default());
    assert!(matches!(again, Err(StoreError::Unsafe(_))), "{again:?}");
    assert_set_aside(dir.path());
}

#[test]
fn a_start_resumes_after_each_moved_file() {
    for moved in 0.. {
        let dir = old_store();
        write_plan(dir.path(), false);
        let target = dir.path().join(SET_ASIDE_DIRECTORY).join(NAME);
        let mut names = files::list(dir.path()).unwrap();
        names.retain(|name| is_store_file(name));
        if moved > 0 {
            fs::create_dir_all(&target).unwrap();
            fs::copy(dir.path().join(format::FILE), target.join(format::FILE)).unwrap();
        }
        for name in names.iter().take(moved) {
            fs::rename(dir.path().join(name), target.join(name)).unwrap();
        }
        assert_set_aside(dir.path());
        if moved == names.len() {
            break;
        }
    }
}

#[test]
fn a_start_resumes_after_each_later_step() {
    for steps in 0..4 {
        let dir = old_store();
        let disk = lock(dir.path());
        disk.move_files(NAME).unwrap();
        write_plan(dir.path(), steps >= 1);
        if steps >= 2 {
            let engine = Arc::clone(&disk).open().unwrap();
            if steps >= 3 {
                commit(&*engine, &first_rows());
            }
        }
        drop(disk);
        assert_set_aside(dir.path());
    }
}

#[test]
fn a_second_attempt_keeps_the_files_that_the_first_has_moved() {
    let dir = old_store();
    let disk = lock(dir.path());
    write_plan(dir.path(), false);
    disk.move_files(NAME).unwrap();
    disk.salvage(&[(Tree::Local, Bytes::new())]).unwrap();
    disk.set_aside("2-damaged", &Batch::default()).unwrap();
    drop(disk);
    assert_set_aside(dir.path());
}

#[test]
fn an_unreadable_plan_moves_nothing() {
    let dir = old_store();
    fs::write(dir.path().join(PLAN_FILE), "garbage").unwrap();
    let result = DataDirectory::lock(dir.path(), SledOptions::default());
    assert!(matches!(result, Err(StoreError::Corrupt(_))), "{result:?}");
    assert!(!dir.path().join(SET_ASIDE_DIRECTORY).exists());
}

#[test]
fn a_directory_is_locked_until_its_engine_is_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let _engine = lock(dir.path()).open().unwrap();
    let second = DataDirectory::lock(dir.path(), SledOptions::default());
    assert!(matches!(second, Err(StoreError::InUse(_))), "{second:?}");
}

#[test]
fn salvage_returns_what_is_still_readable() {
    let cases: [(&str, &[&str]); 3] =
        [(MANIFEST_FILE, &["a1", "a3"]), ("journal-2", &["a1", "a2"]), ("db", &["a3"])];
    for (lost, expected) in cases {
        let dir = old_store();
        fs::remove_file(dir.path().join(lost)).unwrap();
        let disk = lock(dir.path());
        assert!(matches!(Arc::clone(&disk).open(), Err(StoreError::Corrupt(_))), "{lost}");
        let prefixes = [(Tree::Local, "a".into()), (Tree::Record, Bytes::new())];
        let found: Vec<_> = disk.salvage(&prefixes).unwrap().into_iter().map(keys).collect();
        assert_eq!(found, [expected, &[]], "{lost}");
    }
}

#[test]
fn salvage_fails_while_a_file_cannot_be_read() {
    for name in ["journal-2", "db"] {
        let dir = old_store();
        let disk = lock(dir.path());
        // Reading a directory fails even for root.
        fs::remove_file(dir.path().join(name)).unwrap();
        fs::create_dir(dir.path().join(name)).unwrap();
        let result = disk.salvage(&[(Tree::Local, "a".into())]);
        assert!(matches!(result, Err(StoreError::Io(_))), "{name}: {result:?}");
    }
}
