//! Records whether this node's store is new or rolled back, and its pending claims on Raft IDs.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use tidegate_cluster::{Cluster, ServingState};
use tidegate_consensus::LogIdentity;
use tidegate_replica::GroupId;
use tidegate_service::NotServing;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

/// The key of the row in the store.
const STORE_KEY: &str = "status";
/// The key suffix of a pending claim.
const CLAIM_KEY: &[u8] = b"claim";

/// Returns the key of the random number with which this store is claiming a Raft ID. The row is
/// deleted when the log is created, so that one claim never yields two logs.
pub(crate) fn claim_key(group: GroupId) -> Bytes {
    NodeStore::group_key(group, CLAIM_KEY)
}

/// Returns the number of a pending claim.
pub(crate) fn read_claim(store: &NodeStore, group: GroupId) -> Result<Option<u64>, StoreError> {
    Ok(store.get_array(Tree::Meta, &claim_key(group))?.map(u64::from_be_bytes))
}

/// The persisted status of a store. It has no say in whether a log votes.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct StatusRow {
    /// The store's counter has not passed the one that the peers remember for this node.
    #[prost(bool, tag = "1")]
    pub(crate) is_new: bool,
    /// The store is new or old, and serves no decisions until it has caught up.
    #[prost(bool, tag = "2")]
    pub(crate) is_behind: bool,
}

/// The status of this node's store.
#[derive(Debug)]
pub(crate) struct StoreStatus {
    store: NodeStore,
    row: Mutex<StatusRow>,
    serving: Arc<ServingState>,
}

impl StoreStatus {
    /// Loads the status. A store without a directory is recorded as new.
    pub(crate) async fn open(cluster: &Cluster) -> Result<Self, StoreError> {
        let store = cluster.store().clone();
        let stored = store.metadata(STORE_KEY)?.map(StatusRow::decode).transpose();
        let stored =
            stored.map_err(|e| StoreError::Corrupt(format!("invalid store status: {e}")))?;
        let serving = Arc::clone(cluster.serving());
        let status = Self { store, row: Mutex::default(), serving };
        // A store that was restored from a backup has no such row, but it has a directory.
        let is_new = cluster.views.load().directory.cluster().is_none();
        match stored {
            Some(row) => status.publish(row),
            None => status.write(StatusRow { is_new, is_behind: false }, Batch::default()).await?,
        }
        Ok(status)
    }

    pub(crate) fn get(&self) -> StatusRow {
        *self.row.lock()
    }

    fn publish(&self, row: StatusRow) {
        self.serving.set(NotServing::CatchingUp, row.is_new || row.is_behind);
        *self.row.lock() = row;
    }

    /// Durably writes the status, together with `batch`.
    pub(crate) async fn write(&self, row: StatusRow, mut batch: Batch) -> Result<(), StoreError> {
        batch.put(Tree::Store, STORE_KEY, row.encode_to_vec());
        self.store.committer().commit(&batch).await?;
        self.publish(row);
        Ok(())
    }

    /// Records that the store is an old copy, and abandons its logs and claims.
    pub(crate) async fn mark_rolled_back(&self) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        let logs = LogIdentity::read_all(&self.store);
        for (group, log) in logs.map_err(StoreError::from_io)? {
            log.abandoned().write(group, &mut batch);
        }
        for (group, _) in self.store.group_rows(CLAIM_KEY)? {
            batch.delete(Tree::Meta, claim_key(group));
        }
        self.write(StatusRow { is_new: true, is_behind: true }, batch).await
    }
}
