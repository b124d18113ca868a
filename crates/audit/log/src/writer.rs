//! The background task that flushes the backlog, drains the outbox and maintains the archive.

use std::{
    collections::BTreeSet,
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidegate_archive::ArchiveError;
use tidegate_audit::{
    BlockKind, Event, Pool, UnsealedEvents,
    alarms::{Alarm, Rule},
};
use tokio::time::{sleep, timeout};

use crate::{
    blocks::{prepare, write, write_now},
    capacity::Window,
    coverage::UNCLEAN_SHUTDOWN,
    integrity,
    log::AuditLog,
    outbox::Drainer,
    pull,
    retention::{RETENTION_CLOCK_FACT, cutoff, read_retention_clock},
    sequence::sequence_fact,
    share_alarms::ShareAlarms,
    shares::Room,
    unrecorded::collapse,
};

/// Events of read requests are durable after this interval plus one write.
const FLUSH_INTERVAL: Duration = Duration::from_millis(500);
/// How often an idle writer checks the free disk space.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// After a pass has taken this long, the peers are told that events may lack a block.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// A commit writes about 60 KB however few events it has. Those that anyone can cause get one
/// commit of their own per interval, and otherwise wait for the next commit.
pub(crate) const BATCH_INTERVAL: Duration = Duration::from_secs(30);
/// The number of such commits that can be saved up, so that an occasional denial does not wait.
const BATCH_BURST: u32 = 10;
/// Failed authentications and dropped events are reported this often.
const REPORT_INTERVAL: Duration = Duration::from_mins(1);
/// The most that the retention clock advances per [`REPORT_INTERVAL`].
const RETENTION_STEP_MAX_MILLIS: u64 = 600_000;

/// Advances the retention clock. Its steps are bounded and it never goes back, so a wall clock that
/// jumps years ahead does not empty the log.
fn advance_retention_clock(before: Option<u64>, now: u64) -> u64 {
    before.map_or(now, |before| now.clamp(before, before.saturating_add(RETENTION_STEP_MAX_MILLIS)))
}

/// A handle to the writer's state, shared by [`run`] and [`shutdown`].
#[derive(Clone, Debug, Default)]
pub struct Writer(Arc<Mutex<State>>);

/// The state kept between passes.
#[derive(Debug, Default)]
struct State {
    /// Events that could not be written yet, and their size in the backlog.
    unwritten: (UnsealedEvents, usize),
    /// The monotonic time of the last report.
    last_report: Duration,
    /// The monotonic time at which the whole [`BATCH_BURST`] is available again.
    burst_refilled_at: Duration,
    /// The retention clock: the time by which events expire.
    retention_clock: u64,
    has_expired: bool,
    has_summarized: bool,
    outbox: Drainer,
    window: Window,
    share_alarms: ShareAlarms,
    /// The strained allowances as of the announced head.
    strained: BTreeSet<(Pool, u64, Room)>,
}

impl State {
    /// Flushes the backlog, unless its events can wait and their commits are used up.
    fn flush_if_due(&mut self, log: &AuditLog) -> Result<(), ArchiveError> {
        let is_retry = self.unwritten.1 > 0;
        if !is_retry && log.backlog.lock().is_deferrable() {
            let now = log.cluster.platform.monotonic();
            let refilled_at = self.burst_refilled_at.max(now) + BATCH_INTERVAL;
            if refilled_at > now + BATCH_INTERVAL * BATCH_BURST {
                return Ok(());
            }
            self.burst_refilled_at = refilled_at;
        }
        self.flush(log)
    }

    fn flush(&mut self, log: &AuditLog) -> Result<(), ArchiveError> {
        let is_retry = self.unwritten.1 > 0;
        self.write_unwritten(log)?;
        let (events, gap, bytes) = log.backlog.lock().take();
        *log.sequence.lock() += gap;
        log.cluster.metrics.audit_dropped.inc_by(gap);
        self.unwritten = (prepare(log, events), bytes);
        self.write_unwritten(log)?;
        if bytes > 0 || is_retry {
            log.measure()?;
        }
        let mut backlog = log.backlog.lock();
        backlog.shares.finish_flush();
        backlog.reporting.clear();
        Ok(())
    }

    fn write_unwritten(&mut self, log: &AuditLog) -> Result<(), ArchiveError> {
        write(log, BlockKind::Requests, &self.unwritten.0)?;
        log.backlog.lock().mark_written(core::mem::take(&mut self.unwritten).1);
        Ok(())
    }

    /// Reports dropped events, and writes the counts of the requests that have no record.
    fn write_periodic_report(log: &AuditLog) -> Result<(), ArchiveError> {
        let (dropped, throttled, is_disk_low) = {
            let mut backlog = log.backlog.lock();
            backlog.sweep(log.now());
            let accounts: Vec<u64> = backlog.dropped.keys().copied().collect();
            backlog.reporting.extend(accounts);
            (
                core::mem::take(&mut backlog.dropped),
                core::mem::take(&mut backlog.throttled),
                backlog.is_disk_low,
            )
        };
        let report_loss = |account, detail: &str| {
            let message = format!("{}: {detail}", log.cluster.me);
            log.raise_if_room(Alarm::new(Rule::RecordsLost, account, message));
        };
        for (account, count) in dropped {
            report_loss(
                account,
                &format!("{count} records were dropped for lack of space or budget"),
            );
        }
        for (account, count) in throttled {
            report_loss(
                account,
                &format!(
                    "{count} requests were throttled by audit.daily_bytes_max and not recorded"
                ),
            );
        }
        let problems = core::mem::take(&mut *log.problems.lock());
        let low = if log.is_full.load(Ordering::Acquire) {
            "the audit log has reached audit.bytes_max, so reads are not recorded and replication \
             is paused"
        } else {
            "free disk space is below audit.reserve_bytes, so reads are not recorded and \
             replication is paused"
        };
        for problem in problems.into_iter().chain(is_disk_low.then_some(low)) {
            log.report(Rule::RecordsLost, log.operator(), format!("{}: {problem}", log.cluster.me));
        }
        if is_disk_low { Ok(()) } else { Self::write_counts(log) }
    }

    fn write_counts(log: &AuditLog) -> Result<(), ArchiveError> {
        let operator = log.operator();
        let room = log.backlog.lock().shares.room(Pool::Summaries, operator);
        if room == Room::Exhausted {
            // The tables are bounded, and keep counting until there is room.
            return Ok(());
        }
        let failures = log.failures.lock().take(operator);
        let unrecorded = log.backlog.lock().unrecorded.take(operator);
        let events = [failures, unrecorded].into_iter().flat_map(|events| match room {
            Room::Ample => events,
            _ => collapse(&events, operator).into_iter().collect(),
        });
        let events = events.map(|event| Event {
            id: log.random_id().to_vec().into(),
            region: log.cluster.region.to_string(),
            pool: Pool::Summaries.into(),
            payer: operator,
            ..event
        });
        write_now(log, BlockKind::AuthenticationFailures, events)
    }

    fn maintain(&mut self, log: &AuditLog) -> Result<(), ArchiveError> {
        let (settings, archive) = (&log.cluster.config.audit, &log.archive);
        let is_due = log.cluster.platform.monotonic() >= self.last_report + REPORT_INTERVAL;
        let mut result = Ok(());
        if is_due {
            self.last_report = log.cluster.platform.monotonic();
            result = Self::write_periodic_report(log);
            self.retention_clock =
                advance_retention_clock(read_retention_clock(archive)?, log.now());
        }
        if core::mem::take(&mut self.has_expired) || is_due {
            let ago = |days| cutoff(Some(self.retention_clock), log.now(), days);
            self.has_expired =
                archive.expire(ago(settings.search_days), ago(settings.retention_days))?;
            archive.append(
                &[],
                &[(RETENTION_CLOCK_FACT.to_owned(), self.retention_clock.to_be_bytes().to_vec())],
                0,
            )?;
        }
        if is_due && archive.take_index_damage() {
            tracing::warn!(
                "the audit search index is damaged: affected searches read the blocks instead and \
                 are slower; check this node's disk"
            );
        }
        let is_disk_low = log.backlog.lock().is_disk_low;
        if (core::mem::take(&mut self.has_summarized) || is_due) && !is_disk_low {
            self.has_summarized = archive.summarize()?;
        }
        result
    }

    /// Moves the head if an allowance has changed its level, so that windows ask for the list.
    fn announce_allowances(&mut self, log: &AuditLog) {
        let strained = log.backlog.lock().shares.strained();
        let levels = strained.into_iter().map(|found| (found.pool, found.account, found.room()));
        let before = core::mem::replace(&mut self.strained, levels.collect());
        if before != self.strained {
            log.announce(|head| head.version += 1);
        }
    }

    /// Returns how long the next pass can wait for an event, or `None` if work is left.
    fn idle_time(&self, log: &AuditLog) -> Option<Duration> {
        let has_backlog = {
            let backlog = log.backlog.lock();
            !backlog.is_empty() || backlog.is_disk_low
        };
        let is_busy = has_backlog
            || log.is_failing.load(Ordering::Acquire)
            || self.has_expired
            || self.has_summarized
            || self.outbox.has_rows
            || self.window.needs_room(log);
        let platform = &log.cluster.platform;
        let next_report = self.last_report + REPORT_INTERVAL;
        let until_report = next_report.saturating_sub(platform.monotonic());
        (!is_busy).then(|| platform.until_next(IDLE_INTERVAL).min(until_report))
    }

    /// `is_woken` is true if another task is waiting for the backlog to be written.
    fn pass(&mut self, log: &AuditLog, is_woken: bool) {
        let disk = log.folder.as_ref().and_then(|dir| fs4::statvfs(dir).ok());
        let free = disk.map(|disk| {
            let (free, reserve) = (disk.available_space(), log.cluster.config.audit.reserve_bytes);
            log.cluster.metrics.status.set_disk("audit", disk.total_space(), free, reserve);
            free
        });
        if let Err(error) = self.window.enforce(log) {
            tracing::warn!(%error, "failed to enforce the size limit of the audit log");
        }
        let is_full = log.is_full.load(Ordering::Acquire);
        log.backlog.lock().is_disk_low =
            is_full || free.is_some_and(|free| free < log.cluster.config.audit.reserve_bytes);
        pull::choose_status_reporter(log);
        let result = if is_woken { self.flush(log) } else { self.flush_if_due(log) };
        let was_failing = log.is_failing.swap(result.is_err(), Ordering::AcqRel);
        log.cluster.metrics.audit_failing.set((is_full || result.is_err()).into());
        if !was_failing && let Err(error) = result {
            log.report_archive_error(&error);
        }
        self.outbox.run_once(log);
        self.share_alarms.check(log);
        self.announce_allowances(log);
        if let Err(error) = self.maintain(log) {
            tracing::warn!(%error, "audit log maintenance failed");
        }
    }
}

/// Runs the writer. Never returns.
pub fn run(log: Arc<AuditLog>, writer: Writer) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        // Signatures include the cluster id, which exists only after bootstrap.
        let mut views = log.cluster.views.changes();
        while log.operator() == 0 && views.changed().await.is_ok() {}
        record_lifecycle(&log, "LoggingStarted");
        if log.had_unclean_shutdown {
            let message = format!("{} {UNCLEAN_SHUTDOWN}", log.cluster.me);
            log.report(Rule::RecordsLost, log.operator(), message);
        }
        if log.was_behind {
            integrity::report_behind(&log);
        }
        futures::future::join(integrity::verify(&log), run_passes(&log, &writer)).await;
    })
}

