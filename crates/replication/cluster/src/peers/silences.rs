//! Tracks for how long each voter has failed to respond to this node's own requests.
//!
//! Voters of the same Raft group read each other's clocks every few seconds. Only the results of
//! those requests count here, and never what another node reports (ADR 57).

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidegate_replica::NodeId;

/// The voters whose last request failed.
#[derive(Debug, Default)]
pub struct Silences {
    /// The running time of the first failure since the last response.
    since: Mutex<BTreeMap<NodeId, Duration>>,
}

impl Silences {
    /// Records that `peer` has responded.
    pub fn record_response(&self, peer: NodeId) {
        self.since.lock().remove(&peer);
    }

    /// Records that a request to `peer` failed at the running time `now`.
    pub fn record_failure(&self, peer: NodeId, now: Duration) {
        self.since.lock().entry(peer).or_insert(now);
    }

    /// Forgets the peers that no longer get requests.
    pub fn retain(&self, is_contacted: impl Fn(NodeId) -> bool) {
        self.since.lock().retain(|peer, _| is_contacted(*peer));
    }

    /// Returns each silent peer with the length of its silence.
    pub(crate) fn list(&self, now: Duration) -> Vec<(NodeId, Duration)> {
        self.since.lock().iter().map(|(peer, since)| (*peer, now.saturating_sub(*since))).collect()
    }
}
