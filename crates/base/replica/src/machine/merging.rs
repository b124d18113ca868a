//! Handles incoming frames: relays, reorders, validates and merges them.

use core::time::Duration;
use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Alarm, Channel, IN_FLIGHT_MAX, MergeBatch, Output, Replacement, Replica};
use crate::{
    Clock, Dot, Frame, GroupId, Message, NodeId, Origin, Record, Records, catch_up::RETRIES,
};

/// A voter relays node-local frames of up to this size. Read replicas pull larger ones.
const RELAY_BYTES_MAX: usize = 16 << 10;

/// Records that are about to be merged.
pub(super) struct Incoming {
    pub(super) from: NodeId,
    pub(super) origin: Origin,
    /// The position up to which these records complete the origin. `None` during a catch-up.
    pub(super) upto: Option<u64>,
    pub(super) records: Vec<Record>,
    /// If set, the origin's stored records are deleted, except for `records` and these keys.
    pub(super) replaces: Option<BTreeSet<Bytes>>,
    pub(super) trace: Option<String>,
    pub(super) proof: Option<Bytes>,
    /// Publish the records even though no trusted node has declared them complete.
    pub(super) is_relayed: bool,
}

impl Incoming {
    /// Creates a partial batch that does not advance the clock.
    pub(super) fn new(from: NodeId, origin: Origin, records: Vec<Record>) -> Self {
        Self {
            from,
            origin,
            upto: None,
            records,
            replaces: None,
            trace: None,
            proof: None,
            is_relayed: false,
        }
    }
}

impl Replica {
    /// Handles a pushed frame.
    pub(super) fn handle_push(
        &mut self,
        now: Duration,
        from: NodeId,
        frame: Frame,
        hops: u32,
        records: &dyn Records,
    ) {
        let origin = frame.origin;
        if self.is_own(origin) || self.stuck.contains(&origin) || !self.trusts(from, origin) {
            return;
        }
        let position = self.merged.get(origin);
        if frame.upto <= position || !self.accepts(origin, frame.upto) {
            return;
        }
        if frame.after <= position && !self.spilled.contains(&origin) {
            let is_from_writer = hops == 0 && origin.node() == Some(from);
            let copy = (is_from_writer && frame.size() <= RELAY_BYTES_MAX).then(|| frame.clone());
            self.merge_frame(from, frame, records);
            // A frame that did not advance the clock could be replayed without limit.
            if let Some(frame) = copy.filter(|_| self.merged.get(origin) > position) {
                self.relay_to_replicas(from, &frame);
            }
            self.merge_buffered(origin, records);
        } else {
            self.counters.reorder_dropped += u64::from(!self.reorder_buffer.insert(from, frame));
            self.pull(now, origin, from, RETRIES);
        }
    }

    /// Relays a read replica's node-local frame to the others, which trust only a voter of the
    /// directory for that. One with another version of the directory might report a forgery, so it
    /// is left to pull the frame.
    fn relay_to_replicas(&mut self, writer: NodeId, frame: &Frame) {
        if !self.is_directory_voter() {
            return;
        }
        let directory = |clock: &Clock| {
            let mut clock = clock.of_groups();
            clock.retain(|origin| origin.group() == Some(GroupId::DIRECTORY));
            clock
        };
        let own = directory(&self.published);
        let mut targets = self.replica_ids();
        targets.retain(|to| {
            *to != writer && self.peers.get(to).is_some_and(|p| directory(&p.published) == own)
        });
        for to in targets {
            self.send(to, Channel::Urgent, Message::Push { frame: frame.clone(), hops: 1 });
        }
    }

    /// Merges a node-local frame uploaded by an evicted node, which may have the only copy. The
    /// driver must have verified it. Frames of Raft groups are ignored, because that node's state
    /// is outdated.
    pub fn merge_transferred(&mut self, frame: Frame, records: &dyn Records) {
        let (origin, position) = (frame.origin, self.merged.get(frame.origin));
        let is_foreign_node_log = origin.group().is_none() && !self.is_own(origin);
        if is_foreign_node_log && frame.after <= position && position < frame.upto {
            self.merge_frame(self.config.me, frame, records);
        }
    }

    fn merge_frame(&mut self, from: NodeId, frame: Frame, records: &dyn Records) {
        let Frame { origin, upto, records: mut writes, trace, proof, .. } = frame;
        let position = self.merged.get(origin);
        writes.retain(|r| r.dot.sequence > position);
        let upto = Some(upto);
        let incoming = Incoming { upto, trace, proof, ..Incoming::new(from, origin, writes) };
        self.merge(incoming, records);
    }

    /// Merges the buffered frames of `origin` whose gap has been filled.
    pub(super) fn merge_buffered(&mut self, origin: Origin, records: &dyn Records) {
        while !self.spilled.contains(&origin)
            && let Some((from, frame)) =
                self.reorder_buffer.pop_ready(origin, self.merged.get(origin))
        {
            self.merge_frame(from, frame, records);
        }
    }

    /// Emits a batch for the driver. Its records count as merged from now on.
    pub(super) fn merge(&mut self, incoming: Incoming, records: &dyn Records) {
        let Incoming { from, origin, upto, records: writes, replaces, trace, proof, is_relayed } =
            incoming;
        if !self.can_track(origin) {
            return;
        }
        self.track(origin);
        if !self.tracks(origin) {
            return;
        }
        let rejected = self.validate(from, &writes, records);
        let clock: Clock = upto.map(|upto| (origin, upto)).into_iter().collect();
        self.merged.join(&clock);
        if origin.node().is_some() {
            self.local_hash.take();
        }
        let id = self.next_id();
        self.unsaved.push_back((id, clock.clone()));
        if self.unsaved.len() > IN_FLIGHT_MAX
            && let Some((_, oldest)) = self.unsaved.pop_front()
            && let Some((_, next)) = self.unsaved.front_mut()
        {
            next.join(&oldest);
        }
        let replaced = replaces.map(|kept| Replacement { origin, kept });
        // A batch is behind the published position only if the store was rewound.
        let publish = is_relayed || upto.is_some_and(|upto| upto >= self.published.get(origin));
        let batch = MergeBatch { id, writes, rejected, clock, replaced, publish, trace, proof };
        self.outputs.push_back(Output::Merge(batch));
    }

    /// Returns the dots that the validator rejects, and raises an alarm for reused stamps.
    fn validate(&mut self, from: NodeId, writes: &[Record], records: &dyn Records) -> Vec<Dot> {
        let mut rejected = Vec::new();
        for record in writes {
            let dot = record.dot;
            if let Some(Err(reason)) = self.validator.as_ref().map(|v| (v.0)(record)) {
                self.counters.poisoned += 1;
                self.alarm(Alarm::Poison { from, dot, reason });
                rejected.push(dot);
            }
            let stored = records.header(&record.key);
            if let Some(stored) = stored.filter(|h| h.stamp == record.stamp && h.dot != dot) {
                self.alarm(Alarm::StampConflict { incoming: dot, stored: stored.dot });
            }
        }
        rejected
    }
}
