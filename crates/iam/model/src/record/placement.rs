//! The placement of a Raft group: its voters, and the Raft IDs of their logs. See ADR 42.

use bytes::Bytes;
use tidegate_replica::{NodeId, RaftId};

use super::{FormerVoter, Node, SigningKey};

/// The claim on the log of a group's first and only voter. Nodes use only odd numbers.
const SEED_CLAIM: u64 = 2;
/// More membership changes of one group than a generation of the directory can lose.
const LOST_CHANGES_MAX: u64 = 100_000;

messages! {
    /// The Raft ID that is allocated to a member of a Raft group.
    #[derive(Copy)]
    MemberLog {
        /// A [`RaftId`].
        id: u64 = (uint64, tag = "1");
        /// The random number with which a store has claimed the ID, or 0 if none has.
        claim: u64 = (fixed64, tag = "2");
    }

    /// Everything that a node needs to reach the directory's voters and to verify their data.
    Roster {
        /// The directory's placement.
        placement: Placement = (message, required, tag = "1");
        /// The regions and addresses of its members.
        nodes: Vec<Node> = (message, repeated, tag = "2");
        /// Their signing keys.
        keys: Vec<SigningKey> = (message, repeated, tag = "3");
    }

    /// A roster, signed by the directory's leader.
    SignedRoster {
        /// The generation of the directory that it describes.
        generation: u32 = (uint32, tag = "1");
        /// The position of the directory that it describes.
        position: u64 = (uint64, tag = "2");
        /// An encoded [`Roster`].
        roster: Bytes = (bytes = "bytes", tag = "3");
        /// The leader's node ID.
        signer: u64 = (uint64, tag = "4");
        /// The leader's Ed25519 public key.
        key: Bytes = (bytes = "bytes", tag = "5");
        /// The signature over the cluster ID, generation, position and roster.
        signature: Bytes = (bytes = "bytes", tag = "6");
        /// In the first roster of a generation, the operator's encoded recovery plan.
        plan: Bytes = (bytes = "bytes", tag = "7");
        /// The recovery key's signature over the plan.
        plan_signature: Bytes = (bytes = "bytes", tag = "8");
    }
}

impl SignedRoster {
    /// Returns the generation and position, which order rosters from oldest to newest.
    pub fn version(&self) -> (u32, u64) {
        (self.generation, self.position)
    }
}

messages! {
    /// The home region and voters of a Raft group.
    Placement {
        group: u32 = (uint32, tag = "1");
        region: String = (string, tag = "2");
        /// The voters. During a membership change, these are the target voters.
        voters: Vec<u64> = (uint64, repeated, tag = "3");
        /// Outgoing voters during a membership change.
        leaving: Vec<u64> = (uint64, repeated, tag = "4");
        /// Number of membership changes requested so far, including replaced logs. It is also the
        /// incarnation of the Raft IDs that the latest change allocated. A recovery of the
        /// directory makes it skip ahead.
        changes: u64 = (uint64, tag = "5");
        /// Number of the latest completed membership change. All earlier ones are complete too.
        settled: u64 = (uint64, tag = "6");
        /// The voters as of the change `settled`.
        settled_voters: Vec<u64> = (uint64, repeated, tag = "7");
        /// One Raft ID for each member.
        logs: Vec<MemberLog> = (message, repeated, tag = "8");
        /// Index of the last log entry of each past generation, or 0 if none of it was kept. The
        /// length is the current generation.
        generation_ends: Vec<u64> = (uint64, repeated, tag = "180");
        /// Former voters whose sessions may still be valid.
        former_voters: Vec<FormerVoter> = (message, repeated, tag = "200");
    }
}

impl Placement {
    /// Returns the placement of a new Raft group, which all of `voters` start together.
    pub fn new(group: u32, region: String, voters: Vec<u64>) -> Self {
        let settled_voters = voters.clone();
        let mut placement = Self { group, region, voters, settled_voters, ..Self::default() };
        placement.allocate_ids();
        placement
    }

    /// Returns the placement of this group if `seed` has started a new log as its only voter.
    #[must_use]
    pub fn seeded_by(self, seed: u64) -> Self {
        Self {
            voters: vec![seed],
            leaving: Vec::new(),
            settled: self.changes,
            settled_voters: vec![seed],
            logs: vec![MemberLog { id: RaftId::new(NodeId(seed), 0).0, claim: SEED_CLAIM }],
            ..self
        }
    }

    /// Starts a change to `voters`, which replaces any change in progress.
    #[must_use]
    pub fn changing_to(mut self, mut voters: Vec<u64>) -> Self {
        voters.sort_unstable();
        self.leaving = self.members().filter(|node| !voters.contains(node)).collect();
        self.voters = voters;
        self.changes += 1;
        self.allocate_ids();
        self
    }

    /// Retires every ID that the directory may have granted in entries that its recovery discarded:
    /// the unclaimed ones, and those that follow the counter. `generations` is the number of
    /// generations that the recovery ended.
    #[must_use]
    pub fn without_lost_ids(mut self, generations: u32) -> Self {
        self.changes += u64::from(generations) * LOST_CHANGES_MAX;
        for log in self.logs.iter_mut().filter(|log| log.claim == 0) {
            log.id = RaftId::new(RaftId(log.id).node(), self.changes).0;
        }
        self
    }

    fn allocate_ids(&mut self) {
        for node in self.voters.clone() {
            if self.log_of(node).is_none() {
                let id = RaftId::new(NodeId(node), self.changes).0;
                self.logs.push(MemberLog { id, claim: 0 });
            }
        }
    }

    /// Returns the Raft ID of a member.
    pub fn log_of(&self, node: u64) -> Option<MemberLog> {
        self.logs.iter().copied().find(|log| RaftId(log.id).node().0 == node)
    }

    /// Returns true if this ID will never be needed again. If so, every later placement agrees.
    pub fn has_retired(&self, generation: u32, id: RaftId) -> bool {
        let is_known = generation == self.generation() && id.incarnation() <= self.changes;
        generation < self.generation() || is_known && self.logs.iter().all(|log| log.id != id.0)
    }

    /// Returns the target voters that have not claimed their ID.
    pub fn not_joined(&self) -> impl Iterator<Item = u64> {
        self.voters.iter().copied().filter(|n| self.log_of(*n).is_some_and(|log| log.claim == 0))
    }

    /// Returns the target voters that have claimed an ID from a change that is not complete.
    pub fn catching_up(&self) -> impl Iterator<Item = u64> {
        let is_new = |log: MemberLog| log.claim != 0 && RaftId(log.id).incarnation() > self.settled;
        self.voters.iter().copied().filter(move |n| self.log_of(*n).is_some_and(is_new))
    }

    /// Returns true while a change of the voters or of their logs is in progress.
    pub fn is_changing(&self) -> bool {
        self.changes != self.settled
    }

    /// Returns the current generation, which is the number of times the Raft group has been
    /// recovered.
    pub fn generation(&self) -> u32 {
        u32::try_from(self.generation_ends.len()).unwrap_or(u32::MAX)
    }

    /// Returns the current and outgoing voters.
    pub fn members(&self) -> impl Iterator<Item = u64> + '_ {
        self.voters.iter().chain(&self.leaving).copied()
    }
}
