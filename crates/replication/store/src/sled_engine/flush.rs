//! Moves rows from the write buffer to the journal, and from there to the database.

use std::{sync::Arc, thread::JoinHandle};

use bytes::Bytes;

use super::{BUFFERED_MAX, Shared, Stored, SyncMode, write_row};
use crate::{
    StoreError,
    journal::{self, Journal, Spare},
    manifest::{Manifest, Position, checksum_after},
    overlay::Flush,
};

/// Number of older journals retained for their Raft log rows. With the current one, they cover what
/// a busy Raft group writes between two purges.
const RETAINED_JOURNALS: usize = 2;
/// Journals are retained and reused only while the disk has this many free bytes beyond its
/// reserve.
const RETENTION_HEADROOM: u64 = 256 << 20;
/// A flush waits until this many bytes are free, or the reserve if that is less. sled must be
/// reopened after it has hit a full disk.
const FLUSH_SPACE_MIN: u64 = 4 * BUFFERED_MAX as u64;

/// The active journal and the thread that flushes the previous one.
#[derive(Debug)]
pub(super) struct JournalState {
    journal: Journal,
    /// The number of older journals that are retained for their Raft log rows.
    retained: usize,
    flush_thread: Option<JoinHandle<()>>,
}

impl JournalState {
    pub(super) fn new(journal: Journal) -> Self {
        Self { journal, retained: 0, flush_thread: None }
    }

    /// Waits for the current flush. Fails if its thread has panicked.
    pub(super) fn join_flush(&mut self) -> Result<(), StoreError> {
        let thread = self.flush_thread.take();
        thread.map_or(Ok(()), |thread| thread.join().map_err(|_| StoreError::Closed))
    }
}

/// The switch from one journal to the next.
#[derive(Clone, Copy)]
struct Rotation {
    /// The end of the old journal's frames, in bytes.
    closed_length: u64,
    /// The end of the new journal's header.
    synced: Position,
}

impl Shared {
    fn is_low_on_space(&self) -> bool {
        self.available() < self.options.reserve_bytes.saturating_add(RETENTION_HEADROOM)
    }

    fn has_space_to_flush(&self) -> bool {
        self.available() >= self.options.reserve_bytes.min(FLUSH_SPACE_MIN)
    }

    /// Appends pending rows to the journal, and starts a flush if the buffer is large.
    pub(super) fn write_back(self: &Arc<Self>, buffered_max: usize) -> Result<(), StoreError> {
        let journal_state = &mut *self.journal_state.lock();
        // Flush the retained rows while the disk still has room for them.
        let retained = if self.is_low_on_space() { 0 } else { RETAINED_JOURNALS };
        let buffered = self.log(journal_state, self.options.sync == SyncMode::Fsync)?;
        let is_due = buffered > buffered_max || journal_state.retained > retained;
        if is_due && self.has_space_to_flush() {
            self.start_flush(journal_state, retained)?;
        }
        Ok(())
    }

    /// Starts a flush of all rows, and returns the number of the only journal that will remain.
    /// Returns `None` if the disk has no room for that.
    pub(super) fn flush_all(self: &Arc<Self>) -> Result<Option<u64>, StoreError> {
        if !self.has_space_to_flush() {
            return Ok(None);
        }
        let journal_state = &mut *self.journal_state.lock();
        self.start_flush(journal_state, 0)?;
        Ok(Some(journal_state.journal.synced().journal))
    }

    /// Appends pending rows to the journal and returns the number of buffered bytes.
    pub(super) fn log(
        &self,
        journal_state: &mut JournalState,
        sync: bool,
    ) -> Result<usize, StoreError> {
        self.check_not_failed()?;
        let (body, bytes) = {
            let mut buffer = self.buffer.lock();
            (core::mem::take(&mut buffer.unlogged), buffer.overlay.bytes())
        };
        match journal_state.journal.append(&body, sync) {
            Ok(()) => Ok(bytes),
            Err(error @ StoreError::Full { .. }) => {
                // Nothing was written, so keep the rows in order for the next sync.
                let unlogged = &mut self.buffer.lock().unlogged;
                let later = core::mem::replace(unlogged, body);
                unlogged.extend(later);
                Err(error)
            }
            Err(error) => self.fail(error),
        }
    }

