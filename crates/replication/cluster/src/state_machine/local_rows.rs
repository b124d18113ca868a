//! The stored rows of a Raft group that only its voters keep: the idempotency records.

use std::io;

use tidegate_model::LocalRow;
use tidegate_replica::GroupId;
use tidegate_store::{Batch, NodeStore, Rows, StoreError, Tree};

use super::{AnyGroupState, io_error};
use crate::read_ahead::pipeline;

/// Adds the group's stored rows to `state`. If `is_parallel`, a second thread reads them.
pub(super) fn load(
    store: &NodeStore,
    group: GroupId,
    state: &mut AnyGroupState,
    is_parallel: bool,
) -> io::Result<()> {
    let prefix = NodeStore::group_key(group, &[]);
    let read = |emit: &mut dyn FnMut(Rows)| {
        store.pages(Tree::Local, &prefix).try_for_each(|page| page.map(&mut *emit))
    };
    let mut result = Ok(());
    let apply = |page: Rows| {
        for (key, value) in page {
            let key = key.get(prefix.len()..).unwrap_or_default();
            if let Err(error) = state.apply_local(key, Some(&value)) {
                result = Err(io_error(error));
            }
        }
    };
    pipeline(is_parallel, read, apply).map_err(io_error)?;
    result
}

/// Adds the changes in `rows` to `batch`.
pub(super) fn write(group: GroupId, rows: Vec<LocalRow>, batch: &mut Batch) {
    for row in rows {
        let key = NodeStore::group_key(group, &row.key);
        match row.value {
            Some(value) => batch.put(Tree::Local, key, value),
            None => batch.delete(Tree::Local, key),
        }
    }
}

/// Adds the deletion of all the group's stored rows to `batch`.
pub(super) fn delete_all(
    store: &NodeStore,
    group: GroupId,
    batch: &mut Batch,
) -> Result<(), StoreError> {
    for page in store.pages(Tree::Local, &NodeStore::group_key(group, &[])) {
        for (key, _) in page? {
            batch.delete(Tree::Local, key);
        }
    }
    Ok(())
}
