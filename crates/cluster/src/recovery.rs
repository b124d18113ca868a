//! Each node's persistent record of the recovery of groups that lost their voters.
//!
//! The node that an operator contacts runs five idempotent steps on every reachable node. An
//! interrupted recovery resumes when the request is repeated.
//!
//! 1. *Inspect*: read each node's position in each group, from its log or from gossip.
//! 2. *Halt*: the surviving voters stop. Entries that only one log has are *harvested*, that is,
//!    all of them are applied.
//! 3. *Catch up*: every node gossips with the most advanced one, whose position becomes the base.
//! 4. *Close*: every node durably promises to accept nothing of the old generation above the base.
//! 5. *Open*: one node starts the new generation after the base. The directory then records it,
//!    names the voters and evicts unreachable nodes (`tidegate_model::recovery`).

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::RwLock;
use prost::Message;
use tidegate_model::recovery::{RecoverGroups, Recovered};
use tidegate_proto::membership::v1::RecoveryOrder;
use tidegate_replica::{GroupId, NodeId, Origin};
use tidegate_service::View;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

/// Stands behind the group in the name of its row.
const NAME: &[u8] = b"recovery";

/// Returns the past generations of a group with their last positions, and its current generation.
pub fn generations(group: GroupId, ended: &[u64]) -> (Vec<(Origin, u64)>, Origin) {
    let of = |generation| Origin::Group { group, generation };
    let past = (0..).zip(ended).map(|(generation, end)| (of(generation), *end)).collect();
    (past, of(u32::try_from(ended.len()).unwrap_or(u32::MAX)))
}

/// What a node has done towards a recovery. The numbers are on disk.
pub mod phase {
    /// It speaks in the group no more.
    pub const HALTED: u32 = 1;
    /// The same, and what its log held is applied.
    pub const HARVESTED: u32 = 2;
    /// It takes nothing above the end.
    pub const CLOSED: u32 = 3;
    /// It has begun the next generation.
    pub const OPEN: u32 = 4;
}

/// What a node has written down of the recovery of a group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Row {
    /// One of [`phase`].
    #[prost(uint32, tag = "1")]
    pub phase: u32,
    /// The generation that is to end.
    #[prost(uint32, tag = "2")]
    pub generation: u32,
    /// From [`phase::CLOSED`] on: where generations ended, that one among them.
    #[prost(uint64, repeated, tag = "3")]
    pub ended: Vec<u64>,
    /// From [`phase::CLOSED`] on: who begins the next one.
    #[prost(uint64, tag = "4")]
    pub seed: u64,
    /// From [`phase::CLOSED`] on: the operator's order, as it was signed.
    #[prost(bytes = "bytes", tag = "5")]
    pub order: Bytes,
    /// Its signature by the recovery key.
    #[prost(bytes = "bytes", tag = "6")]
    pub order_signature: Bytes,
}

/// The recoveries of a node's groups, as its store has them.
#[derive(Debug)]
pub struct Recoveries {
    rows: RwLock<BTreeMap<GroupId, Row>>,
}

/// True if a node is a distrusted voter of a group of accounts. Its signature never counts again in
/// the directory, where it could take the distrust back.
pub fn is_distrusted_voter(view: &View, group: GroupId, node: u64) -> bool {
    group != GroupId::DIRECTORY
        && view.directory.is_distrusted(node)
        && view.directory.placement(group).is_some_and(|p| p.speakers().any(|n| n == node))
}

fn key(group: GroupId) -> Bytes {
    NodeStore::group_key(group, NAME)
}

impl Recoveries {
    /// Those of a store.
    pub fn open(store: &NodeStore) -> Result<Self, StoreError> {
        let (all, none) = (core::ops::Bound::Unbounded, core::ops::Bound::Unbounded);
        let mut rows = BTreeMap::new();
        for (key, row) in store.engine().scan(Tree::Meta, all, none, usize::MAX)? {
            let Some((group, NAME)) = key.split_first_chunk::<4>() else { continue };
            let row = Row::decode(row);
            let row = row.map_err(|e| StoreError::Corrupt(format!("a recovery: {e}")))?;
            rows.insert(GroupId(u32::from_be_bytes(*group)), row);
        }
        Ok(Self { rows: RwLock::new(rows) })
    }

