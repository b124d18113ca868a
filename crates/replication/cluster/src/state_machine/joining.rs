//! Records the position that a node had reached by gossip, while it rebuilds the group from the log
//! as a new voter or fetches it again as a read replica.
//!
//! Until the store reaches that position, a restart would expose older state, so freshness recorded
//! earlier must not be used.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidegate_model::{DirectoryState, record::Placement};
use tidegate_replica::{GroupId, NodeId};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

const POSITION_KEY: &[u8] = b"joining";
/// The key suffix of the group's voters at the start of the rebuild.
const VOTERS_KEY: &[u8] = b"joining-voters";
/// The key suffix of their generation.
const GENERATION_KEY: &[u8] = b"joining-generation";

fn key(group: GroupId) -> Bytes {
    NodeStore::group_key(group, POSITION_KEY)
}

/// Returns the recorded position, or 0 if the group is not being rebuilt.
pub fn read(store: &NodeStore, group: GroupId) -> Result<u64, StoreError> {
    Ok(store.get_array(Tree::Meta, &key(group))?.map_or(0, u64::from_be_bytes))
}

/// Records the position that the rebuild must reach.
pub fn write(batch: &mut Batch, group: GroupId, position: u64) {
    batch.put(Tree::Meta, key(group), position.to_be_bytes().to_vec());
}

/// Records the group's voters, because after a restart the directory may predate them.
pub(crate) fn write_voters(batch: &mut Batch, group: GroupId, directory: &DirectoryState) {
    let members = directory.placement(group).into_iter().flat_map(Placement::members);
    let voters = members.filter(|node| directory.is_trusted_voter(*node, group));
    let row: Vec<u8> = voters.flat_map(u64::to_be_bytes).collect();
    batch.put(Tree::Meta, NodeStore::group_key(group, VOTERS_KEY), row);
    let generation = directory.placement(group).map_or(0, Placement::generation);
    batch.put(
        Tree::Meta,
        NodeStore::group_key(group, GENERATION_KEY),
        generation.to_be_bytes().to_vec(),
    );
}

/// Returns true if `node` is a recorded voter and the view, at `generation` and `published`, is
/// still behind the recorded position. A later generation comes from a recovery, which may have
/// dropped both the voter and entries.
pub(crate) fn is_recorded_voter(
    store: &NodeStore,
    group: GroupId,
    (generation, published): (u32, u64),
    node: NodeId,
) -> Result<bool, StoreError> {
    let row = store.engine().get(Tree::Meta, &NodeStore::group_key(group, VOTERS_KEY))?;
    let is_listed = row.is_some_and(|row| row.as_chunks().0.contains(&node.0.to_be_bytes()));
    let row = store.get_array(Tree::Meta, &NodeStore::group_key(group, GENERATION_KEY))?;
    let recorded_generation = row.map_or(0, u32::from_be_bytes);
    Ok(is_listed && generation <= recorded_generation && published < read(store, group)?)
}

/// Clears the record once the log has caught up.
pub fn delete(store: &NodeStore, group: GroupId) -> Result<(), StoreError> {
    let mut batch = Batch::default();
    for name in [POSITION_KEY, VOTERS_KEY, GENERATION_KEY] {
        batch.delete(Tree::Meta, NodeStore::group_key(group, name));
    }
    store.engine().apply(&batch)
}

/// Returns the recorded position of each group that is being rebuilt.
pub(crate) fn all(store: &NodeStore) -> Result<BTreeMap<GroupId, u64>, StoreError> {
    let rows = store.group_rows(POSITION_KEY)?;
    rows.into_iter().map(|(group, _)| Ok((group, read(store, group)?))).collect()
}

/// Returns true if any group is being rebuilt, or was when the node stopped.
pub fn any(store: &NodeStore) -> Result<bool, StoreError> {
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
