//! The database behind the journal: sled, or the simulator's replacement for it.
//!
//! On Linux, sled's `flush` starts write-back but does not wait for the device. A sync therefore
//! also calls `sync_data` on a second descriptor of the database file. `flush_async` is never used
//! because it hangs under load.
//!
//! The database is rewritten from time to time, and each copy has a number. Copy 0 is in the data
//! directory itself, and copy N in `db-N`.

use core::{fmt::Debug, ops::Bound, panic::AssertUnwindSafe};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    path::Path,
};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    StoreError,
    files::{self, Directory, Files, LOCK_ATTEMPTS, LOCK_PAUSE, damaged, io_error, sync_directory},
};

/// The name of sled's main file.
const DATABASE_FILE: &str = "db";
/// Segment size of the database file. This is part of the format and cannot change for an existing
/// store.
///
/// sled writes anything larger than a quarter segment to a separate file without an fsync. A leaf
/// has up to 17 rows before it splits, so a quarter must comfortably exceed 17 times
/// [`ROW_MAX`](crate::ROW_MAX).
pub(crate) const SEGMENT_BYTES: usize = 8 << 20;
/// sled's file is synced whenever this many bytes of rows have been written.
///
/// sled frees a segment once it has written the pages that replace it, without an fsync, and can
/// overwrite it one segment later. Without a sync in between, a power loss could lose both copies.
const SYNC_INTERVAL_BYTES: usize = SEGMENT_BYTES / 8;
/// An estimate of what sled writes for a row beyond its key and value.
const ROW_OVERHEAD: usize = 64;

/// The rows between two keys, in ascending order.
pub type RowIterator<'a> =
    Box<dyn DoubleEndedIterator<Item = Result<(Bytes, Bytes), StoreError>> + 'a>;

/// An ordered map of rows. A crash keeps all synced writes, and any of the later ones.
pub trait Database: Send + Sync + Debug + 'static {
    /// Returns the value of a row.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError>;
    /// Returns the rows in a range, which must not end before it starts.
    fn range(&self, range: (Bound<Bytes>, Bound<Bytes>)) -> RowIterator<'_>;
    /// Writes a row, or deletes it if `value` is `None`. Returns the previous value's length.
    fn write(&self, key: &Bytes, value: Option<&Bytes>) -> Result<Option<usize>, StoreError>;
    /// Makes all earlier writes durable.
    fn sync(&self) -> Result<(), StoreError>;
}

/// Returns the size that a row counts for, given the length of its value. A missing row has none.
pub(crate) fn row_bytes(key: &[u8], value_length: Option<usize>) -> u64 {
    value_length.map_or(0, |length| (key.len() + length + ROW_OVERHEAD) as u64)
}

/// Returns the number of the copy to which an entry of the data directory belongs.
pub(crate) fn copy_of(name: &str) -> Option<u64> {
    if matches!(name, DATABASE_FILE | "conf" | "blobs") || name.starts_with("snap.") {
        return Some(0);
    }
    name.strip_prefix("db-")?.parse().ok()
}

/// Returns the numbers of the copies that have any file.
pub(crate) fn copies(files: &dyn Files) -> Result<BTreeSet<u64>, StoreError> {
    Ok(files.list()?.iter().filter_map(|name| copy_of(name)).collect())
}

/// Returns the path of a copy's main file, relative to the data directory.
pub(crate) fn file_name(copy: u64) -> String {
    if copy == 0 { DATABASE_FILE.to_owned() } else { format!("db-{copy}/{DATABASE_FILE}") }
}

/// Removes the files of all copies except `kept`.
pub(crate) fn remove_other_copies(directory: &Directory, kept: u64) -> Result<(), StoreError> {
    for name in directory.list()? {
        if copy_of(&name).is_none_or(|copy| copy == kept) {
            continue;
        }
        let path = directory.path(&name);
        if path.is_dir() {
            fs::remove_dir_all(&path).map_err(|e| io_error(&path, &e))?;
            sync_directory(&directory.path)?;
        } else {
            directory.remove(&name)?;
        }
    }
    Ok(())
}

/// Returns the error for a copy whose pages contradict each other.
pub(crate) fn inconsistent(files: &dyn Files, copy: u64) -> StoreError {
    damaged(files, &file_name(copy), "has inconsistent pages")
}

/// Runs `read`, and reports a panic as damage. sled panics on some inconsistent pages.
pub(crate) fn catch_panic<T>(
    files: &dyn Files,
    copy: u64,
    read: impl FnOnce() -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    std::panic::catch_unwind(AssertUnwindSafe(read))
        .unwrap_or_else(|_| Err(inconsistent(files, copy)))
}

/// A sled database.
#[derive(Debug)]
pub(crate) struct Sled {
    db: sled::Db,
    file: File,
    path: Box<Path>,
    has_fsync: bool,
    /// The size of the rows that were written since the file was synced.
    unsynced_bytes: Mutex<usize>,
}

/// Returns true for an error of the operating system, which says nothing about the stored data.
/// When sled clones one, it keeps only the kind and the debug representation.
fn is_from_system(error: &io::Error) -> bool {
    error.raw_os_error().is_some()
        || error.kind() == io::ErrorKind::StorageFull
        || error.to_string().contains("Os { code")
}

