//! Offline log operations for recovering a Raft group that has lost its quorum.
//!
//! The Raft group must be shut down on this node. Recovery finds the end of the log, treats the
//! remaining entries as committed, and reinitializes the Raft group from the resulting state.
//!
//! An entry that the lost majority acknowledged is either in a surviving voter's log or gone. There
//! is no way to know which surviving entries were acknowledged, so all of them are kept.

use core::ops::Bound;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
};

use openraft::EmptyNode;
use tidegate_replica::{GroupId, NodeId};
use tidegate_store::{Batch, NodeStore, Tree};

use crate::{
    log::io_error,
    machine::{CommittedEntry, StateMachine, StateMachineDriver, read_applied},
    row,
    types::{Entry, LeaderId, LogId, Membership, StoredMembership},
    wire::{self, AppliedProto, EntryProto, LogIdProto, VoteProto},
};

/// Log rows deleted per batch.
const BATCH_ROWS: usize = 1_024;

/// The end of a Raft group's log on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    /// The term of the last entry.
    pub term: u64,
    /// The last index. Of two logs, the one with the higher term, then the higher index, contains
    /// every acknowledged entry of the other.
    pub last: u64,
    /// The last index that this node applied.
    pub applied: u64,
}

/// Returns the end of a Raft group's log on this node.
///
/// # Errors
///
/// Fails if the store cannot be read.
pub fn log_end(group: GroupId, store: &NodeStore) -> io::Result<LogEnd> {
    let applied = read_applied(group, store)?.last.map(wire::read_log_id);
    let last = store.engine().last(Tree::Log, &NodeStore::group_key(group, &[]));
    let last = last.map_err(io_error)?.map(|(_, row)| read_entry(&row)).transpose()?;
    let end = last.map(|entry| entry.log_id).max(applied);
    Ok(LogEnd {
        term: end.map_or(0, |id| id.leader_id.term),
        last: end.map_or(0, |id| id.index),
        applied: applied.map_or(0, |id| id.index),
    })
}

fn read_entry(row: &bytes::Bytes) -> io::Result<Entry> {
    wire::read_entry(row::decode::<EntryProto>(row)?).map_err(io_error)
}

/// Returns the log entries after index `after`, in order.
fn entries_after(group: GroupId, store: &NodeStore, after: u64) -> io::Result<Vec<Entry>> {
    let key = |index: u64| NodeStore::group_key(group, &index.to_be_bytes());
    let (from, to) = (key(after), key(u64::MAX));
    let rows =
        store.engine().scan(Tree::Log, Bound::Excluded(&from), Bound::Included(&to), usize::MAX);
    rows.map_err(io_error)?.iter().map(|(_, row)| read_entry(row)).collect()
}

/// Returns the entries that this node has not applied, in order and in the form that the state
/// machine would receive them.
///
/// # Errors
///
/// Fails if the store cannot be read.
pub fn unapplied_entries(
    group: GroupId,
    store: &NodeStore,
    machine: Arc<dyn StateMachine>,
) -> io::Result<Vec<CommittedEntry>> {
    let mut driver = StateMachineDriver::open(group, store.clone(), machine, Arc::new(|| false))?;
    let unapplied = entries_after(group, store, driver.applied())?;
    Ok(unapplied.into_iter().map(|entry| driver.advance(entry.log_id, entry.payload)).collect())
}

/// Treats the whole log as committed, applies it, and returns the last index.
///
/// # Errors
///
/// Fails if the store cannot be read or written, or if an entry cannot be applied.
pub async fn commit_tail(
    group: GroupId,
    store: &NodeStore,
    machine: Arc<dyn StateMachine>,
) -> io::Result<u64> {
    let mut driver = StateMachineDriver::open(group, store.clone(), machine, Arc::new(|| true))?;
    for entry in entries_after(group, store, driver.applied())? {
        driver.apply_step(vec![(entry, None)]).await?;
    }
    Ok(driver.applied())
}

/// Reinitializes a Raft group with this node as its only voter.
///
/// Discards the existing log and starts a new one after `base`, the position of the state machine.
/// `time` is the minimum timestamp of new entries, in milliseconds since the Unix epoch.
///
/// # Errors
///
/// Fails if the store cannot be read or written.
pub async fn reinitialize_at(
    group: GroupId,
    store: &NodeStore,
    me: NodeId,
    base: u64,
    time: u64,
) -> io::Result<()> {
    let key = |name: &[u8]| NodeStore::group_key(group, name);
    let vote = store.engine().get(Tree::Meta, &key(b"vote")).map_err(io_error)?;
    let vote: VoteProto = vote.map(|row| row::decode(&row)).transpose()?.unwrap_or_default();
    let end = log_end(group, store)?;
    // Pick a term in which this node has not voted.
    let term = vote.term.max(end.term) + 1;
    let (first, last) =
        (NodeStore::group_key(group, &[]), NodeStore::group_key(GroupId(group.0 + 1), &[]));
    loop {
        let rows = store.engine().scan(
            Tree::Log,
            Bound::Included(&first),
            Bound::Excluded(&last),
            BATCH_ROWS,
        );
        let rows = rows.map_err(io_error)?;
        if rows.is_empty() {
            break;
        }
        let mut batch = Batch::default();
        for (key, _) in rows {
            batch.delete(Tree::Log, key);
        }
        store.committer().commit(&batch).await.map_err(io_error)?;
    }
    let base_id = LogId::new(LeaderId { term, node_id: me.0 }, base);
    #[expect(clippy::zero_sized_map_values, reason = "required by openraft's API")]
    let nodes: BTreeMap<u64, EmptyNode> = BTreeMap::from([(me.0, EmptyNode {})]);
    let single_voter = Membership::new(vec![BTreeSet::from([me.0])], nodes).map_err(io_error)?;
    let applied = AppliedProto {
        last: Some(wire::log_id(&base_id)),
        membership: Some(wire::stored_membership(&StoredMembership::new(
            Some(base_id),
            single_voter,
        ))),
        time: time.max(read_applied(group, store)?.time),
        history: None,
    };
    let encoded_id: LogIdProto = wire::log_id(&base_id);
    let mut batch = Batch::default();
    batch.put(
        Tree::Meta,
        key(b"vote"),
        row::encode(&VoteProto { term, node: me.0, committed: false }),
    );
    batch.put(Tree::Meta, key(b"purged"), row::encode(&encoded_id));
    batch.put(Tree::Meta, key(b"committed"), row::encode(&encoded_id));
    batch.put(Tree::Meta, key(b"applied"), row::encode(&applied));
    store.committer().commit(&batch).await.map_err(io_error)
}
