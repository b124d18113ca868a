//! Tests that recovery drops a torn write, and reports any other change as damage.

use std::fs;

use tempfile::TempDir;

use super::{recovery::Recovered, *};
use crate::{Tree, files::Directory, keys::full_key, manifest::Manifest};

/// Journals in a real directory. Frame `n` writes the row `n`.
struct Fixture {
    journal: Journal,
    files: Arc<Directory>,
    manifest: Manifest,
    _dir: TempDir,
}

impl Fixture {
    /// Creates the journal with this number.
    fn new(number: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let files = Arc::new(Directory::lock(dir.path()).unwrap());
        let previous = Position { journal: number - 1, ..Position::default() };
        let journal = Journal::create(files.clone(), previous).unwrap();
        let synced = journal.synced();
        let manifest = Manifest {
            first_journal: number,
            checksum_journal: number - 1,
            synced,
            ..Manifest::default()
        };
        Self { journal, files, manifest, _dir: dir }
    }

    fn append(&mut self, batch: &Batch, sync: bool) {
        let mut body = Vec::new();
        write_rows(batch, &mut body);
        self.journal.append(&body, sync).unwrap();
    }

    /// Appends frame `n`, and returns the offset of its end.
    fn write(&mut self, n: u8, sync: bool) -> usize {
        self.append(&Batch::of(Tree::Local, vec![n], vec![n; 5]), sync);
        usize::try_from(self.journal.end.offset).unwrap()
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.files.path(name)).unwrap()
    }

    fn overwrite(&self, name: &str, contents: &[u8]) {
        fs::write(self.files.path(name), contents).unwrap();
    }

    fn recover(&self) -> Result<Recovered, StoreError> {
        recover(&*self.files, &self.manifest)
    }

    fn recovered_frames(&self) -> Vec<u8> {
        self.recover().unwrap().later.keys().map(|key| key[1]).collect()
    }

    #[track_caller]
    fn assert_damaged(&self, name: &str) {
        let result = self.recover();
        let is_named = matches!(&result, Err(StoreError::Corrupt(text)) if text.contains(name));
        assert!(is_named, "{result:?}");
    }
}

/// Returns the contents with a flipped bit at `offset`, cut off there, and overwritten from there.
fn changes_at(contents: &[u8], offset: usize) -> [Vec<u8>; 3] {
    let mut flipped = contents.to_vec();
    flipped[offset] ^= 1 << (offset % 8);
    let mut zeroed = contents.to_vec();
    zeroed[offset..].fill(0);
    [flipped, contents[..offset].to_vec(), zeroed]
}

#[test]
fn replays_multiple_journals_in_order() {
    let mut fixture = Fixture::new(9);
    fixture.append(&Batch::of(Tree::Local, "k", "old"), true);
    // Journal 10 must sort after journal 9.
    fixture.journal.rotate(None).unwrap();
    fixture.append(&Batch::of(Tree::Local, "k", "new"), true);
    let key = full_key(Tree::Local, b"k");
    assert_eq!(fixture.recover().unwrap().later[&key], Some("new".into()));

    fixture.manifest.checksum_journal = 9;
    let recovered = fixture.recover().unwrap();
    assert_eq!(recovered.included[&key], Some("old".into()));
    assert_eq!(recovered.later[&key], Some("new".into()));
    assert_eq!(recovered.end, fixture.journal.synced());
}

#[test]
fn a_change_is_damage_up_to_the_last_sync_and_a_torn_write_beyond_it() {
    let mut fixture = Fixture::new(1);
    fixture.write(1, false);
    let synced = fixture.write(2, true);
    let third = fixture.write(3, false);
    let end = fixture.write(4, false);
    assert_eq!(fixture.recovered_frames(), [1, 2, 3, 4]);
    let contents = fixture.read("journal-1");
    for offset in 0..end {
        for changed in changes_at(&contents, offset) {
            fixture.overwrite("journal-1", &changed);
            if offset < synced {
                fixture.assert_damaged("journal-1");
            } else {
                let expected: &[u8] = if offset < third { &[1, 2] } else { &[1, 2, 3] };
                assert_eq!(fixture.recovered_frames(), expected, "byte {offset}");
            }
        }
    }
}

