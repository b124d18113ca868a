//! Disaster recovery in the directory: restarts Raft groups in a new generation.

use std::collections::BTreeSet;

use super::{DirectoryState, VALID_VOTER_COUNTS};
use crate::{
    Key, Reply,
    apply::Changes,
    record::{DepartedNode, Node, Placement, node_state},
    recovery::{RecoverGroups, RecoveredGroup},
    rejection::Rejection,
};

impl DirectoryState {
    /// Atomically starts the new generations, assigns their voters and evicts the lost nodes.
    pub(super) fn recover_groups(
        &self,
        time: u64,
        c: &RecoverGroups,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        let region = self.voter_region(&c.voters, &c.lost)?;
        for recovered_placement in &c.groups {
            if let Some(placement) =
                self.recovered_placement(time, recovered_placement, c, &region)?
            {
                changes.put(Key::Placement(recovered_placement.group), &placement);
            }
        }
        let recovering: BTreeSet<u32> = c.groups.iter().map(|g| g.group).collect();
        for lost in &c.lost {
            let other_group = self.placements.values().find(|p| {
                !recovering.contains(&p.group) && p.members().any(|member| member == *lost)
            });
            if let Some(placement) = other_group {
                return Err(Rejection::invalid(format!(
                    "n{lost} is also a voter in g{}, which is not being recovered. Change the \
                     voters of that Raft group first.",
                    placement.group
                )));
            }
            // On a retry, the node has already been evicted.
            let Some(node) = self.node(*lost) else { continue };
            let node = Node { state: node_state::ACTIVE, ..node.clone() };
            let departure = DepartedNode { node: Some(node), removed_at: time, can_rejoin: true };
            changes.delete(Key::Node(*lost));
            changes.put(Key::Departed(*lost), &departure);
        }
        Ok(Reply::Done(true))
    }

    /// Validates the new voters and returns their region.
    fn voter_region(&self, voters: &[u64], lost: &[u64]) -> Result<String, Rejection> {
        let distinct: BTreeSet<u64> = voters.iter().copied().collect();
        if distinct.len() != voters.len() || !VALID_VOTER_COUNTS.contains(&distinct.len()) {
            let message = "A Raft group must have 1, 3, 5 or 7 distinct voters.";
            return Err(Rejection::invalid(message));
        }
        let mut regions = BTreeSet::new();
        for voter in &distinct {
            let node = self.node(*voter).filter(|n| n.state == node_state::ACTIVE);
            let node = node.filter(|_| !lost.contains(voter));
            let node =
                node.ok_or_else(|| Rejection::invalid(format!("n{voter} is not an active node.")))?;
            regions.insert(node.region.clone());
        }
        match (regions.pop_first(), regions.is_empty()) {
            (Some(region), true) => Ok(region),
            _ => Err(Rejection::invalid("All voters of a Raft group must be in the same region.")),
        }
    }

    /// Returns the Raft group's placement in its new generation, or `None` if this command has
    /// already been applied.
    fn recovered_placement(
        &self,
        time: u64,
        recovered_placement: &RecoveredGroup,
        c: &RecoverGroups,
        region: &str,
    ) -> Result<Option<Placement>, Rejection> {
        let RecoveredGroup { group, generation, base, seed } = *recovered_placement;
        let placement = self.placements.get(&group);
        let placement =
            placement.ok_or_else(|| Rejection::no_such("group", &format!("g{group}")))?;
        if placement.generation() == generation.saturating_add(1)
            && placement.generation_ends.last() == Some(&base)
        {
            return Ok(None);
        }
        if placement.generation() != generation {
            return Err(Rejection::invalid(format!(
                "g{group} is in generation {}, but the request recovers generation {generation}.",
                placement.generation()
            )));
        }
        if placement.generation_ends.last().is_some_and(|before| base < *before) {
            return Err(Rejection::invalid(format!(
                "The recovery point of g{group} is before the start of its current generation."
            )));
        }
        if self.node(seed).is_none() || c.lost.contains(&seed) {
            return Err(Rejection::no_such("node", &format!("n{seed}")));
        }
        let mut ended = placement.generation_ends.clone();
        ended.push(base);
        Ok(Some(Placement {
            region: region.to_owned(),
            voters: c.voters.iter().copied().collect::<BTreeSet<_>>().into_iter().collect(),
            leaving: if c.voters.contains(&seed) { Vec::new() } else { vec![seed] },
            changes: placement.changes + 1,
            former_voters: Self::updated_former_voters(
                &placement.former_voters,
                placement.members(),
                time,
            ),
            generation_ends: ended,
            ..(**placement).clone()
        }))
    }
}
