//! Signs this node's events into blocks, and tends the archive.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use tidegate_archive::{Archive, ArchiveError, Fact, Format};
use tidegate_audit::{
    Attribute, Block, Contents, Event, Filter, Glance, Kind, Opened, Unsealed,
    alarms::{NEW_NETWORK, Rule, network},
};
use tidegate_policy::AccountId;

use super::{DAY_MILLIS, now, operator, pending, raise, report};
use crate::{core::Core, operations};

/// Events of reads are durable after this time and one write.
const EVERY: Duration = Duration::from_millis(500);
/// Failed authentications and dropped events are reported this often.
const MINUTE: Duration = Duration::from_mins(1);
/// The fact with the next sequence number. A ninth byte says that the node has stopped in order.
const SEQUENCE: &str = "sequence";
/// The fact with the time that records expire by.
const AGE: &str = "age";
/// A quiet key's network is new unless one of so many last calls came from it.
const LAST_CALLS: usize = 200;

fn sequence_fact(next: u64, is_last: bool) -> Fact {
    (SEQUENCE.to_owned(), next.to_be_bytes().into_iter().chain(is_last.then_some(1)).collect())
}

/// The next sequence number, and true if the last run was cut short. The sequence then jumps to the
/// time in microseconds, as that of a new disk does: the gap shows, and no number comes twice.
pub(super) fn resume(archive: &Archive, now: u64) -> Result<(u64, bool), ArchiveError> {
    let fact = archive.fact(SEQUENCE)?.unwrap_or_default();
    let known = fact.first_chunk().copied().map_or(0, u64::from_be_bytes);
    let next = if fact.len() > 8 { known } else { (known + 1).max(now.saturating_mul(1_000)) };
    // A node with a full disk still starts and decides.
    if let Err(error) = archive.append(&[], &[sequence_fact(next, false)], now) {
        tracing::warn!(%error, "the start is not noted in the audit trail");
    }
    Ok((next, fact.len() == 8))
}

/// The time that records expire by, a minute later. It gains at most ten minutes and never goes back,
/// so a clock that jumps years ahead does not empty the trail.
fn aged(before: Option<u64>, now: u64) -> u64 {
    before.map_or(now, |before| now.clamp(before, before.saturating_add(600_000)))
}

fn blank(core: &Core, kind: Kind, first: u64) -> Block {
    Block { node: core.me.0, kind: kind.into(), first, sealed: now(core), ..Block::default() }
}

/// A signed block of notes.
pub(super) fn notes(core: &Core, kind: Kind, contents: Contents) -> Opened {
    let mut block = blank(core, kind, 0).holding(contents);
    block.sign(&core.trail.key, &Core::cluster_id(&core.views.load()));
    block
}

/// Notes on the event of a quiet key that its network is new.
fn note_network(archive: &Archive, event: &mut Event) {
    let attributes = vec![(Attribute::AccessKeyId, event.identity.access_key.clone())];
    let filter = Filter { account: event.account, times: 0..=event.time, attributes };
    let before = archive.search(&filter, None, LAST_CALLS, |_| true).unwrap_or_default().events;
    let now = network(&event.address);
    if before.iter().all(|found| found.event.is_report || network(&found.event.address) != now) {
        event.note(NEW_NETWORK, now);
    }
}

/// Adds the other account's copy of each call across accounts, and runs the rules.
fn prepare(core: &Core, events: impl IntoIterator<Item = Bytes>) -> Unsealed {
    let (view, now) = (core.views.load(), now(core));
    let exists = |copy: &Event| {
        AccountId::from_u64(copy.account).is_ok_and(|a| view.directory.account(a).is_some())
    };
    let (mut all, mut quiet) = (Unsealed::default(), BTreeSet::new());
    let mut add = |event: &Glance<'_>, encoded: Bytes| {
        all.push(event, encoded);
        for alarm in core.trail.watch.lock().observe(event, true, now) {
            raise(core, alarm);
        }
    };
    for encoded in events {
        // This node has encoded it.
        let Ok(glance) = Glance::read(&encoded) else { continue };
        let is_quiet =
            glance.quiet_days.is_some() && quiet.insert(glance.who.access_key.to_owned());
        if !is_quiet && glance.shared_with == 0 {
            add(&glance, encoded.clone());
            continue;
        }
        let Ok(mut event) = Event::decode(&encoded[..]) else { continue };
        if is_quiet {
            note_network(&core.trail.archive, &mut event);
        }
        let copy = event.share().filter(exists);
        for event in core::iter::once(event).chain(copy) {
            add(&event.glance(), event.encode_to_vec().into());
        }
    }
    all
}

/// Writes events that have not waited in the backlog.
pub(super) fn write_now(
    core: &Core,
    kind: Kind,
    events: impl Iterator<Item = Event>,
) -> Result<(), ArchiveError> {
    write(core, kind, &prepare(core, events.map(|event| event.encode_to_vec().into())))
}

/// Writes events as blocks, and waits for the disk.
fn write(core: &Core, kind: Kind, events: &Unsealed) -> Result<(), ArchiveError> {
    if events.count() == 0 {
        return Ok(());
    }
    let mut sequence = core.trail.sequence.lock();
    let next = *sequence + events.count();
    let mut blocks = blank(core, kind, *sequence).sealing(events);
    let cluster = Core::cluster_id(&core.views.load());
    for block in &mut blocks {
        block.sign(&core.trail.key, &cluster);
    }
    core.trail.archive.append(&blocks, &[sequence_fact(next, false)], now(core))?;
    core.metrics.audit_records.inc_by(next - *sequence);
    *sequence = next;
    Ok(())
}

