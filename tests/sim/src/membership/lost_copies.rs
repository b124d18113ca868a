//! Decides from the disks whether the operator has destroyed the only copy of a recovered group.

use std::collections::BTreeSet;

use tidegate_replica::{Clock, GroupId, Origin};

use super::executor::Executor;
use crate::{BoxError, operator::GROUPS};

/// Returns true if `clock` has each generation in `ends` exactly up to its end.
fn has_state_at(clock: &Clock, ends: &Clock) -> bool {
    ends.iter().all(|(origin, end)| clock.get(origin) == end)
}

impl Executor<'_, '_> {
    fn stored_clocks(&self, nodes: &BTreeSet<u64>) -> Result<Vec<Clock>, BoxError> {
        nodes.iter().map(|node| Ok(self.cluster.store(*node)?.clock()?)).collect()
    }

    /// Like [`Self::stored_clocks`], without the groups that a node has only begun to fetch. Their
    /// ended generations lack the records that were overwritten later.
    fn complete_clocks(&self, nodes: &BTreeSet<u64>) -> Result<Vec<Clock>, BoxError> {
        let mut clocks = self.stored_clocks(nodes)?;
        for (node, clock) in nodes.iter().zip(&mut clocks) {
            for (group, _) in self.cluster.store(*node)?.group_rows(b"partial")? {
                clock.retain(|origin| origin.group() != Some(group));
            }
        }
        Ok(clocks)
    }

    /// Records the recovered groups that only `node` has. Call this before its disk is lost.
    pub(super) fn record_lost_copies(&mut self, node: u64) -> Result<(), BoxError> {
        let others = &(&self.present - &self.removed) - &BTreeSet::from([node]);
        let (store, others) = (self.cluster.store(node)?, self.complete_clocks(&others)?);
        for group in (0..=GROUPS).map(GroupId) {
            let clock = store.group_clock(group)?;
            // A recovery counts from its start, when the new generation is still empty.
            let ledger = self.admin.ledger.borrow();
            let ended = ledger.seeds.keys().filter(|(id, _)| *id == group.0).map(|(_, g)| *g);
            for generation in ended {
                let next = Origin::Group { group, generation: generation + 1 };
                let ends: Clock = clock.iter().filter(|(origin, _)| *origin < next).collect();
                let is_copy = |clock: &Clock| has_state_at(clock, &ends);
                let is_seed = ledger.seeds.get(&(group.0, generation)) == Some(&node);
                if (is_seed || clock.get(next) > 0) && !others.iter().any(is_copy) {
                    self.lost_copies.push(ends);
                }
            }
        }
        Ok(())
    }

    /// Makes the observer forget the recovered generations of which no disk has a log or an entry.
    /// Another recovery can start them again. Call this after a disk was replaced.
    pub(super) fn forget_lost_generations(&self) -> Result<(), BoxError> {
        let clocks = self.stored_clocks(&self.present)?;
        self.admin.observer.lock().retain_generations(|group, generation| {
            let origin = Origin::Group { group: GroupId(group), generation };
            let mut logs = self.present.iter().filter_map(|n| self.cluster.stored_log(*n, group));
            generation == 0
                || clocks.iter().any(|clock| clock.get(origin) > 0)
                || logs.any(|log| log.identity.generation == generation)
        });
        Ok(())
    }

    /// Returns true if `error`, from a recovery, advises restoring a backup and is right to: the
    /// operator destroyed a group's only copy, and none of `members` can replace it. The error may
    /// name another group, whose only copy is on a node that was stopped for lacking this one.
    pub(super) fn needs_backup(
        &self,
        error: &str,
        members: &BTreeSet<u64>,
    ) -> Result<bool, BoxError> {
        let clocks = self.complete_clocks(&(members & &self.present))?;
        let is_lost = |ends: &Clock| !clocks.iter().any(|clock| has_state_at(clock, ends));
        Ok(error.contains("restore a backup") && self.lost_copies.iter().any(is_lost))
    }
}
