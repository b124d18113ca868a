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
use tidegate_consensus::forget_group;
use tidegate_replica::GroupId;
use tidegate_service::View;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

/// The key of the row in the store.
const NAME: &str = "admission";

/// A Raft group in which the node waits to be readmitted.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Waiting {
    /// The group.
    #[prost(uint32, tag = "1")]
    pub(crate) group: u32,
    /// The group's generation. A later one does not depend on the node's earlier votes.
    #[prost(uint32, tag = "2")]
    pub(crate) generation: u32,
    /// The leader has removed the node. The log comes from the leader and is never initialized
    /// here.
    #[prost(bool, tag = "3")]
    pub(crate) out: bool,
}

/// The persisted admission state of a store.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Admission {
    /// The store does not know a cluster yet.
    #[prost(bool, tag = "1")]
    pub(crate) new: bool,
    /// The groups that existed before the store did.
    #[prost(message, repeated, tag = "2")]
    pub(crate) older: Vec<Waiting>,
    /// The store counter must still skip past the value that peers remember.
    #[prost(bool, tag = "3")]
    pub(crate) behind: bool,
    /// The store replaced one that had more data, and serves no decisions until it has caught up.
    #[prost(bool, tag = "4")]
    pub(crate) copied: bool,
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
        let (store, view) = (&cluster.store, cluster.views.load());
        let known = store.fact(NAME)?.map(Admission::decode).transpose();
        let known = known.map_err(|e| StoreError::Corrupt(format!("the admission: {e}")))?;
        let admissions = Self {
            store: store.clone(),
            row: RwLock::default(),
            incomplete: Arc::clone(&cluster.store_incomplete),
        };
        if let Some(row) = known {
            admissions.set_incomplete(row.new || row.copied);
            *admissions.row.write() = row;
        } else {
            // A store that was restored from a backup has no such row, but it has a directory.
            let new = view.directory.cluster().is_none();
            admissions.write(Admission { new, ..Admission::default() }).await?;
        }
        Ok(admissions)
    }

    pub(crate) async fn write(&self, row: Admission) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        batch.put(Tree::Store, NAME, row.encode_to_vec());
        self.store.committer().commit(&batch).await?;
        self.set_incomplete(row.new || row.copied);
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
        let began = |row: tidegate_cluster::recovery::Row| {
            row.phase == phase::OPEN
                && row.seed == cluster.me.0
                && u32::try_from(row.ended.len()) == Ok(generation)
        };
        !self.waits(group, generation) || cluster.recoveries.row(group).is_some_and(began)
    }

    /// True until the store has learned whether there is a cluster.
    pub(crate) fn is_new(&self) -> bool {
        self.row.read().new
    }

    /// Records that the store is an old copy, so the node waits in every group.
    pub(crate) async fn mark_rolled_back(&self) -> Result<(), StoreError> {
        self.write(Admission { new: true, behind: true, copied: true, older: Vec::new() }).await
    }

    /// Returns true once the store is fully admitted.
    pub(crate) fn is_settled(&self) -> bool {
        let row = self.row.read();
        !row.new && !row.behind && row.older.iter().all(|w| w.out)
    }

    /// Returns true while the store lacks too much data to serve decisions.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.incomplete.load(Ordering::Acquire)
    }

    /// Returns true while the group's log must be kept although the node does not vote.
    pub(crate) fn keeps(&self, group: GroupId) -> bool {
        let row = self.row.read();
        row.new || row.older.iter().any(|w| w.group == group.0 && !w.out)
    }

    /// Returns true if the node waits to be removed from the group and added again.
    pub(crate) fn waits(&self, group: GroupId, generation: u32) -> bool {
        let row = self.row.read();
        let of = |w: &Waiting| w.group == group.0 && w.generation == generation && !w.out;
        row.new || row.older.iter().any(of)
    }

    /// Returns true if the group predates the store, and so must never be initialized here.
    pub(crate) fn is_older(&self, group: GroupId) -> bool {
        self.row.read().older.iter().any(|w| w.group == group.0)
    }

    /// The groups in which the node waits.
    pub(crate) fn waiting(&self) -> Vec<GroupId> {
        let row = self.row.read();
        row.older.iter().filter(|w| !w.out).map(|w| GroupId(w.group)).collect()
    }

    /// Stops waiting in a group. `began` is true if the group has a log that predates the store.
    pub(crate) async fn settle(&self, group: GroupId, began: bool) -> Result<(), StoreError> {
        let mut row = self.row.read().clone();
        if began {
            // The leader sends the log again, whatever an old copy has of it.
            let forgotten = forget_group(group, &self.store).await;
            forgotten.map_err(|e| StoreError::Io(e.to_string()))?;
            let mut of = row.older.iter_mut().filter(|w| w.group == group.0);
            of.by_ref().for_each(|w| w.out = true);
        } else {
            row.older.retain(|w| w.group != group.0);
        }
        self.write(row).await
    }
}
