//! Reclaims disk space, and erases deleted rows, by rewriting the database in the background.
//!
//! sled's own garbage collector leaves deleted rows in free segments, and shrinks the file only if
//! its end happens to be free. The rows are therefore copied to a new database in steps. Between
//! the steps, flushes continue, and also write to the part that has been copied. Replacing the
//! manifest switches to the new copy, so a crash leaves one complete copy and one to remove.

use core::{ops::Bound, time::Duration};
use std::{
    sync::Arc,
    thread::JoinHandle,
    time::{Instant, SystemTime},
};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{Shared, Stored, SyncMode};
use crate::{
    Rows, StoreError,
    database::{self, Database, SEGMENT_BYTES, Sled, catch_panic},
    files::{Directory, Files as _, io_error},
    format,
    manifest::Manifest,
};

/// Deleted rows are erased this often, in seconds.
const ERASE_INTERVAL: u64 = 24 * 60 * 60;
/// A new copy has at most about this many times the size of its rows, because sled writes a row
/// again whenever its page splits.
const NEW_COPY_FACTOR: u64 = 4;
/// A file is rewritten once it has this many times the size of its rows, plus [`SLACK_BYTES`].
const OVERSIZE_FACTOR: u64 = 6;
const SLACK_BYTES: u64 = 3 * SEGMENT_BYTES as u64;
/// The size of the rows that one step copies. A flush waits for at most one step.
const STEP_BYTES: u64 = 2 << 20;
/// The longest pause between two checks. Every flush also causes a check.
const CHECK_INTERVAL: Duration = Duration::from_mins(10);
/// The pause after a rewrite that has failed.
const RETRY_DELAY: Duration = Duration::from_mins(1);

/// Returns the time in Unix seconds.
pub(super) fn unix_seconds() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

/// The facts that decide whether a rewrite is due.
#[derive(Clone, Copy, Debug)]
struct Usage {
    file_bytes: u64,
    row_bytes: u64,
    /// The age of the oldest deletion that may still be on the disk, in seconds.
    unerased_seconds: u64,
}

impl Usage {
    fn is_oversized(self) -> bool {
        self.file_bytes > OVERSIZE_FACTOR * self.row_bytes + SLACK_BYTES
    }

    fn needs_erasure(self) -> bool {
        self.unerased_seconds >= ERASE_INTERVAL
    }

    /// Returns the free space that a rewrite must leave. It uses part of the reserve, and so makes
    /// the node reject writes, only if that frees more space than it takes.
    fn space_to_keep(self, reserve: u64) -> u64 {
        let kept = if self.is_oversized() { reserve / 4 } else { reserve };
        kept.saturating_add(2 * SEGMENT_BYTES as u64)
    }
}

/// Wakes or stops the reclaimer's thread.
#[derive(Debug, Default)]
pub(super) struct Signal {
    state: Mutex<SignalState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct SignalState {
    is_enabled: bool,
    is_woken: bool,
    is_stopped: bool,
}

impl Signal {
    /// Allows rewrites from now on.
    pub(super) fn enable(&self) {
        let was_enabled = core::mem::replace(&mut self.state.lock().is_enabled, true);
        if !was_enabled {
            self.wake();
        }
    }

    /// Reports the end of a flush.
    pub(super) fn wake(&self) {
        self.state.lock().is_woken = true;
        self.changed.notify_all();
    }

    /// Waits for the end of a flush, or for `timeout`. Fails once the engine is closing.
    fn wait(&self, timeout: Duration) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        let is_idle = |state: &mut SignalState| !state.is_woken && !state.is_stopped;
        self.changed.wait_while_for(&mut state, is_idle, timeout);
        state.is_woken = false;
        if state.is_stopped { Err(StoreError::Closed) } else { Ok(()) }
    }

    /// Waits for `duration`. Fails once the engine is closing.
    fn sleep(&self, duration: Duration) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, |state| !state.is_stopped, duration);
        if state.is_stopped { Err(StoreError::Closed) } else { Ok(()) }
    }
}

/// A new copy of the database that is being written.
#[derive(Debug)]
pub(super) struct Rewrite {
    copy: u64,
    target: Arc<dyn Database>,
    /// The last key that was copied. Up to it, the target has the same rows as the database.
    copied: Option<Bytes>,
    /// Set if a flush could not write to the target. That ends the rewrite, but not the flush.
    failure: Option<StoreError>,
}

