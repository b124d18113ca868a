//! The engine of a real node: a write buffer and a journal in front of sled.
//!
//! Batches are buffered in an [`Overlay`], made durable by a [`Journal`], and flushed to sled in
//! bulk, because syncing sled costs several device waits. Startup verifies all files against the
//! [`Manifest`], and flushes whatever is in the journals. A [`Reclaimer`] keeps sled's file in
//! proportion to its rows.

mod flush;
mod reclaim;
mod scan;
mod startup;

use core::ops::Bound;
use std::{
    path::Path,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use self::{
    flush::JournalState,
    reclaim::{Reclaimer, ReclaimerThread, Rewrite, Signal},
    scan::RecordVisitor,
    startup::Startup,
};
use crate::{
    Batch, Engine, StoreError, Tree,
    database::{self, Database, Sled},
    engine::Rows,
    files::{Directory, Files},
    format,
    journal::{self, Journal, Spare},
    keys::{self, full_key},
    manifest::Manifest,
    overlay::{Overlay, merge_with_overlay},
};

/// Bytes to buffer before flushing to sled. Buffering coalesces rewrites of a row, and crash
/// recovery reads at most four times this much.
const BUFFERED_MAX: usize = 16 << 20;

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
        Self { cache_bytes: 8 << 20, reserve_bytes: 64 << 20, sync: SyncMode::Fsync }
    }
}

/// Applied rows that are not in the database yet.
#[derive(Debug, Default)]
struct WriteBuffer {
    overlay: Overlay,
    /// Encoded rows that are not in the journal yet.
    unlogged: Vec<u8>,
}

/// The state of the database's files.
#[derive(Debug)]
struct Stored {
    /// The manifest as it is on disk.
    manifest: Manifest,
    /// The sum of [`database::row_bytes`] over the database's rows.
    row_bytes: u64,
    /// The copy that is being written, if any.
    rewrite: Option<Rewrite>,
}

/// State shared between the engine and its threads.
#[derive(Debug)]
struct Shared {
    /// The current copy. A reader must consult the overlay before it takes this, because flushes do
    /// not reach a copy that has been replaced.
    database: RwLock<Arc<dyn Database>>,
    /// Locked for the duration of every write to the database.
    stored: Mutex<Stored>,
    /// Locked for the duration of a sync, which serializes syncs.
    journal_state: Mutex<JournalState>,
    /// Dropped after the database, because it holds the directory's lock.
    files: Arc<dyn Files>,
    options: SledOptions,
    /// False in the simulator, where a flush runs on the calling thread.
    has_threads: bool,
    buffer: Mutex<WriteBuffer>,
    /// The file for the next journal.
    spare: Mutex<Option<Spare>>,
    reclaimer: Signal,
    failure: OnceLock<StoreError>,
}

/// An [`Engine`] backed by a journal and a sled database in a directory.
#[derive(Debug)]
pub struct SledEngine {
    shared: Arc<Shared>,
    /// [`BUFFERED_MAX`], unless a test or the simulator overrides it.
    pub(crate) buffered_max: usize,
    reclaimer: Option<ReclaimerThread>,
}

/// Writes a row, and updates `total`, the size of all rows.
fn write_row(
    database: &dyn Database,
    key: &Bytes,
    value: Option<&Bytes>,
    total: &mut u64,
) -> Result<(), StoreError> {
    let removed = database::row_bytes(key, database.write(key, value)?);
    *total = total.saturating_sub(removed) + database::row_bytes(key, value.map(Bytes::len));
    Ok(())
}

impl Shared {
    fn new(
        startup: &Startup<'_>,
        database: Arc<dyn Database>,
        journal: Journal,
        manifest: Manifest,
        row_bytes: u64,
    ) -> Self {
        Self {
            database: RwLock::new(database),
            stored: Mutex::new(Stored { manifest, row_bytes, rewrite: None }),
            journal_state: Mutex::new(JournalState::new(journal)),
            files: Arc::clone(&startup.files),
            options: startup.options,
            has_threads: startup.has_threads,
            buffer: Mutex::default(),
            spare: Mutex::default(),
            reclaimer: Signal::default(),
            failure: OnceLock::new(),
        }
    }

