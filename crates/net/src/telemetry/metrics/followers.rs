//! Metrics of the streams to followers.

use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge},
    registry::Registry,
};

/// The number of followers and what they have been sent.
#[derive(Debug, Default)]
pub struct FollowerMetrics {
    /// Connected followers.
    pub connected: Gauge,
    /// Snapshots started.
    pub snapshots: Counter,
    /// Checkpoints sent.
    pub checkpoints: Counter,
    /// Bytes sent.
    pub sent_bytes: Counter,
    /// Streams that were ended because the follower was too slow.
    pub stalls: Counter,
}

impl FollowerMetrics {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let (registry, metrics) = (registry.sub_registry_with_prefix("tidegate"), Self::default());
        registry.register("followers", "Connected followers", metrics.connected.clone());
        for (name, help, counter) in [
            ("follower_snapshots", "Snapshots started for followers", &metrics.snapshots),
            ("follower_checkpoints", "Checkpoints sent to followers", &metrics.checkpoints),
            ("follower_sent_bytes", "Bytes sent to followers", &metrics.sent_bytes),
            ("follower_stalls", "Streams ended because a follower was too slow", &metrics.stalls),
        ] {
            registry.register(name, help, counter.clone());
        }
        metrics
    }
}
