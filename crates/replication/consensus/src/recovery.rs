//! Offline log operations for recovering a Raft group that has lost its quorum.
//!
//! The Raft group must be shut down on this node. Recovery finds the end of the log, treats the
//! remaining entries as committed, and reinitializes the Raft group from the resulting state.
//!
//! An entry that the lost majority acknowledged is either in a surviving voter's log or gone. There
//! is no way to know which surviving entries were acknowledged, so all of them are kept.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
};

use openraft::EmptyNode;
use tidegate_replica::{GroupId, NodeId};
use tidegate_store::{Batch, NodeStore, Tree};

use crate::{
    elections::REQUIRED_INDEX_KEY,
    machine::{CommittedEntry, StateMachine, StateMachineDriver},
    row,
    stored::{delete_rows, entries_after, io_error, log_end, read_applied},
    types::{LeaderId, LogId, Membership, StoredMembership},
    wire::{self, AppliedProto, LogIdProto, VoteProto},
};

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
    let mut driver = StateMachineDriver::open(group, store.clone(), machine, None)?;
    let mut commands = Vec::new();
    for entry in entries_after(group, store, driver.log_index())? {
        driver.advance(entry, &mut commands);
    }
    Ok(commands)
}

/// Treats the whole log as committed, applies it, and returns the last position.
///
/// # Errors
///
/// Fails if the store cannot be read or written, or if an entry cannot be applied.
pub async fn commit_tail(
    group: GroupId,
    store: &NodeStore,
    machine: Arc<dyn StateMachine>,
) -> io::Result<u64> {
    let mut driver = StateMachineDriver::open(group, store.clone(), machine, None)?;
    for entry in entries_after(group, store, driver.log_index())? {
        driver.apply_step(vec![(entry, None)]).await?;
    }
    Ok(driver.position().index)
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
    delete_rows(group, store, Tree::Log).await?;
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
    batch.delete(Tree::Meta, key(REQUIRED_INDEX_KEY));
    batch.put(Tree::Meta, key(b"purged"), row::encode(&encoded_id));
    batch.put(Tree::Meta, key(b"committed"), row::encode(&encoded_id));
    batch.put(Tree::Meta, key(b"applied"), row::encode(&applied));
    store.committer().commit(&batch).await.map_err(io_error)
}
