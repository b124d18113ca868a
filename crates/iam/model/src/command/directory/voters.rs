//! Commands that change which nodes are trusted: voters, signing keys and node revocations.

use std::collections::BTreeSet;

use prost::Message as _;
use tidegate_replica::{GroupId, NodeId, RaftId};

use super::{ApplyToDirectory, DirectoryContext, check_voters};
use crate::{
    Key, Rejection, Reply,
    command::account::ApplyResult,
    record::{FormerVoter, MemberLog, Node, Placement, SignedRoster, SigningKey, node_state},
};

/// Length of an Ed25519 public key.
const SIGNING_KEY_BYTES: usize = 32;
/// Maximum number of keys over a node's lifetime. A node needs a new key only after losing its
/// store.
const SIGNING_KEYS_PER_NODE_MAX: u32 = 64;

messages! {
    /// Assigns new voters to Raft groups. Each group's leader makes the change and reports
    /// completion with [`VotersChanged`]. Naming a node cancels its decommissioning.
    ChangeVoters {
        /// Raft groups to change, or empty for all.
        groups: Vec<u32> = (uint32, repeated, tag = "1");
        /// Node IDs of the new voters.
        voters: Vec<u64> = (uint64, repeated, tag = "2");
        /// The new home region, or empty to keep each group's. Apply version 1 ignores it.
        home_region: String = (string, tag = "3");
    }

    /// Reports that a Raft group's voters now match its placement.
    VotersChanged {
        group: u32 = (uint32, tag = "1");
        /// The value of `record::Placement::changes` that this report completes.
        change: u64 = (uint64, tag = "2");
    }

    /// Claims Raft IDs for a node's store. Only the node itself can propose this.
    ClaimLogs {
        node: u64 = (uint64, tag = "1");
        claims: Vec<LogClaim> = (message, repeated, tag = "2");
    }

    /// The claim on a Raft ID in one group. If the node's ID was claimed before, that ID is retired
    /// and a new one is allocated.
    #[derive(Copy)]
    LogClaim {
        group: u32 = (uint32, tag = "1");
        generation: u32 = (uint32, tag = "2");
        /// The node's entry in the placement. The claim is ignored if that has changed.
        expected: MemberLog = (message, required, tag = "3");
        /// A random odd number that the node has stored.
        claim: u64 = (fixed64, tag = "4");
    }

    /// Stores a signed roster. Its readers verify it.
    RecordRoster {
        roster: SignedRoster = (message, required, tag = "1");
    }

    /// Registers a node's signing key. Only the node itself can propose this.
    AddSigningKey {
        node: u64 = (uint64, tag = "1");
        /// Ed25519 public key (32 bytes).
        public: bytes::Bytes = (bytes = "bytes", tag = "2");
    }

    /// Controls whether a node's past and future sessions are accepted.
    SetIssuing {
        node: u64 = (uint64, tag = "1");
        /// `true` if the node's sessions are accepted.
        allowed: bool = (bool, tag = "2");
        /// `true` to accept the node's sessions on every node, even though it is not a voter.
        everywhere: bool = (bool, tag = "3");
        /// `true` to permanently revoke the node as compromised.
        revoke: bool = (bool, tag = "4");
        /// `true`, together with `revoke`, to lift all quarantines of a node that is already
        /// revoked.
        lift_quarantines: bool = (bool, tag = "5");
    }
}

