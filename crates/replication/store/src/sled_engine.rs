//! The sled engine, with a real fsync.
//!
//! Batches are buffered in an [`Overlay`], made durable by a [`Journal`], and flushed to sled in
//! bulk, because syncing sled costs several device waits. Startup flushes whatever is in the
//! journal.
//!
//! On Linux, sled's `flush` starts write-back but does not wait for the device. Each flush
//! therefore also calls `sync_data` on a second descriptor of the database file before deleting the
//! journal. `flush_async` is never used because it hangs under load.

use core::{ops::Bound, time::Duration};
use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    thread::JoinHandle,
    time::Instant,
};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    Batch, Engine, StoreError, Tree,
    engine::Rows,
    journal::{self, Journal},
    keys::{self, full_key},
    overlay::{Flush, Overlay, merge_with_overlay},
};

/// Bytes to buffer before flushing to sled. Buffering coalesces rewrites of a row, and crash
/// recovery reads at most four times this much.
const BUFFERED_MAX: usize = 16 << 20;
/// Number of older journals retained for their Raft log rows. With the current one, they cover what
/// a busy Raft group writes between two purges.
const RETAINED_JOURNALS: usize = 2;
/// Journals are retained only while the disk has this many free bytes beyond its reserve.
const RETENTION_HEADROOM: u64 = 256 << 20;
/// Segment size of the database file. This is part of the format and cannot change for an existing
/// store.
///
/// sled writes anything larger than a quarter segment to a separate file without an fsync. A leaf
/// has up to 17 rows before it splits, so a quarter must comfortably exceed 17 times
/// [`ROW_MAX`](crate::ROW_MAX).
const SEGMENT_BYTES: usize = 8 << 20;
/// Interval between free space checks. It is short enough that the reserve cannot fill up in
/// between.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Attempts to lock a directory that is in use, and the pause between them (two seconds in total).
const LOCK_ATTEMPTS: u32 = 41;
const LOCK_PAUSE: Duration = Duration::from_millis(50);

/// The durability of a sync.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SyncMode {
    /// Waits for the device. This is the only durable mode.
    #[default]
    Fsync,
    /// Leaves write-back to the operating system. Used to show in tests that a power loss then
    /// loses data, and rejected in release builds.
    FlushOnly,
}

/// Options for opening a [`SledEngine`].
#[derive(Clone, Copy, Debug)]
pub struct SledOptions {
    /// Cache size in bytes of encoded pages, which take several times as much memory.
    pub cache_bytes: u64,
    /// Disk space to keep free, in bytes, so that sled itself never hits a full disk.
    pub reserve_bytes: u64,
    pub sync: SyncMode,
}

impl Default for SledOptions {
    fn default() -> Self {
        Self { cache_bytes: 32 << 20, reserve_bytes: 64 << 20, sync: SyncMode::Fsync }
    }
}

/// Applied rows that are not in the database yet.
#[derive(Debug, Default)]
struct WriteBuffer {
    overlay: Overlay,
    /// Encoded rows that are not in the journal yet.
    unlogged: Vec<u8>,
}

/// State shared between the engine and the flush thread.
#[derive(Debug)]
struct Shared {
    db: sled::Db,
    file: File,
    folder: PathBuf,
    sync: SyncMode,
    buffer: Mutex<WriteBuffer>,
    failure: OnceLock<StoreError>,
}

/// The active journal and the thread that flushes the previous one.
#[derive(Debug)]
struct JournalState {
    journal: Journal,
    /// Older journals retained for their Raft log rows, oldest first.
    retained: Vec<PathBuf>,
    flush_thread: Option<JoinHandle<()>>,
}

/// An [`Engine`] backed by a sled database in a directory.
#[derive(Debug)]
pub struct SledEngine {
    shared: Arc<Shared>,
    options: SledOptions,
    /// [`BUFFERED_MAX`], unless a test overrides it.
    pub(crate) buffered_max: usize,
    /// Locked for the duration of a sync, which serializes syncs.
    journal_state: Mutex<JournalState>,
    /// Free disk space and the time it was measured.
    space: Mutex<Option<(Instant, u64)>>,
}

fn from_sled_error(error: &sled::Error) -> StoreError {
    match error {
        sled::Error::Corruption { .. } => StoreError::Corrupt(error.to_string()),
        sled::Error::Io(e) if e.kind() == io::ErrorKind::StorageFull => {
            StoreError::Full { available: 0, reserve: 0 }
        }
        other => StoreError::Io(other.to_string()),
    }
}

