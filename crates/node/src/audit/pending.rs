//! Keeps vital events in the store until they are in the trail.
//!
//! A change's event travels in its log entry, and every voter stores it in the batch of the outcome.
//! The node that was called signs the whole event, with the answer. If that has not arrived after some
//! seconds, a voter signs its own copy. Events of credentials wait here at the called node alone.

use core::{fmt::Write as _, ops::Bound};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tidegate_audit::{Event, Kind, Pending, PendingRow, PendingRows};
use tidegate_model::{Outcome, command::OutcomeResult};
use tidegate_policy::AccountId;
use tidegate_query::Refusal;
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError};
use tidegate_store::{Batch, NodeStore, Tree};

use super::{facts, internal, now, pull, writer};
use crate::core::Core;

/// The rows stand under a group that can't exist, so older builds pass over them.
const NO_GROUP: GroupId = GroupId(u32::MAX);
/// Bytes of an event in a row.
const EVENT_BYTES_MAX: usize = 56 << 10;
/// Rows that are read at once, and such steps in one turn.
const STEP: usize = 64;
/// Most events have arrived after this time, in milliseconds.
const USUAL_MILLIS: u64 = 2_000;
/// A voter waits this long for the called node's event, and some more by its number, so that the
/// others see its copy and sign none.
const PATIENCE: (Duration, Duration) = (Duration::from_secs(8), Duration::from_secs(3));

fn put(batch: &mut Batch, time: u64, name: &[u8], rows: PendingRows) -> Vec<Bytes> {
    let mut keys = Vec::new();
    for (number, row) in (0_u32..).zip(rows.finish()) {
        let key = NodeStore::group_key(
            NO_GROUP,
            &[&time.to_be_bytes(), name, &number.to_be_bytes()].concat(),
        );
        batch.put(Tree::Local, key.clone(), row);
        keys.push(key);
    }
    keys
}

/// The events of one step of a group's machine.
#[derive(Debug, Default)]
pub(crate) struct Applying {
    rows: PendingRows,
    /// The place of the last event. It names the rows.
    place: String,
}

impl Applying {
    /// Adds the event that an entry carries, with the entry's outcome.
    pub(crate) fn add(
        &mut self,
        carried: (&[u8], Bytes),
        (group, index): (GroupId, u64),
        outcome: &Outcome,
    ) {
        if carried.1.is_empty() {
            return;
        }
        let mut rest = Pending::default();
        if let Some(OutcomeResult::Rejection(rejection)) = &outcome.result {
            let error = ServiceError::from(rejection.clone());
            // The account is being moved, and the call goes on at its next group.
            if error.reason == Reason::NotReady {
                return;
            }
            let refusal = Refusal::from(error);
            refusal.code.row().0.clone_into(&mut rest.error_code);
            rest.error_message = tidegate_audit::cut(&refusal.message);
        }
        rest.place = core::mem::take(&mut self.place);
        rest.place.clear();
        let _never_fails = write!(rest.place, "{group}:{index}");
        self.rows.add_of_entry(carried, tidegate_consensus::ENTRY_MAX, &mut rest);
        self.place = rest.place;
    }

    /// Writes them into the batch of their outcomes. `now` is this node's time; no state sees it.
    pub(crate) fn write(self, batch: &mut Batch, now: u64) {
        put(batch, now, self.place.as_bytes(), self.rows);
    }
}

/// Makes a whole event durable.
pub(super) async fn keep(core: &Core, event: &Event) -> Result<(), ServiceError> {
    let encoded = event.fitted(EVENT_BYTES_MAX).ok_or_else(|| internal("an event is too long"))?;
    let (mut batch, mut undo) = (Batch::default(), Batch::default());
    let mut rows = PendingRows::default();
    rows.add(&encoded, &Pending { node: core.me.0, ..Pending::default() });
    for key in put(&mut batch, now(core), &event.id, rows) {
        undo.delete(Tree::Local, key);
    }
    let engine = core.store.engine();
    // A store that can't sync would gather the rows in memory.
    if engine.available_bytes().is_some_and(|free| free < core.config.store.reserve_bytes / 2) {
        return Err(internal("the disk is full"));
    }
    engine.apply(&batch).map_err(internal)?;
    *core.trail.last_kept.lock() = Some(core.platform.monotonic());
    let Err(error) = core.store.committer().try_sync().await else { return Ok(()) };
    engine.apply(&undo).map_err(internal)?;
    Err(internal(error))
}