impl ApplyToDirectory for ChangeVoters {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let voters = check_voters(&self.voters)?;
        let mut regions = BTreeSet::new();
        for voter in &voters {
            let node = cx.directory.require_node(*voter)?;
            regions.insert(node.region.as_str());
            if node.state == node_state::LEAVING {
                let staying = Node { state: node_state::ACTIVE, ..node.clone() };
                cx.changes.put(Key::Node(node.id), &staying);
            }
        }
        let all_groups = || cx.directory.placements.keys().copied().collect();
        let groups: BTreeSet<u32> = if self.groups.is_empty() {
            all_groups()
        } else {
            self.groups.iter().copied().collect()
        };
        for group in groups {
            let placement = cx.directory.require_group(group)?;
            let region = cx.home_after_change(placement, &regions, &self.home_region)?;
            let changed =
                Placement { region, ..placement.clone() }.changing_to(self.voters.clone());
            cx.changes.put(Key::Placement(group), &changed);
        }
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for VotersChanged {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let placement =
            cx.directory.placements.get(&self.group).filter(|p| p.changes == self.change);
        // Ignore a report for a superseded change. The later change is reported separately.
        if let Some(placement) = placement {
            let settled = Placement {
                leaving: Vec::new(),
                settled: self.change,
                settled_voters: placement.voters.clone(),
                logs: placement.voters.iter().filter_map(|n| placement.log_of(*n)).collect(),
                former_voters: updated_former_voters(
                    &placement.former_voters,
                    placement.leaving.iter().copied(),
                    cx.time,
                ),
                ..(**placement).clone()
            };
            cx.changes.put(Key::Placement(self.group), &settled);
            cx.release_spares(placement);
        }
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for ClaimLogs {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let groups: BTreeSet<u32> = self.claims.iter().map(|claim| claim.group).collect();
        if groups.len() != self.claims.len() || self.claims.iter().any(|c| c.claim % 2 == 0) {
            return Err(Rejection::invalid("Each Raft group takes one claim, which must be odd."));
        }
        for &LogClaim { group, generation, expected, claim } in &self.claims {
            let mut placement = cx.directory.require_group(group)?.clone();
            let current = (placement.generation(), placement.log_of(self.node));
            if current != (generation, Some(expected)) || expected.claim == claim {
                continue;
            }
            let mut id = expected.id;
            if expected.claim != 0 {
                placement.changes += 1;
                id = RaftId::new(NodeId(self.node), placement.changes).0;
            }
            placement.logs.retain(|log| *log != expected);
            placement.logs.push(MemberLog { id, claim });
            cx.changes.put(Key::Placement(group), &placement);
        }
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for RecordRoster {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        // A deposed leader could otherwise record its roster after a newer one.
        let current = cx.directory.roster().map(|roster| roster.encode_to_vec());
        if current.is_none_or(|current| current != self.roster.roster) {
            return Err(Rejection::invalid("The roster is out of date."));
        }
        cx.changes.put(Key::Roster(self.roster.position), &self.roster);
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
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

impl ApplyToDirectory for AddSigningKey {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        if !cx.envelope.is_from_cluster() {
            return Err(Rejection::invalid(
                "A signing key can be registered only by the node itself.",
            ));
        }
        cx.directory.require_node(self.node)?;
        if self.public.len() != SIGNING_KEY_BYTES {
            return Err(Rejection::invalid("A signing key must be 32 bytes long."));
        }
        match cx.directory.signing_keys.values().find(|k| k.public == self.public) {
            Some(known) if known.node == self.node => return Ok(Reply::Done(true)),
            Some(_) => return Err(Rejection::exists("SigningKey", "on another node")),
            None => {}
        }
        let last = cx.directory.signing_keys_of(self.node).last();
        let number = last.map_or(0, |key| key.number.saturating_add(1));
        if number >= SIGNING_KEYS_PER_NODE_MAX {
            return Err(Rejection::limit("SigningKeysPerNode", SIGNING_KEYS_PER_NODE_MAX as usize));
        }
        // A new key inherits the restrictions that an operator set on the node.
        let key = SigningKey {
            node: self.node,
            number,
            public: self.public.clone(),
            registered: cx.time,
            ..last.cloned().unwrap_or_default()
        };
        cx.changes.put(Key::SigningKey(self.node, number), &key);
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for SetIssuing {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let (everywhere, revoked) = (self.everywhere, self.revoke);
        if self.lift_quarantines && !cx.directory.is_revoked(self.node) {
            return Err(Rejection::invalid(format!(
                "n{} is not revoked. Lift its quarantines by their IDs.",
                self.node
            )));
        }
        let mut keys: Vec<_> = cx.directory.signing_keys_of(self.node).cloned().collect();
        if keys.is_empty() {
            if !revoked
                || (cx.directory.node(self.node).is_none()
                    && cx.directory.departed(self.node).is_none())
            {
                return Err(Rejection::no_such("signing key of node", &format!("n{}", self.node)));
            }
            // Add a placeholder, so that a node cannot avoid revocation by never registering a key.
            keys.push(SigningKey { node: self.node, ..SigningKey::default() });
        }
        if revoked {
            cx.check_quorum_without(self.node)?;
        } else if cx.directory.is_revoked(self.node) {
            return Err(Rejection::invalid(format!(
                "n{} is permanently revoked. Join a new node with a different ID.",
                self.node
            )));
        }
        let barred = !self.allowed || revoked;
        for key in &keys {
            let changed = SigningKey {
                barred,
                everywhere: everywhere && !barred,
                revoked,
                quarantines_lifted: key.quarantines_lifted || self.lift_quarantines,
                ..key.clone()
            };
            if changed != *key {
                cx.changes.put(Key::SigningKey(self.node, key.number), &changed);
            }
        }
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl DirectoryContext<'_> {
    /// Rejects revoking a voter that the directory needs for a quorum.
    fn check_quorum_without(&self, node: u64) -> Result<(), Rejection> {
        let keeps_quorum = |p: &Placement| {
            // Until a change completes, both sets of voters are needed.
            [&p.voters, &p.settled_voters].into_iter().all(|voters| {
                let lost = voters.iter().filter(|n| **n == node || self.directory.is_revoked(**n));
                !voters.contains(&node) || 2 * lost.count() < voters.len()
            })
        };
        if self.directory.placement(GroupId::DIRECTORY).is_none_or(keeps_quorum) {
            return Ok(());
        }
        Err(Rejection::invalid(format!(
            "The directory would lose quorum without n{node}. Change its voters first."
        )))
    }
}
