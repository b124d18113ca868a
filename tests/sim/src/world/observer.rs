//! Checks Raft's invariants on every write to a simulated disk, and tracks each node's readiness.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tidegate_node::Node;
use tidegate_store::{Batch, Engine, Op, Tree, decode_row};

use super::{
    SimCluster,
    raft_rows::{
        Applied, Entry, GroupRows, Identity, LogId, Membership, StoredLog, Vote, name, node_of,
    },
};
use crate::network::elapsed;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) type SharedObserver = Arc<Mutex<Observer>>;

/// Everything that was ever written in one generation of one Raft group.
#[derive(Debug, Default)]
struct Generation {
    entries: BTreeMap<LogId, Bytes>,
    /// Committed entries, by index.
    committed: BTreeMap<u64, LogId>,
    /// The entries up to which a node has applied its log.
    applied: BTreeSet<LogId>,
    /// The last durable vote of each Raft ID.
    votes: BTreeMap<u64, Vote>,
    /// The index of the entry that added each Raft ID.
    added: BTreeMap<u64, u64>,
    /// The highest index that each Raft ID has stored.
    reached: BTreeMap<u64, u64>,
    former_voters: BTreeSet<u64>,
    /// Names of the coverage counters to increment.
    events: Vec<&'static str>,
}

impl Generation {
    fn reach(&mut self, id: u64, index: u64) {
        let reached = self.reached.entry(id).or_default();
        *reached = index.max(*reached);
    }

    fn append(&mut self, rows: GroupRows<'_>, row: &Bytes) -> Result<(), String> {
        let Entry { id, membership } = decode_row(row)?;
        self.reach(rows.identity().id, id.index);
        match (self.entries.insert(id, row.clone()), membership) {
            (Some(other), _) if other != *row => Err(format!("two entries have the log ID {id}")),
            (None, Some(new)) => self.change(&rows.membership_before(id.index), &new, id.index),
            _ => Ok(()),
        }
    }

    /// Checks a membership entry when its leader appends it.
    fn change(&mut self, old: &Membership, new: &Membership, index: u64) -> Result<(), String> {
        if old.configs.is_empty() {
            return Ok(());
        }
        for id in new.ids.iter().filter(|id| !old.ids.contains(id)) {
            let added = self.added.entry(*id).or_insert(index);
            *added = index.min(*added);
        }
        self.former_voters.extend(old.voting_nodes().difference(&new.voting_nodes()));
        if !new.is_joint() && old.configs != new.configs {
            self.events.push("voter changes in Raft logs");
            self.events.extend((new.voters().len() == 5).then_some("groups with five voters"));
        }
        for id in new.voters().difference(&old.voters()) {
            if self.former_voters.remove(&node_of(*id)) {
                self.events.push("former voters that returned");
            }
            let added = self.added.get(id).copied().unwrap_or_default();
            let reached = self.reached.get(id).copied().unwrap_or_default();
            if reached < added {
                return Err(format!(
                    "entry {index} promotes {} early: it was added at {added} and has {reached}",
                    name(*id)
                ));
            }
        }
        Ok(())
    }

    /// Records `last` and its predecessors as committed, back to the first known one.
    fn commit(&mut self, rows: GroupRows<'_>, last: LogId) -> Result<(), String> {
        // The log can still have other entries when a snapshot is installed.
        let is_in_log = rows.entry(last.index).is_some_and(|entry| entry.id == last);
        let earlier = (0..last.index).rev().map_while(|i| rows.entry(i).filter(|_| is_in_log));
        for id in std::iter::once(last).chain(earlier.map(|entry| entry.id)) {
            match self.committed.insert(id.index, id) {
                Some(other) if other == id => break,
                Some(other) => return Err(format!("committed entry {other} changed to {id}")),
                None => {}
            }
        }
        Ok(())
    }

