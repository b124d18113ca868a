//! The signed log histories that this node has seen, and the forks that they prove.
//!
//! This is the persistent state behind [`crate::forks`].

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::{Mutex, RwLock};
use prost::Message;
use tidegate_consensus::History;
use tidegate_proto::peer::v1::SignedHistory;
use tidegate_replica::{GroupId, Origin};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};
use tokio::sync::Notify;

/// Suffix of the store key of a group's row.
const KEY_SUFFIX: &[u8] = b"histories";

/// The persisted histories of one generation of a Raft group.
#[derive(Clone, PartialEq, Message)]
pub struct GroupHistories {
    /// The longest history, followed by one that contradicts it if there is a fork.
    #[prost(message, repeated, tag = "1")]
    pub(crate) histories: Vec<SignedHistory>,
    /// The first log index at which the two differ, or 0 if there is no fork.
    #[prost(uint64, tag = "2")]
    pub(crate) fork: u64,
    #[prost(uint32, tag = "3")]
    pub(crate) generation: u32,
}

pub(crate) fn decode_history(signed: &SignedHistory) -> History {
    History::decode(signed.history.clone()).unwrap_or_default()
}

impl GroupHistories {
    /// Returns the row updated with `new`, or `None` if that changes nothing.
    pub(crate) fn updated_with(&self, new: &SignedHistory) -> Option<Self> {
        let generation = new.generation;
        let replacement = || Self { histories: vec![new.clone()], fork: 0, generation };
        let Some(longest) = self.histories.first().filter(|_| self.generation == generation) else {
            return Some(replacement());
        };
        let (known, incoming) = (decode_history(longest), decode_history(new));
        match known.fork(&incoming) {
            _ if self.fork > 0 => None,
            Some(fork) => {
                let histories = vec![longest.clone(), new.clone()];
                Some(Self { histories, fork: fork.max(1), generation })
            }
            None => (incoming.index > known.index).then(replacement),
        }
    }
}

/// The signed histories that this node has received.
#[derive(Debug, Default)]
pub struct Forks {
    pub(crate) rows: RwLock<BTreeMap<GroupId, GroupHistories>>,
    /// The groups whose rows have not been persisted yet.
    pub(crate) unsaved: Mutex<BTreeSet<GroupId>>,
    /// Notified when a group is added to `unsaved`.
    pub(crate) changed: Notify,
    /// The histories that this node signed last.
    pub(crate) last_signed: Mutex<BTreeMap<GroupId, SignedHistory>>,
}

impl Forks {
    /// Loads the histories from the store.
    pub fn open(store: &NodeStore) -> Result<Self, StoreError> {
        let forks = Self::default();
        for (group, row) in store.group_rows(KEY_SUFFIX)? {
            let row = GroupHistories::decode(row);
            let row = row.map_err(|e| StoreError::Corrupt(format!("invalid log history: {e}")))?;
            forks.rows.write().insert(group, row);
        }
        Ok(forks)
    }

    /// Returns the log index at which a generation of a Raft group forked, if it did.
    pub fn fork_index(&self, origin: Origin) -> Option<u64> {
        let Origin::Group { group, generation } = origin else { return None };
        let rows = self.rows.read();
        rows.get(&group)
            .filter(|row| row.generation == generation && row.fork > 0)
            .map(|row| row.fork)
    }

    /// Returns true if any row has not been persisted yet.
    pub fn has_unsaved(&self) -> bool {
        !self.unsaved.lock().is_empty()
    }

    /// Waits until [`Self::has_unsaved`] is true.
    pub async fn wait_for_unsaved(&self) {
        while !self.has_unsaved() {
            self.changed.notified().await;
        }
    }

    /// Adds the unsaved rows to a batch.
    pub fn save(&self, batch: &mut Batch) {
        let unsaved = core::mem::take(&mut *self.unsaved.lock());
        for (group, row) in self.rows.read().iter().filter(|(group, _)| unsaved.contains(group)) {
            batch.put(Tree::Meta, NodeStore::group_key(*group, KEY_SUFFIX), row.encode_to_vec());
        }
    }
}
