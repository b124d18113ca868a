//! The engine of a real node: a write buffer and a journal in front of sled.
//!
//! Batches are buffered in an [`Overlay`], made durable by a [`Journal`], and flushed to sled in
//! bulk, because syncing sled costs several device waits. Startup verifies all files against the
//! [`Manifest`], and flushes whatever is in the journals.

mod startup;

use core::ops::Bound;
use std::{
    path::Path,
    sync::{Arc, OnceLock},
    thread::JoinHandle,
};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    Batch, Engine, StoreError, Tree,
    database::{Database, Sled},
    engine::Rows,
    files::{Directory, Files},
    format,
    journal::{self, Journal},
    keys::{self, full_key},
    manifest::{Manifest, Position, checksum_after},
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
/// A flush waits until this many bytes are free, or the reserve if that is less. sled must be
/// reopened after it has hit a full disk.
const FLUSH_SPACE_MIN: u64 = 4 * BUFFERED_MAX as u64;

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
    database: Box<dyn Database>,
    /// Dropped after the database, because it holds the directory's lock.
    files: Arc<dyn Files>,
    options: SledOptions,
    /// The manifest as it is on disk.
    manifest: Mutex<Manifest>,
    buffer: Mutex<WriteBuffer>,
    failure: OnceLock<StoreError>,
}

/// The active journal and the thread that flushes the previous one.
#[derive(Debug)]
struct JournalState {
    journal: Journal,
    /// The number of older journals that are retained for their Raft log rows.
    retained: usize,
    flush_thread: Option<JoinHandle<()>>,
}

/// An [`Engine`] backed by a journal and a sled database in a directory.
#[derive(Debug)]
pub struct SledEngine {
    /// Locked for the duration of a sync, which serializes syncs.
    journal_state: Mutex<JournalState>,
    shared: Arc<Shared>,
    /// [`BUFFERED_MAX`], unless a test or the simulator overrides it.
    pub(crate) buffered_max: usize,
    /// False in the simulator, where a flush runs on the calling thread.
    has_threads: bool,
}

impl Shared {
    fn new(
        files: Arc<dyn Files>,
        database: Box<dyn Database>,
        manifest: Manifest,
        options: SledOptions,
    ) -> Self {
        Self {
            database,
            files,
            options,
            manifest: Mutex::new(manifest),
            buffer: Mutex::default(),
            failure: OnceLock::new(),
        }
    }

    /// Marks the store as failed because the state on disk is unknown.
    fn fail<T>(&self, error: StoreError) -> Result<T, StoreError> {
        Err(self.failure.get_or_init(|| error.into_permanent()).clone())
    }

    /// Returns an error if the store has failed.
    fn check_not_failed(&self) -> Result<(), StoreError> {
        self.failure.get().map_or(Ok(()), |error| Err(error.clone()))
    }

    fn available(&self) -> u64 {
        self.files.available_bytes().unwrap_or(u64::MAX)
    }

    /// Writes rows of closed journals to the database, and syncs it. `checksum` is that of all
    /// rows before the active journal, and `synced` is a position in that journal.
    ///
    /// A sled batch would block all readers, and is unnecessary because the journals keep the rows.
    fn flush_rows<'r>(
        &self,
        rows: impl Iterator<Item = (&'r Bytes, &'r Option<Bytes>)>,
        checksum: u64,
        synced: Position,
    ) -> Result<(), StoreError> {
        let mut manifest = self.manifest.lock();
        *manifest =
            Manifest { checksum_journal: synced.journal - 1, checksum, synced, ..*manifest };
        manifest.write(&*self.files)?;
        for (key, value) in rows {
            self.database.write(key, value.as_ref())?;
        }
        self.database.sync()
    }

    /// Removes journals whose rows are all in the database.
    fn remove_journals_before(&self, first: u64) -> Result<(), StoreError> {
        let mut manifest = self.manifest.lock();
        if manifest.first_journal != first {
            manifest.first_journal = first;
            manifest.write(&*self.files)?;
        }
        journal::remove_before(&*self.files, first)
    }

    fn try_flush(&self, flush: &Flush, synced: Position) -> Result<(), StoreError> {
        let Manifest { checksum, first_journal, .. } = *self.manifest.lock();
        let checksum = checksum_after(checksum, flush.changes(), |key| {
            flush.retained_row(key).map_or_else(|| self.database.get(key), |row| Ok(row.clone()))
        })?;
        self.flush_rows(flush.rows(), checksum, synced)?;
        self.buffer.lock().overlay.finish_flush(flush);
        self.remove_journals_before(first_journal + flush.journals as u64)
    }

    /// Completes a flush and deletes its journals.
    fn run_flush(&self, flush: &Flush, synced: Position) {
        if let Err(error) = self.try_flush(flush, synced) {
            tracing::error!(
                %error,
                "failed to flush the journal; the store rejects writes until it is reopened"
            );
            drop(self.fail::<()>(error));
        }
    }
}

