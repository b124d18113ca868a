//! The simulated device under a node's real journal: files and a database in memory.
//!
//! A power loss keeps everything that was synced, and tears the rest at random.

use std::{collections::BTreeMap, ops::Bound, path::PathBuf, sync::Arc};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use rand::{Rng, RngExt, seq::IteratorRandom};
use rand_chacha::ChaCha8Rng;
use tidegate_store::{DataFile, Database, Files, RowIterator, StoreError};

/// A delayed sync happens once a file has this many unsynced changes.
const DELAYED_CHANGES_MAX: usize = 8;

/// A change to a file.
#[derive(Clone, Debug)]
enum Change {
    Write { offset: usize, bytes: Vec<u8> },
    SetLength(usize),
}

impl Change {
    fn apply(&self, contents: &mut Vec<u8>) {
        match self {
            Self::Write { offset, bytes } => {
                let end = offset + bytes.len();
                contents.resize(end.max(contents.len()), 0);
                if let Some(target) = contents.get_mut(*offset..end) {
                    target.copy_from_slice(bytes);
                }
            }
            Self::SetLength(length) => contents.resize(*length, 0),
        }
    }

    /// Applies the start of a write, followed by nothing, zeros or garbage.
    fn apply_torn(&self, contents: &mut Vec<u8>, random: &mut ChaCha8Rng) {
        let Self::Write { offset, bytes } = self else { return };
        if bytes.is_empty() {
            return;
        }
        let mut torn = bytes.clone();
        let mut rest = torn.split_off(random.random_range(0..bytes.len()));
        match random.random_range(0..3) {
            0 => rest.clear(),
            1 => rest.fill(0),
            _ => random.fill_bytes(&mut rest),
        }
        torn.append(&mut rest);
        Self::Write { offset: *offset, bytes: torn }.apply(contents);
    }
}

/// The durable contents of a disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskImage {
    pub(super) files: BTreeMap<String, Vec<u8>>,
    /// The database's rows, by full key.
    pub(super) rows: BTreeMap<Bytes, Bytes>,
}

/// Returns true for a file that the engine verifies.
pub(super) fn is_engine_file(name: &str) -> bool {
    name.starts_with("journal-") || matches!(name, "MANIFEST" | "SYNCED")
}

/// Flips a bit, truncates the contents, or zeroes their end.
fn damage_contents(contents: &mut Vec<u8>, random: &mut ChaCha8Rng) {
    let length = contents.len();
    // A journal ends with zeros, in which damage has no effect.
    let last_used = contents.iter().rposition(|byte| *byte != 0).unwrap_or_default();
    let offset = random.random_range(0..=last_used);
    match (random.random_range(0..3), contents.get_mut(offset)) {
        (0, Some(byte)) => *byte ^= 1 << random.random_range(0..8),
        (1, _) => contents.truncate(offset),
        _ => {
            contents.truncate(offset);
            contents.resize(length, 0);
        }
    }
}

impl DiskImage {
    /// Damages or deletes one of the engine's files, or one row of the database.
    pub(super) fn damage(&mut self, random: &mut ChaCha8Rng) {
        let is_deleted = random.random_ratio(1, 4);
        if random.random_ratio(1, 3) {
            let Some(key) = self.rows.keys().choose(random).cloned() else { return };
            let mut row = self.rows.remove(&key).unwrap_or_default().to_vec();
            if !is_deleted {
                damage_contents(&mut row, random);
                self.rows.insert(key, row.into());
            }
        } else {
            let names = self.files.keys().filter(|name| is_engine_file(name));
            let Some(name) = names.choose(random).cloned() else { return };
            let mut contents = self.files.remove(&name).unwrap_or_default();
            if !is_deleted {
                damage_contents(&mut contents, random);
                self.files.insert(name, contents);
            }
        }
    }
}

/// The state of the power supply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Power {
    #[default]
    On,
    /// Power fails after this many more operations, not counting writes to files.
    FailsAfter(u32),
    Off,
}

