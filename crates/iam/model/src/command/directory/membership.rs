//! Directory commands for cluster membership and account migration.

use prost::Message;

use super::{
    ApplyToDirectory, DirectoryContext, check_voters,
    recovery::UNACCOUNTED,
    spares::{BeginSwap, EndSwap, SetSpare},
    voters::updated_former_voters,
};
use crate::{
    Command, Key, Rejection, RejectionKind, Reply,
    command::account::ApplyResult,
    record::{
        AccountPlacement, DepartedNode, Node, Placement, Spare, node_state,
        version::{MIGRATION_REQUEST_VERSION, RETIREMENT_VERSION},
    },
    state::{directory::no_such_node, resources::SEALING_KEYS_MAX},
};

/// Maximum number of account Raft groups. Each one uses memory on every node and CPU time on its
/// voters.
const GROUPS_MAX: usize = 4_096;

fn conflict(message: impl Into<String>) -> Rejection {
    Rejection::new(RejectionKind::DeleteConflict, message)
}

impl ApplyToDirectory for ChangeMembership {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        match &self.change {
            Some(MembershipChange::Drain(c)) => cx.drain_node(c),
            Some(MembershipChange::SetSpare(c)) => cx.set_spare(c),
            Some(MembershipChange::BeginSwap(c)) => cx.begin_swap(c),
            Some(MembershipChange::EndSwap(c)) => cx.end_swap(c),
            Some(MembershipChange::Retire(c)) => cx.retire_node(c),
            Some(MembershipChange::Evict(c)) => cx.remove_node(c.node, true),
            Some(MembershipChange::Readmit(c)) => cx.readmit_node(c),
            Some(MembershipChange::AddGroup(c)) => cx.add_group(c),
            Some(MembershipChange::Move(c)) => cx.migrate_account(c),
            Some(MembershipChange::Moved(c)) => cx.account_moved(c),
            Some(MembershipChange::Released(c)) => cx.account_released(c),
            Some(MembershipChange::Resume(c)) => cx.resume_migration(c),
            Some(MembershipChange::Start(c)) => cx.start_migration(c),
            None => Err(Rejection::invalid("Unknown membership change.")),
        }
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for RegisterNode {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let node = self.node.as_ref();
        let node = node.ok_or_else(|| Rejection::invalid("The node definition is missing."))?;
        let known = cx.directory.nodes.get(&node.id);
        let region_changed = known.is_some_and(|n| n.region != node.region);
        if node.id == 0 || node.region.is_empty() || node.peer_address.is_empty() || region_changed
        {
            let message =
                "A node requires an ID, a peer address and a region. Its region cannot be changed.";
            return Err(Rejection::invalid(message));
        }
        if u32::try_from(node.id).is_err() {
            return Err(Rejection::invalid("A node's ID must be at most 4294967295."));
        }
        if cx.directory.departed.contains_key(&node.id) {
            let message = format!("n{} was removed, and its ID cannot be reused.", node.id);
            return Err(Rejection::invalid(message));
        }
        if known.is_some() && self.must_be_new {
            return Err(Rejection::exists("Node", &format!("n{}", node.id)));
        }
        let state = known.map_or(node_state::ACTIVE, |n| n.state);
        let apply_version_max = known.map_or(0, |n| n.apply_version_max);
        let sealing_keys = known.map_or_default(|n| n.sealing_keys.clone());
        let standby = known.is_some_and(|n| n.standby);
        let aws_port = known.map_or(0, |n| n.aws_port);
        let spare = known.and_then(|n| n.spare);
        let node = Node {
            state,
            apply_version_max,
            sealing_keys,
            standby,
            aws_port,
            spare,
            ..node.clone()
        };
        cx.changes.put(Key::Node(node.id), &node);
        Ok(Reply::Node(node))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for AnnounceNode {
    /// Records the apply version, sealing keys, standby role and AWS port that a node reports.
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let node = cx.directory.require_node(self.node)?;
        if self.sealing_keys.len() > SEALING_KEYS_MAX {
            return Err(Rejection::limit("SealingKeysPerNode", SEALING_KEYS_MAX));
        }
        let (apply_version_max, sealing_keys) = (self.apply_version_max, self.sealing_keys.clone());
        let (standby, aws_port) = (!self.standby_proof.is_empty(), self.aws_port);
        let announced = Node { apply_version_max, sealing_keys, standby, aws_port, ..node.clone() };
        if announced != *node {
            cx.changes.put(Key::Node(self.node), &announced);
        }
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

messages! {
    /// Starts or stops draining a node. A draining node gives up leadership and redirects clients.
    DrainNode {
        node: u64 = (uint64, tag = "1");
        /// `true` to stop draining.
        undrain: bool = (bool, tag = "2");
    }

    /// Adds a node or updates its addresses.
    RegisterNode {
        node: Option<Node> = (message, optional, tag = "1");
        /// `true` to fail if the node is already registered.
        must_be_new: bool = (bool, tag = "2");
    }

    /// Decommissions a node. A replacement takes over as voter, and the node is removed once its
    /// local records have been replicated.
    RetireNode {
        node: u64 = (uint64, tag = "1");
        /// ID of the replacement voter, or 0 if the node is not a voter.
        replacement: u64 = (uint64, tag = "2");
    }

    /// Evicts a node that has been offline for too long. When it rejoins, it uploads the records
    /// that only it has and then resyncs.
    EvictNode {
        node: u64 = (uint64, tag = "1");
    }

    /// Readmits an evicted node so that it can resync.
    ReadmitNode {
        node: u64 = (uint64, tag = "1");
    }

    /// Adds a Raft group for accounts.
    AddGroup {
        /// IDs of the voters. The region of the first becomes the home region.
        voters: Vec<u64> = (uint64, repeated, tag = "1");
    }

    /// Requests the migration of an account to another Raft group. Naming the account's own group
    /// cancels a request. At apply version 1, the migration starts at once.
    MigrateAccount {
        account: u64 = (uint64, tag = "1");
        /// The destination Raft group.
        group: u32 = (uint32, tag = "2");
    }

    /// Starts a requested migration. It has no effect if the request was canceled or replaced.
    StartMigration {
        account: u64 = (uint64, tag = "1");
        /// The destination Raft group.
        to: u32 = (uint32, tag = "2");
        /// The new placement epoch.
        epoch: u64 = (uint64, tag = "3");
    }

    /// Records a migration again after a recovery has discarded one of its steps. It has no effect
    /// if the directory has reached `epoch`.
    ResumeMigration {
        account: u64 = (uint64, tag = "1");
        /// The source Raft group.
        from: u32 = (uint32, tag = "2");
        /// The placement epoch of the source's copy. It equals `epoch` if the source has none.
        from_epoch: u64 = (uint64, tag = "3");
        /// The destination Raft group.
        to: u32 = (uint32, tag = "4");
        /// The new placement epoch.
        epoch: u64 = (uint64, tag = "5");
    }

    /// Reports that the destination Raft group has the whole account.
    AccountMoved {
        account: u64 = (uint64, tag = "1");
        /// The new placement epoch.
        epoch: u64 = (uint64, tag = "2");
    }

    /// Reports that the source Raft group has deleted its copy of the account.
    AccountReleased {
        account: u64 = (uint64, tag = "1");
        /// The new placement epoch.
        epoch: u64 = (uint64, tag = "2");
    }

    /// A node's report of its own capabilities.
    AnnounceNode {
        node: u64 = (uint64, tag = "1");
        /// The highest apply version that the node supports.
        apply_version_max: u32 = (uint32, tag = "2");
        /// IDs of the node's sealing keys, newest first.
        sealing_keys: Vec<u32> = (fixed32, repeated, tag = "3");
        /// Set by a standby: its proof that it has the sealing key in use. The leader verifies it
        /// before proposing the command.
        standby_proof: Vec<u8> = (bytes = "vec", tag = "4");
        /// The port of the node's AWS endpoint, or 0. A node cannot choose the host.
        aws_port: u32 = (uint32, tag = "5");
    }

    /// Removes a node from the cluster.
    RemoveNode {
        /// Node ID.
        node: u64 = (uint64, tag = "1");
    }
}

/// A directory command that changes cluster membership or account placement.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChangeMembership {
    #[prost(oneof = "MembershipChange", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 20, 21, 22, 23")]
    pub change: Option<MembershipChange>,
}

/// A change to cluster membership or account placement.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum MembershipChange {
    #[prost(message, tag = "1")]
    Drain(DrainNode),
    #[prost(message, tag = "2")]
    Retire(RetireNode),
    #[prost(message, tag = "3")]
    Evict(EvictNode),
    #[prost(message, tag = "4")]
    Readmit(ReadmitNode),
    #[prost(message, tag = "5")]
    AddGroup(AddGroup),
    #[prost(message, tag = "6")]
    Move(MigrateAccount),
    #[prost(message, tag = "7")]
    Moved(AccountMoved),
    #[prost(message, tag = "8")]
    Released(AccountReleased),
    #[prost(message, tag = "9")]
    Resume(ResumeMigration),
    #[prost(message, tag = "20")]
    SetSpare(SetSpare),
    #[prost(message, tag = "21")]
    BeginSwap(BeginSwap),
    #[prost(message, tag = "22")]
    EndSwap(EndSwap),
    #[prost(message, tag = "23")]
    Start(StartMigration),
}

impl From<MembershipChange> for Command {
    fn from(change: MembershipChange) -> Self {
        Self::ChangeMembership(ChangeMembership { change: Some(change) })
    }
}

impl ApplyToDirectory for RemoveNode {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        cx.remove_node(self.node, false)
    }

