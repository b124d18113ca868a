//! The stored clock that determines when blocks expire.

use tidegate_archive::{Archive, ArchiveError};

use crate::{backlog::DAY_MILLIS, log::AuditLog};

/// Name of the fact that stores the retention clock.
pub(crate) const RETENTION_CLOCK_FACT: &str = "age";

/// Returns the stored retention clock, in milliseconds since the Unix epoch.
pub(crate) fn read_retention_clock(archive: &Archive) -> Result<Option<u64>, ArchiveError> {
    let fact = archive.fact(RETENTION_CLOCK_FACT)?;
    Ok(fact.and_then(|fact| fact.first_chunk().copied()).map(u64::from_be_bytes))
}

/// Returns the time before which blocks have expired, in milliseconds since the Unix epoch.
pub(crate) fn retention_cutoff(log: &AuditLog) -> Result<u64, ArchiveError> {
    Ok(cutoff(
        read_retention_clock(&log.archive)?,
        log.now(),
        log.cluster.config.audit.retention_days,
    ))
}

/// Returns the time `days` before the retention clock or the wall clock, whichever is earlier.
pub(crate) fn cutoff(retention_clock: Option<u64>, now: u64, days: u32) -> u64 {
    retention_clock.unwrap_or(now).min(now).saturating_sub(u64::from(days) * DAY_MILLIS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cutoff_does_not_follow_a_clock_that_jumps_ahead() {
        let day_at = |day| cutoff(Some(1_000 * DAY_MILLIS), day * DAY_MILLIS, 90) / DAY_MILLIS;
        assert_eq!([1_000, 1_365, 500].map(day_at), [910, 910, 410]);
    }
}