/// The state of the writer between its turns.
#[derive(Debug, Default)]
pub(crate) struct Writer {
    /// Events that the disk has not taken yet, and their bytes in the backlog.
    unwritten: (Unsealed, usize),
    /// The monotonic time of the last report.
    reported: Duration,
    /// The time that records expire by.
    age: u64,
    has_expired: bool,
    has_summarized: bool,
    settling: pending::Settling,
}

impl Writer {
    fn flush(&mut self, core: &Core) -> Result<(), ArchiveError> {
        self.write_unwritten(core)?;
        let (events, gap, bytes) = core.trail.backlog.lock().take();
        *core.trail.sequence.lock() += gap;
        core.metrics.audit_dropped.inc_by(gap);
        self.unwritten = (prepare(core, events), bytes);
        self.write_unwritten(core)
    }

    fn write_unwritten(&mut self, core: &Core) -> Result<(), ArchiveError> {
        write(core, Kind::Calls, &self.unwritten.0)?;
        core.trail.backlog.lock().written(core::mem::take(&mut self.unwritten).1);
        Ok(())
    }

    /// Writes the counts of failed authentications, and reports dropped events.
    fn end_minute(core: &Core) -> Result<(), ArchiveError> {
        let (dropped, throttled, is_low) = {
            let mut backlog = core.trail.backlog.lock();
            backlog.sweep(now(core));
            (
                core::mem::take(&mut backlog.dropped),
                core::mem::take(&mut backlog.throttled),
                backlog.is_low,
            )
        };
        let lost = |account, what: &str| {
            report(core, Rule::RecordsLost, account, format!("{}: {what}", core.me));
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
        let troubles = core::mem::take(&mut *core.trail.troubles.lock());
        let low = "the disk is below audit.reserve_bytes, so it records no reads and pulls nothing";
        for trouble in troubles.into_iter().chain(is_low.then_some(low)) {
            lost(operator(core), trouble);
        }
        if is_low {
            return Ok(());
        }
        let mut events = core.trail.failures.lock().take(operator(core));
        for event in &mut events {
            (event.id, event.region) =
                (operations::draw(core).to_vec().into(), core.region.to_string());
        }
        write_now(core, Kind::Strangers, events.into_iter())
    }

    fn tend(&mut self, core: &Core) -> Result<(), ArchiveError> {
        let (settings, archive) = (&core.config.audit, &core.trail.archive);
        let is_due = core.platform.monotonic() >= self.reported + MINUTE;
        if is_due {
            self.reported = core.platform.monotonic();
        }
        let ended = if is_due { Self::end_minute(core) } else { Ok(()) };
        if is_due {
            let known = archive.fact(AGE)?.and_then(|fact| fact.first_chunk().copied());
            self.age = aged(known.map(u64::from_be_bytes), now(core));
        }
        if core::mem::take(&mut self.has_expired) || is_due {
            let ago =
                |days: u32| self.age.min(now(core)).saturating_sub(u64::from(days) * DAY_MILLIS);
            self.has_expired =
                archive.expire(ago(settings.search_days), ago(settings.keep_days))?;
            archive.append(&[], &[(AGE.to_owned(), self.age.to_be_bytes().to_vec())], 0)?;
        }
        archive.raise(Format::Lists)?;
        let is_low = core.trail.backlog.lock().is_low;
        if (core::mem::take(&mut self.has_summarized) || is_due) && !is_low {
            self.has_summarized = archive.summarize()?;
        }
        ended
    }

    fn turn(&mut self, core: &Core) {
        let free = core.trail.folder.as_ref().and_then(|folder| fs4::available_space(folder).ok());
        core.trail.backlog.lock().is_low =
            free.is_some_and(|free| free < core.config.audit.reserve_bytes);
        let written = self.flush(core);
        let was_failing = core.trail.is_failing.swap(written.is_err(), Ordering::AcqRel);
        core.metrics.audit_failing.set(written.is_err().into());
        match written {
            Err(error) if !was_failing => {
                report(core, Rule::RecordsLost, operator(core), format!("{}: {error}", core.me));
            }
            _ => {}
        }
        self.settling.turn(core);
        if let Err(error) = self.tend(core) {
            tracing::warn!(%error, "the audit trail was not tended");
        }
    }
}

/// Runs as long as the node does.
pub(crate) async fn run(core: Arc<Core>, writer: Arc<Mutex<Writer>>) {
    // A signature names the cluster.
    while operator(&core) == 0 {
        tokio::time::sleep(EVERY).await;
    }
    if core.trail.was_cut_short {
        let message =
            format!("{} did not stop in order: the records of its last reads may be lost", core.me);
        report(&core, Rule::RecordsLost, operator(&core), message);
    }
    loop {
        let _in_time = tokio::time::timeout(EVERY, core.trail.hurry.notified()).await;
        let (shared, writer) = (Arc::clone(&core), Arc::clone(&writer));
        let turn = core.trail.with(move |_| {
            writer.lock().turn(&shared);
            Ok(())
        });
        if let Err(error) = turn.await {
            tracing::warn!(%error, "the writer of the audit trail was interrupted");
        }
    }
}

/// Writes all that is left when the node stops.
pub(crate) async fn end(core: &Arc<Core>, writer: Arc<Mutex<Writer>>) {
    let shared = Arc::clone(core);
    let ended = core.trail.with(move |archive| {
        let (core, mut writer) = (&shared, writer.lock());
        if operator(core) != 0 {
            writer.flush(core)?;
            Writer::end_minute(core)?;
            // Both may have raised alarms.
            writer.flush(core)?;
        }
        archive.append(&[], &[sequence_fact(*core.trail.sequence.lock(), true)], now(core))
    });
    if let Err(error) = ended.await {
        tracing::warn!(%error, "the last records were not written");
    }
}