fn from_io_error(error: &io::Error) -> StoreError {
    StoreError::Io(error.to_string())
}

/// Opens the database, retrying because sled's threads can briefly keep the lock of a store that
/// was just dropped.
fn open_locked(dir: &Path, cache_bytes: u64) -> Result<sled::Db, StoreError> {
    let config = sled::Config::default()
        .path(dir)
        .cache_capacity(cache_bytes)
        .segment_size(SEGMENT_BYTES)
        .flush_every_ms(None);
    let mut attempts = 1;
    loop {
        match config.open() {
            Ok(db) => return Ok(db),
            Err(sled::Error::Io(e)) if e.to_string().contains("could not acquire lock") => {
                if attempts >= LOCK_ATTEMPTS {
                    return Err(StoreError::InUse(dir.display().to_string()));
                }
                attempts += 1;
                std::thread::sleep(LOCK_PAUSE);
            }
            Err(e) => return Err(from_sled_error(&e)),
        }
    }
}

impl Shared {
    /// Marks the store as failed because the state on disk is unknown.
    fn fail<T>(&self, error: StoreError) -> Result<T, StoreError> {
        let _first = self.failure.set(error.clone()).is_ok();
        Err(error)
    }

    /// Returns an error if the store has failed.
    fn check_not_failed(&self) -> Result<(), StoreError> {
        self.failure.get().map_or(Ok(()), |error| Err(error.clone()))
    }

    /// Writes rows to the database and syncs it. A sled batch would block all readers, and is
    /// unnecessary because the journal keeps the rows until this returns.
    fn flush_rows<'r>(
        &self,
        rows: impl Iterator<Item = (&'r Bytes, &'r Option<Bytes>)>,
    ) -> Result<(), StoreError> {
        for (key, value) in rows {
            let before = match value {
                Some(value) => self.db.insert(&**key, &**value),
                None => self.db.remove(&**key),
            };
            drop(before.map_err(|e| from_sled_error(&e))?);
        }
        self.db.flush().map_err(|e| from_sled_error(&e))?;
        match self.sync {
            SyncMode::Fsync => self.file.sync_data().map_err(|e| from_io_error(&e)),
            SyncMode::FlushOnly => Ok(()),
        }
    }

    /// Completes a flush and deletes its journals.
    fn run_flush(&self, flush: &Flush, journals: &[PathBuf]) {
        let done = self.flush_rows(flush.rows()).and_then(|()| {
            self.buffer.lock().overlay.finish_flush(flush);
            journal::remove(&self.folder, journals)
        });
        if let Err(error) = done {
            tracing::error!(
                %error,
                "failed to flush the journal; the store rejects writes until it is reopened"
            );
            drop(self.fail::<()>(error));
        }
    }
}

/// Restricts a directory to its owner, because it contains password hashes and sealed secrets.
fn restrict_permissions(dir: &Path) {
    use std::os::unix::fs::PermissionsExt as _;
    let is_exposed = |dir: &Path| {
        std::fs::metadata(dir).is_ok_and(|found| found.permissions().mode() & 0o077 != 0)
    };
    if !is_exposed(dir) {
        return;
    }
    let result = std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o700));
    if result.is_err() || is_exposed(dir) {
        let dir = dir.display();
        tracing::warn!(
            directory = %dir,
            "the store directory is readable by other users; restrict it with chmod 700"
        );
    }
}

