//! The files that the store writes itself, behind a trait that the simulator also implements.

use core::{fmt::Debug, time::Duration};
use std::{
    fs::{self, File, TryLockError},
    io,
    os::unix::fs::{FileExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    sync::{Arc, OnceLock, mpsc},
    time::Instant,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tidegate_files::{Access, InputDir, OutputDir};

use crate::StoreError;

/// The file on which a process holds a lock while it uses the directory.
const LOCK_FILE: &str = "LOCK";
/// Attempts to take a lock, and the pause between them (two seconds in total). The threads of a
/// store that was just dropped can hold it briefly.
pub(crate) const LOCK_ATTEMPTS: u32 = 41;
pub(crate) const LOCK_PAUSE: Duration = Duration::from_millis(50);
/// Interval between free space checks. It is short enough that the reserve cannot fill up in
/// between.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The delay of [`DataFile::sync_later`].
const LATER_SYNC_DELAY: Duration = Duration::from_secs(1);

/// The files of one directory, by name. Every method can block on disk I/O.
pub trait Files: Send + Sync + Debug + 'static {
    /// Returns a file's path, for messages.
    fn path(&self, name: &str) -> PathBuf;
    /// Returns the names of all files.
    fn list(&self) -> Result<Vec<String>, StoreError>;
    /// Returns a file's contents, or `None` if it does not exist.
    fn read(&self, name: &str) -> Result<Option<Bytes>, StoreError>;
    /// Opens a file for writing. If it does not exist, durably creates an empty one.
    fn open(&self, name: &str) -> Result<Box<dyn DataFile>, StoreError>;
    /// Creates or replaces a file, atomically and durably.
    fn replace(&self, name: &str, contents: &[u8]) -> Result<(), StoreError>;
    /// Renames a file, atomically and durably. This replaces any file with the new name.
    fn rename(&self, from: &str, to: &str) -> Result<(), StoreError>;
    /// Durably removes a file, if it exists.
    fn remove(&self, name: &str) -> Result<(), StoreError>;
    /// Returns the free disk space in bytes, or `None` if it is unknown.
    fn available_bytes(&self) -> Option<u64> {
        None
    }
    /// Returns the size of the disk in bytes, or `None` if it is unknown.
    fn total_bytes(&self) -> Option<u64> {
        None
    }
}

/// A file that is open for writing. Until a sync, a power loss can keep any part of a change.
pub trait DataFile: Send + Debug {
    /// Writes all of `bytes` at `offset`.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), StoreError>;
    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, length: u64) -> Result<(), StoreError>;
    /// Makes all changes durable.
    fn sync(&self) -> Result<(), StoreError>;
    /// Makes all changes durable in the background, after about a second. Ignores a failure.
    fn sync_later(&self);
}

/// Converts an I/O error on the file at `path`.
pub(crate) fn io_error(path: &Path, error: &io::Error) -> StoreError {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            StoreError::Full { available: 0, reserve: 0 }
        }
        _ => StoreError::Io(format!("`{}`: {error}", path.display())),
    }
}

/// Returns the error for a file that failed a check. `problem` follows the file's path.
pub(crate) fn damaged(files: &dyn Files, name: &str, problem: &str) -> StoreError {
    StoreError::Corrupt(format!("`{}` {problem}", files.path(name).display()))
}

/// Makes a directory's entries durable.
pub(crate) fn sync_directory(path: &Path) -> Result<(), StoreError> {
    File::open(path).and_then(|directory| directory.sync_all()).map_err(|e| io_error(path, &e))
}

/// A locked directory on a real disk.
#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) path: PathBuf,
    output: OutputDir,
    _lock: File,
    /// Free disk space and the time it was measured.
    space: Mutex<Option<(Instant, Option<u64>)>>,
}

impl Directory {
    /// Locks an existing directory.
    pub(crate) fn lock(path: &Path) -> Result<Self, StoreError> {
        restrict_permissions(path);
        let output = OutputDir::open(path, Access::Private).map_err(|e| io_error(path, &e))?;
        Ok(Self { path: path.to_owned(), output, _lock: lock(path)?, space: Mutex::default() })
    }
}

fn lock(directory: &Path) -> Result<File, StoreError> {
    let path = directory.join(LOCK_FILE);
    let file = tidegate_files::open_lock(&path).map_err(|e| io_error(&path, &e))?;
    for _ in 0..LOCK_ATTEMPTS {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_PAUSE),
            Err(TryLockError::Error(error)) => return Err(io_error(&path, &error)),
        }
    }
    Err(StoreError::InUse(directory.display().to_string()))
}