impl Rewrite {
    /// Repeats a write to the database, unless a later step will copy the row.
    pub(super) fn mirror(&mut self, key: &Bytes, value: Option<&Bytes>) {
        if self.failure.is_none() && self.copied.as_ref().is_some_and(|copied| key <= copied) {
            self.failure = self.target.write(key, value).err();
        }
    }
}

/// The reclaimer's thread. Dropping this abandons a rewrite, and waits for the thread.
#[derive(Debug)]
pub(super) struct ReclaimerThread {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for ReclaimerThread {
    fn drop(&mut self) {
        self.shared.reclaimer.state.lock().is_stopped = true;
        self.shared.reclaimer.changed.notify_all();
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::warn!("the thread that reclaims the store's disk space has panicked");
        }
    }
}

/// Rewrites the database whenever that is due.
pub(super) struct Reclaimer {
    shared: Arc<Shared>,
    directory: Arc<Directory>,
}

impl Reclaimer {
    pub(super) fn new(shared: Arc<Shared>, directory: Arc<Directory>) -> Self {
        Self { shared, directory }
    }

    /// Runs the reclaimer on its own thread.
    pub(super) fn spawn(self) -> Result<ReclaimerThread, StoreError> {
        let shared = Arc::clone(&self.shared);
        let thread = std::thread::Builder::new()
            .name("tidegate-reclaim".to_owned())
            .spawn(move || self.run())
            .map_err(|error| StoreError::Io(error.to_string()))?;
        Ok(ReclaimerThread { shared, thread: Some(thread) })
    }

    fn run(&self) {
        while self.shared.check_not_failed().is_ok() {
            let is_enabled = self.shared.reclaimer.state.lock().is_enabled;
            let result = if is_enabled { self.reclaim_if_due(unix_seconds()) } else { Ok(()) };
            let waited = match result {
                Ok(()) => self.shared.reclaimer.wait(CHECK_INTERVAL),
                Err(StoreError::Closed) => return,
                Err(error) => {
                    tracing::warn!(%error, "failed to reclaim the store's disk space");
                    self.shared.reclaimer.sleep(RETRY_DELAY)
                }
            };
            if waited.is_err() {
                return;
            }
        }
    }

    fn usage(&self, now: u64) -> Result<Usage, StoreError> {
        let stored = self.shared.stored.lock();
        let path = self.directory.path(&database::file_name(stored.manifest.copy));
        Ok(Usage {
            file_bytes: path.metadata().map_err(|e| io_error(&path, &e))?.len(),
            row_bytes: stored.row_bytes,
            // A clock that was set back must not postpone the erasure.
            unerased_seconds: now.abs_diff(stored.manifest.erased_at),
        })
    }

    fn reclaim_if_due(&self, now: u64) -> Result<(), StoreError> {
        let usage = self.usage(now)?;
        if !usage.is_oversized() && !usage.needs_erasure() {
            return Ok(());
        }
        let started_at = Instant::now();
        let space_to_keep = usage.space_to_keep(self.shared.options.reserve_bytes);
        self.check_space(space_to_keep.saturating_add(NEW_COPY_FACTOR * usage.row_bytes))?;
        let is_erasing = usage.needs_erasure() && self.empty_journals()?;
        let rewritten = self.rewrite(space_to_keep, is_erasing.then_some(now));
        let removed = self.clean_up();
        rewritten.and(removed)?;
        tracing::info!(
            bytes_before = usage.file_bytes,
            bytes_after = self.usage(now)?.file_bytes,
            elapsed = ?started_at.elapsed(),
            "rewrote the store's database"
        );
        Ok(())
    }

    fn check_space(&self, reserve: u64) -> Result<(), StoreError> {
        let available = self.shared.available();
        if available < reserve { Err(StoreError::Full { available, reserve }) } else { Ok(()) }
    }

    /// Flushes all journals, so that their deletions reach the database before it is copied.
    /// Returns false if the disk has no room for that.
    fn empty_journals(&self) -> Result<bool, StoreError> {
        let Some(journal) = self.shared.flush_all()? else { return Ok(false) };
        while self.shared.stored.lock().manifest.first_journal < journal {
            self.shared.check_not_failed()?;
            self.shared.reclaimer.wait(CHECK_INTERVAL)?;
        }
        Ok(true)
    }

