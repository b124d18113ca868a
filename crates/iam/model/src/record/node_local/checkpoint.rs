//! Usage checkpoints, by which a node states how far its last-used records are complete.

use prost::Message;

use crate::record::Cluster;

/// The interval between a node's checkpoints while any account disables inactive users.
pub const CHECKPOINT_MILLIS_MIN: u64 = 60_000;
/// The interval between a node's checkpoints otherwise.
pub const CHECKPOINT_MILLIS_MAX: u64 = 3_600_000;
/// Time allowed for writing and replicating a checkpoint.
const GRACE_MILLIS: u64 = 120_000;

/// The name of the last-used record that stands for every user and key of an account. A node writes
/// it when it has no room to track which one was used, or when a follower's uses are lost.
pub const UNTRACKED_USE: &str = "*";
/// The account and name of the last-used record that dates a node's restart after a crash.
pub const CRASH_RECORD: (u64, &str) = (0, "crash");

/// A node's statement that every use of a user or key that it served before `through` precedes this
/// record in its log. Times are in milliseconds since the Unix epoch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct UsageCheckpoint {
    #[prost(uint64, tag = "1")]
    pub through: u64,
    /// Milliseconds until the node's next checkpoint.
    #[prost(uint64, tag = "2")]
    pub interval: u64,
    /// Time of this incarnation's first checkpoint.
    #[prost(uint64, tag = "3")]
    pub first: u64,
}

impl UsageCheckpoint {
    /// Returns the checkpoint that is implied for a node that has written none: it served nothing
    /// before its cluster was created or restored.
    pub fn initial(cluster: &Cluster) -> Self {
        let start = cluster.created.max(cluster.restored_at);
        Self { through: start, interval: CHECKPOINT_MILLIS_MAX, first: start }
    }

    /// Returns the time after which the next checkpoint is overdue.
    pub fn valid_until(self) -> u64 {
        self.through.saturating_add(self.interval.min(CHECKPOINT_MILLIS_MAX) + GRACE_MILLIS)
    }
}

/// The latest checkpoint of one incarnation of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredCheckpoint {
    /// The checkpoint's position in the incarnation's log. It orders checkpoints, so one from a
    /// clock that was ahead does not mask later ones.
    pub sequence: u64,
    pub checkpoint: UsageCheckpoint,
}