    fn database(&self) -> Arc<dyn Database> {
        Arc::clone(&self.database.read())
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
}

impl SledEngine {
    /// Verifies and opens the store in `dir`, creating it if necessary.
    ///
    /// # Errors
    ///
    /// [`StoreError::Corrupt`] names a file that is damaged or missing. [`StoreError::Full`] means
    /// that the store can be opened once there is space.
    pub fn open(dir: &Path, options: SledOptions) -> Result<Self, StoreError> {
        Self::open_directory(&Arc::new(format::open_directory(dir)?), options, &mut |_, _| Ok(()))
    }

    /// Like [`Self::open`], and passes the records to `visit` during the verification.
    pub(crate) fn open_directory(
        directory: &Arc<Directory>,
        options: SledOptions,
        visit: RecordVisitor<'_>,
    ) -> Result<Self, StoreError> {
        let has_fsync = options.sync == SyncMode::Fsync;
        if !has_fsync && !cfg!(debug_assertions) {
            return Err(StoreError::Unsafe("a store without fsync is for tests only"));
        }
        let open_database = &|copy| -> Result<Arc<dyn Database>, StoreError> {
            Ok(Arc::new(Sled::open(directory, copy, options.cache_bytes, has_fsync)?))
        };
        let files = Arc::<Directory>::clone(directory);
        let now = reclaim::unix_seconds();
        let startup = Startup { files, open_database, options, has_threads: true, now };
        let shared = Arc::new(startup.open(visit)?);
        let reclaimer = Reclaimer::new(Arc::clone(&shared), Arc::clone(directory));
        reclaimer.remove_other_copies()?;
        Ok(Self { shared, buffered_max: BUFFERED_MAX, reclaimer: Some(reclaimer.spawn()?) })
    }

    /// Like [`Self::open`], for the simulator. The engine starts no thread, never rewrites the
    /// database, and flushes whenever it has buffered `buffered_max` bytes.
    pub fn open_simulated(
        files: Arc<dyn Files>,
        database: &(impl Database + Clone),
        buffered_max: usize,
    ) -> Result<Self, StoreError> {
        let open_database =
            &|_| -> Result<Arc<dyn Database>, StoreError> { Ok(Arc::new(database.clone())) };
        let options = SledOptions::default();
        let startup = Startup { files, open_database, options, has_threads: false, now: 0 };
        let shared = Arc::new(startup.open(&mut |_, _| Ok(()))?);
        Ok(Self { shared, buffered_max, reclaimer: None })
    }

    fn write_back(&self) -> Result<(), StoreError> {
        self.shared.write_back(self.buffered_max)
    }

    /// Returns the number of buffered bytes.
    #[cfg(test)]
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.shared.buffer.lock().overlay.bytes()
    }

    /// Waits for the current flush and counts a tree's rows in the database.
    #[cfg(test)]
    pub(crate) fn flushed_rows(&self, tree: Tree) -> usize {
        self.shared.journal_state.lock().join_flush().unwrap();
        let range = keys::range(tree, Bound::Unbounded, Bound::Unbounded).unwrap();
        self.shared.database().range(range).count()
    }
}

impl Engine for SledEngine {
    fn get(&self, tree: Tree, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let key = full_key(tree, key);
        let overlay = self.shared.buffer.lock().overlay.get(&key);
        if let Some(value) = overlay {
            return Ok(value);
        }
        self.shared.database().get(&key)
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
        let database = self.shared.database();
        let rows = merge_with_overlay(overlay, database.range(range), limit)?;
        Ok(rows.into_iter().map(|(key, value)| (key.slice(1..), value)).collect())
    }

    fn last(&self, tree: Tree, prefix: &[u8]) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        let prefix = full_key(tree, prefix);
        let end = keys::end_of_prefix(&prefix).map_or(Bound::Unbounded, Bound::Excluded);
        let range = (Bound::Included(prefix), end);
        let mut overlay = self.shared.buffer.lock().overlay.range(tree, &range, usize::MAX);
        let database = self.shared.database();
        let mut base = database.range(range).rev();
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
        self.shared.log(&mut self.shared.journal_state.lock(), false).map(drop)
    }

    fn start_reclaiming(&self) {
        self.shared.reclaimer.enable();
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
        drop(self.reclaimer.take());
        if self.shared.journal_state.lock().join_flush().is_err() {
            tracing::warn!("the journal flush did not finish; it is repeated at the next start");
        }
        // Best effort: durability does not depend on this.
        if let Err(error) = self.write_back() {
            tracing::warn!(%error, "the store was not closed cleanly");
        }
        let _settled = self.shared.journal_state.lock().join_flush();
    }
}

#[cfg(test)]
mod tests;
