//! Reads the stored rows of a Raft group, which need not be running.

use core::ops::Bound;
use std::{collections::BTreeSet, io};

use tidegate_replica::GroupId;
use tidegate_store::{Batch, NodeStore, Tree};

use crate::{
    entry_rows,
    history::History,
    row,
    types::{Entry, LogId, position_count},
    wire::{self, AppliedProto, EntryProto},
};

/// Rows deleted per batch.
const DELETE_BATCH_ROWS: usize = 4_096;

pub(crate) fn read_applied(group: GroupId, store: &NodeStore) -> io::Result<AppliedProto> {
    Ok(row::read(store, group, b"applied")?.unwrap_or_default())
}

/// Returns the last position that this node applied, or 0 if it was never a voter in the group.
///
/// # Errors
///
/// Fails if the store cannot be read.
pub fn applied_index(group: GroupId, store: &NodeStore) -> io::Result<u64> {
    let AppliedProto { last, history, .. } = read_applied(group, store)?;
    Ok(last.map_or(0, |id| history.unwrap_or_default().position(id.index)))
}

/// Returns the time of the last entry that this node applied, in milliseconds since the Unix epoch.
///
/// # Errors
///
/// Fails if the store cannot be read.
pub fn applied_time(group: GroupId, store: &NodeStore) -> io::Result<u64> {
    Ok(read_applied(group, store)?.time)
}

impl History {
    /// Reads the applied history from the store. It is empty if the node has no log.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be read.
    pub fn read(group: GroupId, store: &NodeStore) -> io::Result<Self> {
        Ok(read_applied(group, store)?.history.unwrap_or_default())
    }
}

/// Returns the ID of the last entry in the log.
pub(crate) fn last_log_id(group: GroupId, store: &NodeStore) -> io::Result<Option<LogId>> {
    let last = store.engine().last(Tree::Log, &NodeStore::group_key(group, &[]));
    let Some((_, last)) = last.map_err(io::Error::other)? else { return Ok(None) };
    let entry = wire::read_entry(row::decode::<EntryProto>(&last)?).map_err(io::Error::other)?;
    Ok(Some(entry.log_id))
}

/// Returns the log entries after log index `after`, in order.
pub(crate) fn entries_after(
    group: GroupId,
    store: &NodeStore,
    after: u64,
) -> io::Result<Vec<Entry>> {
    entry_rows::read(group, store, after.saturating_add(1)..u64::MAX, usize::MAX)
}

/// The end of a Raft group's log on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    /// The term of the last entry.
    pub term: u64,
    /// The last position. Of two logs, the one with the higher term, then the higher position,
    /// contains every acknowledged entry of the other.
    pub last: u64,
    /// The last position that this node applied.
    pub applied: u64,
}

/// Returns the end of a Raft group's log on this node.
///
/// # Errors
///
/// Fails if the store cannot be read.
pub fn log_end(group: GroupId, store: &NodeStore) -> io::Result<LogEnd> {
    let AppliedProto { last, history, .. } = read_applied(group, store)?;
    let Some(applied_id) = last.map(wire::read_log_id) else { return Ok(LogEnd::default()) };
    let applied_index = applied_id.index;
    let applied = history.unwrap_or_default().position(applied_index);
    let mut tail = entries_after(group, store, applied_index)?;
    // An installed snapshot can supersede entries that are not purged yet.
    tail.retain(|entry| entry.log_id > applied_id);
    let end = tail.last().map_or(applied_id, |entry| entry.log_id);
    let unapplied = tail.iter().map(position_count).sum::<usize>() as u64;
    Ok(LogEnd { term: end.leader_id.term, last: applied.saturating_add(unapplied), applied })
}

/// Returns the Raft groups of which the store has any metadata.
pub(crate) fn known_groups(store: &NodeStore) -> io::Result<BTreeSet<GroupId>> {
    let (from, to) = (Bound::Unbounded, Bound::Unbounded);
    let rows = store.engine().scan(Tree::Meta, from, to, usize::MAX).map_err(io::Error::other)?;
    let number = |key: &[u8]| key.first_chunk().map(|group| GroupId(u32::from_be_bytes(*group)));
    Ok(rows.iter().filter_map(|(key, _)| number(key)).collect())
}

/// Durably deletes a Raft group's rows in one tree, in batches.
pub(crate) async fn delete_rows(group: GroupId, store: &NodeStore, tree: Tree) -> io::Result<()> {
    let (first, end) =
        (NodeStore::group_key(group, &[]), NodeStore::group_key(GroupId(group.0 + 1), &[]));
    let (from, to) = (Bound::Included(&*first), Bound::Excluded(&*end));
    loop {
        let rows =
            store.engine().scan(tree, from, to, DELETE_BATCH_ROWS).map_err(io::Error::other)?;
        if rows.is_empty() {
            return Ok(());
        }
        let mut batch = Batch::default();
        for (key, _) in rows {
            batch.delete(tree, key);
        }
        store.committer().commit(&batch).await.map_err(io::Error::other)?;
    }
}