/// The events of a row that the trail lacks, each with the kind of block that it belongs into.
fn lacking(core: &Core, row: &[u8]) -> Result<Vec<(Kind, Event)>, ServiceError> {
    let decode = |pending: Pending| {
        Some((Event::decode(pending.event.clone()).ok().filter(Event::is_sound)?, pending))
    };
    let archive = &core.trail.archive;
    let mut open = PendingRow::unpack(row).unwrap_or_default();
    open.retain(|pending| !archive.has_just_stored(pending));
    if open.is_empty() {
        return Ok(Vec::new());
    }
    let all: Vec<_> = open.into_iter().filter_map(decode).collect();
    let signers = archive.signers(all.iter().map(|(event, _)| event)).map_err(internal)?;
    let mut lacking = Vec::new();
    for ((mut event, pending), signers) in all.into_iter().zip(signers) {
        if signers.contains(&(pending.node, Kind::Calls)) {
            continue;
        }
        if pending.place.is_empty() {
            lacking.push((Kind::Calls, event));
            continue;
        }
        pending.complete(&mut event);
        // A read replica that carried the call knows its id, and must not stand in for the voters.
        let view = core.views.load();
        let speaks = |node| {
            AccountId::from_u64(event.account).is_ok_and(|a| view.directory.speaks_for(node, a))
        };
        let signers = archive.signers([&event].into_iter()).map_err(internal)?.concat();
        if !signers.into_iter().any(|(node, kind)| kind == Kind::Recovered && speaks(node)) {
            // The called node saw the account only before the change.
            if let Some(after) =
                AccountId::from_u64(event.account).ok().and_then(|a| view.account(a).ok())
            {
                facts::note_administrator(&mut event, after);
            }
            lacking.push((Kind::Recovered, event));
        }
    }
    Ok(lacking)
}

/// Goes through the rows in the order of their times.
#[derive(Debug, Default)]
pub(super) struct Settling {
    /// The last row that was deleted. A scan from the start would walk over all deleted ones.
    after: Option<Bytes>,
}

impl Settling {
    /// Deletes the rows whose events are in the trail, and writes those that are overdue.
    pub(super) fn turn(&mut self, core: &Core) {
        for _ in 0..STEP {
            match self.step(core) {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => {
                    return tracing::warn!(%error, "pending audit records stay in the store");
                }
            }
        }
    }

    /// True if more rows may be due.
    fn step(&mut self, core: &Core) -> Result<bool, ServiceError> {
        let start = self.after.clone().unwrap_or_else(|| NodeStore::group_key(NO_GROUP, &[]));
        let engine = core.store.engine();
        let rows = engine
            .scan(Tree::Local, Bound::Excluded(&start), Bound::Unbounded, STEP)
            .map_err(internal)?;
        let patience = PATIENCE.0 + PATIENCE.1 * u32::try_from(core.me.0 % 3).unwrap_or(0);
        // After a start the other nodes' events must arrive first.
        let has_listened =
            core.platform.monotonic() >= core.own.started + patience && !pull::is_behind(core);
        let (mut done, mut last, mut overdue) = (Batch::default(), None, Vec::new());
        for (key, row) in &rows {
            let time =
                key.get(4..).and_then(<[u8]>::first_chunk).copied().map_or(0, u64::from_be_bytes);
            let age = now(core).abs_diff(time);
            if age < USUAL_MILLIS {
                break;
            }
            let lacking = lacking(core, row)?;
            if !(lacking.is_empty() || has_listened && Duration::from_millis(age) >= patience) {
                break;
            }
            overdue.extend(lacking);
            done.delete(Tree::Local, key.clone());
            last = Some(key.clone());
        }
        for kind in [Kind::Calls, Kind::Recovered] {
            let events = overdue.extract_if(.., |(of, _)| *of == kind).map(|(_, event)| event);
            writer::write_now(core, kind, events).map_err(internal)?;
        }
        // At the end it looks from the start again: the clock may have gone back.
        if last.is_some() || rows.is_empty() {
            self.after = last;
        }
        if !done.is_empty() {
            engine.apply(&done).map_err(internal)?;
        }
        Ok(done.ops().len() == STEP)
    }
}
