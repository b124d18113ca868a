//! Decides when a log is purged.
//!
//! The log is divided at marks, which are a number of commands, of bytes or of hours apart. Each
//! new mark purges the entries up to the previous one. The last mark is stored, because otherwise a
//! node that restarts often would never purge.

use std::io;

use tidegate_replica::GroupId;
use tidegate_store::{Batch, NodeStore, Tree};

/// The name of the last mark's row in [`Tree::Meta`].
pub(crate) const MARK_KEY: &[u8] = b"compacted";
/// The most bytes of entries between two marks. The count starts over at a restart.
const INTERVAL_BYTES: usize = 32 << 20;
/// The longest time between two marks, in milliseconds, so that deleted data leaves a quiet log.
const INTERVAL_MILLIS: u64 = 12 * 3_600_000;

/// An applied entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    pub(crate) log_index: u64,
    /// The position of its last command.
    pub(crate) position: u64,
    /// Its time in milliseconds since the Unix epoch, or 0 before the first command.
    pub(crate) time: u64,
}

/// The progress of a log since its last mark.
#[derive(Debug)]
pub(crate) struct Compaction {
    group: GroupId,
    mark: Option<Mark>,
    bytes: usize,
}

impl Compaction {
    /// Reads the last mark of a Raft group's log.
    pub(crate) fn open(group: GroupId, store: &NodeStore) -> io::Result<Self> {
        let row = store.get_array::<24>(Tree::Meta, &NodeStore::group_key(group, MARK_KEY));
        let mark = row.map_err(io::Error::other)?.and_then(|row| {
            let numbers: [[u8; 8]; 3] = row.as_chunks::<8>().0.try_into().ok()?;
            let [log_index, position, time] = numbers.map(u64::from_be_bytes);
            Some(Mark { log_index, position, time })
        });
        Ok(Self { group, mark, bytes: 0 })
    }

    /// Counts the size of an applied entry.
    pub(crate) fn add_bytes(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Makes `applied` the next mark if one is due, which is after `every` commands at the latest.
    /// Returns the log index up to which the log is then purged.
    pub(crate) fn advance(&mut self, applied: Mark, every: u64, batch: &mut Batch) -> Option<u64> {
        // A later mark is left over from a log that a recovery has replaced.
        let last = self.mark.filter(|last| last.position <= applied.position);
        // The entries before a log's first command have no time.
        let is_undated = last.is_some_and(|last| last.time == 0 && applied.time > 0);
        let last = last.filter(|_| !is_undated);
        let is_due = last.is_none_or(|last| {
            applied.position - last.position >= every
                || self.bytes >= INTERVAL_BYTES
                || applied.time.abs_diff(last.time) >= INTERVAL_MILLIS
        });
        if !is_due {
            return None;
        }
        (self.mark, self.bytes) = (Some(applied), 0);
        let row = [applied.log_index, applied.position, applied.time].map(u64::to_be_bytes);
        batch.put(Tree::Meta, NodeStore::group_key(self.group, MARK_KEY), row.concat());
        last.map(|last| last.log_index)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tidegate_store::{Committer, Engine, MemoryEngine};

    use super::*;

    /// Applies entries of `bytes`, at `time_of` their index, and returns the purges.
    fn purges(restarts: bool, bytes: usize, time_of: impl Fn(u64) -> u64) -> Vec<u64> {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let store = NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap();
        let open = || Compaction::open(GroupId(1), &store).unwrap();
        let (mut compaction, mut purges) = (open(), Vec::new());
        for log_index in 1..=12 {
            if restarts {
                compaction = open();
            }
            let mark = Mark { log_index, position: 10 * log_index, time: time_of(log_index) };
            let mut batch = Batch::default();
            compaction.add_bytes(bytes);
            purges.extend(compaction.advance(mark, 50, &mut batch));
            store.engine().apply(&batch).unwrap();
        }
        purges
    }

    #[test]
    fn purges_by_count_however_often_the_node_restarts() {
        for (restarts, time) in [(false, 1), (true, 1), (true, 0)] {
            assert_eq!(purges(restarts, 1, |_| time), [1, 6]);
        }
    }

    #[test]
    fn purges_large_entries_sooner() {
        assert_eq!(purges(false, INTERVAL_BYTES / 4, |_| 1), [1, 5]);
    }

    #[test]
    fn purges_old_entries_of_a_quiet_log() {
        assert_eq!(purges(true, 1, |index| index * INTERVAL_MILLIS / 3), [1, 4, 7]);
    }

    #[test]
    fn the_first_command_does_not_age_the_entries_before_it() {
        let time_of = |index| if index < 3 { 0 } else { 9 * INTERVAL_MILLIS };
        assert_eq!(purges(true, 1, time_of), [3]);
    }
}
