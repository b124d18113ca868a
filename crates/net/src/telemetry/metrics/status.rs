//! Gauges for a node's identity, clock, disk and Raft groups.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
};

use super::{GroupLabel, Seconds, declare::metric_set};

/// A node's identity and build.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct InfoLabels {
    /// The node's ID.
    pub node: String,
    /// The node's region.
    pub region: String,
    /// The version of the binary.
    pub version: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct VolumeLabel {
    volume: &'static str,
}

metric_set! {
    /// The gauges that are refreshed periodically.
    pub struct StatusMetrics {
        /// The node's ID, region and version.
        // The value is always 1.
        pub info: Family<InfoLabels, Gauge> => "node_info",
        /// Time since the node started.
        pub uptime: Seconds => "uptime_seconds",
        /// The node's clock, as Unix time.
        pub time: Seconds => "time_seconds",
        /// Staleness at which requests fail.
        pub staleness_limit: Seconds => "staleness_limit_seconds",
        /// Time since any standby's last message.
        // The value is 0 on a standby, or if there is none.
        pub standby_last_heard: Seconds => "standby_last_heard_seconds",
        /// 1 while this node does not trust its store.
        pub store_untrusted: Gauge => "store_untrusted",
        /// 1 while this node leads the Raft group with a quorum.
        pub leader: Family<GroupLabel, Gauge> => "raft_leader",
        /// Current term of each Raft group in which this node votes.
        pub term: Family<GroupLabel, Gauge> => "raft_term",
        /// Time that the store has been waiting for a stalled disk.
        // The value is 0 until a write has taken three seconds.
        pub disk_stall: Seconds => "disk_stall_seconds",
        /// Size of each file system.
        disk_size: Family<VolumeLabel, Gauge> => "disk_size_bytes",
        /// Free space on each file system.
        disk_available: Family<VolumeLabel, Gauge> => "disk_available_bytes",
        /// Free space below which writes stop.
        disk_reserve: Family<VolumeLabel, Gauge> => "disk_reserve_bytes",
    }
}

impl StatusMetrics {
    /// Reports the file system of the `store` or the `audit` log, in bytes.
    pub fn set_disk(&self, volume: &'static str, size: u64, available: u64, reserve: u64) {
        let gauges = [&self.disk_size, &self.disk_available, &self.disk_reserve];
        for (gauge, bytes) in gauges.into_iter().zip([size, available, reserve]) {
            let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
            gauge.get_or_create(&VolumeLabel { volume }).set(bytes);
        }
    }
}
