//! Keeps vital events in the store until they are in the trail.
//!
//! A change's event travels in its log entry. In the batch of the outcome every voter stores a hold,
//! which keeps that entry in its log. The node that was called signs the whole event, with the answer.
//! If that has not arrived after some seconds, a voter signs its own copy.
//!
//! Other rows have copies of their events: those of refused changes, those of holds that must end,
//! and those of credentials, which wait at the called node alone.

use core::ops::Bound;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::atomic::Ordering,
    time::Duration,
};

use bytes::Bytes;
use prost::Message as _;
use tidegate_audit::{Event, Held, Kind, Pending, PendingRow, PendingRows, Sketch};
use tidegate_consensus::{ENTRY_MAX, held_payload, hold_key, holds_prefix};
use tidegate_model::{Envelope, Outcome, command::OutcomeResult};
use tidegate_policy::AccountId;
use tidegate_query::Refusal;
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::{Reason, ServiceError};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

use super::{facts, internal, now, pull, writer};
use crate::core::Core;

/// The copies stand under a group that can't exist, so older builds pass over them.
const NO_GROUP: GroupId = GroupId(u32::MAX);
/// Bytes of an event in a row.
const EVENT_BYTES_MAX: usize = 56 << 10;
/// Rows that are read at once, and such steps in one turn.
const STEP: usize = 64;
/// One turn takes no more rows of a queue once it has unpacked so many bytes.
const TURN_BYTES: usize = 8 << 20;
/// Most events have arrived after this time, in milliseconds.
const USUAL_MILLIS: u64 = 2_000;
/// A voter waits this long for the called node's event, and some more by its number, so that the
/// others see its copy and sign none.
const PATIENCE: (Duration, Duration) = (Duration::from_secs(8), Duration::from_secs(3));
/// An older hold gives way to a copy, so that the log can be purged. In milliseconds.
const HOLD_MILLIS_MAX: u64 = 30_000;
/// The rows are read from their start at least this often.
const ANEW: Duration = Duration::from_secs(10);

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

fn place(group: GroupId, index: u64) -> String {
    format!("{group}:{index}")
}

/// The events of one step of a group's machine.
#[derive(Debug)]
pub(crate) struct Applying {
    group: GroupId,
    /// `None`: an older build may yet open this store, and would not know of a hold.
    held: Option<Held>,
    copies: PendingRows,
    /// The index of the last copy. It names their rows.
    last: Option<u64>,
}

impl Applying {
    pub(crate) fn of(group: GroupId) -> Self {
        let held = Some(Held::default());
        Self { group, held, copies: PendingRows::default(), last: None }
    }

    /// Adds the event that an entry carries, with the entry's outcome.
    pub(crate) fn add(&mut self, carried: (&[u8], Bytes), index: u64, outcome: &Outcome) {
        let rejection = match &outcome.result {
            Some(OutcomeResult::Rejection(rejection)) => Some(rejection),
            _ => None,
        };
        if carried.1.is_empty() {
            return;
        }
        if let (Some(held), Some(label), None) =
            (&mut self.held, Held::label(&carried.1), rejection)
        {
            return held.add(index, label);
        }
        let mut rest = Pending { place: place(self.group, index), ..Pending::default() };
        if let Some(rejection) = rejection {
            let error = ServiceError::from(rejection.clone());
            // The account is being moved, and the call goes on at its next group.
            if error.reason == Reason::NotReady {
                return;
            }
            let refusal = Refusal::from(error);
            refusal.code.row().0.clone_into(&mut rest.error_code);
            rest.error_message = tidegate_audit::cut(&refusal.message);
        }
        self.copies.add_of_entry(carried, ENTRY_MAX, &mut rest);
        self.last = Some(index);
    }

    /// Writes them into the batch of their outcomes. `now` is this node's time; no state sees it.
    pub(crate) fn write(self, batch: &mut Batch, now: u64) {
        if let Some(last) = self.last {
            put(batch, now, place(self.group, last).as_bytes(), self.copies);
        }
        let held = Held { time: now, ..self.held.unwrap_or_default() };
        if let Some((first, last)) = held.indexes.first().zip(held.indexes.last()) {
            batch.put(Tree::Local, hold_key(self.group, &(*first..=*last)), held.encode_to_vec());
        }
    }
}

