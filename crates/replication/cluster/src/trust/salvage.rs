//! Carries the data that only this node may have from an untrusted store to its replacement.

use core::ops::Bound::{Included, Unbounded};
use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use tidegate_model::node_local::{NodeLocalKey, SessionRevocation};
use tidegate_replica::{NodeId, Record};
use tidegate_store::{Batch, Disk, NodeStore, StoreError, Tree, decode_record};

use super::Untrusted;
use crate::{audit_outbox, signing::proof::split_proof};

/// The key of the row that exists until a new store has taken over. It has the text of the alarm,
/// which is empty if nothing can have been lost.
const REPORT_KEY: &str = "set-aside";
/// The prefix of the rows with the old store's quarantines and session revocations.
const RECORD_PREFIX: &[u8] = b"salvaged/";

/// The work that remains after a store was set aside.
#[derive(Debug)]
pub struct Salvaged {
    /// The message of the `RecordsLost` alarm, if records may have been lost.
    pub alarm: Option<String>,
    /// The old store's quarantines and session revocations that the new store does not have.
    pub writes: Vec<(NodeLocalKey, Bytes)>,
}

/// Adds the readable rows that are worth keeping to `batch`. `name` is that of the old store.
pub(super) fn copy_rows(
    disk: &dyn Disk,
    node: NodeId,
    untrusted: &Untrusted,
    name: &str,
    batch: &mut Batch,
) -> Result<(), StoreError> {
    // The old store may not have appended the records that it had salvaged itself.
    let mut prefixes =
        vec![(Tree::Local, audit_outbox::key_prefix()), (Tree::Store, RECORD_PREFIX.into())];
    prefixes.extend(NodeLocalKey::denial_prefixes(node).map(|prefix| (Tree::Record, prefix)));
    let mut salvaged = disk.salvage(&prefixes)?.into_iter();
    let (mut kept, mut unreadable) = (0, 0);
    for (key, row) in salvaged.next().unwrap_or_default() {
        batch.put(Tree::Local, key, row);
    }
    let inherited = salvaged.next().unwrap_or_default().into_iter();
    let inherited = inherited.map(|(key, row)| (key.slice(RECORD_PREFIX.len()..), row));
    for (key, row) in inherited.chain(salvaged.flatten()) {
        if decode_record(key.clone(), &row).is_ok() {
            batch.put(Tree::Store, [RECORD_PREFIX, &key].concat(), row);
            kept += 1;
        } else {
            unreadable += 1;
        }
    }
    let report = if untrusted.cause.is_disk_fault() {
        format!(
            "{node} set its store aside as {name}. Of its own quarantines and session revocations, \
             it kept {kept} and found {unreadable} unreadable. Others, and audit records, may be \
             lost if they had not reached another node."
        )
    } else {
        String::new()
    };
    batch.put(Tree::Store, REPORT_KEY, report);
    Ok(())
}

fn salvaged_rows(store: &NodeStore) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
    let mut rows =
        store.engine().scan(Tree::Store, Included(RECORD_PREFIX), Unbounded, usize::MAX)?;
    rows.retain(|(key, _)| key.starts_with(RECORD_PREFIX));
    Ok(rows)
}

/// Returns a node-local record's key without its writer, and its value without its signature.
fn to_write(record: &Record) -> Option<(NodeLocalKey, Bytes)> {
    let (key, _) = NodeLocalKey::decode(&record.key)?;
    Some((key, split_proof(record.value.as_ref()?).0))
}

/// Returns true if the `stored` value of a key denies all that the `salvaged` one does.
fn covers(key: &NodeLocalKey, stored: &Bytes, salvaged: &Bytes) -> bool {
    let cutoff = |value: &Bytes| SessionRevocation::decode(value.clone()).map_or(0, |r| r.before);
    !matches!(key, NodeLocalKey::SessionRevocation(..)) || cutoff(stored) >= cutoff(salvaged)
}

/// Returns true if this store has replaced another one, and [`delete_salvaged`] has not run yet.
pub(crate) fn is_taking_over(store: &NodeStore) -> Result<bool, StoreError> {
    Ok(store.metadata(REPORT_KEY)?.is_some())
}

/// Returns true if the store has salvaged records that it may not have appended yet.
pub(crate) fn has_salvaged_records(store: &NodeStore) -> Result<bool, StoreError> {
    Ok(!salvaged_rows(store)?.is_empty())
}

/// Returns the remaining work, or `None` if this store has not just replaced another one.
///
/// The store should have caught up, because its peers may have later versions of the same records.
pub fn read_salvaged(store: &NodeStore, node: NodeId) -> Result<Option<Salvaged>, StoreError> {
    let Some(report) = store.metadata(REPORT_KEY)? else { return Ok(None) };
    let alarm = (!report.is_empty()).then(|| String::from_utf8_lossy(&report).into_owned());
    // A key can occur once for each incarnation. The latest one sorts last, so it is kept.
    let mut writes = BTreeMap::new();
    for (key, row) in salvaged_rows(store)? {
        writes.extend(to_write(&decode_record(key.slice(RECORD_PREFIX.len()..), &row)?));
    }
    for prefix in NodeLocalKey::denial_prefixes(node) {
        let records = store.records_with_prefix(&prefix, &[], usize::MAX)?;
        for (key, stored) in records.iter().filter_map(to_write) {
            if writes.get(&key).is_some_and(|salvaged| covers(&key, &stored, salvaged)) {
                writes.remove(&key);
            }
        }
    }
    Ok(Some(Salvaged { alarm, writes: writes.into_iter().collect() }))
}

/// Durably records that the work in [`Salvaged`] is done.
pub async fn delete_salvaged(store: &NodeStore) -> Result<(), StoreError> {
    let mut batch = Batch::default();
    for (key, _) in salvaged_rows(store)? {
        batch.delete(Tree::Store, key);
    }
    batch.delete(Tree::Store, REPORT_KEY);
    store.committer().commit(&batch).await
}