impl SledEngine {
    /// Verifies and opens the store in `dir`, creating it if necessary.
    ///
    /// # Errors
    ///
    /// [`StoreError::Corrupt`] names a file that is damaged or missing. [`StoreError::Full`] means
    /// that the store can be opened once there is space.
    pub fn open(dir: &Path, options: SledOptions) -> Result<Self, StoreError> {
        Self::open_directory(&Arc::new(format::open_directory(dir)?), options)
    }

    pub(crate) fn open_directory(
        directory: &Arc<Directory>,
        options: SledOptions,
    ) -> Result<Self, StoreError> {
        let has_fsync = options.sync == SyncMode::Fsync;
        if !has_fsync && !cfg!(debug_assertions) {
            return Err(StoreError::Unsafe("a store without fsync is for tests only"));
        }
        let open_sled = || -> Result<Box<dyn Database>, StoreError> {
            Ok(Box::new(Sled::open(directory, options.cache_bytes, has_fsync)?))
        };
        let files = Arc::<Directory>::clone(directory);
        Ok(Self::new(startup::open(files, &open_sled, options)?))
    }

    /// Like [`Self::open`], for the simulator. The engine starts no thread, and flushes whenever it
    /// has buffered `buffered_max` bytes.
    pub fn open_simulated(
        files: Arc<dyn Files>,
        database: &(impl Database + Clone),
        buffered_max: usize,
    ) -> Result<Self, StoreError> {
        let open = || -> Result<Box<dyn Database>, StoreError> { Ok(Box::new(database.clone())) };
        let mut engine = Self::new(startup::open(files, &open, SledOptions::default())?);
        engine.buffered_max = buffered_max;
        engine.has_threads = false;
        Ok(engine)
    }

    fn new((shared, journal): (Shared, Journal)) -> Self {
        Self {
            journal_state: Mutex::new(JournalState { journal, retained: 0, flush_thread: None }),
            shared: Arc::new(shared),
            buffered_max: BUFFERED_MAX,
            has_threads: true,
        }
    }

    /// Appends pending rows to the journal, and starts a flush if the buffer is large.
    fn write_back(&self) -> Result<(), StoreError> {
        let journal_state = &mut *self.journal_state.lock();
        let (available, reserve) = (self.shared.available(), self.shared.options.reserve_bytes);
        // Flush the retained rows while the disk still has room for them.
        let is_low_on_space = available < reserve.saturating_add(RETENTION_HEADROOM);
        let retained = if is_low_on_space { 0 } else { RETAINED_JOURNALS };
        let sync = self.shared.options.sync == SyncMode::Fsync;
        let is_due =
            self.log(journal_state, sync)? > self.buffered_max || journal_state.retained > retained;
        if !is_due || available < reserve.min(FLUSH_SPACE_MIN) {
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
        let journal = &mut journal_state.journal;
        let rotated = journal.append(&body, sync).and_then(|()| journal.rotate());
        rotated.or_else(|error| self.shared.fail(error))?;
        let synced = journal.synced();
        journal_state.retained = journal_state.retained + 1 - flush.journals;
        if !self.has_threads {
            self.shared.run_flush(&flush, synced);
            return self.shared.check_not_failed();
        }
        let shared = Arc::clone(&self.shared);
        let thread = std::thread::Builder::new()
            .name("tidegate-flush".to_owned())
            .spawn(move || shared.run_flush(&flush, synced));
        let thread = thread.or_else(|error| self.shared.fail(StoreError::Io(error.to_string())))?;
        journal_state.flush_thread = Some(thread);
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
        let range = keys::range(tree, Bound::Unbounded, Bound::Unbounded).unwrap();
        self.shared.database.range(range).count()
    }
}

impl Engine for SledEngine {
    fn get(&self, tree: Tree, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let key = full_key(tree, key);
        let overlay = self.shared.buffer.lock().overlay.get(&key);
        if let Some(value) = overlay {
            return Ok(value);
        }
        self.shared.database.get(&key)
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
        let rows = merge_with_overlay(overlay, self.shared.database.range(range), limit)?;
        Ok(rows.into_iter().map(|(key, value)| (key.slice(1..), value)).collect())
    }

    fn last(&self, tree: Tree, prefix: &[u8]) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        let prefix = full_key(tree, prefix);
        let end = keys::end_of_prefix(&prefix).map_or(Bound::Unbounded, Bound::Excluded);
        let range = (Bound::Included(prefix), end);
        let mut overlay = self.shared.buffer.lock().overlay.range(tree, &range, usize::MAX);
        let mut base = self.shared.database.range(range).rev();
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
        let (available, reserve) = (self.shared.available(), self.shared.options.reserve_bytes / 4);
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
        self.shared.available() < self.shared.options.reserve_bytes
    }

    fn available_bytes(&self) -> Option<u64> {
        self.shared.files.available_bytes()
    }

    fn total_bytes(&self) -> Option<u64> {
        self.shared.files.total_bytes()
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

#[cfg(test)]
mod tests;
