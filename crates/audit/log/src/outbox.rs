//! Moves events from the outbox to the audit log.
//!
//! The outbox ([`tidegate_cluster::audit_outbox`]) contains events that are durable in the node's
//! store but not yet in the audit log. Voters add the event of every change that they apply. Other
//! events that must not be lost, such as those of issued credentials, are added by the node that
//! serves the request ([`persist`]).
//!
//! Normally the serving node signs the complete event, including the response, and every node
//! pulls it. The [`Drainer`] then only deletes the row. If the event has not arrived after a grace
//! period, the drainer signs the outbox's copy first.
//!
//! See `docs/adr/0022-audit-outbox.md`.

use std::{sync::atomic::Ordering, time::Duration};

use bytes::Bytes;
use tidegate_audit::{BlockKind, Event, OutboxEvent, OutboxRow, OutboxRowBuilder};
use tidegate_base::AccountId;
use tidegate_cluster::audit_outbox::{SCAN_ROWS, put, scan, written_at};
use tidegate_service::ServiceError;
use tidegate_store::{Batch, NodeStore, Tree};

use crate::{
    administrator, blocks,
    log::{AuditLog, internal},
    pull,
};

/// Maximum compressed size of an event passed to [`persist`].
const EVENT_BYTES_MAX: usize = 56 << 10;
/// One pass of the drainer stops after this many scans.
const PASS_SCANS: usize = 64;
/// One pass of the drainer stops after decompressing this many bytes.
const PASS_BYTES: usize = 8 << 20;
/// Younger rows are not looked up: their events are usually still on the way.
const MIN_AGE: Duration = Duration::from_secs(2);
/// How long a voter waits for the serving node's event before it signs its own copy.
const GRACE_PERIOD: Duration = Duration::from_secs(8);
/// Staggers the grace period by node id, so that usually only one voter signs a copy.
const GRACE_STAGGER: Duration = Duration::from_secs(3);
/// How often the drainer rescans from the first key. This finds rows that were written before its
/// cursor, for example after the clock was set back.
const RESCAN_INTERVAL: Duration = Duration::from_secs(10);

/// Writes a complete event to the outbox and waits until it is durable.
pub(crate) async fn persist(log: &AuditLog, event: &Event) -> Result<(), ServiceError> {
    let stored = OutboxEvent::to_entry(event, log.cluster.me.0, EVENT_BYTES_MAX)
        .and_then(|entry| OutboxEvent::from_entry(&entry, EVENT_BYTES_MAX))
        .ok_or_else(|| internal("audit event is too large"))?;
    let (mut batch, mut undo) = (Batch::default(), Batch::default());
    let mut rows = OutboxRowBuilder::default();
    rows.push(stored);
    for key in put(&mut batch, log.now(), &event.id, rows) {
        undo.delete(Tree::Local, key);
    }
    let engine = log.cluster.store().engine();
    // A store that cannot sync would accumulate the rows in memory.
    if engine
        .available_bytes()
        .is_some_and(|free| free < log.cluster.config.store.reserve_bytes / 2)
    {
        return Err(internal("the disk is full"));
    }
    engine.apply(&batch).map_err(internal)?;
    log.has_work.notify_one();
    *log.last_persisted.lock() = Some(log.cluster.platform.monotonic());
    let synced = tokio::select! {
        biased;
        synced = log.cluster.store().committer().try_sync() => synced.map_err(internal),
        () = log.cluster.wait_until_yielded(None) => Err(internal("the disk has stalled")),
    };
    if synced.is_err() {
        engine.apply(&undo).map_err(internal)?;
    }
    synced
}

/// The destination of the outbox.
trait Destination {
    /// Returns the events that are not in the audit log, each with the kind of block it belongs in.
    fn missing(&self, events: Vec<OutboxEvent>) -> Result<Vec<(BlockKind, Event)>, ServiceError>;

    /// Signs the events and returns once they are durable.
    fn append(&self, events: Vec<(BlockKind, Event)>) -> Result<(), ServiceError>;

    /// Raises an alarm for an outbox row that cannot be decoded.
    fn report_corrupt_row(&self);
}

