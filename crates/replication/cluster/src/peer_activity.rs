//! Per-peer state for the checks in [`crate::peer_authz`]: rate limits and resync sources.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use parking_lot::Mutex;
use tidegate_replica::NodeId;

/// State that peer authorization keeps about members.
#[derive(Debug, Default)]
pub(crate) struct PeerAuthz {
    /// Monotonic time up to which each peer's rate limit budget is spent.
    pub(crate) rate_limit_used: Mutex<BTreeMap<NodeId, Duration>>,
    /// Set while a replacement store resyncs.
    pub(crate) resync: Mutex<Option<ResyncState>>,
}

/// Resync state of a replacement store. It must not copy from a peer that has missed a recovery.
#[derive(Debug, Default)]
pub(crate) struct ResyncState {
    /// The directory's generation, once a quorum has confirmed it.
    pub(crate) generation: Option<u32>,
    /// The peers known to have that generation.
    pub(crate) sources: BTreeSet<NodeId>,
}
