//! Per-peer state for the checks in [`crate::peer_authz`]: liveness, rate limits, resync sources.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use parking_lot::Mutex;
use tidegate_replica::NodeId;

/// State that peer authorization keeps about members.
#[derive(Debug, Default)]
pub struct PeerAuthz {
    /// Monotonic time of each peer's last gossip message.
    pub(crate) last_seen: Mutex<BTreeMap<NodeId, Duration>>,
    /// Monotonic time up to which each peer has used its rate limit.
    pub(crate) rate_limit_used: Mutex<BTreeMap<NodeId, Duration>>,
    /// Set while a wiped store resyncs.
    pub resync: Mutex<Option<ResyncState>>,
}

/// The resync of a wiped store, which must not copy from a node that the same recovery left behind.
#[derive(Debug, Default)]
pub struct ResyncState {
    /// The directory's generation, once a quorum has confirmed it.
    pub generation: Option<u32>,
    /// The peers known to have that generation.
    pub(crate) sources: BTreeSet<NodeId>,
}
