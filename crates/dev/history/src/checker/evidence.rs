//! Explains a violation of a register rule in the terms of the log: the guarantees that it breaks,
//! the entity and the time, and a minimal set of conflicting events.

use std::{collections::BTreeMap, time::Duration};

use super::{Translated, guarantee};
use crate::{
    guarantee::Guarantee,
    log::{Event, EventKind, Log, ReadConsistency, State},
    registers::{History, Op, OpKind, Violation, WriteId, analyze, rule},
    servers,
};

/// Returns a sentence that says when the server of `event` had `problem`.
pub(super) fn message(event: &Event, problem: &str) -> String {
    format!("at {:.3} s, {} {problem}", event.end.as_secs_f64(), servers::name(event.node))
}

/// A log with its writes indexed by ID and by revision.
pub(super) struct LogIndex<'a> {
    log: &'a Log,
    translated: &'a Translated,
    writes: BTreeMap<WriteId, usize>,
    by_revision: BTreeMap<(u32, u64), usize>,
    /// Reads by node, register and start time. Like a violation, a final read uses `Duration::MAX`.
    reads: BTreeMap<(u64, u32, Duration), usize>,
}

impl<'a> LogIndex<'a> {
    pub(super) fn new(log: &'a Log, translated: &'a Translated) -> Self {
        let mut writes = BTreeMap::new();
        let mut by_revision = BTreeMap::new();
        let mut reads = BTreeMap::new();
        for (index, event) in log.events.iter().enumerate() {
            match event.kind {
                EventKind::Write { register, id, revision, .. } => {
                    writes.insert(id, index);
                    if let Some(revision) = revision {
                        by_revision.insert((register, revision), index);
                    }
                }
                EventKind::Read { register, .. } => {
                    reads.insert((event.node, register, event.start), index);
                }
                EventKind::FinalRead { register, .. } => {
                    reads.insert((event.node, register, Duration::MAX), index);
                }
                _ => {}
            }
        }
        Self { log, translated, writes, by_revision, reads }
    }

