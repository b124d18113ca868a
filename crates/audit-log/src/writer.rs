//! Signs this node's events into blocks, and tends the archive.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use prost::Message as _;
use tidegate_archive::{Archive, ArchiveError, Fact};
use tidegate_audit::{
    Attribute, Block, Contents, Event, Filter, Kind, Opened, Unsealed,
    alarms::{NEW_NETWORK, QUIET, Rule, network},
};
use tidegate_policy::AccountId;

use crate::log::{DAY_MILLIS, now, operator, raise, report};
use tidegate_api::context;
use tidegate_cluster::audit_outbox;
use tidegate_cluster::cluster::Cluster;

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

fn blank(cluster: &Cluster, kind: Kind, first: u64) -> Block {
    Block { node: cluster.me.0, kind: kind.into(), first, sealed: now(cluster), ..Block::default() }
}

/// A signed block of notes.
pub(super) fn notes(cluster: &Cluster, kind: Kind, contents: Contents) -> Opened {
    let mut block = blank(cluster, kind, 0).holding(contents);
    block.sign(&cluster.trail.key, &Cluster::cluster_id(&cluster.views.load()));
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
fn prepare(cluster: &Cluster, events: impl Iterator<Item = Event>) -> Unsealed {
    let (view, now) = (cluster.views.load(), now(cluster));
    let exists = |copy: &Event| {
        AccountId::from_u64(copy.account).is_ok_and(|a| view.directory.account(a).is_some())
    };
    let (mut all, mut quiet) = (Unsealed::default(), BTreeSet::new());
    for mut event in events {
        if event.facts.contains_key(QUIET) && quiet.insert(event.identity.access_key.clone()) {
            note_network(&cluster.trail.archive, &mut event);
        }
        let copy = event.share().filter(exists);
        for event in core::iter::once(event).chain(copy) {
            all.push(&event);
            for alarm in cluster.trail.watch.lock().observe(&event, true, now) {
                raise(cluster, alarm);
            }
        }
    }
    all
}

/// Writes events that have not waited in the backlog.
pub(super) fn write_now(
    cluster: &Cluster,
    kind: Kind,
    events: impl Iterator<Item = Event>,
) -> Result<(), ArchiveError> {
    write(cluster, kind, &prepare(cluster, events))
}

/// Writes events as blocks, and waits for the disk.
fn write(cluster: &Cluster, kind: Kind, events: &Unsealed) -> Result<(), ArchiveError> {
    if events.count() == 0 {
        return Ok(());
    }
    let mut sequence = cluster.trail.sequence.lock();
    let next = *sequence + events.count();
    let mut blocks = blank(cluster, kind, *sequence).sealing(events);
    let cluster = Cluster::cluster_id(&cluster.views.load());
    for block in &mut blocks {
        block.sign(&cluster.trail.key, &cluster);
    }
    cluster.trail.archive.append(&blocks, &[sequence_fact(next, false)], now(cluster))?;
    cluster.metrics.audit_records.inc_by(next - *sequence);
    *sequence = next;
    Ok(())
}

/// The state of the writer between its turns.
#[derive(Debug, Default)]
pub struct Writer {
    /// Events that the disk has not taken yet, and their bytes in the backlog.
    unwritten: (Unsealed, usize),
    /// The monotonic time of the last report.
    reported: Duration,
    /// The time that records expire by.
    age: u64,
    has_expired: bool,
    has_summarized: bool,
    outbox: audit_outbox::Drainer,
}

impl Writer {
    fn flush(&mut self, cluster: &Cluster) -> Result<(), ArchiveError> {
        self.write_unwritten(cluster)?;
        let (events, gap, bytes) = cluster.trail.backlog.lock().take();
        *cluster.trail.sequence.lock() += gap;
        cluster.metrics.audit_dropped.inc_by(gap);
        let events = events.into_iter().filter_map(|encoded| Event::decode(&encoded[..]).ok());
        self.unwritten = (prepare(cluster, events), bytes);
        self.write_unwritten(cluster)
    }

    fn write_unwritten(&mut self, cluster: &Cluster) -> Result<(), ArchiveError> {
        write(cluster, Kind::Calls, &self.unwritten.0)?;
        cluster.trail.backlog.lock().written(core::mem::take(&mut self.unwritten).1);
        Ok(())
    }

    /// Writes the counts of failed authentications, and reports dropped events.
    fn end_minute(cluster: &Cluster) -> Result<(), ArchiveError> {
        let (dropped, throttled, is_low) = {
            let mut backlog = cluster.trail.backlog.lock();
            backlog.sweep(now(cluster));
            (
                core::mem::take(&mut backlog.dropped),
                core::mem::take(&mut backlog.throttled),
                backlog.is_low,
            )
        };
        let lost = |account, what: &str| {
            report(cluster, Rule::RecordsLost, account, format!("{}: {what}", cluster.me));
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
        let troubles = core::mem::take(&mut *cluster.trail.troubles.lock());
        let low = "the disk is below audit.reserve_bytes, so it records no reads and pulls nothing";
        for trouble in troubles.into_iter().chain(is_low.then_some(low)) {
            lost(operator(cluster), trouble);
        }
        if is_low {
            return Ok(());
        }
        let mut events = cluster.trail.failures.lock().take(operator(cluster));
        for event in &mut events {
            (event.id, event.region) =
                (context::draw(cluster).to_vec().into(), cluster.region.to_string());
        }
        write_now(cluster, Kind::Strangers, events.into_iter())
    }

    fn tend(&mut self, cluster: &Cluster) -> Result<(), ArchiveError> {
        let (settings, archive) = (&cluster.config.audit, &cluster.trail.archive);
        let is_due = cluster.platform.monotonic() >= self.reported + MINUTE;
        if is_due {
            self.reported = cluster.platform.monotonic();
        }
        let ended = if is_due { Self::end_minute(cluster) } else { Ok(()) };
        if is_due {
            let known = archive.fact(AGE)?.and_then(|fact| fact.first_chunk().copied());
            self.age = aged(known.map(u64::from_be_bytes), now(cluster));
        }
        if core::mem::take(&mut self.has_expired) || is_due {
            let ago =
                |days: u32| self.age.min(now(cluster)).saturating_sub(u64::from(days) * DAY_MILLIS);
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
        let is_low = cluster.trail.backlog.lock().is_low;
        if (core::mem::take(&mut self.has_summarized) || is_due) && !is_low {
            self.has_summarized = archive.summarize()?;
        }
        ended
    }

    fn turn(&mut self, cluster: &Cluster) {
        let free =
            cluster.trail.folder.as_ref().and_then(|folder| fs4::available_space(folder).ok());
        cluster.trail.backlog.lock().is_low =
            free.is_some_and(|free| free < cluster.config.audit.reserve_bytes);
        let written = self.flush(cluster);
        let was_failing = cluster.trail.is_failing.swap(written.is_err(), Ordering::AcqRel);
        cluster.metrics.audit_failing.set(written.is_err().into());
        match written {
            Err(error) if !was_failing => {
                report(
                    cluster,
                    Rule::RecordsLost,
                    operator(cluster),
                    format!("{}: {error}", cluster.me),
                );
            }
            _ => {}
        }
        self.outbox.run_once(cluster);
        if let Err(error) = self.tend(cluster) {
            tracing::warn!(%error, "the audit trail was not tended");
        }
    }
}

/// Runs as long as the node does.
pub async fn run(cluster: Arc<Cluster>, writer: Arc<Mutex<Writer>>) {
    // A signature names the cluster.
    while operator(&cluster) == 0 {
        tokio::time::sleep(EVERY).await;
    }
    if cluster.trail.was_cut_short {
        let message = format!(
            "{} did not stop in order: the records of its last reads may be lost",
            cluster.me
        );
        report(&cluster, Rule::RecordsLost, operator(&cluster), message);
    }
    loop {
        let _in_time = tokio::time::timeout(EVERY, cluster.trail.hurry.notified()).await;
        let (shared, writer) = (Arc::clone(&cluster), Arc::clone(&writer));
        let turn = cluster.trail.with(move |_| {
            writer.lock().turn(&shared);
            Ok(())
        });
        if let Err(error) = turn.await {
            tracing::warn!(%error, "the writer of the audit trail was interrupted");
        }
    }
}

/// Writes all that is left when the node stops.
pub async fn end(cluster: &Arc<Cluster>, writer: Arc<Mutex<Writer>>) {
    let shared = Arc::clone(cluster);
    let ended = cluster.trail.with(move |archive| {
        let (cluster, mut writer) = (&shared, writer.lock());
        if operator(cluster) != 0 {
            writer.flush(cluster)?;
            Writer::end_minute(cluster)?;
            // Both may have raised alarms.
            writer.flush(cluster)?;
        }
        archive.append(&[], &[sequence_fact(*cluster.trail.sequence.lock(), true)], now(cluster))
    });
    if let Err(error) = ended.await {
        tracing::warn!(%error, "the last records were not written");
    }
}
