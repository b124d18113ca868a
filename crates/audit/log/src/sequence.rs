//! Persists the sequence number of this node's events across restarts.
//!
//! The archive has the number, and the node's store has a high-water mark of it. An archive that is
//! behind the mark was deleted, truncated or replaced with an older copy.

use tidegate_archive::{Archive, ArchiveError, Fact};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

/// Name of the fact that stores the next sequence number. A ninth byte marks a clean shutdown.
const SEQUENCE: &str = "sequence";
/// Key of the high-water mark in [`Tree::Store`].
const HIGH_WATER_MARK_KEY: &str = "audit-sequence";

/// The state in which the previous run left the archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Resumed {
    /// The next sequence number.
    pub(crate) next: u64,
    pub(crate) had_unclean_shutdown: bool,
    /// Whether the archive lacks events that it had stored durably.
    pub(crate) is_behind: bool,
}

/// Encodes the next sequence number. `is_last` marks a clean shutdown.
pub(crate) fn sequence_fact(next: u64, is_last: bool) -> Fact {
    (SEQUENCE.to_owned(), next.to_be_bytes().into_iter().chain(is_last.then_some(1)).collect())
}

/// Returns the high-water mark, or 0 if the store has none.
pub(crate) fn high_water_mark(store: &NodeStore) -> Result<u64, StoreError> {
    let row = store.get_array(Tree::Store, HIGH_WATER_MARK_KEY.as_bytes())?;
    Ok(row.map_or(0, u64::from_be_bytes))
}

/// Records a sequence number that is durable in the archive. Any earlier mark is a lower bound too,
/// so this does not wait for the disk.
pub(crate) fn raise_high_water_mark(store: &NodeStore, next: u64) {
    let batch = Batch::of(Tree::Store, HIGH_WATER_MARK_KEY, next.to_be_bytes().to_vec());
    if let Err(error) = store.apply_buffered(&batch) {
        tracing::debug!(%error, "failed to record the audit log's sequence number");
    }
}

/// Continues the sequence. Unless the archive was closed cleanly and is complete, the sequence
/// jumps to the time in microseconds: the gap is visible and no number is reused.
pub(crate) fn resume(archive: &Archive, mark: u64, now: u64) -> Result<Resumed, ArchiveError> {
    let fact = archive.fact(SEQUENCE)?.unwrap_or_default();
    let stored = fact.first_chunk().copied().map_or(0, u64::from_be_bytes);
    let is_behind = stored < mark;
    let next = if fact.len() > 8 && !is_behind {
        stored
    } else {
        stored.max(mark).saturating_add(1).max(now.saturating_mul(1_000))
    };
    // An archive stays behind until its next block, which has the alarm about the loss.
    if !is_behind && let Err(error) = archive.append(&[], &[sequence_fact(next, false)], now) {
        // A node with a full disk must still start and serve decisions.
        tracing::warn!(%error, "failed to record the startup in the audit log");
    }
    Ok(Resumed { next, had_unclean_shutdown: fact.len() == 8, is_behind })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Resumes at 5 ms, and checks that a second start would still find a loss.
    fn resume_from(facts: &[Fact], mark: u64) -> (u64, bool) {
        let archive = Archive::in_memory().unwrap();
        archive.append(&[], facts, 0).unwrap();
        let resumed = resume(&archive, mark, 5).unwrap();
        assert_eq!(resume(&archive, mark, 6).unwrap().is_behind, resumed.is_behind);
        (resumed.next, resumed.is_behind)
    }

    #[test]
    fn an_archive_behind_the_mark_is_reported_and_reuses_no_number() {
        let closed = |next| [sequence_fact(next, true)];
        assert_eq!(resume_from(&[], 0), (5_000, false));
        assert_eq!(resume_from(&closed(70), 0), (70, false));
        assert_eq!(resume_from(&closed(70), 70), (70, false));
        assert_eq!(resume_from(&[sequence_fact(70, false)], 60), (5_000, false));
        assert_eq!(resume_from(&[], 70), (5_000, true));
        assert_eq!(resume_from(&closed(69), 70), (5_000, true));
        assert_eq!(resume_from(&closed(69), 9_000), (9_001, true));
    }
}
