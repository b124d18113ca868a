//! How far a follower has reported the uses that it decided.

use prost::Message;

/// The longest that a follower is assumed to keep deciding without a stream (25 hours).
const STALENESS_MILLIS_MAX: u64 = 25 * 3_600_000;

/// Values of [`FollowerReport::phase`], in the order in which a stream passes through them.
pub mod follower_phase {
    /// The follower may have uses from before this stream.
    pub const OPENED: u32 = 1;
    /// It has reported its earlier uses, and reports new ones as they occur.
    pub const REPORTING: u32 = 2;
    /// The stream ended without a final report.
    pub const DETACHED: u32 = 3;
    /// It has reported everything and stopped deciding.
    pub const CLOSED: u32 = 4;
}

/// The state of one of a follower's streams, written by the node that serves it. The greatest
/// report of all nodes applies, so a new stream supersedes the one that the follower lost.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct FollowerReport {
    /// The follower's count of its streams.
    #[prost(uint64, tag = "1")]
    pub stream: u64,
    /// One of [`follower_phase`].
    #[prost(uint32, tag = "2")]
    pub phase: u32,
    /// When the phase began, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "3")]
    pub time: u64,
    /// The milliseconds for which the follower keeps deciding without a stream.
    #[prost(uint64, tag = "4")]
    pub max_staleness: u64,
}

impl FollowerReport {
    /// Returns `true` if the stream has not ended.
    pub fn is_open(&self) -> bool {
        self.phase < follower_phase::DETACHED
    }

    /// Returns the time until which a detached follower may have decided without reporting.
    pub fn unreported_until(&self) -> Option<u64> {
        let until = self.time.saturating_add(self.max_staleness.min(STALENESS_MILLIS_MAX));
        (self.phase == follower_phase::DETACHED).then_some(until)
    }
}
