//! Signs events into blocks and appends them to the archive.

use std::collections::BTreeSet;

use prost::Message as _;
use tidegate_archive::{Archive, ArchiveError};
use tidegate_audit::{
    Attribute, Block, BlockContents, BlockKind, DecodedBlock, Event, Filter, Pool, UnsealedEvents,
    alarms::{Alarm, DORMANT, NEW_NETWORK, Rule, network},
};

use crate::{
    log::AuditLog,
    sequence::{raise_high_water_mark, sequence_fact},
};

/// A dormant key's network is new unless one of this many recent requests came from it.
const RECENT_REQUESTS: usize = 200;

fn block_header(log: &AuditLog, kind: BlockKind, first: u64) -> Block {
    Block {
        node: log.cluster.me.0,
        kind: kind.into(),
        first,
        sealed: log.now(),
        ..Block::default()
    }
}

/// Returns a signed block of metadata, such as digests or sink statuses.
pub(crate) fn metadata_block(
    log: &AuditLog,
    kind: BlockKind,
    contents: BlockContents,
) -> DecodedBlock {
    let mut block = block_header(log, kind, 0).with_contents(contents);
    block.sign(&log.key, log.cluster.views.load().cluster_id());
    block
}

/// Marks the event of a dormant access key if it comes from a new network.
fn flag_new_network(archive: &Archive, event: &mut Event) {
    let attributes = vec![(Attribute::AccessKeyId, event.identity.access_key.clone())];
    let filter = Filter { account: event.account, times: 0..=event.time, attributes, region: None };
    // Without the key's history, every network counts as new.
    let recent = archive
        .search(&filter, None, RECENT_REQUESTS, |_| true)
        .inspect_err(|error| tracing::warn!(%error, "failed to read an access key's history"))
        .unwrap_or_default()
        .events;
    let current_network = network(&event.address);
    if recent
        .iter()
        .all(|logged| logged.event.is_report || network(&logged.event.address) != current_network)
    {
        event.set_fact(NEW_NETWORK, current_network);
    }
}

/// Adds the other account's copy of each cross-account event, and runs the alarm rules. Each event
/// is encoded, and comes with the pool that pays for it.
pub(crate) fn prepare(
    log: &AuditLog,
    events: impl IntoIterator<Item = (Vec<u8>, Pool)>,
) -> UnsealedEvents {
    let now = log.now();
    let (mut unsealed, mut dormant_keys) = (UnsealedEvents::default(), BTreeSet::new());
    for (encoded, pool) in events {
        let Ok(mut event) = Event::decode(&encoded[..]) else { continue };
        let is_dormant = event.facts.contains_key(DORMANT);
        let mut copy = None;
        if event.pool == i32::from(pool) && !is_dormant && event.shared_with == 0 {
            unsealed.push_encoded(&event, encoded.into());
        } else {
            event.set_pool(pool);
            if is_dormant && dormant_keys.insert(event.identity.access_key.clone()) {
                flag_new_network(&log.archive, &mut event);
            }
            copy = event.split_cross_account().filter(|copy| log.account_exists(copy.account));
            unsealed.push(&event);
        }
        run_alarm_rules(log, &event, now, &mut unsealed);
        if let Some(copy) = copy {
            unsealed.push(&copy);
            run_alarm_rules(log, &copy, now, &mut unsealed);
        }
    }
    unsealed
}

/// Raises the alarms that `event` causes. Those of a change are added to `unsealed`.
fn run_alarm_rules(log: &AuditLog, event: &Event, now: u64, unsealed: &mut UnsealedEvents) {
    let alarms = log.alarm_detector.lock().observe(event, true, now);
    let (pool, payer) = (event.pool(), event.paying_account());
    for alarm in alarms {
        // The operator owns the recovery key and must be notified of every use.
        if alarm.rule == Rule::RootRecovery && alarm.account != log.operator() {
            log.raise(Alarm { account: log.operator(), ..alarm.clone() });
        }
        if event.read_only || event.is_report {
            log.raise_for(alarm, pool, payer);
        } else {
            // Written with the change, so that a crash cannot lose only the alarm.
            log.count_and_log(&alarm);
            unsealed.push(&Event { pool: pool.into(), payer, ..log.alarm_event(alarm) });
        }
    }
}

/// Writes events that bypass the backlog.
pub(crate) fn write_now(
    log: &AuditLog,
    kind: BlockKind,
    events: impl Iterator<Item = Event>,
) -> Result<(), ArchiveError> {
    let events = events.map(|event| (event.encode_to_vec(), event.pool()));
    write(log, kind, &prepare(log, events))
}

/// Writes events as blocks, and waits for the disk.
pub(crate) fn write(
    log: &AuditLog,
    kind: BlockKind,
    events: &UnsealedEvents,
) -> Result<(), ArchiveError> {
    if events.count() == 0 {
        return Ok(());
    }
    let mut sequence = log.sequence.lock();
    let next = *sequence + events.count();
    let mut blocks = block_header(log, kind, *sequence).seal_events(events);
    let view = log.cluster.views.load();
    for block in &mut blocks {
        block.sign(&log.key, view.cluster_id());
    }
    log.store_blocks(&blocks, &[sequence_fact(next, false)])?;
    if log.folder.is_some() {
        raise_high_water_mark(log.cluster.store(), next);
    }
    log.cluster.metrics.audit_records.inc_by(next - *sequence);
    *sequence = next;
    Ok(())
}
