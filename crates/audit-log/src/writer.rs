//! The background task that flushes the backlog, drains the outbox and maintains the archive.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use prost::Message as _;
use tidegate_archive::ArchiveError;
use tidegate_audit::{Event, Kind, Unsealed, alarms::Rule};

use crate::{
    backlog::DAY_MILLIS,
    blocks::{prepare, write, write_now},
    log::AuditLog,
    outbox::Drainer,
    sequence::sequence_fact,
};

/// Events of read requests are durable after this interval plus one write.
const FLUSH_INTERVAL: Duration = Duration::from_millis(500);
/// Failed authentications and dropped events are reported this often.
const MINUTE: Duration = Duration::from_mins(1);
/// Name of the fact that stores the retention clock.
const AGE: &str = "age";
/// The most that the retention clock advances per [`MINUTE`].
const AGE_STEP_MAX_MILLIS: u64 = 600_000;

/// Advances the retention clock. Its steps are bounded and it never goes back, so a wall clock that
/// jumps years ahead does not empty the log.
fn advance_age(before: Option<u64>, now: u64) -> u64 {
    before.map_or(now, |before| now.clamp(before, before.saturating_add(AGE_STEP_MAX_MILLIS)))
}

/// A handle to the writer's state, shared by [`run`] and [`end`].
#[derive(Clone, Debug, Default)]
pub struct Writer(Arc<Mutex<State>>);

/// The state kept between passes.
#[derive(Debug, Default)]
struct State {
    /// Events that could not be written yet, and their size in the backlog.
    unwritten: (Unsealed, usize),
    /// The monotonic time of the last report.
    reported: Duration,
    /// The retention clock: the time by which events expire.
    age: u64,
    has_expired: bool,
    has_summarized: bool,
    outbox: Drainer,
}

impl State {
    fn flush(&mut self, log: &AuditLog) -> Result<(), ArchiveError> {
        self.write_unwritten(log)?;
        let (events, gap, bytes) = log.backlog.lock().take();
        *log.sequence.lock() += gap;
        log.cluster.metrics.audit_dropped.inc_by(gap);
        let events = events.into_iter().filter_map(|encoded| Event::decode(&encoded[..]).ok());
        self.unwritten = (prepare(log, events), bytes);
        self.write_unwritten(log)
    }

    fn write_unwritten(&mut self, log: &AuditLog) -> Result<(), ArchiveError> {
        write(log, Kind::Calls, &self.unwritten.0)?;
        log.backlog.lock().written(core::mem::take(&mut self.unwritten).1);
        Ok(())
    }

    /// Writes the counts of failed authentications, and reports dropped events.
    fn end_minute(log: &AuditLog) -> Result<(), ArchiveError> {
        let (dropped, throttled, is_low) = {
            let mut backlog = log.backlog.lock();
            backlog.sweep(log.now());
            (
                core::mem::take(&mut backlog.dropped),
                core::mem::take(&mut backlog.throttled),
                backlog.is_low,
            )
        };
        let lost = |account, what: &str| {
            log.report(Rule::RecordsLost, account, format!("{}: {what}", log.cluster.me));
        };
        for (account, count) in dropped {
            lost(account, &format!("{count} records got no room"));
        }
        for (account, count) in throttled {
            lost(
                account,
                &format!(
                    "{count} calls were throttled by audit.daily_bytes_max, and have no record"
                ),
            );
        }
        let troubles = core::mem::take(&mut *log.troubles.lock());
        let low = "the disk is below audit.reserve_bytes, so it records no reads and pulls nothing";
        for trouble in troubles.into_iter().chain(is_low.then_some(low)) {
            lost(log.operator(), trouble);
        }
        if is_low {
            return Ok(());
        }
        let mut events = log.failures.lock().take(log.operator());
        for event in &mut events {
            (event.id, event.region) =
                (log.random_id().to_vec().into(), log.cluster.region.to_string());
        }
        write_now(log, Kind::Strangers, events.into_iter())
    }

