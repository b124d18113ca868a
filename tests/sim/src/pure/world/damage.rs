//! Torn writes and disk corruption.

use rand::RngExt;
use tidegate_replica::NodeId;

use super::{MembershipChange, PureWorld};

impl PureWorld {
    /// Cuts power during a sync. Some batches survive, the next is partial and the rest are lost.
    pub(super) fn tear_write(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let writing = node.disk.syncing.max(1);
        let kept = self.random.restarts.random_range(0..writing);
        node.disk.torn = true;
        self.counts.torn += 1;
        self.stop(id, kept);
    }

    /// Replaces a node that detected corruption with a new node that resyncs from its peers.
    pub(super) fn replace_damaged_node(&mut self, id: NodeId) {
        let Some(region) = self.nodes.get(&id).map(|n| n.region) else { return };
        self.mark(id, "damaged", || "detected corruption".to_owned());
        self.stop(id, 0);
        if !self.is_leaving(id) {
            self.counts.corrupt_rows += 1;
            self.queue_change(MembershipChange::Leave(id));
            self.join(region);
        }
    }

    /// Returns `true` if the node's removal is queued.
    pub(super) fn is_leaving(&self, id: NodeId) -> bool {
        self.changes.iter().any(|c| matches!(c, MembershipChange::Leave(l) if *l == id))
    }

    /// Scans all disks and replaces the nodes with corrupt rows.
    pub(super) fn scrub(&mut self) {
        let damaged = self.nodes.iter().filter(|(_, n)| n.disk.is_damaged());
        for id in damaged.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.replace_damaged_node(id);
        }
    }
}
