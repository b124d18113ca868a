//! Commands that name a spare, and swap it for a dead voter (ADR 57).
//!
//! A swap is an ordinary change of voters. The directory's leader decides that a voter is dead, and
//! these rules check everything else again at the command's position.

use super::DirectoryContext;
use crate::{
    Key, Rejection, Reply,
    command::account::ApplyResult,
    record::{Node, Placement, Spare},
    state::directory::spares::SwapObstacle,
};

messages! {
    /// Names a node as a spare, or makes it an ordinary read replica again.
    #[derive(Copy)]
    SetSpare {
        node: u64 = (uint64, tag = "1");
        /// See [`Spare::replace_after`]. With 0, the node is no longer a spare.
        replace_after: u64 = (uint64, tag = "2");
    }

    /// Starts to replace a voter with a spare, in all of its Raft groups.
    #[derive(Copy)]
    BeginSwap {
        spare: u64 = (uint64, tag = "1");
        voter: u64 = (uint64, tag = "2");
    }

    /// Ends a swap. Raft groups that still wait for the spare go back to their old voters.
    #[derive(Copy)]
    EndSwap {
        spare: u64 = (uint64, tag = "1");
        voter: u64 = (uint64, tag = "2");
        /// `true` to evict the voter, if it is no longer a member of any Raft group. Only logs
        /// of version 0.2 set it.
        evict: bool = (bool, tag = "3");
    }
}

impl DirectoryContext<'_> {
    pub(super) fn set_spare(&mut self, c: &SetSpare) -> ApplyResult {
        let node = self.directory.require_node(c.node)?;
        if node.spare.is_some_and(|spare| spare.replaces != 0) {
            return Err(Rejection::invalid(format!(
                "n{} is replacing a voter. Wait until it has, or change the voters.",
                c.node
            )));
        }
        let is_named = c.replace_after != 0;
        // Any other obstacle can go away, and the node may not even have started.
        let permanent = [SwapObstacle::Revoked, SwapObstacle::Leaving, SwapObstacle::Voter];
        if is_named
            && let Err(obstacle) = self.directory.check_spare(node)
            && permanent.contains(&obstacle)
        {
            let message = format!("n{} cannot be a spare, because {obstacle}.", c.node);
            return Err(Rejection::invalid(message));
        }
        let spare = is_named.then_some(Spare { replace_after: c.replace_after, replaces: 0 });
        self.changes.put(Key::Node(c.node), &Node { spare, ..node.clone() });
        Ok(Reply::Done(true))
    }

    pub(super) fn begin_swap(&mut self, c: &BeginSwap) -> ApplyResult {
        self.check_from_cluster()?;
        let directory = self.directory;
        let reject = |reason: &str| {
            Rejection::invalid(format!("n{} cannot replace n{}: {reason}.", c.spare, c.voter))
        };
        let node = directory.require_node(c.spare)?;
        let spare = node.spare.ok_or_else(|| reject("it is not a spare"))?;
        directory
            .check_swaps_allowed()
            .and_then(|()| directory.check_spare(node))
            .map_err(|obstacle| reject(&obstacle.to_string()))?;
        if !directory.trusted_voters().any(|v| v.id == c.voter && v.region == node.region) {
            return Err(reject("that is not a voter in the same region"));
        }
        for placement in directory.placements_of(c.voter) {
            if placement.voters.len() == 1 {
                return Err(reject(&format!("g{} has no other voter", placement.group)));
            }
            let changed = placement.clone().changing_to(swapped(placement, c.voter, c.spare));
            self.changes.put(Key::Placement(placement.group), &changed);
        }
        let spare = Some(Spare { replaces: c.voter, ..spare });
        self.changes.put(Key::Node(c.spare), &Node { spare, ..node.clone() });
        Ok(Reply::Done(true))
    }

    pub(super) fn end_swap(&mut self, c: &EndSwap) -> ApplyResult {
        self.check_from_cluster()?;
        let directory = self.directory;
        let is_this_swap =
            |(node, spare): &(&Node, Spare)| node.id == c.spare && spare.replaces == c.voter;
        let Some((node, spare)) = directory.swap_in_progress().filter(is_this_swap) else {
            // A retry: the swap has already ended.
            return Ok(Reply::Done(false));
        };
        for placement in directory.placements() {
            // A change that an operator has requested since is left alone.
            let is_waiting = placement.settled_voters.contains(&c.voter)
                && placement.voters == swapped(placement, c.voter, c.spare);
            if is_waiting {
                let undone = placement.clone().changing_to(placement.settled_voters.clone());
                self.changes.put(Key::Placement(placement.group), &undone);
            }
        }
        let has_vote = directory.placements().any(|p| p.settled_voters.contains(&c.spare));
        let spare = if has_vote { None } else { Some(Spare { replaces: 0, ..spare }) };
        self.changes.put(Key::Node(c.spare), &Node { spare, ..node.clone() });
        let is_replaced =
            directory.node(c.voter).is_some() && directory.placements_of(c.voter).next().is_none();
        if c.evict && is_replaced {
            return self.remove_node(c.voter, true);
        }
        Ok(Reply::Done(true))
    }

    /// Ends the role of each spare that an operator has made a voter of this Raft group, so that a
    /// later change of voters does not leave it a spare by accident.
    pub(super) fn release_spares(&mut self, placement: &Placement) {
        for (node, spare) in self.directory.spares() {
            let has_voted =
                placement.voters.contains(&node.id) || placement.settled_voters.contains(&node.id);
            if has_voted && spare.replaces == 0 {
                self.changes.put(Key::Node(node.id), &Node { spare: None, ..node.clone() });
            }
        }
    }

    fn check_from_cluster(&self) -> Result<(), Rejection> {
        if self.envelope.is_from_cluster() {
            return Ok(());
        }
        Err(Rejection::invalid("Only the cluster itself can swap a spare for a voter."))
    }
}

/// Returns a Raft group's settled voters with `spare` in place of `voter`, in order.
fn swapped(placement: &Placement, voter: u64, spare: u64) -> Vec<u64> {
    let replace = |id: &u64| if *id == voter { spare } else { *id };
    let mut voters: Vec<u64> = placement.settled_voters.iter().map(replace).collect();
    voters.sort_unstable();
    voters
}
