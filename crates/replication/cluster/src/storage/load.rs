//! Builds the view and the state hashes from the stored records, in one pass over the store.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_model::BadRecord;
use tidegate_replica::{Clock, GroupId, Origin, Record};
use tidegate_service::View;
use tidegate_store::{Disk, Engine, NodeStore, StoreError};

use crate::{read_ahead::pipeline, resync, state_machine::StateHashes};

/// Records that are read and applied together.
const PAGE_RECORDS: usize = 1_024;
/// The length of a key's kind and account.
const KEY_PREFIX_BYTES: usize = 9;

/// Opens a disk's store, and reads its records in the scan that verifies it.
pub(super) fn open(
    disk: Arc<dyn Disk>,
    is_parallel: bool,
) -> Result<(Arc<dyn Engine>, Scan), StoreError> {
    let mut engine = None;
    let scan = scan_records(is_parallel, |visit| {
        engine = Some(disk.open_with_records(visit)?);
        Ok(())
    })?;
    Ok((engine.ok_or(StoreError::Closed)?, scan))
}

/// Loads a store that is already open.
#[cfg(test)]
pub(crate) fn load(
    store: &NodeStore,
    is_parallel: bool,
) -> Result<(View, StateHashes), StoreError> {
    finish(store, scan_store(store, is_parallel)?, is_parallel)
}

/// Completes the view of a scanned store. Scans again only if an interrupted transfer has left
/// records that must be discarded.
pub(super) fn finish(
    store: &NodeStore,
    mut scan: Scan,
    is_parallel: bool,
) -> Result<(View, StateHashes), StoreError> {
    if resync::discard_partial(store)? {
        drop(scan);
        scan = scan_store(store, is_parallel)?;
    }
    let unfinished = scan.unfinished(&store.clock()?);
    if !unfinished.is_empty() {
        for origin in unfinished {
            tracing::warn!(%origin, "restarting interrupted catch-up");
            store.engine().apply(&store.remove_origin(origin)?)?;
        }
        drop(scan);
        scan = scan_store(store, is_parallel)?;
    }
    let Scan { mut view, digests, mut skipped, .. } = scan;
    resync::delete_reached(store)?;
    view.positions = store.clock()?;
    let loaded = digests.current(view.positions.iter().filter_map(|(o, _)| o.group()));
    digests.publish(&view.positions, &loaded);
    if view.positions.latest_of_group(GroupId::DIRECTORY).is_none() {
        // A resync was interrupted. The old directory still decides whose data to trust.
        for record in store.retained()? {
            if let Err(error) = view.directory.apply_record(&record) {
                skipped.push((record, error));
            }
        }
    }
    // Records are read in key order, so a group's apply version is known only now.
    for (record, error) in skipped.iter().filter(|(record, _)| !view.may_be_newer(record)) {
        tracing::error!(%error, dot = %record.dot, "skipped invalid stored record");
    }
    Ok((view, digests))
}

/// The results of reading all records.
pub(super) struct Scan {
    view: View,
    /// Recomputed at every start, because comparing them with a signed hash detects corruption.
    digests: StateHashes,
    /// The highest sequence among each origin's records.
    newest: BTreeMap<Origin, u64>,
    /// Records that could not be applied to the view.
    skipped: Vec<(Record, BadRecord)>,
}

impl Scan {
    /// Returns the origins that have records beyond the stored clock. Such records come from an
    /// interrupted catch-up that has already overwritten older ones, so the origin is fetched again
    /// in full.
    fn unfinished(&self, clock: &Clock) -> Vec<Origin> {
        // A revoked node has no clock position, but some of its records stay until they are
        // imported.
        let is_revoked =
            |origin: Origin| origin.node().is_some_and(|n| self.view.directory.is_revoked(n.0));
        self.newest
            .iter()
            .filter(|(origin, newest)| **newest > clock.get(**origin) && !is_revoked(**origin))
            .map(|(origin, _)| *origin)
            .collect()
    }
}

fn scan_store(store: &NodeStore, is_parallel: bool) -> Result<Scan, StoreError> {
    scan_records(is_parallel, |visit| store.for_each_record(visit))
}

/// Builds the view from the records that `read` visits in key order. If `is_parallel`, they are
/// read, hashed and applied on three threads.
fn scan_records(
    is_parallel: bool,
    read: impl FnOnce(&mut dyn FnMut(Record)) -> Result<(), StoreError> + Send,
) -> Result<Scan, StoreError> {
    let read_pages = |emit: &mut dyn FnMut(Vec<Record>)| {
        let mut page = Vec::new();
        read(&mut |record| {
            page.push(record);
            if page.len() == PAGE_RECORDS {
                emit(core::mem::replace(&mut page, Vec::with_capacity(PAGE_RECORDS)));
            }
        })?;
        emit(page);
        Ok(())
    };
    let digests = StateHashes::default();
    let mut newest = BTreeMap::<Origin, u64>::new();
    let read_and_hash = |emit: &mut dyn FnMut(Vec<Record>)| {
        let hash = |page: Vec<Record>| {
            for record in &page {
                let sequence = newest.entry(record.dot.origin).or_default();
                *sequence = record.dot.sequence.max(*sequence);
                digests.add(record);
            }
            emit(page);
        };
        pipeline(is_parallel, read_pages, hash)
    };
    let mut view = View::default();
    let mut skipped = Vec::new();
    pipeline(is_parallel, read_and_hash, |page| apply_page(&mut view, &page, &mut skipped))?;
    Ok(Scan { view, digests, newest, skipped })
}

/// Inserting keys in ascending order leaves the nodes of a B-tree half empty. Inserting every other
/// key first, and then the rest, fills them. The live records of one kind and account can be
/// applied in any order.
fn apply_page(view: &mut View, page: &[Record], skipped: &mut Vec<(Record, BadRecord)>) {
    let prefix = page.first().and_then(|first| first.key.get(..KEY_PREFIX_BYTES));
    let is_uniform = prefix.is_some_and(|prefix| {
        page.iter().all(|record| record.value.is_some() && record.key.starts_with(prefix))
    });
    let passes = if is_uniform { 2 } else { 1 };
    for record in (0..passes).flat_map(|pass| page.iter().skip(pass).step_by(passes)) {
        if let Err(error) = view.apply_record(record) {
            skipped.push((record.clone(), error));
        }
    }
}
