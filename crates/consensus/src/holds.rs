//! Holds: a machine names applied entries that somebody still reads, and a purge leaves them in the store.
//!
//! Raft counts them as purged all the same. A hold ends when its row is deleted, and a later purge
//! takes its entries. [`forget_group`](crate::forget_group) and [`begin_at`](crate::begin_at) drop
//! the whole log: their caller ends the group's holds first.

use core::ops::{Bound, RangeInclusive};
use std::io;

use bytes::Bytes;
use openraft::EntryPayload;
use tidegate_replica::GroupId;
use tidegate_store::{NodeStore, Tree};

use crate::log::{io_error, read_row};

/// The rows stand in [`Tree::Local`] under a group that can't exist.
const NO_GROUP: GroupId = GroupId(u32::MAX - 1);

/// The start of the keys of a group's holds. They sort by their entries.
pub fn holds_prefix(group: GroupId) -> Bytes {
    NodeStore::group_key(NO_GROUP, &group.0.to_be_bytes())
}

/// The key in [`Tree::Local`] of a row that holds these entries. Its value is the machine's.
pub fn hold_key(group: GroupId, indexes: &RangeInclusive<u64>) -> Bytes {
    let ends = [indexes.start().to_be_bytes(), indexes.end().to_be_bytes()];
    [&holds_prefix(group), ends.as_flattened()].concat().into()
}

/// The entries from the first to the last that a group's machine holds.
pub(crate) fn held(group: GroupId, store: &NodeStore) -> io::Result<Option<RangeInclusive<u64>>> {
    let (engine, prefix) = (store.engine(), holds_prefix(group));
    let Some((last, _)) = engine.last(Tree::Local, &prefix).map_err(io_error)? else {
        return Ok(None);
    };
    let first = engine.scan(Tree::Local, Bound::Included(&prefix), Bound::Included(&last), 1);
    let index = |key: &Bytes, at: usize| {
        key.get(prefix.len() + at..)?.first_chunk().copied().map(u64::from_be_bytes)
    };
    let first = first.map_err(io_error)?.first().and_then(|(key, _)| index(key, 0));
    Ok(first.zip(index(&last, 8)).map(|(first, last)| first..=last))
}

/// The proposed bytes of a held entry; `None`: the store has no such entry.
///
/// # Errors
/// The store can't be read, or the row is damaged: `InvalidData`.
pub fn held_payload(group: GroupId, store: &NodeStore, index: u64) -> io::Result<Option<Bytes>> {
    let key = NodeStore::group_key(group, &index.to_be_bytes());
    let Some(row) = store.engine().get(Tree::Log, &key).map_err(io_error)? else { return Ok(None) };
    Ok(match read_row(&row)?.payload {
        EntryPayload::Normal(payload) => Some(payload.bytes),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
    use tidegate_store::{Batch, Committer, Engine, MemoryEngine};

    use super::*;
    use crate::{
        log::GroupLog,
        types::{Entry, LeaderId, LogId, Payload},
    };

    fn id(term: u64, index: u64) -> LogId {
        LogId::new(LeaderId { term, node_id: 1 }, index)
    }

    /// Entries 7 to 9 were never committed, and a snapshot comes from near or far beyond them.
    /// The first rows before and behind the held ones are damaged, and later the last held one.
    #[tokio::test]
    async fn a_snapshot_leaves_only_held_entries_and_the_log_ends_at_it() {
        for snapshot in [20, 1 << 40] {
            let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
            let store = NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap();
            let (group, mut batch) = (GroupId(1), Batch::default());
            let mut log = GroupLog::new(group, store.clone());
            let entry = |index| Entry {
                log_id: id(if index < 7 { 1 } else { 5 }, index),
                payload: EntryPayload::Normal(Payload { time: 0, bytes: "x".into() }),
            };
            log.blocking_append((1..10).map(entry)).await.unwrap();
            for (group, indexes) in [(0, 1..=9), (1, 3..=4), (1, 5..=6), (2, 1..=9)] {
                batch.put(Tree::Local, hold_key(GroupId(group), &indexes), Bytes::new());
            }
            for index in [1_u64, 7] {
                batch.put(Tree::Log, NodeStore::group_key(group, &index.to_be_bytes()), "damaged");
            }
            store.engine().apply(&batch).unwrap();
            log.purge(id(4, snapshot)).await.unwrap();
            let left = (0..10).filter(|at| held_payload(group, &store, *at).unwrap().is_some());
            assert_eq!(left.collect::<Vec<_>>(), [3, 4, 5, 6]);
            let mut batch = Batch::default();
            batch.put(Tree::Log, NodeStore::group_key(group, &6_u64.to_be_bytes()), "damaged");
            store.engine().apply(&batch).unwrap();
            assert_eq!(log.get_log_state().await.unwrap().last_log_id, Some(id(4, snapshot)));
        }
    }
}