#[test]
fn any_change_to_a_closed_journal_is_damage() {
    let mut fixture = Fixture::new(1);
    fixture.write(1, true);
    fixture.write(2, true);
    fixture.journal.rotate(None).unwrap();
    let contents = fixture.read("journal-1");
    for changed in (0..contents.len()).flat_map(|offset| changes_at(&contents, offset)) {
        fixture.overwrite("journal-1", &changed);
        fixture.assert_damaged("journal-1");
    }
}

#[test]
fn most_syncs_do_not_change_the_length_of_the_file() {
    let mut fixture = Fixture::new(1);
    let mut lengths = std::collections::BTreeSet::new();
    for n in 0..200 {
        fixture.write(n, false);
        lengths.insert(fixture.read("journal-1").len());
    }
    assert!(lengths.len() < 10 && lengths.last() < Some(&10_000), "{lengths:?}");
}

#[test]
fn a_reused_journal_is_erased_and_old_frames_are_not_replayed() {
    let mut fixture = Fixture::new(1);
    for n in 1..=5 {
        fixture.write(n, true);
    }
    fixture.journal.rotate(None).unwrap();
    let old = fixture.read("journal-1");
    fixture.manifest.first_journal = 2;
    let spare = Spare::recycle(&*fixture.files, 1, old.len() as u64).unwrap();
    assert_eq!(fixture.read(SPARE_FILE), vec![0; old.len()]);

    // A device that loses the zeros leaves old frames exactly where the next ones would be.
    fixture.overwrite(SPARE_FILE, &old);
    fixture.journal.rotate(spare).unwrap();
    let end = fixture.write(6, true);
    assert_eq!(fixture.read("journal-3")[end..], old[end..]);
    assert_eq!(fixture.recovered_frames(), [6]);
    assert_eq!(salvage(&*fixture.files).unwrap().len(), 1);
    fixture.journal.rotate(None).unwrap();
    assert_eq!(fixture.recovered_frames(), [6]);

    // An old frame in the place of a synced one is damage.
    let mut contents = fixture.read("journal-3");
    contents[24..end].copy_from_slice(&old[24..end]);
    fixture.overwrite("journal-3", &contents);
    fixture.assert_damaged("journal-3");
}

#[test]
fn a_missing_journal_is_damage() {
    for name in ["journal-1", "journal-2"] {
        let mut fixture = Fixture::new(1);
        fixture.journal.rotate(None).unwrap();
        fixture.files.remove(name).unwrap();
        fixture.assert_damaged(name);
    }
}

#[test]
fn another_stores_journal_is_damage() {
    let mut fixture = Fixture::new(1);
    fixture.write(1, true);
    let mut other = Fixture::new(1);
    other.write(2, true);
    fixture.overwrite("journal-1", &other.read("journal-1"));
    fixture.assert_damaged("journal-1");
}

#[test]
fn a_power_loss_can_interrupt_a_rotation() {
    let mut fixture = Fixture::new(1);
    fixture.write(1, true);
    let record = fixture.read(SYNCED_FILE);
    fixture.journal.rotate(None).unwrap();
    fixture.overwrite(SYNCED_FILE, &record);
    // A spare has its full length before it has a header.
    fixture.overwrite("journal-2", &[fixture.read("journal-2"), vec![0; 20]].concat());
    let header = fixture.read("journal-2");
    fixture.overwrite("journal-2", &[0; 100]);
    assert_eq!(fixture.recovered_frames(), [1]);
    for length in 0..=header.len() {
        fixture.overwrite("journal-2", &header[..length]);
        assert_eq!(fixture.recovered_frames(), [1], "{length} bytes");
    }
}

#[test]
fn a_missing_sync_record_does_not_hide_the_loss_of_whole_frames() {
    let mut fixture = Fixture::new(1);
    let end = fixture.write(1, true);
    fixture.write(2, true);
    fixture.files.remove(SYNCED_FILE).unwrap();
    fixture.overwrite("journal-1", &fixture.read("journal-1")[..end]);
    fixture.assert_damaged(SYNCED_FILE);
}

#[test]
fn salvage_reads_the_frames_after_a_damaged_one() {
    let mut fixture = Fixture::new(1);
    let first = fixture.write(1, true);
    let second = fixture.write(2, true);
    fixture.write(3, true);
    let contents = fixture.read("journal-1");
    for offset in first..second {
        let [flipped, ..] = changes_at(&contents, offset);
        fixture.overwrite("journal-1", &flipped);
        let frames: Vec<u8> = salvage(&*fixture.files).unwrap().keys().map(|key| key[1]).collect();
        assert_eq!(frames, [1, 3], "byte {offset}");
    }
}