/// Restricts a directory to its owner, because it contains password hashes and sealed secrets.
fn restrict_permissions(dir: &Path) {
    let is_exposed =
        |dir: &Path| fs::metadata(dir).is_ok_and(|found| found.permissions().mode() & 0o077 != 0);
    if !is_exposed(dir) {
        return;
    }
    let result = fs::set_permissions(dir, fs::Permissions::from_mode(0o700));
    if result.is_err() || is_exposed(dir) {
        let dir = dir.display();
        tracing::warn!(
            directory = %dir,
            "the store directory is readable by other users; restrict it with chmod 700"
        );
    }
}

/// Returns the names of the entries in a directory.
pub(crate) fn list(path: &Path) -> Result<Vec<String>, StoreError> {
    let entries = InputDir::open(path).and_then(|input| input.entries(path));
    Ok(entries.map_err(|e| io_error(path, &e))?.into_iter().map(|entry| entry.name).collect())
}

impl Files for Directory {
    fn path(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    fn list(&self) -> Result<Vec<String>, StoreError> {
        list(&self.path)
    }

    fn read(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        let path = self.path(name);
        match fs::read(&path) {
            Ok(contents) => Ok(Some(contents.into())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io_error(&path, &error)),
        }
    }

    fn open(&self, name: &str) -> Result<Box<dyn DataFile>, StoreError> {
        let path = self.path(name);
        let file = self.output.update(name).map_err(|e| io_error(&path, &e))?;
        sync_directory(&self.path)?;
        Ok(Box::new(OpenFile { file: Arc::new(file), path, later_syncs: OnceLock::new() }))
    }

    fn replace(&self, name: &str, contents: &[u8]) -> Result<(), StoreError> {
        self.output.replace(name, contents).map_err(|e| io_error(&self.path(name), &e))
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), StoreError> {
        let from = self.path(from);
        fs::rename(&from, self.path(to)).map_err(|e| io_error(&from, &e))?;
        sync_directory(&self.path)
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        let path = self.path(name);
        match fs::remove_file(&path) {
            Ok(()) => sync_directory(&self.path),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(io_error(&path, &error)),
        }
    }

    fn available_bytes(&self) -> Option<u64> {
        let mut space = self.space.lock();
        if let Some((checked_at, available)) = *space
            && checked_at.elapsed() < SPACE_CHECK_INTERVAL
        {
            return available;
        }
        let available = fs4::available_space(&self.path).ok();
        *space = Some((Instant::now(), available));
        available
    }

    fn total_bytes(&self) -> Option<u64> {
        fs4::total_space(&self.path).ok()
    }
}

#[derive(Debug)]
struct OpenFile {
    file: Arc<File>,
    path: PathBuf,
    /// Wakes the thread that runs the delayed syncs. It exits when this is dropped.
    later_syncs: OnceLock<mpsc::SyncSender<()>>,
}

impl OpenFile {
    fn spawn_sync_thread(&self) -> mpsc::SyncSender<()> {
        let (sender, requests) = mpsc::sync_channel(1);
        let file = Arc::clone(&self.file);
        let run = move || {
            for () in requests {
                std::thread::sleep(LATER_SYNC_DELAY);
                // A failing disk is reported by the syncs that callers wait for.
                let _best_effort = file.sync_data();
            }
        };
        if let Err(error) = std::thread::Builder::new().name("tidegate-sync".to_owned()).spawn(run)
        {
            tracing::warn!(%error, path = %self.path.display(), "failed to start a sync thread");
        }
        sender
    }
}

impl DataFile for OpenFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), StoreError> {
        self.file.write_all_at(bytes, offset).map_err(|e| io_error(&self.path, &e))
    }

    fn set_len(&self, length: u64) -> Result<(), StoreError> {
        self.file.set_len(length).map_err(|e| io_error(&self.path, &e))
    }

    fn sync(&self) -> Result<(), StoreError> {
        // The kernel has dropped the pages even if the cause was a full disk, so no retry helps.
        let failed = |error| StoreError::Io(format!("`{}`: {error}", self.path.display()));
        self.file.sync_data().map_err(failed)
    }

    fn sync_later(&self) {
        let requests = self.later_syncs.get_or_init(|| self.spawn_sync_thread());
        let _already_requested = requests.try_send(());
    }
}
