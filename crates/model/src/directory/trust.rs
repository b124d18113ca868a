//! Says whose word counts for an account: nodes' keys, voters past and present, and distrust.

use tidegate_policy::AccountId;
use tidegate_replica::GroupId;

use super::DirectoryState;
use crate::{
    Key, Reply,
    apply::Changes,
    membership::{AddSigningKey, SetIssuing},
    record::{FormerVoter, Placement, SigningKey},
    region::{CLOCK_SKEW_MAX_MILLIS, SESSION_MILLIS_MAX},
    rejection::Rejection,
};

/// Bytes of a public key of Ed25519.
const SIGNING_KEY_BYTES: usize = 32;
/// Keys that a node may have had: it gets another only when its store was lost.
const SIGNING_KEYS_OF_NODE_MAX: u32 = 64;

impl FormerVoter {
    /// The latest date of a session of this voter. Its clock may be ahead, and it dates sessions
    /// behind a void time.
    fn last_issue(&self) -> u64 {
        self.until.saturating_add(2 * CLOCK_SKEW_MAX_MILLIS)
    }

    fn last_expiry(&self) -> u64 {
        self.last_issue().saturating_add(SESSION_MILLIS_MAX)
    }
}

impl DirectoryState {
    /// True once an operator has said that the node was taken.
    pub fn is_distrusted(&self, node: u64) -> bool {
        self.signing_keys_of(node).any(|key| key.distrusted)
    }

    /// True if any node is distrusted.
    pub fn has_distrusted(&self) -> bool {
        self.signing_keys.values().any(|key| key.distrusted)
    }

    /// True if the node votes in the group or is leaving it, and is not distrusted.
    pub fn votes(&self, node: u64, group: GroupId) -> bool {
        self.placement(group).is_some_and(|p| p.speakers().any(|n| n == node))
            && !self.is_distrusted(node)
    }

    /// The directory, the account's group, and during a move the previous one.
    fn groups_over(&self, account: AccountId) -> [GroupId; 3] {
        self.account(account).map_or([0; 3], |p| [0, p.group, p.previous]).map(GroupId)
    }

    /// True if the node votes in the account's group or in the directory. Such a node could change the
    /// account anyway, so all others believe it about the account's callers.
    pub fn speaks_for(&self, node: u64, account: AccountId) -> bool {
        self.groups_over(account).into_iter().any(|group| self.votes(node, group))
    }

    /// True if the account's sessions that the node begins now count at every node.
    pub fn issues_everywhere(&self, node: u64, account: AccountId) -> bool {
        self.speaks_for(node, account) || self.signing_keys_of(node).any(|key| key.everywhere)
    }

    /// True if the node spoke for the account when it began a session of these times, in milliseconds
    /// since the Unix epoch.
    pub fn spoke_for(&self, node: u64, account: AccountId, issued: u64, expires: u64) -> bool {
        let groups =
            self.groups_over(account).into_iter().filter_map(|group| self.placement(group));
        let moved = self.account(account).into_iter().flat_map(|p| &p.former);
        let mut former = groups.flat_map(|p| &p.former).chain(moved);
        former.any(|f| f.node == node && issued <= f.last_issue() && expires <= f.last_expiry())
    }

    /// The former voters after `nodes` have stopped to vote at `time`.
    pub(super) fn retired(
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
        system: bool,
        c: &AddSigningKey,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        if !system {
            return Err(Rejection::invalid("Only a node itself names its signing key."));
        }
        if !self.nodes.contains_key(&c.node) {
            return Err(Rejection::no_such("node", &format!("n{}", c.node)));
        }
        if c.public.len() != SIGNING_KEY_BYTES {
            return Err(Rejection::invalid("A signing key has 32 bytes."));
        }
        match self.signing_keys.values().find(|k| k.public == c.public) {
            Some(known) if known.node == c.node => return Ok(Reply::Done(true)),
            Some(_) => return Err(Rejection::exists("SigningKey", "at another node")),
            None => {}
        }
        let last = self.signing_keys_of(c.node).last();
        let number = last.map_or(0, |key| key.number.saturating_add(1));
        if number >= SIGNING_KEYS_OF_NODE_MAX {
            return Err(Rejection::limit("SigningKeysPerNode", SIGNING_KEYS_OF_NODE_MAX as usize));
        }
        // A new key gets round nothing that an operator said of the node.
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

    /// Refuses to distrust a voter without whom the directory has no quorum.
    fn check_quorum_stays(&self, node: u64) -> Result<(), Rejection> {
        let stays = |p: &Placement| {
            let left = p.voters.iter().filter(|n| **n != node && !self.is_distrusted(**n));
            2 * left.count() > p.voters.len()
        };
        if self.placement(GroupId::DIRECTORY).is_none_or(stays) {
            return Ok(());
        }
        Err(Rejection::invalid(format!(
            "The directory has no quorum without n{node}: give it other voters first."
        )))
    }

    pub(super) fn set_issuing(
        &self,
        c: &SetIssuing,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        let (everywhere, distrusted) = (c.everywhere, c.distrust);
        let mut keys: Vec<_> = self.signing_keys_of(c.node).cloned().collect();
        if keys.is_empty() {
            if !distrusted || (self.node(c.node).is_none() && self.departed(c.node).is_none()) {
                return Err(Rejection::no_such("signing key of node", &format!("n{}", c.node)));
            }
            // A node must not escape by naming no key.
            keys.push(SigningKey { node: c.node, ..SigningKey::default() });
        }
        if distrusted {
            self.check_quorum_stays(c.node)?;
        } else if self.is_distrusted(c.node) {
            return Err(Rejection::invalid(format!(
                "n{} is distrusted for good: join a new node under another number.",
                c.node
            )));
        }
        let barred = !c.allowed || distrusted;
        for key in &keys {
            let changed =
                SigningKey { barred, everywhere: everywhere && !barred, distrusted, ..key.clone() };
            if changed != *key {
                changes.put(Key::SigningKey(c.node, key.number), &changed);
            }
        }
        Ok(Reply::Done(true))
    }
}
