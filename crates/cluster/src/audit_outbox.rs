//! The audit outbox: events that are durable in the node's store but not yet in the audit log.
//!
//! A change's event is part of its Raft log entry. Every voter that applies the entry writes the
//! event to its outbox, in the same atomic batch as the outcome ([`ChangeEvents`]). Other events
//! that must not be lost, such as those of issued credentials, go to the outbox of the node that
//! serves the request ([`persist`]).
//!
//! Normally the serving node signs the complete event, including the response, and every node
//! pulls it. The [`Drainer`] then only deletes the row. If the event has not arrived after a grace
//! period, the drainer signs the outbox's copy first.
//!
//! See `docs/adr/0143-audit-events-go-through-an-outbox.md`.

use core::ops::Bound;
use std::{sync::atomic::Ordering, time::Duration};

use bytes::Bytes;
use tidegate_audit::{Event, Kind, Pending, PendingRow, PendingRows};
use tidegate_aws_protocol::AwsError;
use tidegate_consensus::ENTRY_MAX;
use tidegate_model::{Outcome, command::OutcomeResult};
use tidegate_policy::AccountId;
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError};
use tidegate_store::{Batch, NodeStore, Rows, StoreError, Tree};

use crate::cluster::Cluster;
use tidegate_api::audit::facts;
use tidegate_audit_log::{
    log::{internal, now},
    pull, writer,
};

/// Key prefix of the outbox in [`Tree::Local`]. No Raft group has this id, so the rows survive
/// snapshot installs, leaving a group and recovery.
const OUTBOX: GroupId = GroupId(u32::MAX);
/// Maximum size of an event passed to [`persist`].
const EVENT_BYTES_MAX: usize = 56 << 10;
/// Rows read from the store at once.
const SCAN_ROWS: usize = 64;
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

/// Adds `rows` to `batch` and returns their keys. Keys sort by `time`, in milliseconds since the
/// Unix epoch; `name` distinguishes writes within the same millisecond.
fn put(batch: &mut Batch, time: u64, name: &[u8], rows: PendingRows) -> Vec<Bytes> {
    let mut keys = Vec::new();
    for (number, row) in (0_u32..).zip(rows.finish()) {
        let suffix = [&time.to_be_bytes(), name, &number.to_be_bytes()].concat();
        let key = NodeStore::group_key(OUTBOX, &suffix);
        batch.put(Tree::Local, key.clone(), row);
        keys.push(key);
    }
    keys
}

/// Returns the time that [`put`] encoded in `key`.
fn written_at(key: &[u8]) -> u64 {
    let time = key.get(size_of::<GroupId>()..).and_then(<[u8]>::first_chunk);
    time.copied().map_or(0, u64::from_be_bytes)
}

/// Returns the oldest rows with keys greater than `after`.
pub fn scan(store: &NodeStore, after: Option<&Bytes>) -> Result<Rows, StoreError> {
    let start = after.cloned().unwrap_or_else(|| NodeStore::group_key(OUTBOX, &[]));
    store.engine().scan(Tree::Local, Bound::Excluded(&start), Bound::Unbounded, SCAN_ROWS)
}

/// The audit events of Raft log entries that are applied in one store batch.
#[derive(Debug, Default)]
pub(crate) struct ChangeEvents {
    rows: PendingRows,
    /// Group and log index of the last event, which make the rows' keys unique.
    last_position: String,
}

impl ChangeEvents {
    /// Adds the event in an entry's `audit` field, if it has one, with the entry's outcome.
    pub fn add(&mut self, group: GroupId, index: u64, audit: &[u8], outcome: &Outcome) {
        let Some(mut pending) = Pending::from_entry(audit, ENTRY_MAX) else { return };
        if let Some(OutcomeResult::Rejection(rejection)) = &outcome.result {
            let error = ServiceError::from(rejection.clone());
            // The account is migrating. The request is retried, and recorded, at its new group.
            if error.reason == Reason::NotReady {
                return;
            }
            let refusal = AwsError::from(error);
            refusal.code.row().0.clone_into(&mut pending.error_code);
            pending.error_message = tidegate_audit::cut(&refusal.message);
        }
        pending.place = format!("{group}:{index}");
        self.last_position.clone_from(&pending.place);
        self.rows.push(pending);
    }

    /// Adds the events to the batch that stores their outcomes. `now` is this node's wall clock in
    /// milliseconds; it is not part of the replicated state.
    pub fn write(self, batch: &mut Batch, now: u64) {
        put(batch, now, self.last_position.as_bytes(), self.rows);
    }
}

/// Writes a complete event to the outbox and waits until it is durable.
pub(super) async fn persist(cluster: &Cluster, event: &Event) -> Result<(), ServiceError> {
    let encoded =
        event.fitted(EVENT_BYTES_MAX).ok_or_else(|| internal("audit event is too large"))?;
    let (mut batch, mut undo) = (Batch::default(), Batch::default());
    let mut rows = PendingRows::default();
    rows.push(Pending { event: encoded, node: cluster.me.0, ..Pending::default() });
    for key in put(&mut batch, now(cluster), &event.id, rows) {
        undo.delete(Tree::Local, key);
    }
    let engine = cluster.store.engine();
    // A store that cannot sync would accumulate the rows in memory.
    if engine.available_bytes().is_some_and(|free| free < cluster.config.store.reserve_bytes / 2) {
        return Err(internal("the disk is full"));
    }
    engine.apply(&batch).map_err(internal)?;
    *cluster.trail.last_kept.lock() = Some(cluster.platform.monotonic());
    let Err(error) = cluster.store.committer().try_sync().await else { return Ok(()) };
    engine.apply(&undo).map_err(internal)?;
    Err(internal(error))
}

