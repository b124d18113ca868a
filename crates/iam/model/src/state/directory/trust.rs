//! Determines which nodes are authoritative for an account, based on signing keys, current and
//! former voters, and node revocations.

use std::sync::Arc;

use tidegate_base::AccountId;
use tidegate_replica::GroupId;

use crate::{
    DirectoryState,
    record::{
        DepartedNode, FormerVoter, Node, Placement, Roster, SignedRoster,
        node_local::CLOCK_SKEW_MAX_MILLIS,
    },
    state::node_local::SESSION_MILLIS_MAX,
};

impl FormerVoter {
    /// Returns the latest issue time that a session from this voter can have. Allows for clock
    /// skew, and for issue times that were moved past a session revocation.
    fn last_issue(&self) -> u64 {
        self.until.saturating_add(2 * CLOCK_SKEW_MAX_MILLIS)
    }

    pub(crate) fn last_expiry(&self) -> u64 {
        self.last_issue().saturating_add(SESSION_MILLIS_MAX)
    }
}

impl DirectoryState {
    /// Returns the current roster, or `None` before bootstrap.
    pub fn roster(&self) -> Option<Roster> {
        let placement = self.placement(GroupId::DIRECTORY)?;
        let nodes = placement.members().filter_map(|id| self.node(id)).map(|node| Node {
            id: node.id,
            region: node.region.clone(),
            peer_address: node.peer_address.clone(),
            client_address: node.client_address.clone(),
            ..Node::default()
        });
        let keys = placement.members().flat_map(|id| self.signing_keys_of(id)).cloned().collect();
        Some(Roster { placement: placement.clone(), nodes: nodes.collect(), keys })
    }

    /// Returns the signed rosters, oldest first.
    pub fn signed_rosters(&self) -> impl DoubleEndedIterator<Item = &SignedRoster> {
        self.rosters.values().map(|roster| &**roster)
    }

    /// Overlays a verified roster that is newer than this state. No revocation is undone. The
    /// result no longer equals the fold of any records, so commands must not be applied to it.
    pub fn overlay(&mut self, roster: &Roster) {
        let placement = Placement { group: GroupId::DIRECTORY.0, ..roster.placement.clone() };
        self.placements.insert(placement.group, Arc::new(placement));
        for node in &roster.nodes {
            let known = self.node(node.id).unwrap_or(node).clone();
            let peer_address = node.peer_address.clone();
            self.nodes.insert(node.id, Arc::new(Node { peer_address, ..known }));
            self.departed.remove(&node.id);
        }
        for key in &roster.keys {
            if !self.is_revoked(key.node) {
                self.signing_keys.insert((key.node, key.number), Arc::new(key.clone()));
            }
        }
    }

    /// Returns `true` if an operator has revoked the node as compromised.
    pub fn is_revoked(&self, node: u64) -> bool {
        self.signing_keys_of(node).any(|key| key.revoked)
    }

    /// Returns the nodes that were removed or evicted, by ID.
    pub fn departed_nodes(&self) -> impl Iterator<Item = (u64, &DepartedNode)> {
        self.departed.iter().map(|(id, departed)| (*id, &**departed))
    }

    /// Returns `true` if any node is revoked.
    pub fn has_revoked_nodes(&self) -> bool {
        self.signing_keys.values().any(|key| key.revoked)
    }

    /// Returns `true` if the node is a current or outgoing voter of the Raft group and is not
    /// revoked.
    pub fn is_trusted_voter(&self, node: u64, group: GroupId) -> bool {
        self.placement(group).is_some_and(|p| p.members().any(|n| n == node))
            && !self.is_revoked(node)
    }

    /// Returns the standbys, except revoked ones. A standby may also be a voter.
    pub fn standbys(&self) -> impl Iterator<Item = u64> {
        self.nodes().filter(|node| node.standby && !self.is_revoked(node.id)).map(|node| node.id)
    }

    /// Returns the directory, the account's Raft group and, during a migration, the source Raft
    /// group.
    fn authoritative_groups(&self, account: AccountId) -> [GroupId; 3] {
        self.account(account).map_or([0; 3], |p| [0, p.group, p.previous]).map(GroupId)
    }

    /// Returns `true` if the node is a voter of the account's Raft group or of the directory.
    ///
    /// Such a node can already modify the account, so other nodes trust its claims about the
    /// account's callers.
    pub fn is_authoritative_for(&self, node: u64, account: AccountId) -> bool {
        self.authoritative_groups(account)
            .into_iter()
            .any(|group| self.is_trusted_voter(node, group))
    }

    /// Returns `true` if the node issues the account's sessions without asking a voter, and every
    /// node accepts them.
    pub fn issues_everywhere(&self, node: u64, account: AccountId) -> bool {
        self.is_authoritative_for(node, account)
            || self.signing_keys_of(node).any(|key| key.everywhere)
    }

    /// Returns `true` if the node is a former voter that was authoritative for the account when it
    /// issued a session with these times, in milliseconds since the Unix epoch.
    pub fn was_authoritative_for(
        &self,
        node: u64,
        account: AccountId,
        issued: u64,
        expires: u64,
    ) -> bool {
        let groups = self
            .authoritative_groups(account)
            .into_iter()
            .filter_map(|group| self.placement(group));
        let from_migrations = self.account(account).into_iter().flat_map(|p| &p.former_voters);
        let mut former = groups.flat_map(|p| &p.former_voters).chain(from_migrations);
        former.any(|f| f.node == node && issued <= f.last_issue() && expires <= f.last_expiry())
    }
}
