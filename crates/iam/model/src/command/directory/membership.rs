//! Directory commands for cluster membership and account migration.

use std::collections::BTreeSet;

use tidegate_base::AccountId;

use super::{DirectoryState, VALID_VOTER_COUNTS};
use crate::{
    Key, Reply,
    apply::Changes,
    command::{AnnounceNode, RegisterNode},
    membership::{
        AccountMoved, AccountReleased, AddGroup, ChangeMembership, DrainNode, MembershipChange,
        MigrateAccount, ReadmitNode, RetireNode,
    },
    record::{AccountPlacement, DepartedNode, Node, Placement, node_state},
    rejection::{Rejection, RejectionKind},
    secrets::SEALING_KEYS_MAX,
};

/// Maximum number of account Raft groups. Each one uses memory on every node and CPU time on its
/// voters.
const GROUPS_MAX: usize = 4_096;

type CommandResult = Result<Reply, Rejection>;

fn no_such_node(node: u64) -> Rejection {
    Rejection::no_such("node", &format!("n{node}"))
}

fn conflict(message: impl Into<String>) -> Rejection {
    Rejection::new(RejectionKind::DeleteConflict, message)
}

impl DirectoryState {
    pub(super) fn change_membership(
        &self,
        time: u64,
        c: &ChangeMembership,
        changes: &mut Changes,
    ) -> CommandResult {
        match &c.change {
            Some(MembershipChange::Drain(c)) => self.drain_node(c, changes),
            Some(MembershipChange::Retire(c)) => self.retire_node(c, changes),
            Some(MembershipChange::Evict(c)) => self.remove_node(time, c.node, true, changes),
            Some(MembershipChange::Readmit(c)) => self.readmit_node(c, changes),
            Some(MembershipChange::AddGroup(c)) => self.add_group(c, changes),
            Some(MembershipChange::Move(c)) => self.migrate_account(c, changes),
            Some(MembershipChange::Moved(c)) => self.account_moved(c, changes),
            Some(MembershipChange::Released(c)) => self.account_released(time, c, changes),
            None => Err(Rejection::invalid("Unknown membership change.")),
        }
    }

    fn require_node(&self, node: u64) -> Result<&Node, Rejection> {
        self.node(node).ok_or_else(|| no_such_node(node))
    }

    pub(super) fn register_node(&self, c: &RegisterNode, changes: &mut Changes) -> CommandResult {
        let node = c.node.as_ref();
        let node = node.ok_or_else(|| Rejection::invalid("The node definition is missing."))?;
        let known = self.nodes.get(&node.id);
        let region_changed = known.is_some_and(|n| n.region != node.region);
        if node.id == 0 || node.region.is_empty() || node.peer_address.is_empty() || region_changed
        {
            let message =
                "A node requires an ID, a peer address and a region. Its region cannot be changed.";
            return Err(Rejection::invalid(message));
        }
        if self.departed.contains_key(&node.id) {
            let message = format!("n{} was removed, and its ID cannot be reused.", node.id);
            return Err(Rejection::invalid(message));
        }
        if known.is_some() && c.must_be_new {
            return Err(Rejection::exists("Node", &format!("n{}", node.id)));
        }
        let state = known.map_or(node_state::ACTIVE, |n| n.state);
        let apply_version_max = known.map_or(0, |n| n.apply_version_max);
        let sealing_keys = known.map(|n| n.sealing_keys.clone()).unwrap_or_default();
        let standby = known.is_some_and(|n| n.standby);
        let node = Node { state, apply_version_max, sealing_keys, standby, ..node.clone() };
        changes.put(Key::Node(node.id), &node);
        Ok(Reply::Node(node))
    }

    /// Records the apply version, sealing keys and standby role that a node reports.
    pub(super) fn announce_node(&self, c: &AnnounceNode, changes: &mut Changes) -> CommandResult {
        let node = self.require_node(c.node)?;
        if c.sealing_keys.len() > SEALING_KEYS_MAX {
            return Err(Rejection::limit("SealingKeysPerNode", SEALING_KEYS_MAX));
        }
        let (apply_version_max, sealing_keys) = (c.apply_version_max, c.sealing_keys.clone());
        let standby = !c.standby_proof.is_empty();
        let announced = Node { apply_version_max, sealing_keys, standby, ..node.clone() };
        if announced != *node {
            changes.put(Key::Node(c.node), &announced);
        }
        Ok(Reply::Done(true))
    }