    fn clear_generated(&mut self) {}
}

impl DepartedNode {
    /// Returns true if the node was evicted while it was being decommissioned. It may return only
    /// to hand over its node-local records.
    pub fn is_retired(&self) -> bool {
        self.node.as_ref().is_some_and(|node| node.state == node_state::LEAVING)
    }
}

/// Returns the record of an evicted node that has returned, or that an operator has taken out.
fn accounted_for(node: &Node) -> Node {
    let state = if node.state == UNACCOUNTED { node_state::ACTIVE } else { node.state };
    Node { state, ..node.clone() }
}

impl DirectoryContext<'_> {
    fn is_group_member(&self, node: u64) -> bool {
        self.directory.placements.values().any(|p| p.members().any(|n| n == node))
    }

    /// Removes a node that is not a member of any Raft group. The removal is permanent unless
    /// `can_rejoin` is set.
    pub(super) fn remove_node(&mut self, node: u64, can_rejoin: bool) -> ApplyResult {
        if self.is_group_member(node) {
            return Err(Rejection::conflict("must remove the node from its Raft groups first"));
        }
        let departure = match (self.directory.nodes.get(&node), self.directory.departed.get(&node))
        {
            (Some(known), _) => {
                let is_retired = can_rejoin
                    && known.state == node_state::LEAVING
                    && self.directory.version() >= RETIREMENT_VERSION;
                let state = if is_retired { node_state::LEAVING } else { node_state::ACTIVE };
                let node = Node { state, ..(**known).clone() };
                DepartedNode { node: Some(node), removed_at: self.time, can_rejoin }
            }
            (None, Some(departed)) if departed.can_rejoin => {
                let node = departed.node.as_ref().map(accounted_for);
                DepartedNode { node, can_rejoin, ..(**departed).clone() }
            }
            (None, _) => return Err(no_such_node(node)),
        };
        self.changes.delete(Key::Node(node));
        self.changes.put(Key::Departed(node), &departure);
        Ok(Reply::Done(true))
    }

    fn readmit_node(&mut self, c: &ReadmitNode) -> ApplyResult {
        let departure = self.directory.departed(c.node).filter(|departure| departure.can_rejoin);
        let Some(node) = departure.and_then(|departure| departure.node.as_ref()) else {
            self.directory.require_node(c.node)?;
            // A retry: the node has already been readmitted.
            return Ok(Reply::Done(false));
        };
        // It has handed over its records, which was all that its decommissioning still needed.
        if departure.is_some_and(DepartedNode::is_retired) {
            return self.remove_node(c.node, false);
        }
        // The sealing key may have changed since, so a standby has to prove again that it has it.
        // A swap that the node was part of is over.
        let spare = node.spare.map(|spare| Spare { replaces: 0, ..spare });
        self.changes.put(Key::Node(c.node), &Node { standby: false, spare, ..accounted_for(node) });
        self.changes.delete(Key::Departed(c.node));
        Ok(Reply::Done(true))
    }

    fn drain_node(&mut self, c: &DrainNode) -> ApplyResult {
        let node = self.directory.require_node(c.node)?;
        if node.state == node_state::LEAVING {
            return Err(conflict("The node is being decommissioned."));
        }
        let is_other_active = |n: &u64| {
            *n != c.node && self.directory.node(*n).is_some_and(|n| n.state == node_state::ACTIVE)
        };
        let leaderless = self.directory.placements.values().find(|p| {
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
        self.changes.put(Key::Node(c.node), &node);
        Ok(Reply::Node(node))
    }

    fn retire_node(&mut self, c: &RetireNode) -> ApplyResult {
        let node = self.directory.require_node(c.node)?;
        let voting_in: Vec<&Placement> =
            self.directory.placements().filter(|p| p.voters.contains(&c.node)).collect();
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
            let voter = self.directory.require_node(c.replacement)?;
            // A voter in another region would change which regions the group can lose.
            let region = if self.allows_spanning() { &node.region } else { &placement.region };
            let is_eligible = voter.state == node_state::ACTIVE
                && voter.region == *region
                && !placement.members().any(|n| n == c.replacement);
            if !is_eligible {
                return Err(Rejection::invalid(format!(
                    "n{} cannot replace n{} in g{}: it must be active, in the region {region}, \
                     and not already a voter in that Raft group.",
                    c.replacement, c.node, placement.group
                )));
            }
            let others = placement.voters.iter().copied().filter(|n| *n != c.node);
            let changed = placement.clone().changing_to(others.chain([c.replacement]).collect());
            self.changes.put(Key::Placement(placement.group), &changed);
        }
        let node = Node { state: node_state::LEAVING, ..node.clone() };
        self.changes.put(Key::Node(c.node), &node);
        Ok(Reply::Node(node))
    }

    fn add_group(&mut self, c: &AddGroup) -> ApplyResult {
        let voters = check_voters(&c.voters)?;
        if self.directory.placements.len() > GROUPS_MAX {
            return Err(Rejection::limit("Groups", GROUPS_MAX));
        }
        let region = self.first_region(&c.voters)?;
        let last = self.directory.placements.keys().max().copied().unwrap_or(0);
        let placement = Placement::new(last + 1, region, voters.into_iter().collect());
        self.changes.put(Key::Placement(placement.group), &placement);
        Ok(Reply::Placement(placement))
    }

    fn migrate_account(&mut self, c: &MigrateAccount) -> ApplyResult {
        let placement = self.directory.require_account(c.account)?;
        if c.group == 0 || !self.directory.placements.contains_key(&c.group) {
            return Err(Rejection::no_such("group", &format!("g{}", c.group)));
        }
        let is_usable = placement.active && !placement.closing;
        if is_usable && self.directory.version() >= MIGRATION_REQUEST_VERSION {
            return self.request_migration(placement, c.group);
        }
        if placement.previous != 0 || !is_usable {
            return Err(conflict("The account is being created, migrated or deleted."));
        }
        if placement.group == c.group {
            let message = format!("The account is already in g{}.", c.group);
            return Err(Rejection::invalid(message));
        }
        Ok(Reply::AccountPlacement(self.begin_transfer(placement, c.group)))
    }

    /// Records, replaces or cancels the request for a migration. Repeating it has no effect.
    fn request_migration(&mut self, placement: &AccountPlacement, to: u32) -> ApplyResult {
        let AccountPlacement { group, previous, .. } = *placement;
        if previous != 0 && to != group {
            return Err(conflict(if placement.moved {
                format!(
                    "The account has moved to g{group}, and can move again once g{previous} has \
                     deleted its copy. See `tidegate cluster migrations`."
                )
            } else {
                format!(
                    "The migration can no longer be canceled, because g{group} may have activated \
                     the account. It finishes once g{previous} and g{group} have a quorum. If \
                     their voters are lost, run `tidegate cluster recover`."
                )
            }));
        }
        let requested_group = if to == group { 0 } else { to };
        let requested = AccountPlacement { requested_group, ..placement.clone() };
        if requested != *placement {
            self.changes.put(Key::AccountPlacement(placement.account), &requested);
        }
        Ok(Reply::AccountPlacement(requested))
    }

    fn start_migration(&mut self, c: &StartMigration) -> ApplyResult {
        let placement = self.directory.require_account(c.account)?;
        let is_requested = StartMigration::of(self.directory, placement).as_ref() == Some(c);
        if is_requested {
            self.begin_transfer(placement, c.to);
        }
        Ok(Reply::Done(is_requested))
    }

    fn begin_transfer(&mut self, placement: &AccountPlacement, to: u32) -> AccountPlacement {
        let migrating = AccountPlacement {
            group: to,
            previous: placement.group,
            epoch: self.directory.next_placement_epoch(placement),
            previous_epoch: placement.epoch,
            moved: false,
            requested_group: 0,
            ..placement.clone()
        };
        self.changes.put(Key::AccountPlacement(placement.account), &migrating);
        migrating
    }

    fn resume_migration(&mut self, c: &ResumeMigration) -> ApplyResult {
        let placement = self.directory.require_account(c.account)?;
        if !c.applies_to(self.directory, placement) {
            return Ok(Reply::Done(false));
        }
        let migrating = AccountPlacement {
            group: c.to,
            previous: c.from,
            epoch: c.epoch,
            previous_epoch: c.from_epoch,
            moved: false,
            requested_group: 0,
            ..placement.clone()
        };
        self.changes.put(Key::AccountPlacement(c.account), &migrating);
        Ok(Reply::Done(true))
    }

    fn account_moved(&mut self, c: &AccountMoved) -> ApplyResult {
        let placement = self.directory.require_account(c.account)?;
        // Ignore a report for an earlier migration. The later one is reported separately.
        if placement.epoch == c.epoch && placement.previous != 0 && !placement.moved {
            let moved = AccountPlacement { moved: true, ..placement.clone() };
            self.changes.put(Key::AccountPlacement(c.account), &moved);
        }
        Ok(Reply::Done(true))
    }

    fn account_released(&mut self, c: &AccountReleased) -> ApplyResult {
        let placement = self.directory.require_account(c.account)?;
        if placement.epoch == c.epoch && placement.moved {
            let source = self.directory.require_group(placement.previous)?;
            let former = updated_former_voters(
                &[&placement.former_voters[..], &source.former_voters].concat(),
                source.members(),
                self.time,
            );
            let finished = AccountPlacement {
                previous: 0,
                moved: false,
                former_voters: former,
                ..placement.clone()
            };
            self.changes.put(Key::AccountPlacement(c.account), &finished);
        }
        Ok(Reply::Done(true))
    }
}
