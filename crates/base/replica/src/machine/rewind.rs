//! Handles a store that has lost records which the view still has. They are pulled again like any
//! other gap.

use super::Replica;
use crate::{Clock, Origin};

impl Replica {
    /// Reports that the store has `origin` only up to `position`, although more is published.
    ///
    /// This happens when the driver dropped records in order to resync a Raft
    /// group. Batches that fetch them again have [`publish`](crate::MergeBatch::publish) unset
    /// until they reach the published position, so the view never goes backward.
    pub fn rewind(&mut self, origin: Origin, position: u64) {
        let without = |clock: &Clock| -> Clock {
            let others = clock.iter().filter(|(other, _)| *other != origin);
            others.chain((position > 0).then_some((origin, position))).collect()
        };
        self.merged = without(&self.merged);
        self.local_hash.take();
        self.durable = without(&self.durable);
        for (_, clock) in &mut self.unsaved {
            *clock = clock.iter().filter(|(other, _)| *other != origin).collect();
        }
        self.pulls.end(origin);
        self.reorder_buffer.retain(|other| *other != origin);
    }
}