    fn rewrite(&self, space_to_keep: u64, erased_at: Option<u64>) -> Result<(), StoreError> {
        self.begin()?;
        loop {
            self.shared.reclaimer.sleep(Duration::ZERO)?;
            self.check_space(space_to_keep)?;
            let mut stored = self.shared.stored.lock();
            if self.copy_step(&mut stored, STEP_BYTES)? {
                return self.switch(&mut stored, erased_at);
            }
            MutexGuard::unlock_fair(stored);
        }
    }

    /// Creates an empty copy.
    fn begin(&self) -> Result<(), StoreError> {
        // An earlier attempt may have failed to remove its files.
        self.remove_other_copies()?;
        format::record_rewrite(&*self.directory)?;
        let copy = self.shared.stored.lock().manifest.copy + 1;
        let options = self.shared.options;
        let has_fsync = options.sync == SyncMode::Fsync;
        let target = Arc::new(Sled::open(&self.directory, copy, options.cache_bytes, has_fsync)?);
        let rewrite = Rewrite { copy, target, copied: None, failure: None };
        self.shared.stored.lock().rewrite = Some(rewrite);
        Ok(())
    }

    /// Copies about `bytes` of rows. Returns true if the target has all rows, and is synced.
    fn copy_step(&self, stored: &mut Stored, bytes: u64) -> Result<bool, StoreError> {
        self.shared.check_not_failed()?;
        let rewrite = stored.rewrite.as_mut().ok_or(StoreError::Closed)?;
        if let Some(error) = &rewrite.failure {
            return Err(error.clone());
        }
        let source = stored.manifest.copy;
        let read = || self.read_rows(source, rewrite.copied.as_ref(), bytes);
        let rows = match catch_panic(&*self.directory, source, read) {
            Err(error @ StoreError::Corrupt(_)) => return self.shared.fail(error),
            rows => rows?,
        };
        for (key, value) in &rows {
            rewrite.target.write(key, Some(value))?;
        }
        let Some((last, _)) = rows.last() else {
            rewrite.target.sync()?;
            return Ok(true);
        };
        rewrite.copied = Some(last.clone());
        Ok(false)
    }

    /// Returns about `bytes` of the rows that follow `after` in the current copy.
    fn read_rows(&self, copy: u64, after: Option<&Bytes>, bytes: u64) -> Result<Rows, StoreError> {
        let database = self.shared.database();
        let start = after.cloned().map_or(Bound::Unbounded, Bound::Excluded);
        let mut rows = Rows::new();
        let mut total = 0;
        for row in database.range((start, Bound::Unbounded)) {
            let (key, value) = row?;
            if rows.last().map(|(last, _)| last).or(after).is_some_and(|last| *last >= key) {
                return Err(database::inconsistent(&*self.directory, copy));
            }
            total += database::row_bytes(&key, Some(value.len()));
            rows.push((key, value));
            if total >= bytes {
                break;
            }
        }
        Ok(rows)
    }

    /// Makes the complete target the current copy. The manifest keeps its checksum, so the next
    /// start verifies the copy against what was written, and not against what was read.
    fn switch(&self, stored: &mut Stored, erased_at: Option<u64>) -> Result<(), StoreError> {
        let rewrite = stored.rewrite.as_mut().ok_or(StoreError::Closed)?;
        let erased_at = erased_at.unwrap_or(stored.manifest.erased_at);
        let manifest = Manifest { copy: rewrite.copy, erased_at, ..stored.manifest };
        if let Err(error) = manifest.write(&*self.directory) {
            let is_unchanged = Manifest::read(&*self.directory) == Ok(stored.manifest);
            return if is_unchanged { Err(error) } else { self.shared.fail(error) };
        }
        stored.manifest = manifest;
        // The old copy is closed later, because that is slow.
        core::mem::swap(&mut *self.shared.database.write(), &mut rewrite.target);
        rewrite.copied = None;
        Ok(())
    }

    /// Closes and removes the copy that has been replaced or abandoned.
    fn clean_up(&self) -> Result<(), StoreError> {
        let rewrite = self.shared.stored.lock().rewrite.take();
        drop(rewrite);
        self.remove_other_copies()
    }

    /// Removes every copy that the manifest does not name.
    pub(super) fn remove_other_copies(&self) -> Result<(), StoreError> {
        // After a failure, it is unknown which manifest is on the disk.
        self.shared.check_not_failed()?;
        let current = self.shared.stored.lock().manifest.copy;
        database::remove_other_copies(&self.directory, current)
    }
}

#[cfg(test)]
mod tests;