    fn maintain(&mut self, log: &AuditLog) -> Result<(), ArchiveError> {
        let (settings, archive) = (&log.cluster.config.audit, &log.archive);
        let is_due = log.cluster.platform.monotonic() >= self.reported + MINUTE;
        if is_due {
            self.reported = log.cluster.platform.monotonic();
        }
        let ended = if is_due { Self::end_minute(log) } else { Ok(()) };
        if is_due {
            let known = archive.fact(AGE)?.and_then(|fact| fact.first_chunk().copied());
            self.age = advance_age(known.map(u64::from_be_bytes), log.now());
        }
        if core::mem::take(&mut self.has_expired) || is_due {
            let ago =
                |days: u32| self.age.min(log.now()).saturating_sub(u64::from(days) * DAY_MILLIS);
            self.has_expired =
                archive.expire(ago(settings.search_days), ago(settings.keep_days))?;
            archive.append(&[], &[(AGE.to_owned(), self.age.to_be_bytes().to_vec())], 0)?;
        }
        if is_due && archive.take_index_damage() {
            tracing::warn!(
                "the audit search index is damaged: affected searches read the blocks instead and \
                 are slower; check this node's disk"
            );
        }
        let is_low = log.backlog.lock().is_low;
        if (core::mem::take(&mut self.has_summarized) || is_due) && !is_low {
            self.has_summarized = archive.summarize()?;
        }
        ended
    }

    fn pass(&mut self, log: &AuditLog) {
        let free = log.folder.as_ref().and_then(|folder| fs4::available_space(folder).ok());
        log.backlog.lock().is_low =
            free.is_some_and(|free| free < log.cluster.config.audit.reserve_bytes);
        let written = self.flush(log);
        let was_failing = log.is_failing.swap(written.is_err(), Ordering::AcqRel);
        log.cluster.metrics.audit_failing.set(written.is_err().into());
        match written {
            Err(error) if !was_failing => {
                log.report(
                    Rule::RecordsLost,
                    log.operator(),
                    format!("{}: {error}", log.cluster.me),
                );
            }
            _ => {}
        }
        self.outbox.run_once(log);
        if let Err(error) = self.maintain(log) {
            tracing::warn!(%error, "the audit trail was not tended");
        }
    }
}

/// Runs the writer. Never returns.
pub async fn run(log: Arc<AuditLog>, writer: Writer) {
    // Signatures include the cluster id, which exists only after bootstrap.
    while log.operator() == 0 {
        tokio::time::sleep(FLUSH_INTERVAL).await;
    }
    if log.had_unclean_shutdown {
        let message = format!(
            "{} did not stop in order: the records of its last reads may be lost",
            log.cluster.me
        );
        log.report(Rule::RecordsLost, log.operator(), message);
    }
    loop {
        let _woken = tokio::time::timeout(FLUSH_INTERVAL, log.hurry.notified()).await;
        let (shared, writer) = (Arc::clone(&log), writer.clone());
        let pass = log.with(move |_| {
            writer.0.lock().pass(&shared);
            Ok(())
        });
        if let Err(error) = pass.await {
            // Only a panic gets here. Returning reports it to the supervisor.
            tracing::error!(%error, "the audit log writer failed");
            return;
        }
    }
}

/// Flushes the remaining events and records a clean shutdown.
pub async fn end(log: &Arc<AuditLog>, writer: Writer) {
    let shared = Arc::clone(log);
    let ended = log.with(move |archive| {
        let (log, mut writer) = (&shared, writer.0.lock());
        if log.operator() != 0 {
            writer.flush(log)?;
            State::end_minute(log)?;
            // Both may have raised alarms.
            writer.flush(log)?;
        }
        archive.append(&[], &[sequence_fact(*log.sequence.lock(), true)], log.now())
    });
    if let Err(error) = ended.await {
        tracing::warn!(%error, "the last records were not written");
    }
}
