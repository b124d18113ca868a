//! Simulated node-local logs. Writes are durable before they are sent, and wiping a node's store
//! starts a new incarnation.

use super::{Bug, Dot, Duration, Event, Frame, MemoryStore, NodeId, Origin, Record, Stamp, World};

/// Keys per incarnation. Few, so that they are constantly overwritten.
const KEYS: u8 = 6;
/// The time until a write is durable.
const DURABLE_AFTER: Duration = Duration::from_millis(7);

fn record(origin: Origin, sequence: u64, key: u8, run_id: u32) -> Record {
    Record {
        key: [&[200], &origin.to_bytes()[..], &[key]].concat().into(),
        // Include the run, so that a reused dot has a different value.
        value: Some([&run_id.to_be_bytes()[..], &sequence.to_be_bytes()].concat().into()),
        stamp: Stamp { epoch: 0, revision: sequence },
        dot: Dot { origin, sequence },
    }
}

impl World {
    fn local_origin(&self, node: NodeId) -> Origin {
        Origin::Node { node, incarnation: self.nodes[&node].incarnation }
    }

    /// Starts a local write.
    pub(in super::super) fn append(&mut self, node: NodeId) {
        use rand::RngExt;
        let key = self.rng.random_range(0..KEYS);
        let n = self.node(node);
        n.appending += 1;
        let (run_id, sequence) = (n.run_id, n.appending);
        if self.bug == Bug::AppendBeforeDurable {
            self.send(node, run_id, sequence, key);
        }
        self.schedule(DURABLE_AFTER, Event::Appended { node, run_id, sequence, key });
    }

    fn send(&mut self, node: NodeId, run_id: u32, sequence: u64, key: u8) {
        let origin = self.local_origin(node);
        let record = record(origin, sequence, key, run_id);
        let frame = Frame {
            origin,
            after: sequence - 1,
            upto: sequence,
            records: vec![record],
            trace: None,
            proof: None,
        };
        let now = self.local_time(node);
        self.node(node).replica.appended(now, &frame);
        self.drain(node);
    }

    /// Completes a local write by storing, publishing and sending it, unless the node has crashed.
    pub(super) fn appended(&mut self, node: NodeId, run_id: u32, sequence: u64, key: u8) {
        if self.nodes[&node].run_id != run_id {
            return;
        }
        let origin = self.local_origin(node);
        let written = record(origin, sequence, key, run_id);
        let n = self.node(node);
        n.store.write(&written);
        n.store.clock.advance(origin, sequence);
        let now = self.now;
        if let Some((_, before)) =
            self.local_writes.entry(origin).or_default().insert(sequence, (now, written.clone()))
            && before != written
        {
            self.record_violation(format_args!("{node} wrote {} twice", written.dot));
        }
        self.send(node, run_id, sequence, key);
        self.publish(node);
        self.drain(node);
    }

    /// Wipes a node's store and gives it a new incarnation. Its unreplicated writes are lost.
    pub(in super::super) fn wipe(&mut self, node: NodeId) {
        let increment = u32::from(self.bug != Bug::SameIncarnation);
        let n = self.node(node);
        n.store = MemoryStore::default();
        n.incarnation += increment;
        self.crash(node);
    }

    /// Removes from the ground truth the writes that were lost before they were replicated.
    pub(super) fn drop_lost_writes(&mut self) {
        for (origin, writes) in &mut self.local_writes {
            let upto = self.nodes.values().map(|n| n.replica.published_clock().get(*origin)).max();
            writes.split_off(&(upto.unwrap_or(0) + 1));
        }
    }

    /// Returns when a change was committed or a local write became durable.
    pub(super) fn written_at(&self, dot: Dot) -> Duration {
        match dot.origin.group() {
            Some(group) => self.logs[&group].committed_at(dot.sequence),
            None => self.local_writes[&dot.origin][&dot.sequence].0,
        }
    }

    /// Checks that a node's copy of an origin matches that origin's writes up to `position`.
    pub(super) fn check_local_writes(
        &mut self,
        node: NodeId,
        origin: Origin,
        before: u64,
        position: u64,
    ) {
        let mut truth = MemoryStore::default();
        let mut new_dots = Vec::new();
        for (_, record) in self.local_writes.get(&origin).into_iter().flat_map(|w| w.values()) {
            if record.dot.sequence <= position {
                truth.write(record);
                new_dots.extend((record.dot.sequence > before).then_some(record.dot));
            }
        }
        let stored = self.nodes[&node].store.records.values().filter(|r| r.dot.origin == origin);
        if !stored.eq(truth.records.values()) {
            let stored: Vec<_> = self.nodes[&node]
                .store
                .records
                .values()
                .filter(|r| r.dot.origin == origin)
                .collect();
            let message = format!(
                "{node} at {origin}:{position} has {stored:?}, expected {:?}",
                truth.records
            );
            self.record_violation(message);
        }
        for dot in new_dots {
            self.published_at.entry((node, dot)).or_insert(self.now);
        }
    }
}