/// A device's contents and active faults.
#[derive(Debug, Default)]
pub(super) struct State {
    /// The synced files, and the current rows.
    stored: DiskImage,
    /// The unsynced changes to each file, oldest first.
    file_changes: BTreeMap<String, Vec<Change>>,
    /// The synced value of each row that has changed since.
    synced_rows: BTreeMap<Bytes, Option<Bytes>>,
    pub(super) power: Power,
    /// No space is free. Open files can still be written, as they can in the store's reserve.
    pub(super) is_full: bool,
    pub(super) is_read_only: bool,
    /// The next sync of a file fails and loses its data.
    pub(super) sync_fails: bool,
}

fn write_row(rows: &mut BTreeMap<Bytes, Bytes>, key: &Bytes, row: Option<&Bytes>) -> Option<Bytes> {
    match row {
        Some(row) => rows.insert(key.clone(), row.clone()),
        None => rows.remove(key),
    }
}

impl State {
    pub(super) fn check_power(&self) -> Result<(), StoreError> {
        if self.power == Power::Off {
            return Err(StoreError::Io("the disk is powered off".to_owned()));
        }
        Ok(())
    }

    fn check_writable(&self) -> Result<(), StoreError> {
        if self.is_read_only {
            return Err(StoreError::Io("read-only file system".to_owned()));
        }
        self.check_power()
    }

    /// Starts an operation that a power failure can interrupt.
    fn start_operation(&mut self) -> Result<(), StoreError> {
        if let Power::FailsAfter(count) = self.power {
            self.power = count.checked_sub(1).map_or(Power::Off, Power::FailsAfter);
        }
        self.check_writable()
    }

    /// Starts an operation that needs free space.
    pub(super) fn start_allocation(&mut self) -> Result<(), StoreError> {
        self.start_operation()?;
        if self.is_full {
            return Err(StoreError::Full { available: 0, reserve: 0 });
        }
        Ok(())
    }

    pub(super) fn sync_file(&mut self, name: &str) {
        if let Some(changes) = self.file_changes.get_mut(name)
            && let Some(contents) = self.stored.files.get_mut(name)
        {
            changes.drain(..).for_each(|change| change.apply(contents));
        }
    }

    pub(super) fn has_file(&self, name: &str) -> bool {
        self.stored.files.contains_key(name)
    }

    /// Returns everything that was synced.
    pub(super) fn image(&self) -> DiskImage {
        let mut image = self.stored.clone();
        for (key, row) in &self.synced_rows {
            write_row(&mut image.rows, key, row.as_ref());
        }
        image
    }

    /// Replaces the contents.
    pub(super) fn restore(&mut self, image: DiskImage) {
        self.stored = image;
        self.file_changes.clear();
        self.synced_rows.clear();
    }

    /// Returns the contents after a power loss. The first `kept` unsynced changes to each file
    /// survive, and the next one is torn. Every other unsynced change survives at random.
    pub(super) fn torn_image(&self, kept: usize, random: &mut ChaCha8Rng) -> DiskImage {
        let mut image = self.stored.clone();
        for (name, changes) in &self.file_changes {
            let Some(contents) = image.files.get_mut(name) else { continue };
            for (index, change) in changes.iter().enumerate() {
                if index == kept {
                    // The sync record fits in a sector, and a device does not tear those.
                    if name != "SYNCED" {
                        change.apply_torn(contents, random);
                    }
                } else if index < kept || random.random() {
                    change.apply(contents);
                }
            }
        }
        for (key, row) in &self.synced_rows {
            if random.random() {
                write_row(&mut image.rows, key, row.as_ref());
            }
        }
        image
    }
}

/// A shared handle to a device.
#[derive(Clone, Debug, Default)]
pub(super) struct Device(Arc<Mutex<State>>);

impl Device {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl Files for Device {
    fn path(&self, name: &str) -> PathBuf {
        name.into()
    }

