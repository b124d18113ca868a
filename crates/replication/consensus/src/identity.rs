//! The Raft ID of a log, which is created and deleted with it. See ADR 42.
//!
//! The Raft group must not be running on this node while its log is initialized or deleted.

use std::{collections::BTreeMap, io};

use prost::Message;
use tidegate_replica::{GroupId, RaftId};
use tidegate_store::{Batch, NodeStore, Tree};

use crate::{
    compaction::MARK_KEY,
    durability::CHECKPOINT_KEY,
    row,
    stored::{delete_rows, read_applied},
    types::{LeaderId, LogId, Membership, StoredMembership},
    wire::{self, AppliedProto, VoteProto},
};

const IDENTITY_KEY: &[u8] = b"raft-id";
/// The term of a new generation before its first election. It follows that of the purged entry.
pub(crate) const INITIAL_TERM: u64 = 2;

/// The stored identity of a Raft group's log on this node.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LogIdentity {
    #[prost(uint64, tag = "1")]
    id: u64,
    /// The generation of the Raft group.
    #[prost(uint32, tag = "2")]
    pub generation: u32,
    /// True if the log may lack a vote or an entry that it once had. It never runs again, but a
    /// recovery can still read it.
    #[prost(bool, tag = "3")]
    pub is_abandoned: bool,
}

impl LogIdentity {
    /// Returns the identity of a new log.
    pub const fn new(id: RaftId, generation: u32) -> Self {
        Self { id: id.0, generation, is_abandoned: false }
    }

    /// Returns the Raft ID.
    pub const fn id(&self) -> RaftId {
        RaftId(self.id)
    }

    /// Returns this identity, marked as abandoned.
    #[must_use]
    pub const fn abandoned(self) -> Self {
        Self { is_abandoned: true, ..self }
    }

    /// Returns the identity of a Raft group's log, or `None` if this node has no such log.
    pub fn read(group: GroupId, store: &NodeStore) -> io::Result<Option<Self>> {
        row::read(store, group, IDENTITY_KEY)
    }

    /// Returns the identities of all logs in the store.
    pub fn read_all(store: &NodeStore) -> io::Result<BTreeMap<GroupId, Self>> {
        let rows = store.group_rows(IDENTITY_KEY).map_err(io::Error::other)?;
        rows.into_iter().map(|(group, found)| Ok((group, row::decode(&found)?))).collect()
    }

    /// Adds the identity to a batch. For a group without a log, this creates an empty one.
    pub fn write(&self, group: GroupId, batch: &mut Batch) {
        batch.put(Tree::Meta, NodeStore::group_key(group, IDENTITY_KEY), row::encode(self));
    }
}

/// Returns true if the log has never stored a vote, and therefore has no entries either.
pub fn is_log_blank(group: GroupId, store: &NodeStore) -> io::Result<bool> {
    let vote = store.engine().get(Tree::Meta, &NodeStore::group_key(group, b"vote"));
    Ok(vote.map_err(io::Error::other)?.is_none())
}

/// Durably starts the log of a new generation, and discards any earlier one. Each of `voters` must
/// either call this with the same arguments, or start with an empty log.
///
/// `base` is the position of the state machine. `time` is the minimum timestamp of new entries, in
/// milliseconds since the Unix epoch.
pub async fn initialize_log(
    group: GroupId,
    store: &NodeStore,
    identity: LogIdentity,
    voters: &[RaftId],
    (base, time): (u64, u64),
) -> io::Result<()> {
    delete_rows(group, store, Tree::Log).await?;
    let base_id = LogId::new(LeaderId { term: 1, node_id: 0 }, base);
    let voters = Membership::new_with_defaults(vec![voters.iter().map(|id| id.0).collect()], []);
    let applied = AppliedProto {
        last: Some(wire::log_id(&base_id)),
        membership: Some(wire::stored_membership(&StoredMembership::new(Some(base_id), voters))),
        time: time.max(read_applied(group, store)?.time),
        history: None,
    };
    let key = |name: &[u8]| NodeStore::group_key(group, name);
    let mut batch = Batch::default();
    identity.write(group, &mut batch);
    let vote = VoteProto { term: INITIAL_TERM, node: 0, committed: false };
    batch.put(Tree::Meta, key(b"vote"), row::encode(&vote));
    batch.put(Tree::Meta, key(b"purged"), row::encode(&wire::log_id(&base_id)));
    batch.put(Tree::Meta, key(b"committed"), row::encode(&wire::log_id(&base_id)));
    batch.put(Tree::Meta, key(b"applied"), row::encode(&applied));
    batch.delete(Tree::Meta, key(CHECKPOINT_KEY));
    store.committer().commit(&batch).await.map_err(io::Error::other)
}

/// Durably deletes a log with its identity and the group's local rows. If this is interrupted, an
/// abandoned log remains.
pub async fn delete_log(group: GroupId, store: &NodeStore) -> io::Result<()> {
    let Some(identity) = LogIdentity::read(group, store)? else { return Ok(()) };
    let key = |name: &[u8]| NodeStore::group_key(group, name);
    let mut batch = Batch::default();
    identity.abandoned().write(group, &mut batch);
    for name in [&b"purged"[..], b"committed", b"applied", CHECKPOINT_KEY, MARK_KEY] {
        batch.delete(Tree::Meta, key(name));
    }
    store.committer().commit(&batch).await.map_err(io::Error::other)?;
    delete_rows(group, store, Tree::Log).await?;
    delete_rows(group, store, Tree::Local).await?;
    let mut batch = Batch::default();
    batch.delete(Tree::Meta, key(b"vote"));
    batch.delete(Tree::Meta, key(IDENTITY_KEY));
    store.committer().commit(&batch).await.map_err(io::Error::other)
}
