//! The persistent record of the Raft groups in which this node's store may vote.
//!
//! [`crate::membership::voter_admission`] explains the protocol.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use parking_lot::RwLock;
use prost::Message;
use tidegate_cluster::{Cluster, recovery::phase};
use tidegate_consensus::delete_group_state;
use tidegate_replica::GroupId;
use tidegate_service::View;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

/// The key of the row in the store.
const STORE_KEY: &str = "admission";

/// A Raft group in which the node waits to be readmitted.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct PendingAdmission {
    #[prost(uint32, tag = "1")]
    pub(crate) group: u32,
    /// The group's generation. A later one does not depend on the node's earlier votes.
    #[prost(uint32, tag = "2")]
    pub(crate) generation: u32,
    /// The leader has removed the node. The log comes from the leader and is never initialized
    /// here.
    #[prost(bool, tag = "3")]
    pub(crate) is_removed: bool,
}

/// The persisted admission state of a store.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Admission {
    /// The store has not joined a cluster yet.
    #[prost(bool, tag = "1")]
    pub(crate) is_new: bool,
    /// The groups that existed before the store did.
    #[prost(message, repeated, tag = "2")]
    pub(crate) preexisting: Vec<PendingAdmission>,
    /// The store counter must still skip past the value that peers remember.
    #[prost(bool, tag = "3")]
    pub(crate) needs_counter_skip: bool,
    /// The store replaced one that had more data, and serves no decisions until it has caught up.
    #[prost(bool, tag = "4")]
    pub(crate) is_rolled_back: bool,
}

/// The Raft groups in which this node may vote.
#[derive(Debug)]
pub struct Admissions {
    store: NodeStore,
    row: RwLock<Admission>,
    /// Shared with [`Cluster::store_incomplete`], which every request checks.
    incomplete: Arc<AtomicBool>,
}

impl Admissions {
    /// Loads the state. A store without a directory is recorded as new.
    pub(crate) async fn open(cluster: &Cluster) -> Result<Self, StoreError> {
        let (store, view) = (cluster.store(), cluster.views.load());
        let stored = store.metadata(STORE_KEY)?.map(Admission::decode).transpose();
        let stored =
            stored.map_err(|e| StoreError::Corrupt(format!("invalid admission state: {e}")))?;
        let admissions = Self {
            store: store.clone(),
            row: RwLock::default(),
            incomplete: Arc::clone(cluster.store_incomplete()),
        };
        if let Some(row) = stored {
            admissions.set_incomplete(row.is_new || row.is_rolled_back);
            *admissions.row.write() = row;
        } else {
            // A store that was restored from a backup has no such row, but it has a directory.
            let is_new = view.directory.cluster().is_none();
            admissions.write(Admission { is_new, ..Admission::default() }).await?;
        }
        Ok(admissions)
    }

    pub(crate) async fn write(&self, row: Admission) -> Result<(), StoreError> {
        let batch = Batch::of(Tree::Store, STORE_KEY, row.encode_to_vec());
        self.store.committer().commit(&batch).await?;
        self.set_incomplete(row.is_new || row.is_rolled_back);
        *self.row.write() = row;
        Ok(())
    }

    /// Returns a copy of the persisted state.
    pub(crate) fn state(&self) -> Admission {
        self.row.read().clone()
    }

    /// Sets whether the node rejects requests because its store is incomplete.
    pub(crate) fn set_incomplete(&self, incomplete: bool) {
        self.incomplete.store(incomplete, Ordering::Release);
    }

    /// Returns true if this node may vote in `group`.
    pub(crate) fn may_vote(&self, cluster: &Cluster, view: &View, group: GroupId) -> bool {
        let generation = cluster.generation(view, group);
        // A recovery started the current generation on this node.
        let was_seeded_here = |row: tidegate_cluster::recovery::RecoveryRecord| {
            row.phase == phase::OPEN
                && row.seed == cluster.me.0
                && u32::try_from(row.ended.len()) == Ok(generation)
        };
        !self.is_waiting_in(group, generation)
            || cluster.recoveries().row(group).is_some_and(was_seeded_here)
    }

    /// Returns true until the store has learned whether a cluster exists.
    pub(crate) fn is_new(&self) -> bool {
        self.row.read().is_new
    }

    /// Records that the store is an old copy, so the node waits in every group.
    pub(crate) async fn mark_rolled_back(&self) -> Result<(), StoreError> {
        self.write(Admission {
            is_new: true,
            needs_counter_skip: true,
            is_rolled_back: true,
            preexisting: Vec::new(),
        })
        .await
    }

    /// Returns true once the store is fully admitted.
    pub(crate) fn is_admitted(&self) -> bool {
        let row = self.row.read();
        !row.is_new && !row.needs_counter_skip && row.preexisting.iter().all(|w| w.is_removed)
    }

    /// Returns true while the store lacks too much data to serve decisions.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.incomplete.load(Ordering::Acquire)
    }

    /// Returns true while the group's log must be kept although the node does not vote.
    pub(crate) fn must_keep_log(&self, group: GroupId) -> bool {
        let row = self.row.read();
        row.is_new || row.preexisting.iter().any(|w| w.group == group.0 && !w.is_removed)
    }

    /// Returns true if the node waits to be removed from the group and added again.
    pub(crate) fn is_waiting_in(&self, group: GroupId, generation: u32) -> bool {
        let row = self.row.read();
        let is_pending = |w: &PendingAdmission| {
            w.group == group.0 && w.generation == generation && !w.is_removed
        };
        row.is_new || row.preexisting.iter().any(is_pending)
    }

    /// Returns true if the group predates the store, and so must never be initialized here.
    pub(crate) fn predates_store(&self, group: GroupId) -> bool {
        self.row.read().preexisting.iter().any(|w| w.group == group.0)
    }

    /// Returns the Raft groups in which the node awaits readmission.
    pub(crate) fn waiting_groups(&self) -> Vec<GroupId> {
        let row = self.row.read();
        row.preexisting.iter().filter(|w| !w.is_removed).map(|w| GroupId(w.group)).collect()
    }

    /// Stops waiting in a Raft group. `has_log` is true if its log predates the store.
    pub(crate) async fn finish_waiting(
        &self,
        group: GroupId,
        has_log: bool,
    ) -> Result<(), StoreError> {
        let mut row = self.row.read().clone();
        if has_log {
            // Discard any restored log. The leader sends it again.
            let result = delete_group_state(group, &self.store).await;
            result.map_err(|e| StoreError::Io(e.to_string()))?;
            let mut entries = row.preexisting.iter_mut().filter(|w| w.group == group.0);
            entries.by_ref().for_each(|w| w.is_removed = true);
        } else {
            row.preexisting.retain(|w| w.group != group.0);
        }
        self.write(row).await
    }
}
