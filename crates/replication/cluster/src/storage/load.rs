//! Builds the view and the state hashes from the stored records, in one pass over the store.

use std::collections::BTreeSet;

use tidegate_model::BadRecord;
use tidegate_replica::{GroupId, Origin, Record};
use tidegate_service::View;
use tidegate_store::{NodeStore, StoreError};

use crate::{read_ahead::pipeline, resync, state_machine::StateHashes};

/// Records that are read and applied together.
const PAGE_RECORDS: usize = 1_024;
/// The length of a key's kind and account.
const KEY_PREFIX_BYTES: usize = 9;

/// Loads the store. If `is_parallel`, the records are read, hashed and applied on three threads.
pub(crate) fn load(
    store: &NodeStore,
    is_parallel: bool,
) -> Result<(View, StateHashes), StoreError> {
    resync::discard_partial(store)?;
    let (mut view, mut scan) = build_view(store, is_parallel)?;
    // A revoked node has no clock position, but some of its records stay until they are imported.
    let is_revoked =
        |origin: &Origin| origin.node().is_some_and(|n| view.directory.is_revoked(n.0));
    scan.unfinished.retain(|origin| !is_revoked(origin));
    if !scan.unfinished.is_empty() {
        for origin in scan.unfinished {
            tracing::warn!(%origin, "restarting interrupted catch-up");
            store.engine().apply(&store.remove_origin(origin)?)?;
        }
        drop(view);
        (view, scan) = build_view(store, is_parallel)?;
    }
    resync::delete_reached(store)?;
    view.positions = store.clock()?;
    let digests = scan.digests;
    let loaded = digests.current(view.positions.iter().filter_map(|(o, _)| o.group()));
    digests.publish(&view.positions, &loaded);
    if view.positions.latest_of_group(GroupId::DIRECTORY).is_none() {
        // A resync was interrupted. The old directory still decides whose data to trust.
        for record in store.retained()? {
            if let Err(error) = view.directory.apply_record(&record) {
                scan.skipped.push((record, error));
            }
        }
    }
    // Records are read in key order, so a group's apply version is known only now.
    for (record, error) in scan.skipped.iter().filter(|(record, _)| !view.may_be_newer(record)) {
        tracing::error!(%error, dot = %record.dot, "skipped invalid stored record");
    }
    Ok((view, digests))
}

/// The results of reading all records.
#[derive(Default)]
struct Scan {
    /// Recomputed at every start, because comparing them with a signed hash detects corruption.
    digests: StateHashes,
    /// Origins that have records beyond the stored clock. Such records come from an interrupted
    /// catch-up that has already overwritten older ones, so the origin is fetched again in full.
    unfinished: BTreeSet<Origin>,
    /// Records that could not be applied to the view.
    skipped: Vec<(Record, BadRecord)>,
}

fn build_view(store: &NodeStore, is_parallel: bool) -> Result<(View, Scan), StoreError> {
    let clock = store.clock()?;
    let (mut view, mut scan) = (View::default(), Scan::default());
    let read_and_hash = |emit: &mut dyn FnMut(Vec<Record>)| {
        let hash = |page: Vec<Record>| {
            for record in &page {
                if record.dot.sequence > clock.get(record.dot.origin) {
                    scan.unfinished.insert(record.dot.origin);
                }
                scan.digests.add(record);
            }
            emit(page);
        };
        pipeline(is_parallel, |visit| read(store, visit), hash)
    };
    let mut skipped = Vec::new();
    pipeline(is_parallel, read_and_hash, |page| apply_page(&mut view, &page, &mut skipped))?;
    Ok((view, Scan { skipped, ..scan }))
}

/// Passes all records to `visit` in key order.
fn read(store: &NodeStore, visit: &mut dyn FnMut(Vec<Record>)) -> Result<(), StoreError> {
    let mut page = Vec::new();
    store.for_each_record(|record| {
        page.push(record);
        if page.len() == PAGE_RECORDS {
            visit(core::mem::replace(&mut page, Vec::with_capacity(PAGE_RECORDS)));
        }
    })?;
    visit(page);
    Ok(())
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
