//! The signed log histories that this node has seen, and the forks that they prove.
//!
//! This is the persistent state behind [`crate::forks`].

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use parking_lot::{Mutex, RwLock};
use prost::Message;
use tidegate_consensus::History;
use tidegate_proto::peer::v1::SignedHistory;
use tidegate_replica::{GroupId, Origin};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

/// Suffix of the store key of a group's row.
const NAME: &[u8] = b"histories";

/// The histories of one generation of a group, as the store keeps them.
#[derive(Clone, PartialEq, Message)]
pub struct Witnessed {
    /// The longest history, and behind it one that contradicts it.
    #[prost(message, repeated, tag = "1")]
    pub(crate) histories: Vec<SignedHistory>,
    /// The first log index at which the two differ; 0: there is no fork.
    #[prost(uint64, tag = "2")]
    pub(crate) fork: u64,
    #[prost(uint32, tag = "3")]
    pub(crate) generation: u32,
}

pub(crate) fn read(signed: &SignedHistory) -> History {
    History::decode(signed.history.clone()).unwrap_or_default()
}

impl Witnessed {
    /// The row after `new` was heard. `None`: it says nothing new.
    pub(crate) fn with(&self, new: &SignedHistory) -> Option<Self> {
        let generation = new.generation;
        let alone = || Self { histories: vec![new.clone()], fork: 0, generation };
        let Some(longest) = self.histories.first().filter(|_| self.generation == generation) else {
            return Some(alone());
        };
        let (known, heard) = (read(longest), read(new));
        match known.fork(&heard) {
            _ if self.fork > 0 => None,
            Some(fork) => {
                let histories = vec![longest.clone(), new.clone()];
                Some(Self { histories, fork: fork.max(1), generation })
            }
            None => (heard.index > known.index).then(alone),
        }
    }
}

/// The histories that this node has heard of.
#[derive(Debug, Default)]
pub struct Forks {
    pub(crate) rows: RwLock<BTreeMap<GroupId, Witnessed>>,
    /// The groups whose rows the store lacks.
    pub(crate) unsaved: Mutex<BTreeSet<GroupId>>,
    /// The histories that this node signed last.
    pub(crate) own: Mutex<BTreeMap<GroupId, SignedHistory>>,
}

impl Forks {
    /// Reads those of a store.
    pub fn open(store: &NodeStore) -> Result<Self, StoreError> {
        let forks = Self::default();
        let all = Bound::Unbounded;
        for (key, row) in store.engine().scan(Tree::Meta, all, all, usize::MAX)? {
            let Some((group, NAME)) = key.split_first_chunk::<4>() else { continue };
            let row = Witnessed::decode(row);
            let row = row.map_err(|e| StoreError::Corrupt(format!("a history: {e}")))?;
            forks.rows.write().insert(GroupId(u32::from_be_bytes(*group)), row);
        }
        Ok(forks)
    }

    /// The log index at which a generation of a group has forked.
    pub fn of(&self, origin: Origin) -> Option<u64> {
        let Origin::Group { group, generation } = origin else { return None };
        let rows = self.rows.read();
        rows.get(&group)
            .filter(|row| row.generation == generation && row.fork > 0)
            .map(|row| row.fork)
    }

    /// True while the store lacks a row.
    pub fn is_unsaved(&self) -> bool {
        !self.unsaved.lock().is_empty()
    }

    /// Adds the rows that the store lacks to a batch.
    pub fn save(&self, batch: &mut Batch) {
        let unsaved = core::mem::take(&mut *self.unsaved.lock());
        for (group, row) in self.rows.read().iter().filter(|(group, _)| unsaved.contains(group)) {
            batch.put(Tree::Meta, NodeStore::group_key(*group, NAME), row.encode_to_vec());
        }
    }
}
