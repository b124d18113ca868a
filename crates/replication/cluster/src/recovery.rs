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
use tidegate_model::{
    record::Placement,
    recovery::{RecoverGroups, RecoveredGroup},
};
use tidegate_proto::membership::v1::RecoveryPlan;
use tidegate_replica::{GroupId, NodeId, Origin};
use tidegate_service::View;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

/// The suffix of the per-group key in the store.
const KEY_SUFFIX: &[u8] = b"recovery";

/// Returns the past generations of a group with their last positions, and its current generation.
pub fn generations(group: GroupId, ended: &[u64]) -> (Vec<(Origin, u64)>, Origin) {
    let origin_for = |generation| Origin::Group { group, generation };
    let past = (0..).zip(ended).map(|(generation, end)| (origin_for(generation), *end)).collect();
    (past, origin_for(u32::try_from(ended.len()).unwrap_or(u32::MAX)))
}

/// The phases of a recovery on one node. The values are persisted.
pub mod phase {
    /// The node has stopped voting in the Raft group.
    pub const HALTED: u32 = 1;
    /// The node has stopped voting and has applied its whole log.
    pub const HARVESTED: u32 = 2;
    /// The node accepts nothing past the end of the generation.
    pub const CLOSED: u32 = 3;
    /// The node has started the next generation.
    pub const OPEN: u32 = 4;
}

/// A node's persisted progress in the recovery of one Raft group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RecoveryRecord {
    /// One of [`phase`].
    #[prost(uint32, tag = "1")]
    pub phase: u32,
    /// The generation that the recovery ends.
    #[prost(uint32, tag = "2")]
    pub generation: u32,
    /// The last position of each ended generation. From [`phase::CLOSED`], it includes this one.
    #[prost(uint64, repeated, tag = "3")]
    pub ended: Vec<u64>,
    /// The node that starts the generation after `ended`, or 0 if the directory lists its voters.
    #[prost(uint64, tag = "4")]
    pub seed: u64,
    /// The operator's recovery plan, exactly as signed. Set from [`phase::CLOSED`].
    #[prost(bytes = "bytes", tag = "5")]
    pub plan: Bytes,
    /// The plan's signature by the recovery key.
    #[prost(bytes = "bytes", tag = "6")]
    pub plan_signature: Bytes,
}

/// The recovery records of all Raft groups on this node.
#[derive(Debug, Default)]
pub struct Recoveries {
    rows: RwLock<BTreeMap<GroupId, RecoveryRecord>>,
}

/// Returns true if `node` is a revoked voter of an account group. The directory is excluded: a
/// revoked node's signature never counts there, because it could undo the revocation.
pub fn is_revoked_voter(view: &View, group: GroupId, node: u64) -> bool {
    group != GroupId::DIRECTORY
        && view.directory.is_revoked(node)
        && view.directory.placement(group).is_some_and(|p| p.members().any(|n| n == node))
}

fn key(group: GroupId) -> Bytes {
    NodeStore::group_key(group, KEY_SUFFIX)
}

impl Recoveries {
    /// Loads the records from the store.
    pub fn open(store: &NodeStore) -> Result<Self, StoreError> {
        let mut rows = BTreeMap::new();
        for (group, row) in store.group_rows(KEY_SUFFIX)? {
            let row = RecoveryRecord::decode(row);
            let row =
                row.map_err(|e| StoreError::Corrupt(format!("invalid recovery record: {e}")))?;
            rows.insert(group, row);
        }
        Ok(Self { rows: RwLock::new(rows) })
    }

    /// Returns a Raft group's most recent recovery record.
    pub fn row(&self, group: GroupId) -> Option<RecoveryRecord> {
        self.rows.read().get(&group).cloned()
    }

    /// Durably stores a Raft group's recovery record.
    pub async fn write(
        &self,
        store: &NodeStore,
        group: GroupId,
        row: RecoveryRecord,
    ) -> Result<(), StoreError> {
        let ends = row.generation as usize + usize::from(row.phase >= phase::CLOSED);
        debug_assert_eq!(row.ended.len(), ends, "{group} in phase {}", row.phase);
        store.committer().commit(&Batch::of(Tree::Meta, key(group), row.encode_to_vec())).await?;
        self.rows.write().insert(group, row);
        Ok(())
    }

    /// Durably deletes a Raft group's recovery record, together with `batch`.
    pub async fn delete(
        &self,
        store: &NodeStore,
        group: GroupId,
        mut batch: Batch,
    ) -> Result<(), StoreError> {
        batch.delete(Tree::Meta, key(group));
        store.committer().commit(&batch).await?;
        self.rows.write().remove(&group);
        Ok(())
    }

