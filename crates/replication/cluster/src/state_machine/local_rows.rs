//! The stored rows of a Raft group that only its voters keep: the idempotency records.
//!
//! Each record is one row, whose key the [`IdempotencyStore`] chooses. Stores and backups of 0.1
//! and 0.2 have longer keys, and 0.2 packed several records into a row. [`load`] converts those.

use std::io;

use bytes::Bytes;
use prost::Message;
use tidegate_model::{IdempotencyStore, LocalRow};
use tidegate_replica::GroupId;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

use super::io_error;

/// The first byte of a pack. No Protobuf message starts with it.
const PACK_MARKER: u8 = 0;

/// A row of version 0.2 that has several records.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Pack {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(super) keys: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(super) values: Vec<Bytes>,
}

/// Returns the records in a row of version 0.1 or 0.2.
fn unpack(row: Bytes) -> io::Result<Vec<Bytes>> {
    if row.first() != Some(&PACK_MARKER) {
        return Ok(vec![row]);
    }
    Ok(Pack::decode(row.slice(1..)).map_err(io_error)?.values)
}

fn without_group(key: &Bytes) -> Bytes {
    key.slice(size_of::<GroupId>()..)
}

/// Indexes the group's stored records.
pub(super) fn load(store: &NodeStore, group: GroupId) -> io::Result<IdempotencyStore> {
    let (mut requests, mut has_old_rows) = (IdempotencyStore::default(), false);
    for page in store.pages(Tree::Local, &NodeStore::group_key(group, &[])) {
        for (key, row) in page.map_err(io_error)? {
            let key = without_group(&key);
            if IdempotencyStore::is_row_key(&key) {
                requests.load(&key, &row).map_err(io_error)?;
            } else {
                has_old_rows = true;
            }
        }
    }
    if has_old_rows {
        convert(store, group, &mut requests)?;
    }
    Ok(requests)
}

/// Rewrites the rows of version 0.1 or 0.2. Each page is atomic, so the next start continues after
/// an interruption.
fn convert(store: &NodeStore, group: GroupId, requests: &mut IdempotencyStore) -> io::Result<()> {
    for page in store.pages(Tree::Local, &NodeStore::group_key(group, &[])) {
        let mut batch = Batch::default();
        for (key, row) in page.map_err(io_error)? {
            if IdempotencyStore::is_row_key(&without_group(&key)) {
                continue;
            }
            batch.delete(Tree::Local, key);
            for record in unpack(row)? {
                requests.import(record).map_err(io_error)?;
            }
        }
        write(group, requests, &mut batch);
        store.apply_buffered(&batch).map_err(io_error)?;
    }
    Ok(())
}

/// Reads a request's record into `requests`, if it has one.
///
/// # Errors
///
/// Fails if the store cannot be read, or does not have the record where `requests` expects it.
pub fn fetch_request(
    store: &NodeStore,
    group: GroupId,
    requests: &mut IdempotencyStore,
    account: u64,
    request_id: &str,
) -> Result<(), StoreError> {
    let read = |key: &[u8]| store.engine().get(Tree::Local, &NodeStore::group_key(group, key));
    if requests.fetch(account, request_id, read)? {
        return Ok(());
    }
    Err(StoreError::Corrupt(format!("{group} lacks an idempotency record of account {account}")))
}

/// Moves the changed records from `requests` to `batch`.
pub(super) fn write(group: GroupId, requests: &mut IdempotencyStore, batch: &mut Batch) {
    for LocalRow { key, value } in requests.take_changes() {
        let key = NodeStore::group_key(group, &key);
        match value {
            Some(value) => batch.put(Tree::Local, key, value),
            None => batch.delete(Tree::Local, key),
        }
    }
}

/// Returns all of the group's stored rows.
pub(super) fn read(store: &NodeStore, group: GroupId) -> Result<Vec<LocalRow>, StoreError> {
    let mut rows = Vec::new();
    for page in store.pages(Tree::Local, &NodeStore::group_key(group, &[])) {
        for (key, row) in page? {
            rows.push(LocalRow { key: without_group(&key), value: Some(row) });
        }
    }
    Ok(rows)
}

/// Adds the replacement of all the group's stored records by those in `rows` to `batch`, and
/// returns their index.
pub(super) fn replace(
    store: &NodeStore,
    group: GroupId,
    rows: Vec<LocalRow>,
    batch: &mut Batch,
) -> io::Result<IdempotencyStore> {
    for page in store.pages(Tree::Local, &NodeStore::group_key(group, &[])) {
        for (key, _) in page.map_err(io_error)? {
            batch.delete(Tree::Local, key);
        }
    }
    let mut requests = IdempotencyStore::default();
    for record in rows.into_iter().filter_map(|row| row.value) {
        requests.import(record).map_err(io_error)?;
    }
    write(group, &mut requests, batch);
    Ok(requests)
}
