//! The conditions in the directory under which a spare can replace a voter (ADR 57).

use std::collections::BTreeSet;

use crate::{
    DirectoryState,
    record::{Node, Placement, Spare, node_state},
};

/// The reason why no voter can be replaced now, or why one spare cannot replace any.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SwapObstacle {
    /// Another swap has not finished.
    #[error("the spare n{0} is replacing a voter")]
    Swap(u64),
    /// A Raft group has a pending change.
    #[error("the voters of g{0} are changing")]
    VoterChange(u32),
    /// An operator is working on a node.
    #[error("n{0} is drained")]
    Drain(u64),
    /// A voter supports another apply version than the one in use.
    #[error("an upgrade is in progress: n{0} has another apply version than the cluster")]
    Upgrade(u64),
    /// The spare is compromised.
    #[error("it is revoked")]
    Revoked,
    /// The spare is being decommissioned.
    #[error("it is being decommissioned")]
    Leaving,
    /// An operator has made the spare a voter.
    #[error("it is already a voter")]
    Voter,
    /// The spare has announced nothing.
    #[error("it has never started")]
    NotStarted,
    /// The spare supports another apply version than the one in use.
    #[error("it has another apply version than the cluster")]
    Version,
    /// The spare has not announced a key that all voters have.
    #[error("it lacks a sealing key that the voters have")]
    SealingKey,
    /// A swap never changes the regions of a Raft group.
    #[error("no voter is in its region")]
    Region,
}

impl DirectoryState {
    /// Returns the nodes that an operator has named as spares, ordered by ID.
    pub fn spares(&self) -> impl Iterator<Item = (&Node, Spare)> {
        self.nodes().filter_map(|node| Some((node, node.spare?)))
    }

    /// Returns the spare that is replacing a voter. There is at most one.
    pub fn swap_in_progress(&self) -> Option<(&Node, Spare)> {
        self.spares().find(|(_, spare)| spare.replaces != 0)
    }

    /// Returns the current and outgoing voters of all Raft groups, except revoked nodes.
    pub fn trusted_voters(&self) -> impl Iterator<Item = &Node> {
        let voters: BTreeSet<u64> = self.placements().flat_map(Placement::members).collect();
        self.nodes().filter(move |node| voters.contains(&node.id) && !self.is_revoked(node.id))
    }

    /// Returns the Raft groups in which `node` is a current or outgoing voter.
    pub fn placements_of(&self, node: u64) -> impl Iterator<Item = &Placement> {
        self.placements().filter(move |placement| placement.members().any(|id| id == node))
    }

    /// Checks that nothing pauses swaps.
    ///
    /// # Errors
    ///
    /// Fails during another swap, a change of voters, a drain or an upgrade.
    pub fn check_swaps_allowed(&self) -> Result<(), SwapObstacle> {
        if let Some((node, _)) = self.swap_in_progress() {
            return Err(SwapObstacle::Swap(node.id));
        }
        if let Some(placement) = self.placements().find(|placement| placement.is_changing()) {
            return Err(SwapObstacle::VoterChange(placement.group));
        }
        if let Some(node) = self.nodes().find(|node| node.state == node_state::DRAINING) {
            return Err(SwapObstacle::Drain(node.id));
        }
        match self.trusted_voters().find(|node| node.apply_version_max != self.version()) {
            Some(node) => Err(SwapObstacle::Upgrade(node.id)),
            None => Ok(()),
        }
    }

    /// Checks that a spare could take a vote. Its sealing keys are only those that it has
    /// announced, so the proposer of a swap must also verify its proof.
    ///
    /// # Errors
    ///
    /// Returns the first reason why it could not.
    pub fn check_spare(&self, spare: &Node) -> Result<(), SwapObstacle> {
        let voters: Vec<&Node> = self.trusted_voters().collect();
        let is_required = |key: &&u32| voters.iter().all(|voter| voter.sealing_keys.contains(key));
        let mut required = voters.iter().flat_map(|voter| &voter.sealing_keys).filter(is_required);
        if self.is_revoked(spare.id) {
            Err(SwapObstacle::Revoked)
        } else if spare.state == node_state::LEAVING {
            Err(SwapObstacle::Leaving)
        } else if self.placements_of(spare.id).next().is_some() {
            Err(SwapObstacle::Voter)
        } else if spare.apply_version_max == 0 {
            Err(SwapObstacle::NotStarted)
        } else if spare.apply_version_max != self.version() {
            Err(SwapObstacle::Version)
        } else if required.any(|key| !spare.sealing_keys.contains(key)) {
            Err(SwapObstacle::SealingKey)
        } else if voters.iter().all(|voter| voter.region != spare.region) {
            Err(SwapObstacle::Region)
        } else {
            Ok(())
        }
    }
}