/// The destination of the outbox.
trait AuditLog {
    /// Returns the events that are not in the audit log, each with the kind of block it belongs in.
    fn missing(&self, events: Vec<Pending>) -> Result<Vec<(Kind, Event)>, ServiceError>;

    /// Signs the events and returns once they are durable.
    fn append(&self, events: Vec<(Kind, Event)>) -> Result<(), ServiceError>;

    /// Raises an alarm for an outbox row that cannot be decoded.
    fn report_corrupt_row(&self);
}

impl AuditLog for Cluster {
    fn missing(&self, mut events: Vec<Pending>) -> Result<Vec<(Kind, Event)>, ServiceError> {
        let archive = &self.trail.archive;
        archive.drop_just_stored(&mut events, |it| (it.node, it.event_term().unwrap_or_default()));
        let decode = |it: Pending| Some((Event::decode_checked(&it.event).ok()?, it));
        let events: Vec<_> = events.into_iter().filter_map(decode).collect();
        let signers = archive.signers(events.iter().map(|(event, _)| event)).map_err(internal)?;
        let (mut missing, mut changes) = (Vec::new(), Vec::new());
        for ((mut event, pending), signers) in events.into_iter().zip(signers) {
            if signers.contains(&(pending.node, Kind::Calls)) {
                continue;
            }
            if pending.place.is_empty() {
                missing.push((Kind::Calls, event));
            } else {
                pending.complete(&mut event);
                changes.push(event);
            }
        }
        // Another voter may have signed its copy. Completing a rejected change alters the event
        // id, so this takes a second lookup.
        let signers = archive.signers(changes.iter()).map_err(internal)?;
        let view = self.views.load();
        for (mut event, signers) in changes.into_iter().zip(signers) {
            // Only a voter's copy counts. A read replica that forwarded the request knows the
            // event id, and must not be able to suppress the record.
            let account = AccountId::from_u64(event.account).ok();
            let is_voter = |node| account.is_some_and(|id| view.directory.speaks_for(node, id));
            if signers.into_iter().any(|(node, kind)| kind == Kind::Recovered && is_voter(node)) {
                continue;
            }
            // The serving node saw the account only before the change.
            let after = account.and_then(|id| view.account(id).ok());
            if let Some(after) = after.filter(|_| facts::changes_policies(&event)) {
                facts::note_administrator(&mut event, after);
            }
            missing.push((Kind::Recovered, event));
        }
        Ok(missing)
    }

    fn append(&self, mut events: Vec<(Kind, Event)>) -> Result<(), ServiceError> {
        for kind in [Kind::Calls, Kind::Recovered] {
            let events = events.extract_if(.., |(of, _)| *of == kind).map(|(_, event)| event);
            writer::write_now(self, kind, events).map_err(internal)?;
        }
        Ok(())
    }

    fn report_corrupt_row(&self) {
        self.trail.troubles.lock().insert("a corrupt row of the audit outbox was discarded");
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
pub(super) struct Drainer {
    /// Key of the last deleted row. A scan from the start would walk over all the tombstones.
    cursor: Option<Bytes>,
    /// Uptime at which the cursor was last reset.
    rescanned_at: Duration,
}

impl Drainer {
    /// Signs overdue events and deletes the rows whose events are all in the audit log.
    pub(super) fn run_once(&mut self, cluster: &Cluster) {
        if cluster.trail.is_failing.load(Ordering::Acquire) {
            return;
        }
        let pass = Pass {
            now: now(cluster),
            uptime: cluster.platform.monotonic().saturating_sub(cluster.own.started),
            grace_period: GRACE_PERIOD
                + GRACE_STAGGER * u32::try_from(cluster.me.0 % 3).unwrap_or(0),
            is_behind: pull::is_behind(cluster),
        };
        if let Err(error) = self.drain(&cluster.store, cluster, pass) {
            tracing::warn!(%error, "failed to drain the audit outbox; will retry");
        }
    }

    fn drain(
        &mut self,
        store: &NodeStore,
        log: &impl AuditLog,
        pass: Pass,
    ) -> Result<(), ServiceError> {
        if pass.uptime >= self.rescanned_at + RESCAN_INTERVAL {
            *self = Self { cursor: None, rescanned_at: pass.uptime };
        }
        let mut budget = PASS_BYTES;
        for _ in 0..PASS_SCANS {
            let (mut deletes, mut overdue, mut last) = (Batch::default(), Vec::new(), None);
            for (key, row) in scan(store, self.cursor.as_ref()).map_err(internal)? {
                let age = Duration::from_millis(pass.now.abs_diff(written_at(&key)));
                if budget == 0 || age < MIN_AGE {
                    break;
                }
                budget = budget.saturating_sub(PendingRow::bytes(&row));
                let events = PendingRow::unpack(&row).inspect_err(|_| log.report_corrupt_row());
                let missing = log.missing(events.unwrap_or_default())?;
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
