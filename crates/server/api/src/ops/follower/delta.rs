//! Finds the records of an account that have changed since a position.
//!
//! The store's index lists each key under its last write. The store is at least as new as any view,
//! so the keys after a position include all that differ in the view. Their values are read from the
//! view, which makes the result exact even while the store keeps changing.

use std::sync::Arc;

use bytes::Bytes;
use tidegate_model::{AccountState, Key};
use tidegate_replica::{Dot, Origin};
use tidegate_service::follower::{Entry, project};
use tidegate_store::{NodeStore, StoreError};

/// The index rows that a delta may read for any account. They include other accounts' rows.
const ROWS_MIN: usize = 4_096;
/// Further rows for each of the account's entities. Beyond that, a snapshot is cheaper.
const ROWS_PER_ENTITY: usize = 16;
/// The index rows after which one chunk ends, so that other streams get their turn.
const ROWS_PER_CHUNK: usize = 8_192;

/// The state of a delta after a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    More,
    Complete,
    /// The store cannot tell what has changed, or it would take too long.
    NeedsSnapshot,
}

/// The changes to an account between a position and a view.
pub(super) struct Delta {
    store: NodeStore,
    /// The account in the view.
    account: Arc<AccountState>,
    after: Dot,
    /// The view's position in the same origin.
    upto: u64,
    /// The last index row read.
    row: Option<Bytes>,
    /// The keys that have been read but not examined.
    keys: std::vec::IntoIter<Bytes>,
    rows_left: usize,
}

impl Delta {
    pub(super) fn new(store: NodeStore, account: Arc<AccountState>, after: Dot, upto: u64) -> Self {
        let entities = account.users().size_hint().0
            + account.groups().size_hint().0
            + account.roles().size_hint().0
            + account.policies().size_hint().0;
        let rows_left = ROWS_MIN + ROWS_PER_ENTITY * entities;
        Self { store, account, after, upto, row: None, keys: Vec::new().into_iter(), rows_left }
    }

    /// Returns about `bytes_max` of entries at most. It reads the disk.
    pub(super) fn next_chunk(&mut self, bytes_max: usize) -> (Vec<Entry>, Progress) {
        let mut entries = Vec::new();
        let progress = self.fill(&mut entries, bytes_max).unwrap_or_else(|error| {
            tracing::warn!(%error, "failed to read the index; the follower will get a snapshot");
            Progress::NeedsSnapshot
        });
        (entries, progress)
    }

    fn fill(&mut self, entries: &mut Vec<Entry>, bytes_max: usize) -> Result<Progress, StoreError> {
        if self.after.sequence == self.upto {
            return Ok(Progress::Complete);
        }
        if self.row.is_none() && !self.is_index_complete()? {
            return Ok(Progress::NeedsSnapshot);
        }
        let (mut bytes, mut rows) = (0, 0);
        while bytes < bytes_max && rows < ROWS_PER_CHUNK {
            let Some(key) = self.keys.next() else {
                let keys = self.store.keys_written_after(self.after, &mut self.row)?;
                if keys.is_empty() && self.is_index_complete()? {
                    return Ok(Progress::Complete);
                }
                if keys.is_empty() || keys.len() > self.rows_left {
                    return Ok(Progress::NeedsSnapshot);
                }
                self.rows_left -= keys.len();
                self.keys = keys.into_iter();
                continue;
            };
            rows += 1;
            let is_own = Key::account(&key) == Some(self.account.id().as_u64());
            if let Some((_, key)) = is_own.then(|| Key::decode_at(&key)).flatten() {
                let changed = project(&self.account, &key);
                bytes += changed.iter().map(Entry::size).sum::<usize>();
                entries.extend(changed);
            }
        }
        Ok(Progress::More)
    }

    /// Returns true if the index has a row for every key that changed up to the view. A collected
    /// tombstone has none, and a key that a later generation has written is listed there.
    fn is_index_complete(&self) -> Result<bool, StoreError> {
        let origin = self.after.origin;
        let Origin::Group { group, generation } = origin else { return Ok(false) };
        let next = Origin::Group { group, generation: generation.saturating_add(1) };
        Ok(self.store.collected(origin)? <= self.after.sequence
            && self.store.position(origin)? >= self.upto
            && self.store.position(next)? == 0)
    }
}

#[cfg(test)]
mod tests;
