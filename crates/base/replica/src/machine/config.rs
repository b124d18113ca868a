//! The configuration of a replica.

use core::time::Duration;

use crate::{NodeId, RegionName};

/// The identity and timing of a [`Replica`](crate::Replica).
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// This node's ID.
    pub me: NodeId,
    /// This node's region.
    pub region: RegionName,
    /// How often clocks are exchanged with a visited member, and with the hubs while none responds.
    pub digest_interval: Duration,
    /// How often clocks and state digests are compared with each hub.
    pub anti_entropy_interval: Duration,
    /// How often each group's home region is probed for its position. The staleness bound is at
    /// least this plus one round trip, and a lost push is detected after about as long.
    pub probe_interval: Duration,
}

impl ReplicaConfig {
    /// Returns default timings that suit a global cluster.
    pub fn new(me: NodeId, region: RegionName) -> Self {
        Self {
            me,
            region,
            digest_interval: Duration::from_millis(250),
            anti_entropy_interval: Duration::from_secs(1),
            probe_interval: Duration::from_millis(100),
        }
    }
}