    /// Switches to the next journal, and flushes all rows except the Raft log rows of the last
    /// `retained` journals.
    fn start_flush(
        self: &Arc<Self>,
        journal_state: &mut JournalState,
        retained: usize,
    ) -> Result<(), StoreError> {
        // Only one flush runs at a time, so wait for the previous one.
        journal_state.join_flush().or_else(|error| self.fail(error))?;
        self.check_not_failed()?;
        let (body, flush) = {
            let mut buffer = self.buffer.lock();
            (core::mem::take(&mut buffer.unlogged), buffer.overlay.begin_flush(retained))
        };
        // Rows must reach the journal before the database, because startup replays the journal over
        // it.
        let journal = &mut journal_state.journal;
        let sync = self.options.sync == SyncMode::Fsync;
        journal.append(&body, sync).or_else(|error| self.fail(error))?;
        let closed_length = journal.synced().offset;
        let spare = self.spare.lock().take();
        journal.rotate(spare).or_else(|error| self.fail(error))?;
        let rotation = Rotation { closed_length, synced: journal.synced() };
        journal_state.retained = journal_state.retained + 1 - flush.journals;
        if !self.has_threads {
            self.run_flush(&flush, rotation);
            return self.check_not_failed();
        }
        let shared = Arc::clone(self);
        let thread = std::thread::Builder::new()
            .name("tidegate-flush".to_owned())
            .spawn(move || shared.run_flush(&flush, rotation));
        let thread = thread.or_else(|error| self.fail(StoreError::Io(error.to_string())))?;
        journal_state.flush_thread = Some(thread);
        Ok(())
    }

    /// Completes a flush and disposes of its journals.
    fn run_flush(&self, flush: &Flush, rotation: Rotation) {
        if let Err(error) = self.try_flush(flush, rotation) {
            tracing::error!(
                %error,
                "failed to flush the journal; the store rejects writes until it is reopened"
            );
            drop(self.fail::<()>(error));
        }
        self.reclaimer.wake();
    }

    fn try_flush(&self, flush: &Flush, rotation: Rotation) -> Result<(), StoreError> {
        let Manifest { checksum, first_journal, .. } = self.stored.lock().manifest;
        let database = self.database();
        let checksum = checksum_after(checksum, flush.changes(), |key| {
            flush.retained_row(key).map_or_else(|| database.get(key), |row| Ok(row.clone()))
        })?;
        self.flush_rows(flush.rows(), checksum, rotation.synced)?;
        self.buffer.lock().overlay.finish_flush(flush);
        let first_needed = first_journal + flush.journals as u64;
        self.release_journals_before(first_needed)?;
        if flush.journals > 0 && !self.is_low_on_space() {
            // The next journal will probably be as long as the last one.
            let length = rotation.closed_length.min(BUFFERED_MAX as u64);
            let spare = Spare::recycle(&*self.files, first_journal, length)?;
            *self.spare.lock() = spare;
        }
        journal::remove_before(&*self.files, first_needed)
    }

    /// Writes rows of closed journals to the database, and syncs it. `checksum` is that of all
    /// rows before the active journal, and `synced` is a position in that journal.
    ///
    /// A sled batch would block all readers, and is unnecessary because the journals keep the rows.
    pub(super) fn flush_rows<'r>(
        &self,
        rows: impl Iterator<Item = (&'r Bytes, &'r Option<Bytes>)>,
        checksum: u64,
        synced: Position,
    ) -> Result<(), StoreError> {
        let Stored { manifest, row_bytes, rewrite } = &mut *self.stored.lock();
        self.check_not_failed()?;
        *manifest =
            Manifest { checksum_journal: synced.journal - 1, checksum, synced, ..*manifest };
        let database = self.database();
        manifest.write(&*self.files)?;
        for (key, value) in rows {
            write_row(&*database, key, value.as_ref(), row_bytes)?;
            if let Some(rewrite) = rewrite {
                rewrite.mirror(key, value.as_ref());
            }
        }
        database.sync()
    }

    /// Records that the rows of the journals before `first` are all in the database.
    pub(super) fn release_journals_before(&self, first: u64) -> Result<(), StoreError> {
        let manifest = &mut self.stored.lock().manifest;
        if manifest.first_journal != first {
            manifest.first_journal = first;
            manifest.write(&*self.files)?;
        }
        Ok(())
    }
}
