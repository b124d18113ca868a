//! Gauges for a node's identity, clock, disk and Raft groups.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
    registry::{Metric, Registry},
};

use super::{GroupLabel, Seconds};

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

/// The gauges that are refreshed periodically.
#[derive(Debug)]
pub struct StatusMetrics {
    /// Always 1.
    pub info: Family<InfoLabels, Gauge>,
    /// Time since the node started.
    pub uptime: Seconds,
    /// The node's wall clock, in Unix seconds.
    pub time: Seconds,
    /// The staleness at which the node stops serving requests.
    pub staleness_limit: Seconds,
    /// Time since this node heard from any standby; 0 on a standby, or if there is none.
    pub standby_last_heard: Seconds,
    /// 1 for each Raft group that this node leads with a quorum, and 0 for all others.
    pub leader: Family<GroupLabel, Gauge>,
    /// The current term of each Raft group in which this node votes.
    pub term: Family<GroupLabel, Gauge>,
    disk_size: Family<VolumeLabel, Gauge>,
    disk_available: Family<VolumeLabel, Gauge>,
    disk_reserve: Family<VolumeLabel, Gauge>,
}

fn add<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

impl StatusMetrics {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let r = registry.sub_registry_with_prefix("tidegate");
        Self {
            info: add(r, "node_info", "The node's ID, region and version"),
            uptime: add(r, "uptime_seconds", "Time since the node started"),
            time: add(r, "time_seconds", "The node's clock, as Unix time"),
            staleness_limit: add(r, "staleness_limit_seconds", "Staleness at which requests fail"),
            standby_last_heard: add(
                r,
                "standby_last_heard_seconds",
                "Time since any standby's last message",
            ),
            leader: add(r, "raft_leader", "1 while this node leads the Raft group with a quorum"),
            term: add(r, "raft_term", "Current term of each Raft group in which this node votes"),
            disk_size: add(r, "disk_size_bytes", "Size of each file system"),
            disk_available: add(r, "disk_available_bytes", "Free space on each file system"),
            disk_reserve: add(r, "disk_reserve_bytes", "Free space below which writes stop"),
        }
    }

    /// Reports the file system of the `store` or the `audit` log, in bytes.
    pub fn set_disk(&self, volume: &'static str, size: u64, available: u64, reserve: u64) {
        let gauges = [&self.disk_size, &self.disk_available, &self.disk_reserve];
        for (gauge, bytes) in gauges.into_iter().zip([size, available, reserve]) {
            let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
            gauge.get_or_create(&VolumeLabel { volume }).set(bytes);
        }
    }
}
