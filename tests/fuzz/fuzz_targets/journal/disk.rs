//! A store's files and database in memory.

use std::{
    collections::BTreeMap,
    ops::Bound,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use tidegate_store::{DataFile, Database, Files, RowIterator, SledEngine, StoreError};

/// Rows by their tree and key.
pub type Rows = BTreeMap<Bytes, Bytes>;

#[derive(Clone, Debug, Default)]
pub struct File {
    pub contents: Vec<u8>,
    /// The end of a journal's frames at the last sync.
    pub synced_length: usize,
}

impl File {
    /// Returns the end of an intact journal's frames, which only zeros follow.
    pub fn end_of_frames(&self) -> usize {
        let mut end = 8;
        while let Some(length) = self.contents.get(end..).and_then(<[u8]>::first_chunk)
            && *length != [0; 4]
        {
            end += 8 + u32::from_le_bytes(*length) as usize;
        }
        end
    }
}

/// A handle to a disk. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    files: Arc<Mutex<BTreeMap<String, File>>>,
    rows: Arc<Mutex<Rows>>,
}

impl Disk {
    pub fn files(&self) -> MutexGuard<'_, BTreeMap<String, File>> {
        self.files.lock().expect("a panic ends the process")
    }

    fn rows(&self) -> MutexGuard<'_, Rows> {
        self.rows.lock().expect("a panic ends the process")
    }

    /// Returns a separate disk with the same contents.
    pub fn copy(&self) -> Self {
        let copy = Self::default();
        copy.files().clone_from(&self.files());
        copy.rows().clone_from(&self.rows());
        copy
    }

    /// Returns the number of the newest journal, or 0 if there is none.
    pub fn newest_journal(&self) -> u64 {
        let number = |name: &String| name.strip_prefix("journal-")?.parse().ok();
        self.files().keys().filter_map(number).max().unwrap_or(0)
    }

    pub fn open(&self, buffered_max: usize) -> Result<SledEngine, StoreError> {
        SledEngine::open_simulated(Arc::new(self.clone()), self, buffered_max)
    }

    /// Starts the store twice and returns its rows, all of which a start moves to the database.
    pub fn recover(&self) -> Result<Rows, StoreError> {
        drop(self.open(1 << 20)?);
        let rows = self.rows().clone();
        drop(self.open(1 << 20).expect("a recovered store opens again"));
        assert_eq!(*self.rows(), rows, "the second start changed the rows");
        Ok(rows)
    }
}

impl Files for Disk {
    fn path(&self, name: &str) -> PathBuf {
        name.into()
    }

    fn list(&self) -> Result<Vec<String>, StoreError> {
        Ok(self.files().keys().cloned().collect())
    }

    fn read(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        Ok(self.files().get(name).map(|file| file.contents.clone().into()))
    }

    fn open(&self, name: &str) -> Result<Box<dyn DataFile>, StoreError> {
        self.files().entry(name.to_owned()).or_default();
        Ok(Box::new(OpenFile { disk: self.clone(), name: name.to_owned() }))
    }

    fn replace(&self, name: &str, contents: &[u8]) -> Result<(), StoreError> {
        let file = File { contents: contents.to_vec(), synced_length: contents.len() };
        self.files().insert(name.to_owned(), file);
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), StoreError> {
        let file = self.files().remove(from).expect("the store renames only files that exist");
        self.files().insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        self.files().remove(name);
        Ok(())
    }
}

#[derive(Debug)]
struct OpenFile {
    disk: Disk,
    name: String,
}

impl OpenFile {
    fn update(&self, change: impl FnOnce(&mut File)) -> Result<(), StoreError> {
        change(self.disk.files().get_mut(&self.name).expect("an open file is not removed"));
        Ok(())
    }
}

impl DataFile for OpenFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), StoreError> {
        self.update(|file| crate::overwrite(&mut file.contents, offset as usize, bytes))
    }

    fn set_len(&self, length: u64) -> Result<(), StoreError> {
        self.update(|file| file.contents.resize(length as usize, 0))
    }

    fn sync(&self) -> Result<(), StoreError> {
        self.update(|file| file.synced_length = file.end_of_frames())
    }

    fn sync_later(&self) {}
}

impl Database for Disk {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.rows().get(key).cloned())
    }

    fn range(&self, range: (Bound<Bytes>, Bound<Bytes>)) -> RowIterator<'_> {
        let copy = |(key, value): (&Bytes, &Bytes)| Ok((key.clone(), value.clone()));
        let rows: Vec<_> = self.rows().range(range).map(copy).collect();
        Box::new(rows.into_iter())
    }

    fn write(&self, key: &Bytes, value: Option<&Bytes>) -> Result<Option<usize>, StoreError> {
        let previous = match value {
            Some(value) => self.rows().insert(key.clone(), value.clone()),
            None => self.rows().remove(key),
        };
        Ok(previous.map(|value| value.len()))
    }

    fn sync(&self) -> Result<(), StoreError> {
        Ok(())
    }
}
