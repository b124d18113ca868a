//! The command that recovers Raft groups after their voters are lost. Each one continues in a new
//! generation that records where the old one ended.
//!
//! Before the command is proposed, every reachable node has the old generation's records up to that
//! index and has durably promised to reject later ones. The same command evicts the unreachable
//! nodes, so any later records that they have are discarded.

use prost::Message;

/// A Raft group that continues in a new generation.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RecoveredGroup {
    #[prost(uint32, tag = "1")]
    pub group: u32,
    /// The generation that ended.
    #[prost(uint32, tag = "2")]
    pub generation: u32,
    /// Index of that generation's last log entry. The new generation's indexes continue after it.
    #[prost(uint64, tag = "3")]
    pub base: u64,
    /// The node that bootstrapped the new generation as its only voter.
    #[prost(uint64, tag = "4")]
    pub seed: u64,
}

/// Recovers Raft groups whose voters are lost.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RecoverGroups {
    #[prost(message, repeated, tag = "1")]
    pub groups: Vec<RecoveredGroup>,
    /// The new voters. They must all be in one region, which becomes the home region.
    #[prost(uint64, repeated, tag = "2")]
    pub voters: Vec<u64>,
    /// Unreachable nodes. They are evicted and must resync when they rejoin.
    #[prost(uint64, repeated, tag = "3")]
    pub lost: Vec<u64>,
}