impl SledEngine {
    /// Opens the store in `dir`, creating it if necessary.
    pub fn open(dir: &Path, options: SledOptions) -> Result<Self, StoreError> {
        if options.sync == SyncMode::FlushOnly && !cfg!(debug_assertions) {
            return Err(StoreError::Unsafe("a store without fsync is for tests only"));
        }
        crate::init_data_directory(dir)?;
        restrict_permissions(dir);
        let db = open_locked(dir, options.cache_bytes)?;
        db.flush().map_err(|e| from_sled_error(&e))?;
        let file = File::open(dir.join("db")).map_err(|e| from_io_error(&e))?;
        // sled does not sync its own configuration file.
        File::open(dir.join("conf")).and_then(|f| f.sync_all()).map_err(|e| from_io_error(&e))?;
        // The directory entries must be durable too.
        File::open(dir).and_then(|f| f.sync_all()).map_err(|e| from_io_error(&e))?;
        let shared = Shared {
            db,
            file,
            folder: dir.to_path_buf(),
            sync: options.sync,
            buffer: Mutex::default(),
            failure: OnceLock::new(),
        };
        let (rows, paths) = journal::recover(dir)?;
        if !rows.is_empty() {
            shared.flush_rows(rows.iter())?;
        }
        // Remove the old journals first, so that a crash cannot leave a torn one before a newer
        // one.
        journal::remove(dir, &paths)?;
        let journal = Journal::create(dir, journal::next_number(&paths))?;
        Ok(Self {
            shared: Arc::new(shared),
            options,
            buffered_max: BUFFERED_MAX,
            journal_state: Mutex::new(JournalState {
                journal,
                retained: Vec::new(),
                flush_thread: None,
            }),
            space: Mutex::default(),
        })
    }

    /// Appends pending rows to the journal, and starts a flush if the buffer is large.
    fn write_back(&self) -> Result<(), StoreError> {
        let journal_state = &mut *self.journal_state.lock();
        // Flush the retained rows while the disk still has room for them.
        let is_low_on_space =
            self.available() < self.options.reserve_bytes.saturating_add(RETENTION_HEADROOM);
        let retained = if is_low_on_space { 0 } else { RETAINED_JOURNALS };
        let sync = self.options.sync == SyncMode::Fsync;
        let due = self.log(journal_state, sync)? > self.buffered_max
            || journal_state.retained.len() > retained;
        if !due {
            return Ok(());
        }
        // Only one flush runs at a time, so wait for the previous one.
        if let Some(thread) = journal_state.flush_thread.take()
            && thread.join().is_err()
        {
            return self.shared.fail(StoreError::Closed);
        }
        self.shared.check_not_failed()?;
        let (body, flush) = {
            let mut buffer = self.shared.buffer.lock();
            (core::mem::take(&mut buffer.unlogged), buffer.overlay.begin_flush(retained))
        };
        // Rows must reach the journal before the database, because startup replays the journal over
        // it.
        let old = journal_state
            .journal
            .append(&body, sync)
            .and_then(|()| journal_state.journal.rotate())
            .or_else(|e| self.shared.fail(e))?;
        journal_state.retained.push(old);
        let done: Vec<_> = journal_state.retained.drain(..flush.journals).collect();
        let shared = Arc::clone(&self.shared);
        let thread = std::thread::Builder::new()
            .name("tidegate-hand-over".to_owned())
            .spawn(move || shared.run_flush(&flush, &done));
        journal_state.flush_thread = Some(thread.or_else(|e| self.shared.fail(from_io_error(&e)))?);
        Ok(())
    }

    /// Appends pending rows to the journal and returns the number of buffered bytes.
    fn log(&self, journal_state: &mut JournalState, sync: bool) -> Result<usize, StoreError> {
        self.shared.check_not_failed()?;
        let (body, bytes) = {
            let mut buffer = self.shared.buffer.lock();
            (core::mem::take(&mut buffer.unlogged), buffer.overlay.bytes())
        };
        match journal_state.journal.append(&body, sync) {
            Ok(()) => Ok(bytes),
            Err(error @ StoreError::Full { .. }) => {
                // Nothing was written, so keep the rows in order for the next sync.
                let unlogged = &mut self.shared.buffer.lock().unlogged;
                let later = core::mem::replace(unlogged, body);
                unlogged.extend(later);
                Err(error)
            }
            Err(error) => self.shared.fail(error),
        }
    }

    /// Returns the number of buffered bytes.
    #[cfg(test)]
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.shared.buffer.lock().overlay.bytes()
    }

    /// Waits for the current flush and counts a tree's rows in the database.
    #[cfg(test)]
    pub(crate) fn flushed_rows(&self, tree: Tree) -> usize {
        if let Some(thread) = self.journal_state.lock().flush_thread.take() {
            thread.join().unwrap();
        }
        self.shared.db.scan_prefix([tree as u8]).count()
    }

    fn available(&self) -> u64 {
        let mut space = self.space.lock();
        match *space {
            Some((checked_at, available)) if checked_at.elapsed() < SPACE_CHECK_INTERVAL => {
                available
            }
            _ => {
                let available = fs4::available_space(&self.shared.folder).unwrap_or(u64::MAX);
                *space = Some((Instant::now(), available));
                available
            }
        }
    }
}