    fn is_group_member(&self, node: u64) -> bool {
        self.placements.values().any(|p| p.members().any(|n| n == node))
    }

    /// Removes a node that is not a member of any Raft group. The removal is permanent unless
    /// `can_rejoin` is set.
    pub(super) fn remove_node(
        &self,
        time: u64,
        node: u64,
        can_rejoin: bool,
        changes: &mut Changes,
    ) -> CommandResult {
        if self.is_group_member(node) {
            return Err(Rejection::conflict("must remove the node from its Raft groups first"));
        }
        let departure = match (self.nodes.get(&node), self.departed.get(&node)) {
            (Some(known), _) => {
                let node = Node { state: node_state::ACTIVE, ..(**known).clone() };
                DepartedNode { node: Some(node), removed_at: time, can_rejoin }
            }
            (None, Some(departed)) if departed.can_rejoin => {
                DepartedNode { can_rejoin, ..(**departed).clone() }
            }
            (None, _) => return Err(no_such_node(node)),
        };
        changes.delete(Key::Node(node));
        changes.put(Key::Departed(node), &departure);
        Ok(Reply::Done(true))
    }

    fn readmit_node(&self, c: &ReadmitNode, changes: &mut Changes) -> CommandResult {
        let departure = self.departed.get(&c.node).filter(|departure| departure.can_rejoin);
        let Some(node) = departure.and_then(|departure| departure.node.as_ref()) else {
            self.require_node(c.node)?;
            // A retry: the node has already been readmitted.
            return Ok(Reply::Done(false));
        };
        // The sealing key may have changed since, so a standby has to prove again that it has it.
        changes.put(Key::Node(c.node), &Node { standby: false, ..node.clone() });
        changes.delete(Key::Departed(c.node));
        Ok(Reply::Done(true))
    }

    fn drain_node(&self, c: &DrainNode, changes: &mut Changes) -> CommandResult {
        let node = self.require_node(c.node)?;
        if node.state == node_state::LEAVING {
            return Err(conflict("The node is being decommissioned."));
        }
        let is_other_active =
            |n: &u64| *n != c.node && self.node(*n).is_some_and(|n| n.state == node_state::ACTIVE);
        let leaderless = self.placements.values().find(|p| {
            p.voters.contains(&c.node)
                && p.voters.len() > 1
                && !p.voters.iter().any(is_other_active)
        });
        if let Some(placement) = leaderless.filter(|_| !c.undrain) {
            return Err(conflict(format!(
                "Raft group g{} would have no active voter left to lead it.",
                placement.group
            )));
        }
        let state = if c.undrain { node_state::ACTIVE } else { node_state::DRAINING };
        let node = Node { state, ..node.clone() };
        changes.put(Key::Node(c.node), &node);
        Ok(Reply::Node(node))
    }

    fn retire_node(&self, c: &RetireNode, changes: &mut Changes) -> CommandResult {
        let node = self.require_node(c.node)?;
        let voting_in: Vec<&Placement> = self
            .placements
            .values()
            .filter(|p| p.voters.contains(&c.node))
            .map(|placement| &**placement)
            .collect();
        match (voting_in.first(), c.replacement) {
            (Some(placement), 0) => {
                return Err(Rejection::invalid(format!(
                    "n{} is a voter in g{}. Specify a replacement node.",
                    c.node, placement.group
                )));
            }
            (None, n) if n != 0 => {
                let message = format!(
                    "n{} is not a voter in any Raft group and needs no replacement.",
                    c.node
                );
                return Err(Rejection::invalid(message));
            }
            _ => {}
        }
        for placement in voting_in {
            let voter = self.require_node(c.replacement)?;
            let is_eligible = voter.state == node_state::ACTIVE
                && voter.region == placement.region
                && !placement.members().any(|n| n == c.replacement);
            if !is_eligible {
                return Err(Rejection::invalid(format!(
                    "n{} cannot replace n{} in g{}: it must be active, in the home region {}, \
                     and not already a voter in that Raft group.",
                    c.replacement, c.node, placement.group, placement.region
                )));
            }
            let mut changed = placement.clone();
            changed.voters.retain(|n| *n != c.node);
            changed.voters.push(c.replacement);
            changed.voters.sort_unstable();
            changed.leaving.push(c.node);
            changed.changes += 1;
            changes.put(Key::Placement(placement.group), &changed);
        }
        let node = Node { state: node_state::LEAVING, ..node.clone() };
        changes.put(Key::Node(c.node), &node);
        Ok(Reply::Node(node))
    }

