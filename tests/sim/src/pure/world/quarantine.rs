//! Accepting and lifting quarantines.

use tidegate_replica::{Clock, Frame, GroupId, NodeId, Record};

use super::PureWorld;
use crate::pure::{
    bug::Bug,
    disk::OnDurable,
    invariants::Observation,
    plan::MemberIndex,
    quarantine::{active_quarantines, lift_key, local_origin, quarantine},
    state::WriteBatch,
};

impl PureWorld {
    /// Picks the node that accepts a quarantine, preferring partitioned ones.
    pub(super) fn pick_quarantine_node(&self, index: MemberIndex) -> Option<NodeId> {
        let running = self.nodes.iter().filter(|(_, n)| n.is_running()).map(|(id, _)| *id);
        let (partitioned, connected): (Vec<_>, Vec<_>) =
            running.partition(|id| self.net.is_partitioned(*id));
        let candidates = if partitioned.is_empty() { connected } else { partitioned };
        candidates.get(index % candidates.len().max(1)).copied()
    }

    /// Writes a quarantine, which is acknowledged once durable. Returns `false` if the node cannot
    /// accept it.
    pub(super) fn write_quarantine(&mut self, id: NodeId) -> bool {
        let Some(node) = self.nodes.get_mut(&id).filter(|n| n.is_running() && !n.disk.full) else {
            return false;
        };
        let sequence = node.disk.written.clock.get(local_origin(id)) + 1;
        let record = quarantine(id, sequence);
        let clock = Clock::from_iter([(local_origin(id), sequence)]);
        let rows = WriteBatch { records: vec![record.clone()], clock, ..WriteBatch::default() };
        node.disk.write(rows, OnDurable::Appended { record: record.clone() });
        if self.options.bug == Bug::EarlyQuarantineAck {
            self.ack_quarantine(id, &record);
        }
        self.sync(id);
        true
    }

    fn ack_quarantine(&mut self, id: NodeId, record: &Record) {
        self.quarantines.accepted.insert(record.dot, record.key.clone());
        self.counts.quarantines += 1;
        self.counts.quarantines_partitioned += u64::from(self.net.is_partitioned(id));
        self.mark(id, "quarantine", || record.dot.to_string());
    }

    /// Acknowledges and pushes a node-local log record that became durable.
    pub(super) fn on_appended(&mut self, id: NodeId, record: Record) {
        let now = self.now;
        self.ack_quarantine(id, &record);
        self.commit_times.entry((id, record.dot)).or_insert(now);
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let (origin, upto) = (record.dot.origin, record.dot.sequence);
        let after = core::mem::replace(&mut node.pushed_upto, upto);
        let frame = Frame { origin, after, upto, records: vec![record], trace: None, proof: None };
        node.with_replica(now, |replica, local, _| replica.appended(local, &frame));
    }

    /// Checks the quarantines in a node's view.
    pub(super) fn check_quarantines(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get(&id).filter(|_| self.options.checks) else { return };
        let observation = Observation::QuarantinesChanged {
            node: id,
            view: node.disk.view(),
            quarantines: &self.quarantines,
        };
        self.checker.check(self.now, &observation, &self.logs);
    }

    /// Lifts the quarantines known to a Raft group's leader. Returns `false` if there are none or
    /// there is no leader.
    pub(super) fn lift_quarantines(&mut self, group: GroupId) -> bool {
        let leader = self.logs.get(&group).and_then(|h| self.nodes.get(&h.leader));
        let Some(known) =
            leader.map(|n| active_quarantines(n.disk.view())).filter(|k| !k.is_empty())
        else {
            return false;
        };
        let lifts =
            known.iter().map(|dot| (lift_key(group, *dot), Some("lifted".into()))).collect();
        if self.commit(group, 0, lifts).is_none() {
            return false;
        }
        let partitioned = self.nodes.keys().any(|n| self.net.is_partitioned(*n));
        self.counts.lifted += known.len() as u64;
        self.counts.lifted_partitioned += if partitioned { known.len() as u64 } else { 0 };
        self.quarantines.lifted.extend(known);
        true
    }

    /// Returns `true` if all nodes have the same node-local log positions.
    pub(crate) fn local_logs_converged(&self) -> bool {
        let clock = |n: &crate::pure::node::ModelNode| -> Clock {
            let all = n.disk.view().clock.iter().filter(|(o, _)| o.group().is_none());
            all.collect()
        };
        let mut clocks = self.nodes.values().map(clock);
        let first = clocks.next().unwrap_or_default();
        clocks.all(|c| c.covers_clock(&first) && first.covers_clock(&c))
    }
}
