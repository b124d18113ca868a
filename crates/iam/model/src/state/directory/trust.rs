//! Determines which nodes are authoritative for an account, based on signing keys, current and
//! former voters, and node revocations.

use tidegate_base::AccountId;
use tidegate_replica::GroupId;

use super::DirectoryState;
use crate::{
    Key, Reply,
    apply::Changes,
    membership::{AddSigningKey, SetIssuing},
    node_local::{CLOCK_SKEW_MAX_MILLIS, SESSION_MILLIS_MAX},
    record::{FormerVoter, Placement, SigningKey},
    rejection::Rejection,
};

/// Length of an Ed25519 public key.
const SIGNING_KEY_BYTES: usize = 32;
/// Maximum number of keys over a node's lifetime. A node needs a new key only after losing its
/// store.
const SIGNING_KEYS_PER_NODE_MAX: u32 = 64;

impl FormerVoter {
    /// Returns the latest issue time that a session from this voter can have. Allows for clock
    /// skew, and for issue times that were moved past a session revocation.
    fn last_issue(&self) -> u64 {
        self.until.saturating_add(2 * CLOCK_SKEW_MAX_MILLIS)
    }

    fn last_expiry(&self) -> u64 {
        self.last_issue().saturating_add(SESSION_MILLIS_MAX)
    }
}

impl DirectoryState {
    /// Returns `true` if an operator has revoked the node as compromised.
    pub fn is_revoked(&self, node: u64) -> bool {
        self.signing_keys_of(node).any(|key| key.revoked)
    }

    /// Returns the nodes that were removed or evicted, by ID.
    pub fn departed_nodes(&self) -> impl Iterator<Item = (u64, &crate::record::DepartedNode)> {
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

    /// Returns `true` if every node accepts the sessions that this node currently issues for the
    /// account.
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

    /// Adds `nodes` to the former voters as of `time`, and drops entries whose sessions have all
    /// expired.
    pub(super) fn updated_former_voters(
        before: &[FormerVoter],
        nodes: impl Iterator<Item = u64>,
        time: u64,
    ) -> Vec<FormerVoter> {
        let mut former: Vec<_> = nodes.map(|node| FormerVoter { node, until: time }).collect();
        former.extend(before.iter().filter(|f| time <= f.last_expiry()));
        former.sort_by_key(|f| (f.node, core::cmp::Reverse(f.until)));
        former.dedup_by_key(|f| f.node);
        former
    }

    pub(super) fn add_signing_key(
        &self,
        time: u64,
        is_system: bool,
        c: &AddSigningKey,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        if !is_system {
            return Err(Rejection::invalid(
                "A signing key can be registered only by the node itself.",
            ));
        }
        if !self.nodes.contains_key(&c.node) {
            return Err(Rejection::no_such("node", &format!("n{}", c.node)));
        }
        if c.public.len() != SIGNING_KEY_BYTES {
            return Err(Rejection::invalid("A signing key must be 32 bytes long."));
        }
        match self.signing_keys.values().find(|k| k.public == c.public) {
            Some(known) if known.node == c.node => return Ok(Reply::Done(true)),
            Some(_) => return Err(Rejection::exists("SigningKey", "on another node")),
            None => {}
        }
        let last = self.signing_keys_of(c.node).last();
        let number = last.map_or(0, |key| key.number.saturating_add(1));
        if number >= SIGNING_KEYS_PER_NODE_MAX {
            return Err(Rejection::limit("SigningKeysPerNode", SIGNING_KEYS_PER_NODE_MAX as usize));
        }
        // A new key inherits the restrictions that an operator set on the node.
        let key = SigningKey {
            node: c.node,
            number,
            public: c.public.clone(),
            registered: time,
            ..last.cloned().unwrap_or_default()
        };
        changes.put(Key::SigningKey(c.node, number), &key);
        Ok(Reply::Done(true))
    }

    /// Rejects revoking a voter that the directory needs for a quorum.
    fn check_quorum_without(&self, node: u64) -> Result<(), Rejection> {
        let keeps_quorum = |p: &Placement| {
            let remaining = p.voters.iter().filter(|n| **n != node && !self.is_revoked(**n));
            2 * remaining.count() > p.voters.len()
        };
        if self.placement(GroupId::DIRECTORY).is_none_or(keeps_quorum) {
            return Ok(());
        }
        Err(Rejection::invalid(format!(
            "The directory would lose quorum without n{node}. Change its voters first."
        )))
    }

    pub(super) fn set_issuing(
        &self,
        c: &SetIssuing,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        let (everywhere, revoked) = (c.everywhere, c.revoke);
        let mut keys: Vec<_> = self.signing_keys_of(c.node).cloned().collect();
        if keys.is_empty() {
            if !revoked || (self.node(c.node).is_none() && self.departed(c.node).is_none()) {
                return Err(Rejection::no_such("signing key of node", &format!("n{}", c.node)));
            }
            // Add a placeholder, so that a node cannot avoid revocation by never registering a key.
            keys.push(SigningKey { node: c.node, ..SigningKey::default() });
        }
        if revoked {
            self.check_quorum_without(c.node)?;
        } else if self.is_revoked(c.node) {
            return Err(Rejection::invalid(format!(
                "n{} is permanently revoked. Join a new node with a different ID.",
                c.node
            )));
        }
        let barred = !c.allowed || revoked;
        for key in &keys {
            let changed =
                SigningKey { barred, everywhere: everywhere && !barred, revoked, ..key.clone() };
            if changed != *key {
                changes.put(Key::SigningKey(c.node, key.number), &changed);
            }
        }
        Ok(Reply::Done(true))
    }
}