    fn add_group(&self, c: &AddGroup, changes: &mut Changes) -> CommandResult {
        let voters: BTreeSet<u64> = c.voters.iter().copied().collect();
        if voters.len() != c.voters.len() || !VALID_VOTER_COUNTS.contains(&voters.len()) {
            let message = "A Raft group must have 1, 3, 5 or 7 distinct voters.";
            return Err(Rejection::invalid(message));
        }
        if self.placements.len() > GROUPS_MAX {
            return Err(Rejection::limit("Groups", GROUPS_MAX));
        }
        let nodes: Vec<&Node> =
            voters.iter().map(|n| self.require_node(*n)).collect::<Result<_, _>>()?;
        let regions: BTreeSet<&str> = nodes.iter().map(|n| n.region.as_str()).collect();
        let [region] = regions.into_iter().collect::<Vec<_>>()[..] else {
            return Err(Rejection::invalid(
                "All voters of a Raft group must be in the same region.",
            ));
        };
        let last = self.placements.keys().max().copied().unwrap_or(0);
        let placement = Placement {
            group: last + 1,
            region: region.to_owned(),
            voters: voters.into_iter().collect(),
            ..Placement::default()
        };
        changes.put(Key::Placement(placement.group), &placement);
        Ok(Reply::Placement(placement))
    }

    fn require_placement(&self, account: u64) -> Result<&AccountPlacement, Rejection> {
        let known = AccountId::from_u64(account).ok().and_then(|id| self.account(id));
        known.ok_or_else(|| Rejection::no_such("account", &format!("{account:012}")))
    }

    fn migrate_account(&self, c: &MigrateAccount, changes: &mut Changes) -> CommandResult {
        let placement = self.require_placement(c.account)?;
        if c.group == 0 || !self.placements.contains_key(&c.group) {
            return Err(Rejection::no_such("group", &format!("g{}", c.group)));
        }
        if placement.previous != 0 || !placement.active || placement.closing {
            return Err(conflict("The account is being created, migrated or deleted."));
        }
        if placement.group == c.group {
            let message = format!("The account is already in g{}.", c.group);
            return Err(Rejection::invalid(message));
        }
        let migrating = AccountPlacement {
            group: c.group,
            previous: placement.group,
            epoch: placement.epoch + 1,
            moved: false,
            ..placement.clone()
        };
        changes.put(Key::AccountPlacement(c.account), &migrating);
        Ok(Reply::AccountPlacement(migrating))
    }

    fn account_moved(&self, c: &AccountMoved, changes: &mut Changes) -> CommandResult {
        let placement = self.require_placement(c.account)?;
        // Ignore a report for an earlier migration. The later one is reported separately.
        if placement.epoch == c.epoch && placement.previous != 0 && !placement.moved {
            let moved = AccountPlacement { moved: true, ..placement.clone() };
            changes.put(Key::AccountPlacement(c.account), &moved);
        }
        Ok(Reply::Done(true))
    }

    fn account_released(
        &self,
        time: u64,
        c: &AccountReleased,
        changes: &mut Changes,
    ) -> CommandResult {
        let placement = self.require_placement(c.account)?;
        if placement.epoch == c.epoch && placement.moved {
            let source =
                self.placements.get(&placement.previous).map(|p| (**p).clone()).unwrap_or_default();
            let former = Self::updated_former_voters(
                &[&placement.former_voters[..], &source.former_voters].concat(),
                source.members(),
                time,
            );
            let finished = AccountPlacement {
                previous: 0,
                moved: false,
                former_voters: former,
                ..placement.clone()
            };
            changes.put(Key::AccountPlacement(c.account), &finished);
        }
        Ok(Reply::Done(true))
    }
}