/// Makes a whole event durable.
pub(super) async fn keep(core: &Core, event: &Sketch) -> Result<(), ServiceError> {
    let encoded = event.fitted(EVENT_BYTES_MAX).ok_or_else(|| internal("an event is too long"))?;
    let (mut batch, mut undo) = (Batch::default(), Batch::default());
    let mut rows = PendingRows::default();
    rows.add(&encoded, &Pending { node: core.me.0, ..Pending::default() });
    for key in put(&mut batch, now(core), event.id(), rows) {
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

/// Copies the events of held entries out of the log. False if the log has lost one.
fn copy(
    store: &NodeStore,
    group: GroupId,
    entries: impl Iterator<Item = (u64, u64, i64)>,
) -> io::Result<(PendingRows, bool)> {
    let (mut rows, mut is_whole) = (PendingRows::default(), true);
    for (index, node, id_term) in entries {
        let entry = match held_payload(group, store, index) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
            entry => entry?,
        };
        let mut rest = Pending { place: place(group, index), ..Pending::default() };
        let copied = entry.and_then(|entry| {
            let carried = Envelope::from_bytes(&entry).ok()?.audit;
            // A log that has begun anew has other entries.
            Held::label(&carried).filter(|label| *label == (node, id_term))?;
            rows.add_of_entry((&entry, carried), ENTRY_MAX, &mut rest)
        });
        is_whole &= copied.is_some();
    }
    Ok((rows, is_whole))
}

/// The holds of one group; `None`: all copies.
type Queue = Option<GroupId>;

/// The next rows of a queue.
fn rows(
    store: &NodeStore,
    queue: Queue,
    after: Option<&Bytes>,
) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
    let start = queue.map_or_else(|| NodeStore::group_key(NO_GROUP, &[]), holds_prefix);
    let end = queue.map(|group| holds_prefix(GroupId(group.0 + 1)));
    let end = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
    store.engine().scan(Tree::Local, Bound::Excluded(after.unwrap_or(&start)), end, STEP)
}

/// Ends all holds of a group. Copies take their place, in the same batch.
fn end_holds(store: &NodeStore, group: GroupId) -> io::Result<()> {
    let mut after = None;
    loop {
        let mut batch = Batch::default();
        for (key, row) in rows(store, Some(group), after.as_ref()).map_err(io::Error::other)? {
            let held = Held::decode(row).unwrap_or_default();
            let (copies, is_whole) = copy(store, group, held.entries())?;
            if !is_whole {
                tracing::warn!(%group, "this node's log has lost audit events");
            }
            // The writer may be copying a part of the same hold, under its key alone.
            put(&mut batch, held.time, &[&key[..], b"whole"].concat(), copies);
            batch.delete(Tree::Local, key.clone());
            after = Some(key);
        }
        if batch.is_empty() {
            return Ok(());
        }
        store.engine().apply(&batch).map_err(io::Error::other)?;
    }
}

/// As [`tidegate_consensus::forget_group`], but the log's pending events stay.
#[expect(clippy::disallowed_methods, reason = "the holds end first")]
pub(crate) async fn forget_group(group: GroupId, store: &NodeStore) -> io::Result<()> {
    end_holds(store, group)?;
    tidegate_consensus::forget_group(group, store).await
}

/// As [`tidegate_consensus::begin_at`], but the log's pending events stay.
#[expect(clippy::disallowed_methods, reason = "the holds end first")]
pub(crate) async fn begin_at(
    group: GroupId,
    store: &NodeStore,
    me: NodeId,
    base: u64,
    time: u64,
) -> io::Result<()> {
    end_holds(store, group)?;
    tidegate_consensus::begin_at(group, store, me, base, time).await
}

/// Those of these events that the trail lacks, each with the kind of block that it belongs into.
fn lacking(core: &Core, mut open: Vec<Pending>) -> Result<Vec<(Kind, Event)>, ServiceError> {
    let decode = |pending: Pending| {
        Some((Event::decode(pending.event.clone()).ok().filter(Event::is_sound)?, pending))
    };
    let archive = &core.trail.archive;
    archive.drop_just_stored(&mut open, |it| (it.node, it.event_term().unwrap_or_default()));
    if open.is_empty() {
        return Ok(Vec::new());
    }
    let all: Vec<_> = open.into_iter().filter_map(decode).collect();
    let signers = archive.signers(all.iter().map(|(event, _)| event)).map_err(internal)?;
    let (mut lacking, mut changes) = (Vec::new(), Vec::new());
    for ((mut event, pending), signers) in all.into_iter().zip(signers) {
        if signers.contains(&(pending.node, Kind::Calls)) {
            continue;
        }
        if pending.place.is_empty() {
            lacking.push((Kind::Calls, event));
        } else {
            pending.complete(&mut event);
            changes.push(event);
        }
    }
    let (view, signers) = (core.views.load(), archive.signers(changes.iter()).map_err(internal)?);
    for (event, signers) in changes.iter().zip(signers) {
        // A read replica that carried the call knows its id, and must not stand in for the voters.
        let account = AccountId::from_u64(event.account).ok();
        let speaks = |node| account.is_some_and(|account| view.directory.speaks_for(node, account));
        if !signers.into_iter().any(|(node, kind)| kind == Kind::Recovered && speaks(node)) {
            // The called node saw the account only before the change.
            let mut event = Sketch::of(event);
            let after = account.and_then(|account| view.account(account).ok());
            if let Some(after) = after.filter(|_| facts::changes_policies(&event)) {
                facts::note_administrator(&mut event, after);
            }
            lacking.push((Kind::Recovered, event.event()));
        }
    }
    Ok(lacking)
}