/// Reads a whole file, and discards its contents.
fn check_readable(path: &Path) -> Result<(), StoreError> {
    let read = File::open(path).and_then(|mut file| io::copy(&mut file, &mut io::sink()));
    read.map(drop).map_err(|error| io_error(path, &error))
}

fn from_sled_error(directory: &Path, error: &sled::Error) -> StoreError {
    let path = directory.join(DATABASE_FILE);
    match error {
        sled::Error::Io(error) if is_from_system(error) => io_error(&path, error),
        // sled does not say which of its files it could not read.
        other => StoreError::Corrupt(format!(
            "`{}`, or `conf` or `snap.*` beside it, is unreadable ({other})",
            path.display()
        )),
    }
}

impl Sled {
    /// Opens or creates a copy of the database. This writes to its files.
    pub(crate) fn open(
        directory: &Directory,
        copy: u64,
        cache_bytes: u64,
        has_fsync: bool,
    ) -> Result<Self, StoreError> {
        let main_file = directory.path(&file_name(copy));
        let path = main_file.parent().unwrap_or(&directory.path);
        let names = if path.exists() { files::list(path)? } else { Vec::new() };
        for name in names {
            let file = path.join(&name);
            if name.starts_with("snap.") && name.ends_with(".generating") {
                // A full disk leaves a partial snapshot, which sled would mistake for the newest
                // one. The previous snapshot is still there.
                fs::remove_file(&file).map_err(|e| io_error(&file, &e))?;
            } else if copy_of(&name) == Some(0) && name != "blobs" {
                // sled takes a read error for the end of its log, and overwrites what follows.
                // It also does not say which file it could not read.
                check_readable(&file)?;
            }
        }
        let db = open_locked(path, cache_bytes)?;
        db.flush().map_err(|e| from_sled_error(path, &e))?;
        let open = |name| File::open(path.join(name)).map_err(|e| io_error(&path.join(name), &e));
        // sled syncs neither its configuration file nor the directory.
        open("conf")?.sync_all().map_err(|e| io_error(path, &e))?;
        sync_directory(path)?;
        if copy > 0 {
            sync_directory(&directory.path)?;
        }
        let file = open(DATABASE_FILE)?;
        Ok(Self { db, file, path: path.into(), has_fsync, unsynced_bytes: Mutex::default() })
    }

    /// Makes everything durable that sled has written to its file.
    fn sync_file(&self) -> Result<(), StoreError> {
        *self.unsynced_bytes.lock() = 0;
        if self.has_fsync {
            self.file.sync_data().map_err(|e| io_error(&self.path, &e))?;
        }
        Ok(())
    }
}

fn open_locked(path: &Path, cache_bytes: u64) -> Result<sled::Db, StoreError> {
    let config = sled::Config::default()
        .path(path)
        .cache_capacity(cache_bytes)
        .segment_size(SEGMENT_BYTES)
        .flush_every_ms(None);
    for _ in 0..LOCK_ATTEMPTS {
        match config.open() {
            Err(sled::Error::Io(e)) if e.to_string().contains("could not acquire lock") => {
                std::thread::sleep(LOCK_PAUSE);
            }
            result => return result.map_err(|e| from_sled_error(path, &e)),
        }
    }
    Err(StoreError::InUse(path.display().to_string()))
}

impl Database for Sled {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let found = self.db.get(key).map_err(|e| from_sled_error(&self.path, &e))?;
        Ok(found.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn range(&self, range: (Bound<Bytes>, Bound<Bytes>)) -> RowIterator<'_> {
        Box::new(self.db.range(range).map(|row| {
            let (key, value) = row.map_err(|e| from_sled_error(&self.path, &e))?;
            Ok((Bytes::from_owner(key), Bytes::from_owner(value)))
        }))
    }

    fn write(&self, key: &Bytes, value: Option<&Bytes>) -> Result<Option<usize>, StoreError> {
        let before = match value {
            Some(value) => self.db.insert(&**key, &**value),
            None => self.db.remove(&**key),
        };
        let before = before.map_err(|e| from_sled_error(&self.path, &e))?;
        let is_due = {
            let mut bytes = self.unsynced_bytes.lock();
            *bytes += key.len() + value.map_or(0, Bytes::len) + ROW_OVERHEAD;
            *bytes >= SYNC_INTERVAL_BYTES
        };
        if is_due {
            self.sync_file()?;
        }
        Ok(before.map(|value| value.len()))
    }

    fn sync(&self) -> Result<(), StoreError> {
        self.db.flush().map_err(|e| from_sled_error(&self.path, &e))?;
        self.sync_file()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EIO: i32 = 5;
    const ENOSPC: i32 = 28;

    #[test]
    fn an_error_of_the_operating_system_is_not_damage() {
        // A clone is what sled returns after a write has failed.
        let convert = |error: io::Error| {
            let error = sled::Error::Io(error);
            [error.clone(), error].map(|error| from_sled_error(Path::new("data"), &error))
        };
        let failed = convert(io::Error::from_raw_os_error(EIO));
        assert!(matches!(failed, [StoreError::Io(_), StoreError::Io(_)]), "{failed:?}");
        let full = convert(io::Error::from_raw_os_error(ENOSPC));
        assert!(matches!(full, [StoreError::Full { .. }, StoreError::Full { .. }]), "{full:?}");
        let short = convert(io::ErrorKind::UnexpectedEof.into());
        assert!(matches!(short, [StoreError::Corrupt(_), StoreError::Corrupt(_)]), "{short:?}");
    }
}
