//! Records the position that a node had reached in a Raft group, while it fetches the group again.
//!
//! Until the store reaches that position, a restart would expose older state, so freshness recorded
//! earlier must not be used.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidegate_replica::GroupId;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

const POSITION_KEY: &[u8] = b"resync";
/// Marks a group whose last stored generation has ended. Records that were overwritten later are
/// missing, so that state must not be published.
const PARTIAL_KEY: &[u8] = b"partial";

fn key(group: GroupId) -> Bytes {
    NodeStore::group_key(group, POSITION_KEY)
}

/// Returns the recorded position, or 0 if the group is not being resynced.
pub(crate) fn read(store: &NodeStore, group: GroupId) -> Result<u64, StoreError> {
    Ok(store.get_array(Tree::Meta, &key(group))?.map_or(0, u64::from_be_bytes))
}

/// Records the position that the resync must reach.
pub(crate) fn write(batch: &mut Batch, group: GroupId, position: u64) {
    batch.put(Tree::Meta, key(group), position.to_be_bytes().to_vec());
}

/// Records whether the stored state of a group is partial.
pub(crate) fn set_partial(batch: &mut Batch, group: GroupId, is_partial: bool) {
    let key = NodeStore::group_key(group, PARTIAL_KEY);
    if is_partial {
        batch.put(Tree::Meta, key, Bytes::new());
    } else {
        batch.delete(Tree::Meta, key);
    }
}

/// Returns a batch that deletes all generations of a group.
pub(crate) fn discard(store: &NodeStore, group: GroupId) -> Result<Batch, StoreError> {
    let mut batch = Batch::default();
    for (origin, _) in store.group_clock(group)?.iter() {
        batch.append(store.remove_origin(origin)?);
    }
    set_partial(&mut batch, group, false);
    Ok(batch)
}

/// Deletes the partial states that a restart has left behind.
///
/// Returns true if there was anything to discard.
pub(crate) fn discard_partial(store: &NodeStore) -> Result<bool, StoreError> {
    let partial = store.group_rows(PARTIAL_KEY)?;
    for (group, _) in &partial {
        store.engine().apply(&discard(store, *group)?)?;
    }
    Ok(!partial.is_empty())
}

/// Clears the record, in the batch that completes the group's state or in a later one.
pub(crate) fn finish(batch: &mut Batch, group: GroupId) {
    batch.delete(Tree::Meta, key(group));
}

/// Clears the record once the store has caught up.
pub(crate) fn delete(store: &NodeStore, group: GroupId) -> Result<(), StoreError> {
    let mut batch = Batch::default();
    finish(&mut batch, group);
    store.engine().apply(&batch)
}

/// Returns the recorded position of each group that is being resynced.
pub(crate) fn all(store: &NodeStore) -> Result<BTreeMap<GroupId, u64>, StoreError> {
    let rows = store.group_rows(POSITION_KEY)?;
    rows.into_iter().map(|(group, _)| Ok((group, read(store, group)?))).collect()
}

/// Returns true if any group is being resynced, or was when the node stopped.
pub(crate) fn any(store: &NodeStore) -> Result<bool, StoreError> {
    Ok(!all(store)?.is_empty())
}

/// Clears the records of groups that caught up just before the node stopped.
pub(crate) fn delete_reached(store: &NodeStore) -> Result<(), StoreError> {
    let clock = store.clock()?;
    for (group, position) in all(store)? {
        if clock.latest_of_group(group).is_some_and(|(_, stored)| stored >= position) {
            delete(store, group)?;
        }
    }
    Ok(())
}
