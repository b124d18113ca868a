//! Records the position that a new voter had reached by gossip, while it rebuilds the group from
//! the log.
//!
//! Until the log reaches that position, a restart would expose older state, so freshness recorded
//! earlier must not be used.

use core::ops::Bound;

use bytes::Bytes;
use tidegate_model::{DirectoryState, record::Placement};
use tidegate_replica::{GroupId, NodeId};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

const NAME: &[u8] = b"joining";
/// The row with the group's voters as they were known before.
const VOTERS: &[u8] = b"joining-voters";
/// The row with the generation in which they voted.
const GENERATION: &[u8] = b"joining-generation";

fn key(group: GroupId) -> Bytes {
    NodeStore::group_key(group, NAME)
}

/// How far the group was known; 0 where the node does not begin to vote in it.
pub fn read(store: &NodeStore, group: GroupId) -> Result<u64, StoreError> {
    let row = store.engine().get(Tree::Meta, &key(group))?;
    let bytes = row.and_then(|row| <[u8; 8]>::try_from(&*row).ok());
    Ok(bytes.map_or(0, u64::from_be_bytes))
}

/// Writes down how far the group is known.
pub fn write(batch: &mut Batch, group: GroupId, known: u64) {
    batch.put(Tree::Meta, key(group), known.to_be_bytes().to_vec());
}

/// Writes down the group's voters. After a restart the directory may be from before their time.
pub(crate) fn write_voters(batch: &mut Batch, group: GroupId, directory: &DirectoryState) {
    let speakers = directory.placement(group).into_iter().flat_map(Placement::speakers);
    let voters = speakers.filter(|node| directory.votes(*node, group));
    let row: Vec<u8> = voters.flat_map(u64::to_be_bytes).collect();
    batch.put(Tree::Meta, NodeStore::group_key(group, VOTERS), row);
    let generation = directory.placement(group).map_or(0, Placement::generation);
    batch.put(
        Tree::Meta,
        NodeStore::group_key(group, GENERATION),
        generation.to_be_bytes().to_vec(),
    );
}

/// True if a node was such a voter, and the view is older than that. It has this generation of the group
/// up to `shown`. A later generation comes from a recovery, which may have dropped both the voter and entries.
pub(crate) fn is_later_voter(
    store: &NodeStore,
    group: GroupId,
    (generation, shown): (u32, u64),
    node: NodeId,
) -> Result<bool, StoreError> {
    let row = store.engine().get(Tree::Meta, &NodeStore::group_key(group, VOTERS))?;
    let is_named = row.is_some_and(|row| row.as_chunks().0.contains(&node.0.to_be_bytes()));
    let row = store.engine().get(Tree::Meta, &NodeStore::group_key(group, GENERATION))?;
    let known = row.and_then(|row| row.first_chunk().copied()).map_or(0, u32::from_be_bytes);
    Ok(is_named && generation <= known && shown < read(store, group)?)
}

/// The log has come so far.
pub fn delete(store: &NodeStore, group: GroupId) -> Result<(), StoreError> {
    let mut batch = Batch::default();
    for name in [NAME, VOTERS, GENERATION] {
        batch.delete(Tree::Meta, NodeStore::group_key(group, name));
    }
    store.engine().apply(&batch)
}

/// Whether this node begins to vote in any group, or had begun when it was stopped.
pub fn any(store: &NodeStore) -> Result<bool, StoreError> {
    let rows = store.engine().scan(Tree::Meta, Bound::Unbounded, Bound::Unbounded, usize::MAX)?;
    Ok(rows.iter().any(|(key, _)| key.get(4..) == Some(NAME)))
}