    /// Returns the event of the write `id`.
    pub(super) fn write(&self, id: WriteId) -> Option<&'a Event> {
        self.event(*self.writes.get(&id)?)
    }

    fn event(&self, index: usize) -> Option<&'a Event> {
        self.log.events.get(index)
    }

    /// Returns a write's revision, or 0 if it was not acknowledged.
    fn revision(&self, id: WriteId) -> u64 {
        match self.write(id).map(|e| &e.kind) {
            Some(EventKind::Write { revision: Some(revision), .. }) => *revision,
            _ => 0,
        }
    }

    /// Returns the log indexes of a minimal set of events that demonstrates a missed write.
    fn minimal_evidence(&self, violation: &Violation) -> Vec<usize> {
        let Violation::Missed { rule, at, node, register, required: wanted, .. } = violation else {
            return Vec::new();
        };
        let ops = &self.translated.history.ops;
        let missed = |op: &Op| {
            op.start == *at
                && matches!(
                    &op.kind,
                    OpKind::Read { register: r, node: n, .. } if r == register && n == node
                )
        };
        let Some(read) = ops.iter().position(missed) else { return Vec::new() };
        let revision = |id: &WriteId| self.revision(*id);
        let Some(OpKind::Read { floor, seen, .. }) = ops.get(read).map(|op| &op.kind) else {
            return Vec::new();
        };
        let is_earlier_report = |op: &Op, id: &WriteId| {
            *rule == rule::PROPAGATED && op.end < *at && revision(id) >= *wanted
        };
        let mut retained: Vec<usize> = Vec::new();
        let mut witness: Option<usize> = None;
        for (index, op) in ops.iter().enumerate() {
            let is_witness = match &op.kind {
                OpKind::Write { register: r, revision: Some(v), .. }
                    if r == register && v == wanted =>
                {
                    retained.push(index);
                    false
                }
                // Keep the observed write, or the read would look like a phantom value.
                OpKind::Write { id, .. } => {
                    if *seen == Some(*id) {
                        retained.push(index);
                    }
                    *rule == rule::TOKEN && floor.contains(id) && revision(id) >= *wanted
                }
                OpKind::Read { register: r, node: n, seen: Some(seen), .. } => {
                    *rule == rule::MONOTONIC
                        && r == register
                        && n == node
                        && op.end < *at
                        && revision(seen) >= *wanted
                }
                OpKind::Propagated { id } => {
                    !servers::is_follower(*node) && is_earlier_report(op, id)
                }
                OpKind::ReachedFollower { id, follower } => {
                    follower == node && is_earlier_report(op, id)
                }
                OpKind::Read { .. } => false,
            };
            if is_witness && witness.is_none() {
                witness = Some(index);
            }
        }
        retained.extend(witness);
        // Keep the write that the propagation report refers to.
        if let Some(OpKind::Propagated { id } | OpKind::ReachedFollower { id, .. }) =
            witness.and_then(|p| ops.get(p)).map(|op| &op.kind)
        {
            let is_named_write =
                |op: &Op| matches!(&op.kind, OpKind::Write { id: i, .. } if i == id);
            retained.extend(ops.iter().position(is_named_write));
        }
        retained.push(read);
        retained.sort_unstable();
        retained.dedup();
        self.shrink(violation, retained)
    }

    /// Removes operations that are not needed to reproduce the violation.
    fn shrink(&self, violation: &Violation, mut retained: Vec<usize>) -> Vec<usize> {
        let reproduces = |indexes: &[usize]| {
            let ops = &self.translated.history.ops;
            let ops = indexes.iter().filter_map(|p| ops.get(*p).cloned()).collect();
            let found = analyze(&History { ops, ..History::default() }).violations;
            found.iter().any(|v| is_same_violation(v, violation))
        };
        for index in retained.clone() {
            let candidate: Vec<usize> = retained.iter().copied().filter(|p| *p != index).collect();
            if reproduces(&candidate) {
                retained = candidate;
            }
        }
        retained.iter().filter_map(|p| self.translated.event_indexes.get(*p).copied()).collect()
    }

    /// Returns whether a token from a write in the reader's own session requires `revision`.
    fn has_own_token(&self, read: &Event, revision: u64) -> bool {
        let EventKind::Read { consistency: ReadConsistency::AtLeast(ids), .. } = &read.kind else {
            return false;
        };
        let is_own = |id: WriteId| self.write(id).is_some_and(|e| e.session == read.session);
        ids.iter().any(|id| is_own(*id) && self.revision(*id) >= revision)
    }

    /// Returns the guarantees that a violation breaks.
    pub(super) fn guarantees(&self, violation: &Violation) -> Vec<Guarantee> {
        match *violation {
            Violation::Missed { rule, at, node, register, required, .. } => {
                let read = self.reads.get(&(node, register, at)).and_then(|p| self.event(*p));
                let is_own = read.is_some_and(|read| self.has_own_token(read, required));
                let mut broken = vec![guarantee(rule, is_own)];
                let write = self.by_revision.get(&(register, required));
                let write = write.and_then(|p| self.event(*p)).map(|e| &e.kind);
                if let Some(EventKind::Write { state, denies, .. }) = write {
                    if *state == State::Absent {
                        broken.push(Guarantee::DeletedStaysDeleted);
                    }
                    if *denies && rule == rule::MONOTONIC {
                        broken.push(Guarantee::DenyPersists);
                    }
                }
                broken
            }
            Violation::Order { .. } => vec![Guarantee::AccountOrder],
            Violation::Phantom { .. } => vec![Guarantee::NoPhantomValues],
            Violation::Diverged { .. } => vec![Guarantee::Convergence],
            Violation::Lost { .. } => vec![Guarantee::AcknowledgedWritesSurvive],
        }
    }

    /// Returns a violation's message, and the log indexes of the events that demonstrate it.
    pub(super) fn explain(&self, violation: &Violation) -> (String, Vec<usize>) {
        let evidence = self.evidence(violation);
        let message = self.describe(violation, &evidence);
        (message.unwrap_or_else(|| violation.to_string()), evidence)
    }

    fn evidence(&self, violation: &Violation) -> Vec<usize> {
        match *violation {
            Violation::Missed { rule: rule::FINAL_STATE, at, node, register, required, .. } => {
                let write = self.by_revision.get(&(register, required));
                write.into_iter().chain(self.reads.get(&(node, register, at))).copied().collect()
            }
            Violation::Missed { .. } => self.minimal_evidence(violation),
            Violation::Order { earlier, later } => {
                [earlier, later].iter().filter_map(|id| self.writes.get(id).copied()).collect()
            }
            Violation::Phantom { seen: id } => {
                let saw_it =
                    |op: &Op| matches!(op.kind, OpKind::Read { seen, .. } if seen == Some(id));
                let read = self.translated.history.ops.iter().position(saw_it);
                read.and_then(|p| self.translated.event_indexes.get(p).copied())
                    .into_iter()
                    .collect()
            }
            Violation::Diverged { node, other } => self.divergent_events(node, other),
            Violation::Lost { .. } => Vec::new(),
        }
    }

    /// Describes a violation with the entity's name and the time of the offending event.
    fn describe(&self, violation: &Violation, evidence: &[usize]) -> Option<String> {
        let index = match *violation {
            Violation::Missed { at, node, register, .. } => self.reads.get(&(node, register, at)),
            _ => evidence.last(),
        };
        let event = self.event(*index?)?;
        let (EventKind::Write { register, state, .. }
        | EventKind::Read { register, state, .. }
        | EventKind::FinalRead { register, state }) = &event.kind
        else {
            return None;
        };
        let name = self.log.register_name(*register);
        let problem = match *violation {
            Violation::Missed { required, .. } => format!("missed revision {required} of {name}"),
            Violation::Phantom { .. } => {
                format!("returned a value of {name} that was never written: {state}")
            }
            Violation::Diverged { node, other } => {
                let peer = servers::name(if event.node == node { other } else { node });
                format!("disagreed with {peer} about the final value of {name}")
            }
            // A write has no node, because it may have been tried on several.
            Violation::Order { earlier, later } => {
                let seconds = event.end.as_secs_f64();
                return Some(format!(
                    "at {seconds:.3} s, write {later} of {name} was not ordered after write \
                     {earlier}"
                ));
            }
            Violation::Lost { .. } => return None,
        };
        Some(message(event, &problem))
    }

    /// Returns the final reads of the first register on which two nodes differ.
    fn divergent_events(&self, node: u64, other: u64) -> Vec<usize> {
        let mut seen: BTreeMap<u32, Vec<(usize, u64, &State)>> = BTreeMap::new();
        for (index, event) in self.log.events.iter().enumerate() {
            if let EventKind::FinalRead { register, state } = &event.kind
                && [node, other].contains(&event.node)
            {
                seen.entry(*register).or_default().push((index, event.node, state));
            }
        }
        let differ = |all: &&Vec<(usize, u64, &State)>| match all.as_slice() {
            [(.., a), (.., b)] => a != b,
            _ => false,
        };
        seen.values()
            .find(differ)
            .map_or_else(Vec::new, |all| all.iter().map(|(p, ..)| *p).collect())
    }
}

/// Returns whether two violations are the same, ignoring which write the read observed.
fn is_same_violation(a: &Violation, b: &Violation) -> bool {
    let key = |violation: &Violation| match violation {
        Violation::Missed { rule, at, node, register, required: wanted, .. } => {
            Some((*rule, *at, *node, *register, *wanted))
        }
        _ => None,
    };
    if key(a).is_some() { key(a) == key(b) } else { a == b }
}