impl Destination for AuditLog {
    fn missing(
        &self,
        mut events: Vec<OutboxEvent>,
    ) -> Result<Vec<(BlockKind, Event)>, ServiceError> {
        let archive = &self.archive;
        archive.drop_just_stored(&mut events, |entry| {
            (entry.node, entry.event_term().unwrap_or_default())
        });
        let decode = |entry: OutboxEvent| {
            let event = Event::decode_checked(&entry.event);
            Some((event.inspect_err(|_| self.report_corrupt_row()).ok()?, entry))
        };
        let events: Vec<_> = events.into_iter().filter_map(decode).collect();
        let signers = archive.signers(events.iter().map(|(event, _)| event)).map_err(internal)?;
        let (mut missing, mut changes) = (Vec::new(), Vec::new());
        for ((mut event, outbox_event), signers) in events.into_iter().zip(signers) {
            if signers.contains(&(outbox_event.node, BlockKind::Requests)) {
                continue;
            }
            if outbox_event.log_position.is_empty() {
                missing.push((BlockKind::Requests, event));
            } else {
                outbox_event.complete(&mut event);
                changes.push(event);
            }
        }
        // Another voter may have signed its copy. Completing a rejected change alters the event
        // id, so this takes a second lookup.
        let signers = archive.signers(changes.iter()).map_err(internal)?;
        let view = self.cluster.views.load();
        for (mut event, signers) in changes.into_iter().zip(signers) {
            // Only a voter's copy counts. A read replica that forwarded the request knows the
            // event id, and must not be able to suppress the record.
            let account = AccountId::from_u64(event.account).ok();
            let is_voter =
                |node| account.is_some_and(|id| view.directory.is_authoritative_for(node, id));
            if signers
                .into_iter()
                .any(|(node, kind)| kind == BlockKind::Recovered && is_voter(node))
            {
                continue;
            }
            // The serving node saw the account only before the change.
            let after = account.and_then(|id| view.account(id).ok());
            if let Some(after) = after {
                administrator::flag_administrator_change(&mut event, after);
            }
            missing.push((BlockKind::Recovered, event));
        }
        Ok(missing)
    }

    fn append(&self, mut events: Vec<(BlockKind, Event)>) -> Result<(), ServiceError> {
        for kind in [BlockKind::Requests, BlockKind::Recovered] {
            let events = events
                .extract_if(.., |(event_kind, _)| *event_kind == kind)
                .map(|(_, event)| event);
            blocks::write_now(self, kind, events).map_err(internal)?;
        }
        Ok(())
    }

    fn report_corrupt_row(&self) {
        self.problems.lock().insert("a corrupt row of the audit outbox was discarded");
    }
}

/// The clocks and timeouts of one pass over the outbox.
#[derive(Clone, Copy, Debug)]
struct Pass {
    /// Wall clock, in milliseconds since the Unix epoch.
    now: u64,
    /// Monotonic time since the node started.
    uptime: Duration,
    /// This node's staggered [`GRACE_PERIOD`].
    grace_period: Duration,
    /// Whether peers have many blocks that this node has not pulled yet.
    is_behind: bool,
}

impl Pass {
    /// Returns whether this node signs the missing events of a row of this age. After a restart it
    /// first gives the peers' blocks time to arrive, because they probably contain the events.
    fn is_overdue(self, age: Duration) -> bool {
        age.min(self.uptime) >= self.grace_period && !self.is_behind
    }
}

/// Moves events from the outbox to the audit log, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Drainer {
    /// Key of the last deleted row. A scan from the start would walk over all the tombstones.
    cursor: Option<Bytes>,
    /// Uptime at which the cursor was last reset.
    rescanned_at: Duration,
    /// True if the last scan found a row.
    pub(crate) has_rows: bool,
}

impl Drainer {
    /// Signs overdue events and deletes the rows whose events are all in the audit log.
    pub(crate) fn run_once(&mut self, log: &AuditLog) {
        if log.is_failing.load(Ordering::Acquire) {
            return;
        }
        let pass = Pass {
            now: log.now(),
            uptime: log.uptime(),
            grace_period: GRACE_PERIOD
                + GRACE_STAGGER * u32::try_from(log.cluster.me.0 % 3).unwrap_or(0),
            is_behind: pull::is_behind(log),
        };
        if let Err(error) = self.drain(log.cluster.store(), log, pass) {
            tracing::warn!(%error, "failed to drain the audit outbox; will retry");
        }
    }

    fn drain(
        &mut self,
        store: &NodeStore,
        log: &impl Destination,
        pass: Pass,
    ) -> Result<(), ServiceError> {
        if pass.uptime >= self.rescanned_at + RESCAN_INTERVAL {
            self.cursor = None;
            self.rescanned_at = pass.uptime;
        }
        let mut budget = PASS_BYTES;
        for _ in 0..PASS_SCANS {
            let (mut deletes, mut overdue, mut last) = (Batch::default(), Vec::new(), None);
            let rows = scan(store, self.cursor.as_ref()).map_err(internal)?;
            self.has_rows = !rows.is_empty();
            for (key, row) in rows {
                let age = Duration::from_millis(pass.now.abs_diff(written_at(&key)));
                if budget == 0 || age < MIN_AGE {
                    break;
                }
                let events = OutboxRow::unpack(&row).inspect_err(|_| log.report_corrupt_row());
                let events = events.unwrap_or_default();
                let expanded: usize = events.iter().map(|stored| stored.event.len()).sum();
                budget = budget.saturating_sub(expanded.max(OutboxRow::bytes(&row)));
                let missing = log.missing(events)?;
                if !missing.is_empty() && !pass.is_overdue(age) {
                    break;
                }
                overdue.extend(missing);
                deletes.delete(Tree::Local, key.clone());
                last = Some(key);
            }
            if deletes.is_empty() {
                break;
            }
            // The events must be durable before their rows go. The deletion needs no sync: if a
            // crash brings a row back, its events are found in the audit log.
            log.append(overdue)?;
            store.engine().apply(&deletes).map_err(internal)?;
            self.cursor = last;
            if deletes.ops().len() < SCAN_ROWS {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
