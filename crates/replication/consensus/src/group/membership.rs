//! Raft membership changes, and deletion of a Raft group's local state.

use core::time::Duration;
use std::{collections::BTreeSet, io};

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::{ChangeMembers, EmptyNode, async_runtime::WatchReceiver};
use tidegate_replica::{GroupId, NodeId};
use tidegate_store::{Batch, NodeStore, Tree};

use super::Group;
use crate::{
    durability::CHECKPOINT_KEY,
    elections::require_applied_entries,
    stored::{
        applied_index, delete_rows, deletion_marker, io_error, is_partially_deleted, known_groups,
    },
};

/// An incomplete membership change. It is safe to retry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// A step timed out because a new voter is still catching up or no quorum responded.
    #[error("the membership change timed out")]
    Timeout,
    /// This node is not the leader, or another change is in progress.
    #[error("cannot change the voters now: {0}")]
    Rejected(String),
}

fn membership<T, E: core::fmt::Display>(
    result: Result<Result<T, E>, tokio::time::error::Elapsed>,
) -> Result<(), MembershipError> {
    match result {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(MembershipError::Rejected(error.to_string())),
        Err(_elapsed) => Err(MembershipError::Timeout),
    }
}

impl Group {
    /// Moves the membership toward `voters`. Returns `true` if it already matches. Safe to repeat.
    ///
    /// New nodes first catch up as learners, and the voters then change by joint consensus. Former
    /// voters remain learners until [`Group::remove_learners`].
    ///
    /// # Errors
    ///
    /// Fails if a step takes longer than `step` or this node is not the leader.
    pub fn change_voters<'a>(
        &'a self,
        voters: &'a BTreeSet<NodeId>,
        step: Duration,
    ) -> BoxFuture<'a, Result<bool, MembershipError>> {
        Box::pin(async move {
            let target: BTreeSet<u64> = voters.iter().map(|v| v.0).collect();
            let (configs, known) = self.membership();
            if configs == [target.clone()] {
                return Ok(true);
            }
            let raft = &self.0.raft;
            for new in target.difference(&known) {
                let catch_up = raft.add_learner(*new, EmptyNode {}, true);
                membership(tokio::time::timeout(step, catch_up).await)?;
            }
            let change = raft.change_membership(target, true);
            membership(tokio::time::timeout(step, change).await)?;
            Ok(false)
        })
    }

    /// Stops replicating to these learners.
    ///
    /// # Errors
    ///
    /// See [`Group::change_voters`].
    pub fn remove_learners<'a>(
        &'a self,
        nodes: &'a BTreeSet<NodeId>,
        step: Duration,
    ) -> BoxFuture<'a, Result<(), MembershipError>> {
        Box::pin(async move {
            let nodes = nodes.iter().map(|n| n.0).collect();
            let change = self.0.raft.change_membership(ChangeMembers::RemoveNodes(nodes), false);
            membership(tokio::time::timeout(step, change).await)
        })
    }

    /// Removes a node that has lost its state. Once this returns, its earlier votes and
    /// acknowledgments no longer count, so it can rejoin empty. Safe to repeat.
    ///
    /// # Errors
    ///
    /// Fails if a step takes longer than `step` or this node is not the leader.
    pub fn remove_member(
        &self,
        node: NodeId,
        step: Duration,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            let (configs, known) = self.membership();
            if known.contains(&node.0) {
                let is_removable =
                    |config: &BTreeSet<u64>| config.contains(&node.0) && config.len() > 1;
                if configs.last().is_some_and(is_removable) {
                    let rest = configs.into_iter().next_back().unwrap_or_default();
                    let rest: BTreeSet<u64> = rest.into_iter().filter(|n| *n != node.0).collect();
                    let change = self.0.raft.change_membership(rest, false);
                    membership(tokio::time::timeout(step, change).await)?;
                }
                if self.membership().1.contains(&node.0) {
                    self.remove_learners(&BTreeSet::from([node]), step).await?;
                }
            }
            self.confirm_membership(node, step).await
        })
    }

    /// Checks that a quorum has committed the node's removal.
    async fn confirm_membership(
        &self,
        node: NodeId,
        step: Duration,
    ) -> Result<(), MembershipError> {
        let timeout = || MembershipError::Timeout;
        let confirmed =
            tokio::time::timeout(step, self.read_log_index()).await.map_err(|_| timeout())?;
        let confirmed = confirmed.map_err(|e| MembershipError::Rejected(e.to_string()))?;
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        let config_index = metrics.membership_config.log_id().as_ref().map_or(0, |id| id.index);
        let is_removed =
            !metrics.membership_config.membership().nodes().any(|(known, _)| *known == node.0);
        if is_removed && config_index <= confirmed { Ok(()) } else { Err(timeout()) }
    }

    /// Returns `true` if this node's log has ever had an entry.
    pub fn has_log(&self) -> bool {
        self.0.raft.metrics().borrow_watched().last_log_index.is_some()
    }

    /// Returns `true` once the Raft group can rely on this node if it loses another voter. This is
    /// false during a joint change, and while the node replays old entries that name it as a voter.
    pub fn is_full_voter(&self) -> bool {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        let config = &metrics.membership_config;
        let applied = metrics.last_applied.map(|id| id.index);
        matches!(
            &config.membership().get_joint_config()[..],
            [voters] if voters.contains(&self.0.me.0)
        ) && applied >= config.log_id().map(|id| id.index)
            && applied >= self.0.server.initial_leader_commit.get().copied()
    }

    /// Returns the last position in the log, committed or not, or `None` if the log is changing.
    pub fn last_position(&self) -> Option<u64> {
        let last = self.0.raft.metrics().borrow_watched().last_log_index.unwrap_or(0);
        self.0.log.position(&self.0.history, last)
    }

    /// Returns the non-voting members known to this node.
    pub fn learners(&self) -> BTreeSet<NodeId> {
        let (configs, known) = self.membership();
        let votes = |node: &u64| configs.iter().any(|c| c.contains(node));
        known.into_iter().filter(|n| !votes(n)).map(NodeId).collect()
    }

    /// Returns the voter sets (two during a joint change) and all members.
    fn membership(&self) -> (Vec<BTreeSet<u64>>, BTreeSet<u64>) {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let known = membership.nodes().map(|(n, _)| *n).collect();
        (membership.get_joint_config().clone(), known)
    }

    pub(super) fn has_one_voter_and_learners(&self) -> bool {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        membership.voter_ids().count() == 1 && membership.nodes().count() > 1
    }
}

