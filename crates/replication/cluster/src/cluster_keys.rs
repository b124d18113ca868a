//! Remembers the cluster keys that a node last ran with, and rejects changes that would lose data.

use tidegate_authn::{ClusterKey, cluster_key_id};
use tidegate_model::GroupState;
use tidegate_service::View;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

use crate::cluster::Cluster;

/// Store key of the cluster keys' ids, the active one first.
const KEY_IDS_KEY: &str = "cluster-key";

/// Returns the ids of the keys that the node last ran with, the active one first.
pub(crate) fn recorded(store: &NodeStore) -> Result<Vec<u32>, StoreError> {
    let row = store.metadata(KEY_IDS_KEY)?.unwrap_or_default();
    let (ids, []) = row.as_chunks() else {
        return Err(StoreError::Corrupt("invalid list of cluster key ids".to_owned()));
    };
    Ok(ids.iter().copied().map(u32::from_be_bytes).collect())
}

/// Returns a batch that stores the ids of `keys`.
pub(crate) fn record(keys: &ClusterKey) -> Batch {
    Batch::of(Tree::Store, KEY_IDS_KEY, keys.ids().flat_map(u32::to_be_bytes).collect::<Vec<_>>())
}

/// Checks that `keys` still includes every one of the `previous` keys that stored data needs.
pub(crate) fn check_change(previous: &[u32], keys: &ClusterKey, view: &View) -> Result<(), String> {
    for removed in previous.iter().filter(|id| keys.ids().all(|kept| kept != **id)) {
        if previous.first() == Some(removed) {
            return Err(format!(
                "the store in `data` was written with a different key, {removed:08x}; add that key \
                 to the file. It can be removed after the node has run with another active key \
                 (see docs/guides/key-rotation.md)"
            ));
        }
        let accounts = view.groups.values().flat_map(GroupState::accounts);
        let secrets = accounts.flat_map(|account| account.sealed_secrets());
        let count = secrets.filter(|s| cluster_key_id(s.sealed) == Some(*removed)).count();
        if count > 0 {
            return Err(format!(
                "key {removed:08x} was removed, but it still seals {count} secrets; put it back, \
                 and configure a `sealing_key` so that they are re-encrypted (see \
                 docs/guides/key-rotation.md)"
            ));
        }
    }
    Ok(())
}

impl Cluster {
    /// Returns whether the cluster keys differ from those that the node last ran with.
    pub fn has_changed_keys(&self) -> Result<bool, StoreError> {
        Ok(!self.cluster_key.ids().eq(recorded(&self.store)?))
    }

    /// Records the cluster keys. Called only after the peers had a chance to reject them, so that
    /// the operator can restore the previous key file after a failed start.
    pub async fn record_keys(&self) -> Result<(), StoreError> {
        if self.has_changed_keys()? {
            self.store.committer().commit(&record(&self.cluster_key)).await?;
        }
        Ok(())
    }
}