    /// What is written down of a group.
    pub fn row(&self, group: GroupId) -> Option<Row> {
        self.rows.read().get(&group).cloned()
    }

    /// Writes it down, durably.
    pub async fn write(
        &self,
        store: &NodeStore,
        group: GroupId,
        row: Row,
    ) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        batch.put(Tree::Meta, key(group), row.encode_to_vec());
        store.committer().commit(&batch).await?;
        self.rows.write().insert(group, row);
        Ok(())
    }

    /// Where a group's past generations ended, as this node knows from the directory or has promised itself.
    pub fn ended(&self, view: &View, group: GroupId) -> Vec<u64> {
        let said = view.directory.placement(group).map(|p| p.ended.clone()).unwrap_or_default();
        match self.rows.read().get(&group) {
            Some(row) if row.ended.len() > said.len() => row.ended.clone(),
            _ => said,
        }
    }

    /// The same of all groups that were ever recovered.
    pub fn all_ended(&self, view: &View) -> BTreeMap<GroupId, Vec<u64>> {
        let said = view.directory.placements().map(|p| GroupId(p.group));
        let groups: Vec<GroupId> = said.chain(self.rows.read().keys().copied()).collect();
        let ended = groups.into_iter().map(|group| (group, self.ended(view, group)));
        ended.filter(|(_, ended)| !ended.is_empty()).collect()
    }

    /// The present generation of a group.
    pub fn origin(&self, view: &View, group: GroupId) -> Origin {
        generations(group, &self.ended(view, group)).1
    }

    /// What is under way: the directory does not say yet that it is done.
    pub fn under_way(&self, view: &View, group: GroupId) -> Option<Row> {
        let generation = view
            .directory
            .placement(group)
            .map_or(0, tidegate_model::record::Placement::generation);
        self.row(group).filter(|row| row.generation == generation)
    }

    /// True if this node has closed all groups of a command just so, by an order that names its voters.
    /// A command without a group, or one of a recovery that is over, could still evict nodes.
    pub(crate) fn has_closed(&self, view: &View, command: &RecoverGroups) -> bool {
        let names_voters = |order: Bytes| {
            order.is_empty()
                || RecoveryOrder::decode(order).is_ok_and(|o| o.voters == command.voters)
        };
        let is_closed = |group: &Recovered| {
            self.under_way(view, GroupId(group.group)).is_some_and(|row| {
                row.phase >= phase::CLOSED
                    && (row.generation, row.seed) == (group.generation, group.seed)
                    && row.ended.last() == Some(&group.base)
                    && names_voters(row.order)
            })
        };
        !command.groups.is_empty() && command.groups.iter().all(is_closed)
    }

    /// Who begins the next generation, once this node has heard it.
    pub fn seed(&self, view: &View, group: GroupId) -> Option<NodeId> {
        let row = self.under_way(view, group).filter(|row| row.phase >= phase::CLOSED)?;
        Some(NodeId(row.seed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_this_node_has_closed_is_closed() {
        let group = Recovered { group: 1, generation: 0, base: 40, seed: 3 };
        let order =
            RecoveryOrder { voters: vec![3], ..RecoveryOrder::default() }.encode_to_vec().into();
        let row = Row { phase: phase::CLOSED, seed: 3, ended: vec![40], order, ..Row::default() };
        let rows =
            BTreeMap::from([(GroupId(5), Row { generation: 2, ..row.clone() }), (GroupId(1), row)]);
        let recoveries = Recoveries { rows: RwLock::new(rows) };
        let has_closed = |groups: &[Recovered], voter| {
            let command =
                RecoverGroups { groups: groups.to_vec(), voters: vec![voter], lost: vec![4] };
            recoveries.has_closed(&View::default(), &command)
        };
        assert!(has_closed(&[group], 3));
        assert!(!has_closed(&[group], 5), "the order names the voters");
        assert!(!has_closed(&[], 3), "a command without a group could still evict nodes");
        assert!(
            !has_closed(&[Recovered { group: 5, generation: 2, ..group }], 3),
            "it is not under way"
        );
        for other in [
            Recovered { group: 2, ..group },
            Recovered { generation: 3, ..group },
            Recovered { base: 41, ..group },
            Recovered { seed: 4, ..group },
        ] {
            assert!(!has_closed(&[group, other], 3), "{other:?}");
        }
    }
}
