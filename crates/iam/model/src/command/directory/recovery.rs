//! The command that recovers Raft groups after their voters are lost. Each one continues in a new
//! generation that records where the old one ended.
//!
//! Before the command is proposed, every reachable node has the old generation's records up to that
//! index and has durably promised to reject later ones. The same command evicts the unreachable
//! nodes, so any later records that they have are discarded.
//!
//! An operator who recovers states that the old voters are down. Any other evicted node may still
//! serve its clients, so it stays [unaccounted for](DirectoryState::unaccounted_nodes).

use std::collections::BTreeSet;

use tidegate_replica::GroupId;

use super::{ApplyToDirectory, DirectoryContext, check_voters, voters::updated_former_voters};
use crate::{
    DirectoryState, Key, Rejection, Reply,
    command::account::ApplyResult,
    record::{DepartedNode, Node, Placement, node_state, version::SAFE_DEFAULTS_VERSION},
};

/// A [`node_state`] that only a departed node has: a recovery has evicted it, and no operator has
/// stated that it is gone.
pub(super) const UNACCOUNTED: u32 = 100;

impl ApplyToDirectory for RecoverGroups {
    /// Atomically starts the new generations, assigns their voters and evicts the lost nodes.
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        cx.check_recovery_voters(&self.voters, &self.lost)?;
        let recovering: BTreeSet<u32> = self.groups.iter().map(|g| g.group).collect();
        for group in &self.groups {
            let Some(placement) = cx.recovered_placement(group, self)? else { continue };
            cx.changes.put(Key::Placement(group.group), &placement);
            if GroupId(group.group) == GroupId::DIRECTORY {
                let before = cx.directory.require_group(group.group)?.generation();
                for other in cx.directory.placements().filter(|p| !recovering.contains(&p.group)) {
                    let other = other.clone().without_lost_ids(placement.generation() - before);
                    cx.changes.put(Key::Placement(other.group), &other);
                }
            }
        }
        for lost in &self.lost {
            let other_group = cx.directory.placements.values().find(|p| {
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
            let Some(node) = cx.directory.node(*lost) else { continue };
            let is_unaccounted = cx.directory.version() >= SAFE_DEFAULTS_VERSION
                && cx.directory.placements_of(*lost).next().is_none()
                && node.state != node_state::LEAVING;
            let state = if is_unaccounted { UNACCOUNTED } else { node_state::ACTIVE };
            let node = Node { state, ..node.clone() };
            let departure =
                DepartedNode { node: Some(node), removed_at: cx.time, can_rejoin: true };
            cx.changes.delete(Key::Node(*lost));
            cx.changes.put(Key::Departed(*lost), &departure);
        }
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

messages! {
    /// A Raft group that continues in a new generation.
    RecoveredGroup {
        group: u32 = (uint32, tag = "1");
        /// The new value of [`Placement::generation_ends`]. It adds several generations if earlier
        /// attempts lost their seed.
        ended: Vec<u64> = (uint64, repeated, tag = "2");
        /// The node that bootstrapped the new generation as its only voter.
        seed: u64 = (uint64, tag = "4");
    }
    /// Recovers Raft groups whose voters are lost.
    RecoverGroups {
        groups: Vec<RecoveredGroup> = (message, repeated, tag = "1");
        /// The new voters. If none is in the home region, the region of the first replaces it.
        voters: Vec<u64> = (uint64, repeated, tag = "2");
        /// Unreachable nodes. They are evicted and must resync when they rejoin.
        lost: Vec<u64> = (uint64, repeated, tag = "3");
    }
}

impl DirectoryState {
    /// Returns the nodes that a recovery has evicted, but that may still serve their clients. Waits
    /// and the audit log's gaps count them until they rejoin, or an operator takes them out.
    pub fn unaccounted_nodes(&self) -> impl Iterator<Item = &Node> {
        let nodes = self.departed_nodes().filter_map(|(_, departed)| departed.node.as_ref());
        nodes.filter(|node| node.state == UNACCOUNTED && !self.is_revoked(node.id))
    }
}

impl DirectoryContext<'_> {
    /// Validates the new voters.
    fn check_recovery_voters(&self, voters: &[u64], lost: &[u64]) -> Result<(), Rejection> {
        for voter in check_voters(voters)? {
            let node = self.directory.node(voter);
            if node.is_none_or(|n| n.state != node_state::ACTIVE) || lost.contains(&voter) {
                return Err(Rejection::invalid(format!("n{voter} is not an active node.")));
            }
        }
        self.first_region(voters).map(drop)
    }

    /// Returns the Raft group's placement in its new generation, or `None` if this command has
    /// already been applied.
    fn recovered_placement(
        &self,
        recovered_placement: &RecoveredGroup,
        c: &RecoverGroups,
    ) -> Result<Option<Placement>, Rejection> {
        let RecoveredGroup { group, ended, seed } = recovered_placement.clone();
        let placement = self.directory.require_group(group)?;
        if placement.generation_ends == ended {
            return Ok(None);
        }
        if !ended.starts_with(&placement.generation_ends) {
            return Err(Rejection::invalid(format!(
                "g{group} is in generation {}, which the request does not continue.",
                placement.generation()
            )));
        }
        if !ended.iter().filter(|end| **end > 0).is_sorted() {
            return Err(Rejection::invalid(format!(
                "The recovery point of g{group} is before the start of its current generation."
            )));
        }
        if self.directory.node(seed).is_none() || c.lost.contains(&seed) {
            return Err(Rejection::no_such("node", &format!("n{seed}")));
        }
        let recovered = Placement {
            region: self.home_after_recovery(placement, &c.voters)?,
            former_voters: updated_former_voters(
                &placement.former_voters,
                placement.members(),
                self.time,
            ),
            generation_ends: ended,
            ..placement.clone()
        };
        Ok(Some(recovered.seeded_by(seed).changing_to(c.voters.clone())))
    }
}
