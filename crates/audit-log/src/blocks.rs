//! Signs events into blocks and appends them to the archive.

use std::collections::BTreeSet;

use tidegate_archive::{Archive, ArchiveError};
use tidegate_audit::{
    Attribute, Block, Contents, Event, Filter, Kind, Opened, Unsealed,
    alarms::{Alarm, NEW_NETWORK, QUIET, Rule, network},
};
use tidegate_cluster::Cluster;
use tidegate_policy::AccountId;

use crate::{log::AuditLog, sequence::sequence_fact};

/// A dormant key's network is new unless one of this many recent requests came from it.
const RECENT_REQUESTS: usize = 200;

fn blank(log: &AuditLog, kind: Kind, first: u64) -> Block {
    Block {
        node: log.cluster.me.0,
        kind: kind.into(),
        first,
        sealed: log.now(),
        ..Block::default()
    }
}

/// Returns a signed block of metadata, such as digests or sink statuses.
pub(crate) fn notes(log: &AuditLog, kind: Kind, contents: Contents) -> Opened {
    let mut block = blank(log, kind, 0).holding(contents);
    block.sign(&log.key, &Cluster::cluster_id(&log.cluster.views.load()));
    block
}

/// Marks the event of a dormant access key if it comes from a new network.
fn note_network(archive: &Archive, event: &mut Event) {
    let attributes = vec![(Attribute::AccessKeyId, event.identity.access_key.clone())];
    let filter = Filter { account: event.account, times: 0..=event.time, attributes };
    let before =
        archive.search(&filter, None, RECENT_REQUESTS, |_| true).unwrap_or_default().events;
    let now = network(&event.address);
    if before.iter().all(|found| found.event.is_report || network(&found.event.address) != now) {
        event.note(NEW_NETWORK, now);
    }
}

/// Adds the other account's copy of each cross-account event, and runs the alarm rules.
pub(crate) fn prepare(log: &AuditLog, events: impl Iterator<Item = Event>) -> Unsealed {
    let (view, now) = (log.cluster.views.load(), log.now());
    let exists = |copy: &Event| {
        AccountId::from_u64(copy.account).is_ok_and(|a| view.directory.account(a).is_some())
    };
    let (mut all, mut quiet) = (Unsealed::default(), BTreeSet::new());
    for mut event in events {
        if event.facts.contains_key(QUIET) && quiet.insert(event.identity.access_key.clone()) {
            note_network(&log.archive, &mut event);
        }
        let copy = event.share().filter(exists);
        for event in core::iter::once(event).chain(copy) {
            all.push(&event);
            for alarm in log.watch.lock().observe(&event, true, now) {
                // The operator holds the recovery key, and must learn of every use of it.
                if alarm.rule == Rule::RootRecovery && alarm.account != log.operator() {
                    log.raise(Alarm { account: log.operator(), ..alarm.clone() });
                }
                log.raise(alarm);
            }
        }
    }
    all
}

/// Writes events that bypass the backlog.
pub(crate) fn write_now(
    log: &AuditLog,
    kind: Kind,
    events: impl Iterator<Item = Event>,
) -> Result<(), ArchiveError> {
    write(log, kind, &prepare(log, events))
}

/// Writes events as blocks, and waits for the disk.
pub(crate) fn write(log: &AuditLog, kind: Kind, events: &Unsealed) -> Result<(), ArchiveError> {
    if events.count() == 0 {
        return Ok(());
    }
    let mut sequence = log.sequence.lock();
    let next = *sequence + events.count();
    let mut blocks = blank(log, kind, *sequence).sealing(events);
    let id = Cluster::cluster_id(&log.cluster.views.load());
    for block in &mut blocks {
        block.sign(&log.key, &id);
    }
    log.archive.append(&blocks, &[sequence_fact(next, false)], log.now())?;
    log.cluster.metrics.audit_records.inc_by(next - *sequence);
    *sequence = next;
    Ok(())
}