    /// Returns the last position of each ended generation, from the directory or from this node's
    /// own record if that is newer.
    pub fn ended(&self, view: &View, group: GroupId) -> Vec<u64> {
        let listed = view.generation_ends(group);
        match self.rows.read().get(&group) {
            Some(row) if row.ended.len() > listed.len() => row.ended.clone(),
            _ => listed.to_vec(),
        }
    }

    /// Returns [`Self::ended`] for every Raft group that was ever recovered.
    pub fn all_ended(&self, view: &View) -> BTreeMap<GroupId, Vec<u64>> {
        let listed = view.directory.placements().map(|p| GroupId(p.group));
        let groups: Vec<GroupId> = listed.chain(self.rows.read().keys().copied()).collect();
        let ended = groups.into_iter().map(|group| (group, self.ended(view, group)));
        ended.filter(|(_, ended)| !ended.is_empty()).collect()
    }

    /// Returns the origin of a Raft group's current generation.
    pub fn origin(&self, view: &View, group: GroupId) -> Origin {
        generations(group, &self.ended(view, group)).1
    }

    /// Returns the record of a recovery that the directory does not list as complete yet.
    pub fn in_progress(&self, view: &View, group: GroupId) -> Option<RecoveryRecord> {
        let generation = view.directory.placement(group).map_or(0, Placement::generation);
        self.row(group).filter(|row| row.generation >= generation)
    }

    /// Returns true if this node has closed every group exactly as `command` states, under a plan
    /// that lists the same voters. Empty commands and those of a finished recovery do not match,
    /// because they could still evict nodes.
    pub(crate) fn has_closed(&self, view: &View, command: &RecoverGroups) -> bool {
        let voters_match = |plan: Bytes| {
            plan.is_empty() || RecoveryPlan::decode(plan).is_ok_and(|o| o.voters == command.voters)
        };
        let is_closed = |group: &RecoveredGroup| {
            self.in_progress(view, GroupId(group.group)).is_some_and(|row| {
                row.phase >= phase::CLOSED
                    && (&row.ended, row.seed) == (&group.ended, group.seed)
                    && voters_match(row.plan)
            })
        };
        !command.groups.is_empty() && command.groups.iter().all(is_closed)
    }

    /// Returns the node that starts the next generation, once the group is closed on this node.
    pub fn seed(&self, view: &View, group: GroupId) -> Option<NodeId> {
        let row = self.in_progress(view, group).filter(|row| row.seed != 0)?;
        Some(NodeId(row.seed))
    }
}

#[cfg(test)]
mod tests {
    use tidegate_model::record::Roster;

    use super::*;

    #[test]
    fn has_closed_matches_only_local_records() {
        let group =
            |group, ended: &[u64], seed| RecoveredGroup { group, ended: ended.to_vec(), seed };
        let plan =
            RecoveryPlan { voters: vec![3], ..RecoveryPlan::default() }.encode_to_vec().into();
        let row = RecoveryRecord {
            phase: phase::CLOSED,
            seed: 3,
            ended: vec![40],
            plan,
            ..RecoveryRecord::default()
        };
        let rows = BTreeMap::from([(GroupId(0), row.clone()), (GroupId(1), row)]);
        let recoveries = Recoveries { rows: RwLock::new(rows) };
        let mut view = View::default();
        let placement = Placement { generation_ends: vec![40], ..Placement::default() };
        view.directory.overlay(&Roster { placement, ..Roster::default() });
        let has_closed = |groups: &[RecoveredGroup], voter| {
            let command =
                RecoverGroups { groups: groups.to_vec(), voters: vec![voter], lost: vec![4] };
            recoveries.has_closed(&view, &command)
        };
        assert!(has_closed(&[group(1, &[40], 3)], 3));
        assert!(!has_closed(&[group(1, &[40], 3)], 5), "the voters must match the plan");
        assert!(!has_closed(&[], 3), "a command without a group could still evict nodes");
        assert!(!has_closed(&[group(0, &[40], 3)], 3), "the recovery is not in progress");
        for other in
            [group(2, &[40], 3), group(1, &[9, 40], 3), group(1, &[41], 3), group(1, &[40], 4)]
        {
            assert!(!has_closed(&[group(1, &[40], 3), other.clone()], 3), "{other:?}");
        }
    }
}