/// Metadata that is deleted with the log. The vote is kept so that the node never votes twice in a
/// term.
const METADATA_KEYS: [&[u8]; 4] = [b"purged", b"committed", b"applied", CHECKPOINT_KEY];

/// Returns `true` if the store has state of this Raft group, even if it is partially deleted.
///
/// # Errors
///
/// Fails if the store cannot be read.
pub fn has_stored_state(group: GroupId, store: &NodeStore) -> io::Result<bool> {
    Ok(is_partially_deleted(group, store)? || applied_index(group, store)? > 0)
}

/// Returns the Raft groups in which this node has applied entries, excluding partially deleted
/// ones.
///
/// # Errors
///
/// Fails if the store cannot be read.
pub fn stored_groups(store: &NodeStore) -> io::Result<BTreeSet<GroupId>> {
    let mut groups = BTreeSet::new();
    for group in known_groups(store)? {
        if applied_index(group, store)? > 0 && !is_partially_deleted(group, store)? {
            groups.insert(group);
        }
    }
    Ok(groups)
}

/// Deletes the log, position and local rows of a Raft group that this node has left. The group must
/// be shut down.
///
/// If this is interrupted, [`is_partially_deleted`] returns `true` and it must be called again.
///
/// # Errors
///
/// Fails if the store cannot be written.
pub async fn delete_group_state(group: GroupId, store: &NodeStore) -> io::Result<()> {
    let mut batch = Batch::default();
    batch.put(Tree::Meta, deletion_marker(group), Bytes::new());
    require_applied_entries(group, store, &mut batch)?;
    for name in METADATA_KEYS {
        batch.delete(Tree::Meta, NodeStore::group_key(group, name));
    }
    store.committer().commit(&batch).await.map_err(io_error)?;
    delete_rows(group, store, Tree::Log).await?;
    delete_rows(group, store, Tree::Local).await?;
    let mut batch = Batch::default();
    batch.delete(Tree::Meta, deletion_marker(group));
    store.committer().commit(&batch).await.map_err(io_error)
}
