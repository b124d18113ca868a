//! Metrics of the streams to followers.

use prometheus_client::metrics::{counter::Counter, gauge::Gauge};

use super::declare::metric_set;

metric_set! {
    /// The number of followers and what they have been sent.
    pub struct FollowerMetrics {
        /// Connected followers.
        pub connected: Gauge => "followers",
        /// Snapshots started for followers.
        pub snapshots: Counter => "follower_snapshots",
        /// Checkpoints sent to followers.
        pub checkpoints: Counter => "follower_checkpoints",
        /// Bytes sent to followers.
        pub sent_bytes: Counter => "follower_sent_bytes",
        /// Streams ended because a follower was too slow.
        pub stalls: Counter => "follower_stalls",
    }
}
