//! Persists the sequence number of this node's events across restarts.

use tidegate_archive::{Archive, ArchiveError, Fact};

/// Name of the fact that stores the next sequence number. A ninth byte marks a clean shutdown.
const SEQUENCE: &str = "sequence";

/// Encodes the next sequence number. `is_last` marks a clean shutdown.
pub(crate) fn sequence_fact(next: u64, is_last: bool) -> Fact {
    (SEQUENCE.to_owned(), next.to_be_bytes().into_iter().chain(is_last.then_some(1)).collect())
}

/// Returns the next sequence number and whether the previous shutdown was unclean. In that case, as
/// on a new disk, the sequence jumps to the time in microseconds: the gap is visible and no number
/// is reused.
pub(crate) fn resume(archive: &Archive, now: u64) -> Result<(u64, bool), ArchiveError> {
    let fact = archive.fact(SEQUENCE)?.unwrap_or_default();
    let stored = fact.first_chunk().copied().map_or(0, u64::from_be_bytes);
    let next = if fact.len() > 8 { stored } else { (stored + 1).max(now.saturating_mul(1_000)) };
    // A node with a full disk must still start and serve decisions.
    if let Err(error) = archive.append(&[], &[sequence_fact(next, false)], now) {
        tracing::warn!(%error, "failed to record the startup in the audit log");
    }
    Ok((next, fact.len() == 8))
}
