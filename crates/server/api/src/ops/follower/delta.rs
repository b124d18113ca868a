//! Finds the records of an account that have changed since a position.
//!
//! The values of the changed keys are read from the view, which makes the result exact even while
//! the store keeps changing.

use std::sync::Arc;

use tidegate_model::{AccountState, Key};
use tidegate_replica::Dot;
use tidegate_service::follower::{Entry, project};
use tidegate_store::NodeStore;

use crate::ops::feed::{ChangedKeys, IndexGap, ROWS_PER_JOB};

/// The index rows that a delta may read for any account. They include other accounts' rows.
const ROWS_MIN: usize = 4_096;
/// Further rows for each of the account's entities. Beyond that, a snapshot is cheaper.
const ROWS_PER_ENTITY: usize = 16;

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
    /// The account in the view.
    account: Arc<AccountState>,
    keys: ChangedKeys,
    rows_left: usize,
}

impl Delta {
    /// `upto` is the view's position in the origin of `after`.
    pub(super) fn new(store: NodeStore, account: Arc<AccountState>, after: Dot, upto: u64) -> Self {
        let entities = account.users().size_hint().0
            + account.groups().size_hint().0
            + account.roles().size_hint().0
            + account.policies().size_hint().0;
        let rows_left = ROWS_MIN + ROWS_PER_ENTITY * entities;
        Self { account, keys: ChangedKeys::new(store, after, upto), rows_left }
    }

    /// Returns about `bytes_max` of entries at most. It reads the disk.
    pub(super) fn next_chunk(&mut self, bytes_max: usize) -> (Vec<Entry>, Progress) {
        let mut entries = Vec::new();
        let progress = self.fill(&mut entries, bytes_max).unwrap_or_else(|gap| {
            if let IndexGap::Unreadable(error) = gap {
                tracing::warn!(%error, "failed to read the index; the follower gets a snapshot");
            }
            Progress::NeedsSnapshot
        });
        (entries, progress)
    }

    fn fill(&mut self, entries: &mut Vec<Entry>, bytes_max: usize) -> Result<Progress, IndexGap> {
        let (mut bytes, mut rows) = (0, 0);
        while bytes < bytes_max && rows < ROWS_PER_JOB {
            let Some((_, key)) = self.keys.next_key()? else { return Ok(Progress::Complete) };
            if self.rows_left == 0 {
                return Ok(Progress::NeedsSnapshot);
            }
            self.rows_left -= 1;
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
}

#[cfg(test)]
mod tests;