    fn vote(&mut self, id: u64, new: Vote) -> Result<(), String> {
        let old = self.votes.insert(id, new).unwrap_or_default();
        if (new.term, new.candidate) < (old.term, old.candidate) {
            return Err(format!("the vote of {} went back from {old} to {new}", name(id)));
        }
        Ok(())
    }
}

/// The state of the checks, shared by all disks and hosts.
#[derive(Debug, Default)]
pub(crate) struct Observer {
    /// By Raft group and generation.
    generations: BTreeMap<(u32, u32), Generation>,
    /// By node, the groups whose vote or Raft ID was written since the last sync.
    unsynced_votes: BTreeMap<u64, BTreeSet<u32>>,
    cluster_id: Option<String>,
    /// The last reported reasons why each node is not ready.
    pub(crate) readiness: BTreeMap<u64, Vec<String>>,
    /// The running nodes that know their cluster.
    pub(crate) with_directory: BTreeSet<u64>,
    /// The groups and Raft IDs of logs whose rollback peers may be unable to detect (ADR 14).
    pub(crate) undetectable: BTreeSet<(u32, u64)>,
    /// Whether the operator has broken Raft's assumptions, for example by running such a log.
    pub(crate) may_fork: bool,
    pub(crate) recovery_started: bool,
    /// The first violation.
    pub(crate) violation: Option<String>,
}

impl Observer {
    fn check(
        &mut self,
        rows: GroupRows<'_>,
        check: impl FnOnce(&mut Generation, u64) -> Result<(), String>,
    ) {
        // A deleted or abandoned log takes no part in Raft.
        let Some(Identity { id, generation, is_abandoned: false }) = rows.meta("raft-id") else {
            return;
        };
        let group = rows.group;
        self.may_fork |= self.undetectable.contains(&(group, id));
        if let Err(error) = check(self.generations.entry((group, generation)).or_default(), id)
            && !self.may_fork
        {
            let message = format!("{:?} g{group}.{generation} on {}: {error}", elapsed(), name(id));
            self.violation.get_or_insert(message);
        }
    }

    /// Returns the groups and generations in which a recovery applied an uncommitted entry, and the
    /// old voters committed another one at its index.
    pub(crate) fn contradicted_recoveries(&self) -> Vec<(u32, u32)> {
        let is_contradicted = |log: &Generation| {
            log.applied.iter().any(|id| log.committed.get(&id.index).is_some_and(|c| c != id))
        };
        self.generations.iter().filter(|(_, log)| is_contradicted(log)).map(|(k, _)| *k).collect()
    }

    /// Returns every Raft ID that a node has had in a group.
    pub(crate) fn ids_of(&self, node: u64, group: u32) -> Vec<u64> {
        let logs = self.generations.range((group, 0)..=(group, u32::MAX));
        logs.flat_map(|(_, log)| log.votes.keys().copied())
            .filter(|id| node_of(*id) == node)
            .collect()
    }

    /// Forgets the votes and entries of each group's generation that `keep` rejects.
    pub(crate) fn retain_generations(&mut self, keep: impl Fn(u32, u32) -> bool) {
        for (_, log) in self.generations.iter_mut().filter(|((group, n), _)| !keep(*group, *n)) {
            *log = Generation { events: core::mem::take(&mut log.events), ..Generation::default() };
        }
    }