/// Converts a sled row, keeping its full key.
fn row((key, value): (sled::IVec, sled::IVec)) -> (Bytes, Bytes) {
    (Bytes::from_owner(key), Bytes::from_owner(value))
}

impl Engine for SledEngine {
    fn get(&self, tree: Tree, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let key = full_key(tree, key);
        let overlay = self.shared.buffer.lock().overlay.get(&key);
        if let Some(value) = overlay {
            return Ok(value);
        }
        let found = self.shared.db.get(key).map_err(|e| from_sled_error(&e))?;
        Ok(found.map(|v| Bytes::copy_from_slice(&v)))
    }

    fn scan(
        &self,
        tree: Tree,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        limit: usize,
    ) -> Result<Rows, StoreError> {
        // sled panics on a range that ends before it begins.
        let Some(range) = keys::range(tree, from, to) else { return Ok(Vec::new()) };
        let overlay = self.shared.buffer.lock().overlay.range(tree, &range, limit);
        let base = self.shared.db.range(range).map(|r| r.map(row).map_err(|e| from_sled_error(&e)));
        let rows = merge_with_overlay(overlay, base, limit)?;
        Ok(rows.into_iter().map(|(key, value)| (key.slice(1..), value)).collect())
    }

    fn last(&self, tree: Tree, prefix: &[u8]) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        let prefix = full_key(tree, prefix);
        let end = keys::end_of_prefix(&prefix).map_or(Bound::Unbounded, Bound::Excluded);
        let mut overlay = self.shared.buffer.lock().overlay.range(
            tree,
            &(Bound::Included(prefix.clone()), end),
            usize::MAX,
        );
        let mut base = self
            .shared
            .db
            .scan_prefix(&prefix)
            .rev()
            .map(|r| r.map(row).map_err(|e| from_sled_error(&e)));
        let mut below = base.next().transpose()?;
        loop {
            let found = match (overlay.last(), &below) {
                (None, None) => return Ok(None),
                (Some((a, _)), Some((b, _))) if a < b => below.take(),
                (None, Some(_)) => below.take(),
                (Some(top), _) => {
                    if below.as_ref().is_some_and(|(b, _)| *b == top.0) {
                        below = base.next().transpose()?;
                    }
                    overlay.pop().and_then(|(key, value)| value.map(|value| (key, value)))
                }
            };
            if let Some((key, value)) = found {
                return Ok(Some((key.slice(1..), value)));
            }
        }
    }

    fn apply(&self, batch: &Batch) -> Result<(), StoreError> {
        batch.check()?;
        self.shared.check_not_failed()?;
        let bytes = {
            let mut buffer = self.shared.buffer.lock();
            journal::write_rows(batch, &mut buffer.unlogged);
            buffer.overlay.add(batch)
        };
        // Apply backpressure to callers that never sync.
        if bytes > 2 * self.buffered_max { self.write_back() } else { Ok(()) }
    }

    fn sync(&self) -> Result<(), StoreError> {
        let (available, reserve) = (self.available(), self.options.reserve_bytes / 4);
        if available < reserve {
            return Err(StoreError::Full { available, reserve });
        }
        self.write_back()
    }

    fn write_out(&self) -> Result<(), StoreError> {
        if self.is_nearly_full() {
            return Ok(());
        }
        self.log(&mut self.journal_state.lock(), false).map(drop)
    }

    fn is_nearly_full(&self) -> bool {
        self.available() < self.options.reserve_bytes
    }

    fn available_bytes(&self) -> Option<u64> {
        Some(self.available())
    }

    fn total_bytes(&self) -> Option<u64> {
        fs4::total_space(&self.shared.folder).ok()
    }
}

impl Drop for SledEngine {
    fn drop(&mut self) {
        let journal_state = self.journal_state.get_mut();
        if let Some(thread) = journal_state.flush_thread.take()
            && thread.join().is_err()
        {
            tracing::warn!("the journal flush did not finish; it is repeated at the next start");
        }
        // Best effort: durability does not depend on this.
        if let Err(error) = self.write_back() {
            tracing::warn!(%error, "the store was not closed cleanly");
        }
        if let Some(thread) = self.journal_state.get_mut().flush_thread.take() {
            let _settled = thread.join().is_ok();
        }
    }
}