    fn list(&self) -> Result<Vec<String>, StoreError> {
        Ok(self.lock().stored.files.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        let state = self.lock();
        let Some(mut contents) = state.stored.files.get(name).cloned() else { return Ok(None) };
        for change in state.file_changes.get(name).into_iter().flatten() {
            change.apply(&mut contents);
        }
        Ok(Some(contents.into()))
    }

    fn open(&self, name: &str) -> Result<Box<dyn DataFile>, StoreError> {
        let mut state = self.lock();
        state.start_allocation()?;
        state.stored.files.entry(name.to_owned()).or_default();
        state.file_changes.entry(name.to_owned()).or_default();
        Ok(Box::new(OpenFile { device: self.clone(), name: name.to_owned() }))
    }

    fn replace(&self, name: &str, contents: &[u8]) -> Result<(), StoreError> {
        let mut state = self.lock();
        state.start_allocation()?;
        state.stored.files.insert(name.to_owned(), contents.to_vec());
        state.file_changes.remove(name);
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), StoreError> {
        let mut state = self.lock();
        state.start_operation()?;
        let contents = state.stored.files.remove(from);
        let contents = contents.ok_or_else(|| StoreError::Io(format!("`{from}` is missing")))?;
        state.stored.files.insert(to.to_owned(), contents);
        let changes = state.file_changes.remove(from).unwrap_or_default();
        state.file_changes.insert(to.to_owned(), changes);
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        let mut state = self.lock();
        state.start_operation()?;
        state.stored.files.remove(name);
        state.file_changes.remove(name);
        Ok(())
    }

    fn available_bytes(&self) -> Option<u64> {
        self.lock().is_full.then_some(0)
    }
}

#[derive(Debug)]
struct OpenFile {
    device: Device,
    name: String,
}

impl OpenFile {
    fn change(&self, change: Change) -> Result<(), StoreError> {
        let mut state = self.device.lock();
        state.check_writable()?;
        if let Some(changes) = state.file_changes.get_mut(&self.name) {
            changes.push(change);
        }
        Ok(())
    }
}

fn to_usize(offset: u64) -> Result<usize, StoreError> {
    usize::try_from(offset).map_err(|error| StoreError::Io(error.to_string()))
}

impl DataFile for OpenFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), StoreError> {
        self.change(Change::Write { offset: to_usize(offset)?, bytes: bytes.to_vec() })
    }

    fn set_len(&self, length: u64) -> Result<(), StoreError> {
        self.change(Change::SetLength(to_usize(length)?))
    }

    fn sync(&self) -> Result<(), StoreError> {
        let mut state = self.device.lock();
        state.start_operation()?;
        if core::mem::take(&mut state.sync_fails) {
            // Like the kernel, drop the data, so that the next sync would succeed.
            state.file_changes.insert(self.name.clone(), Vec::new());
            return Err(StoreError::Io("sync failed".to_owned()));
        }
        state.sync_file(&self.name);
        Ok(())
    }

    fn sync_later(&self) {
        let mut state = self.device.lock();
        if state.file_changes.get(&self.name).map_or(0, Vec::len) >= DELAYED_CHANGES_MAX {
            state.sync_file(&self.name);
        }
    }
}

/// The rows of a range that have not been returned yet.
struct Cursor<'a> {
    device: &'a Device,
    start: Bound<Bytes>,
    end: Bound<Bytes>,
}

impl Iterator for Cursor<'_> {
    type Item = Result<(Bytes, Bytes), StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        let state = self.device.lock();
        let range = (self.start.as_ref(), self.end.as_ref());
        let (key, row) = state.stored.rows.range::<Bytes, _>(range).next()?;
        self.start = Bound::Excluded(key.clone());
        Some(Ok((key.clone(), row.clone())))
    }
}

impl DoubleEndedIterator for Cursor<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let state = self.device.lock();
        let range = (self.start.as_ref(), self.end.as_ref());
        let (key, row) = state.stored.rows.range::<Bytes, _>(range).next_back()?;
        self.end = Bound::Excluded(key.clone());
        Some(Ok((key.clone(), row.clone())))
    }
}

impl Database for Device {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.lock().stored.rows.get(key).cloned())
    }

    fn range(&self, (start, end): (Bound<Bytes>, Bound<Bytes>)) -> RowIterator<'_> {
        Box::new(Cursor { device: self, start, end })
    }

    fn write(&self, key: &Bytes, value: Option<&Bytes>) -> Result<Option<usize>, StoreError> {
        let mut state = self.lock();
        state.start_operation()?;
        let previous = write_row(&mut state.stored.rows, key, value);
        let length = previous.as_ref().map(Bytes::len);
        state.synced_rows.entry(key.clone()).or_insert(previous);
        Ok(length)
    }

    fn sync(&self) -> Result<(), StoreError> {
        let mut state = self.lock();
        state.start_operation()?;
        state.synced_rows.clear();
        Ok(())
    }
}