    /// Checks a batch that was just applied to `disk`.
    pub(super) fn on_write(&mut self, node: u64, disk: &dyn Engine, batch: &Batch) {
        for op in batch.ops() {
            let Op::Put { tree, key, value } = op else { continue };
            let Some((group, key)) = key.split_first_chunk() else { continue };
            let rows = GroupRows { disk, node, group: u32::from_be_bytes(*group) };
            match (tree, key) {
                // A longer key is that of a further row of the same entry.
                (Tree::Log, _) if key.len() == size_of::<u64>() => {
                    self.check(rows, |log, _| log.append(rows, value));
                }
                (Tree::Meta, b"committed") => {
                    self.check(rows, |log, _| log.commit(rows, decode_row(value)?));
                }
                (Tree::Meta, b"applied") => {
                    // A recovery also applies entries that were never committed.
                    let is_committed = !self.recovery_started;
                    self.check(rows, |log, id| {
                        let Some(last) = decode_row::<Applied>(value)?.last else { return Ok(()) };
                        log.reach(id, last.index);
                        log.applied.insert(last);
                        if is_committed { log.commit(rows, last) } else { Ok(()) }
                    });
                }
                (Tree::Meta, b"vote" | b"raft-id") => {
                    self.unsynced_votes.entry(node).or_default().insert(rows.group);
                }
                _ => {}
            }
        }
    }

    /// Checks the votes that become durable. A reused Raft ID appears as one that lost its vote.
    pub(super) fn on_sync(&mut self, node: u64, disk: &dyn Engine) {
        for group in self.unsynced_votes.remove(&node).unwrap_or_default() {
            let rows = GroupRows { disk, node, group };
            self.check(rows, |log, id| log.vote(id, rows.meta("vote").unwrap_or_default()));
        }
    }

    pub(super) fn on_stop(&mut self, node: u64) {
        self.unsynced_votes.remove(&node);
        self.with_directory.remove(&node);
        if self.is_ready(node) {
            self.set_unready(node, "stopped or starting".to_owned());
        }
    }

    pub(super) fn set_unready(&mut self, node: u64, reason: String) {
        self.readiness.insert(node, vec![reason]);
    }

    fn on_status(&mut self, node: u64, reasons: Vec<String>, cluster_id: Option<String>) {
        self.readiness.insert(node, reasons);
        let Some(id) = cluster_id else { return };
        self.with_directory.insert(node);
        if *self.cluster_id.get_or_insert_with(|| id.clone()) != id {
            self.violation.get_or_insert(format!("n{node} is in a second cluster, {id}"));
        }
    }

    pub(crate) fn is_ready(&self, node: u64) -> bool {
        self.readiness.get(&node).is_some_and(Vec::is_empty)
    }

    /// Returns a counter's name for each rare state that occurred.
    pub(crate) fn events(&self) -> Vec<&'static str> {
        self.generations.values().flat_map(|log| &log.events).copied().collect()
    }
}

/// Reports a node's status to the observer, if there is one. Never returns.
pub(super) async fn watch(observer: Option<&SharedObserver>, node: &Node) {
    let Some(observer) = observer else { return std::future::pending().await };
    loop {
        let (reasons, cluster_id) = (node.readiness(), node.cluster().map(|(id, _)| id));
        observer.lock().on_status(node.id().0, reasons, cluster_id);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl SimCluster {
    /// Attaches an observer to all hosts. Call this before the first step.
    pub(crate) fn observe(&self) -> SharedObserver {
        let observer = SharedObserver::default();
        for machine in self.machines.values() {
            machine.disk.observer.get_or_init(|| Arc::clone(&observer));
        }
        observer
    }

    /// Returns true if a node's disk has a claim on a Raft ID whose log it has not created yet.
    pub(crate) fn has_pending_claim(&self, node: u64, group: u32) -> bool {
        let key = Bytes::from([&group.to_be_bytes()[..], b"claim"].concat());
        self.machines
            .get(&node)
            .is_some_and(|m| matches!(m.disk.reference.get(Tree::Meta, &key), Ok(Some(_))))
    }

    /// Returns a node's log of a Raft group, unless its disk has no trace of one.
    pub(crate) fn stored_log(&self, node: u64, group: u32) -> Option<StoredLog> {
        let disk = &self.machines.get(&node)?.disk.reference;
        let log = GroupRows { disk, node, group }.summary();
        (log.last.is_some() || log.vote.term > 0 || log.identity.id != node).then_some(log)
    }
}
