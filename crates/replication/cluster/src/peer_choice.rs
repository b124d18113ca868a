//! Chooses among the nodes that can serve a request. All forwarding uses this.
//!
//! The choice follows the peer table. Unlike the outcomes of earlier requests, that needs no
//! request to fail first, and clients cannot influence it.

use std::time::Duration;

use tidegate_base::Timeout;
use tidegate_replica::NodeId;

use crate::{
    cluster::Cluster,
    peers::{Contact, HEARTBEAT_INTERVAL},
};

/// The time that a node gets for a request, even if it is late.
const ATTEMPT_MIN: Timeout = Timeout::from_secs(1);

/// How likely a node is to respond, best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Responsive,
    /// It is alive, but has missed a heartbeat.
    Late,
    Unknown,
    /// This node has kept trying to reach it, in vain.
    Silent,
}

/// Returns the silence after which a node has missed a heartbeat.
fn late_after() -> Duration {
    HEARTBEAT_INTERVAL * 3 / 2
}

impl Rank {
    fn of(contact: &Contact) -> Self {
        if contact.is_alive() {
            if contact.silence <= late_after() { Self::Responsive } else { Self::Late }
        } else if contact.is_linked && contact.is_silent() {
            Self::Silent
        } else {
            Self::Unknown
        }
    }
}

/// Yields each node at most once: always the first of the best remaining ones. It omits the silent
/// nodes if another peer is alive, because an attempt at one could only put a write in doubt.
#[derive(Debug)]
pub struct Turns<'a> {
    cluster: &'a Cluster,
    all: Vec<NodeId>,
    remaining: Vec<NodeId>,
}

impl Cluster {
    /// Returns one round of attempts at `nodes`, which are in order of preference.
    pub fn in_turn(&self, nodes: Vec<NodeId>) -> Turns<'_> {
        Turns { cluster: self, remaining: nodes.clone(), all: nodes }
    }

    /// Waits until a peer is known not to be alive.
    pub async fn wait_until_silent(&self, node: NodeId) {
        self.watch_peer(node, || self.peers.contact(node).is_silent()).await;
    }

    /// Returns true for this node, and for a live peer that has not missed a heartbeat.
    pub(crate) fn is_responsive(&self, node: NodeId) -> bool {
        self.rank(node) == Rank::Responsive
    }

    fn rank(&self, node: NodeId) -> Rank {
        if node == self.me { Rank::Responsive } else { Rank::of(&self.peers.contact(node)) }
    }

    /// Waits for a `condition` on the peer table that can hold only once `node` is not responsive.
    async fn watch_peer(&self, node: NodeId, condition: impl Fn() -> bool) {
        let mut changes = self.peers.changes();
        while !condition() {
            // A missed heartbeat is not an event.
            let until_late = late_after().saturating_sub(self.peers.contact(node).silence);
            let wait = until_late.max(HEARTBEAT_INTERVAL / 4);
            let _timed_out = tokio::time::timeout(wait, changes.changed()).await;
        }
    }
}

impl Iterator for Turns<'_> {
    type Item = NodeId;

    fn next(&mut self) -> Option<NodeId> {
        let ranks = self.remaining.iter().map(|node| self.cluster.rank(*node));
        let (index, rank) = ranks.enumerate().min_by_key(|(_, rank)| *rank)?;
        if rank == Rank::Silent && self.has_better_peer(rank) {
            return None;
        }
        Some(self.remaining.remove(index))
    }
}

impl Turns<'_> {
    /// Returns true if one of the nodes is a live peer with a better rank.
    fn has_better_peer(&self, rank: Rank) -> bool {
        let mut peers = self.all.iter().filter(|node| **node != self.cluster.me);
        peers.any(|node| self.cluster.rank(*node) < rank.min(Rank::Unknown))
    }

    /// Waits until an attempt at `node` should make way for a peer that is more likely to respond.
    /// That takes at least a third of the attempt's `timeout`, and at least a second.
    pub(crate) async fn wait_until_outranked(&self, node: NodeId, timeout: Duration) {
        tokio::time::sleep(ATTEMPT_MIN.get().max(timeout / 3)).await;
        self.cluster.watch_peer(node, || self.has_better_peer(self.cluster.rank(node))).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::Liveness;

    #[test]
    fn ranks_follow_the_peer_table() {
        for (liveness, is_linked, millis, expected) in [
            (Liveness::Alive, true, 1_500, Rank::Responsive),
            (Liveness::Alive, true, 1_501, Rank::Late),
            (Liveness::Unknown, true, 0, Rank::Unknown),
            (Liveness::Silent, false, 9_000, Rank::Unknown),
            (Liveness::Silent, true, 9_000, Rank::Silent),
        ] {
            let silence = Duration::from_millis(millis);
            let contact = Contact { liveness, is_linked, silence, ..Contact::default() };
            assert_eq!(Rank::of(&contact), expected, "{contact:?}");
        }
    }
}