/// The copies of a hold's events, but for those that have just been stored.
fn open_of(
    core: &Core,
    key: &[u8],
    (group, held): &(GroupId, Held),
) -> Result<PendingRows, ServiceError> {
    let mut open: Vec<_> = held.entries().collect();
    core.trail.archive.drop_just_stored(&mut open, |(_, node, id_term)| (*node, *id_term));
    let (copies, is_whole) = copy(&core.store, *group, open.into_iter()).map_err(internal)?;
    // The hold may have ended meanwhile, together with the log.
    if !is_whole && core.store.engine().get(Tree::Local, key).map_err(internal)?.is_some() {
        core.trail
            .troubles
            .lock()
            .insert("its log has lost its copy of the records of some changes");
    }
    Ok(copies)
}

/// Goes through the rows of each queue, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Settling {
    /// The last row that was deleted. A scan from the start would walk over all deleted ones.
    after: BTreeMap<Queue, Bytes>,
    /// The monotonic time at which it last began at the start.
    began: Duration,
}

impl Settling {
    /// Deletes the rows whose events are in the trail, and writes those that are overdue.
    pub(super) fn turn(&mut self, core: &Core) {
        // Copies of holds have old times, and the clock may have gone back.
        if core.platform.monotonic() >= self.began + ANEW {
            *self = Self { began: core.platform.monotonic(), ..Self::default() };
        }
        let placed = core.views.load().directory.placements().map(|p| GroupId(p.group)).collect();
        let mut groups: BTreeSet<GroupId> = placed;
        groups.insert(GroupId::DIRECTORY);
        for queue in groups.into_iter().map(Some).chain([None]) {
            let mut room = TURN_BYTES;
            for _ in 0..STEP {
                match self.step(core, queue, &mut room) {
                    Ok(true) => {}
                    Ok(false) => break,
                    Err(error) => {
                        tracing::warn!(%error, "pending audit records stay in the store");
                        break;
                    }
                }
            }
        }
    }

    /// True if more rows may be due. It takes the bytes of the events that it unpacks off `room`.
    fn step(&mut self, core: &Core, queue: Queue, room: &mut usize) -> Result<bool, ServiceError> {
        let patience = PATIENCE.0 + PATIENCE.1 * u32::try_from(core.me.0 % 3).unwrap_or(0);
        let is_failing = core.trail.is_failing.load(Ordering::Acquire);
        let found = rows(&core.store, queue, self.after.get(&queue)).map_err(internal)?;
        if found.is_empty() {
            return Ok(false);
        }
        // After a start the other nodes' events must arrive first.
        let has_listened =
            core.platform.monotonic() >= core.own.started + patience && !pull::is_behind(core);
        let (mut done, mut last, mut overdue, mut count) = (Batch::default(), None, Vec::new(), 0);
        for (key, row) in found {
            let held = queue.map(|group| (group, Held::decode(&row[..]).unwrap_or_default()));
            let of_key = || key.get(4..)?.first_chunk().copied().map(u64::from_be_bytes);
            let time = held.as_ref().map(|(_, held)| held.time).or_else(of_key).unwrap_or(0);
            let age = now(core).abs_diff(time);
            let must_end = held.is_some() && age >= HOLD_MILLIS_MAX;
            if *room == 0 || !must_end && (age < USUAL_MILLIS || is_failing) {
                break;
            }
            let copies = held.map(|held| open_of(core, &key, &held)).transpose()?;
            let bytes = copies.as_ref().map_or_else(|| PendingRow::bytes(&row), PendingRows::bytes);
            *room = room.saturating_sub(bytes);
            if must_end {
                put(&mut done, time, &key, copies.unwrap_or_default());
                self.after.remove(&None);
            } else {
                let rows = copies.map_or_else(|| vec![row], PendingRows::finish);
                let open = rows.iter().flat_map(|row| PendingRow::unpack(row).unwrap_or_default());
                let lacking = lacking(core, open.collect())?;
                if !(lacking.is_empty() || has_listened && Duration::from_millis(age) >= patience) {
                    break;
                }
                overdue.extend(lacking);
            }
            done.delete(Tree::Local, key.clone());
            (last, count) = (Some(key), count + 1);
        }
        for kind in [Kind::Calls, Kind::Recovered] {
            let events = overdue.extract_if(.., |(of, _)| *of == kind).map(|(_, event)| event);
            writer::write_now(core, kind, events).map_err(internal)?;
        }
        if let Some(last) = last {
            core.store.engine().apply(&done).map_err(internal)?;
            self.after.insert(queue, last);
        }
        Ok(count == STEP)
    }
}