async fn run_passes(log: &Arc<AuditLog>, writer: &Writer) {
    // A voter adds a row to the outbox with each change that it applies.
    let mut views = log.cluster.views.changes();
    let mut idle_time = None;
    loop {
        let next_flush = async {
            if let Some(idle_time) = idle_time {
                tokio::select! {
                    biased;
                    () = log.has_work.notified() => {}
                    Ok(()) = views.changed() => {}
                    () = sleep(idle_time) => return,
                }
            }
            sleep(log.cluster.platform.until_next(FLUSH_INTERVAL)).await;
        };
        let is_woken = tokio::select! {
            biased;
            () = log.wake_writer.notified() => true,
            () = next_flush => false,
        };
        views.mark_unchanged();
        let (shared, writer) = (Arc::clone(log), writer.clone());
        let mut pass = pin!(log.with_archive(move |_| {
            let mut state = writer.0.lock();
            state.pass(&shared, is_woken);
            Ok(state.idle_time(&shared))
        }));
        let result = if let Ok(result) = timeout(STALLED_AFTER, &mut pass).await {
            result
        } else {
            log.announce(|head| head.is_writing = false);
            pass.await
        };
        match result {
            Ok(time) => idle_time = time,
            Err(error) => {
                // Only a panic gets here. Returning reports it to the supervisor.
                tracing::error!(%error, "the audit log writer failed");
                return;
            }
        }
        log.announce(|head| head.is_writing = true);
    }
}

/// Records the start or the end of logging on this node in the operator's log (PCI DSS 10.2.1.6).
fn record_lifecycle(log: &AuditLog, name: &str) {
    let mut event = log.service_event(log.operator(), name);
    event.read_only = true;
    event.set_fact("message", format!("{name} on {}", log.cluster.me));
    log.append_service_event(&event);
}

/// Flushes the remaining events and records a clean shutdown.
pub async fn shutdown(log: &Arc<AuditLog>, writer: Writer) {
    let shared = Arc::clone(log);
    let result = log.with_archive(move |archive| {
        let (log, mut writer) = (&shared, writer.0.lock());
        if log.operator() != 0 {
            record_lifecycle(log, "LoggingStopped");
            writer.flush(log)?;
            State::write_periodic_report(log)?;
            // Both may have raised alarms.
            writer.flush(log)?;
        }
        archive.append(&[], &[sequence_fact(*log.sequence.lock(), true)], log.now())
    });
    if let Err(error) = result.await {
        tracing::warn!(%error, "failed to write the remaining audit records at shutdown");
    }
}
