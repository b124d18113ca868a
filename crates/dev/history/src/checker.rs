//! Determines which guarantees a log exercises or violates, with a minimal set of conflicting
//! events for each violation.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    guarantee::Guarantee,
    log::{Event, EventKind, Log, ReadConsistency, State},
    registers::{FinalState, History, Op, OpKind, Report, Violation, WriteId, analyze, rule},
    servers,
};

/// A violation of a guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The violated guarantee.
    pub guarantee: Guarantee,
    /// Description of the violation.
    pub message: String,
    /// Log indexes of the conflicting events.
    pub evidence: Vec<usize>,
}

/// The result of checking a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// How often each guarantee was exercised. Guarantees that were never exercised are absent.
    pub exercised: BTreeMap<Guarantee, u64>,
    /// How often each guarantee constrained a follower's decision.
    pub exercised_on_followers: BTreeMap<Guarantee, u64>,
    /// The violations found.
    pub findings: Vec<Finding>,
}

/// Writes grouped by register and resulting state. A read cannot distinguish the writes within one
/// group.
#[derive(Debug, Default)]
struct Writers<'a>(BTreeMap<(u32, &'a State), Vec<&'a Event>>);

/// The write that a read observed, as far as it can be determined.
enum Observed {
    /// The newest candidate write, and whether it is the only candidate.
    Write { newest: Option<WriteId>, is_unique: bool },
    /// An unacknowledged write is a candidate, so nothing can be concluded.
    Unknown,
}

impl<'a> Writers<'a> {
    fn new(log: &'a Log) -> Self {
        let mut all: BTreeMap<_, Vec<&Event>> = BTreeMap::new();
        for event in &log.events {
            if let EventKind::Write { register, state, .. } = &event.kind {
                all.entry((*register, state)).or_default().push(event);
            }
        }
        Self(all)
    }

    /// Determines which write `read` observed in `register`.
    fn observed(&self, register: u32, state: &'a State, read: &Event) -> Observed {
        if let State::WrittenBy(id) = state {
            return Observed::Write { newest: Some(*id), is_unique: true };
        }
        let all = self.0.get(&(register, state)).map_or(&[][..], Vec::as_slice);
        let mut newest: Option<(u64, WriteId)> = None;
        let mut candidates = 0;
        for event in all.iter().filter(|e| e.start < read.end) {
            let EventKind::Write { id, revision, .. } = event.kind else { continue };
            let Some(revision) = revision else { return Observed::Unknown };
            newest = newest.max(Some((revision, id)));
            candidates += 1;
        }
        // The initial state is also absent.
        candidates += u32::from(*state == State::Absent);
        match (newest, state) {
            // A value that was never written.
            (None, State::Literal(_)) => {
                Observed::Write { newest: Some(WriteId::MAX), is_unique: true }
            }
            (newest, _) => {
                Observed::Write { newest: newest.map(|(_, id)| id), is_unique: candidates < 2 }
            }
        }
    }
}

/// A register history and the log index of each of its operations.
struct Translated {
    history: History,
    event_indexes: Vec<usize>,
}

fn translate(log: &Log) -> Translated {
    let writers = Writers::new(log);
    let mut translated = Translated { history: History::default(), event_indexes: Vec::new() };
    let mut finals: BTreeMap<u64, FinalState> = BTreeMap::new();
    let mut unknown_at_end = Vec::new();
    for (index, event) in log.events.iter().enumerate() {
        let kind = match &event.kind {
            EventKind::Write { register, id, revision, .. } => {
                OpKind::Write { register: *register, id: *id, revision: *revision }
            }
            EventKind::Read { register, state, consistency, staleness } => {
                let Observed::Write { newest, is_unique } =
                    writers.observed(*register, state, event)
                else {
                    continue;
                };
                if !is_unique {
                    translated.history.ambiguous_reads.insert(translated.event_indexes.len());
                }
                let floor = if let ReadConsistency::AtLeast(ids) = consistency {
                    ids.clone()
                } else {
                    Vec::new()
                };
                OpKind::Read {
                    register: *register,
                    node: event.node,
                    seen: newest,
                    strong: *consistency == ReadConsistency::Strong,
                    floor,
                    staleness: *staleness,
                }
            }
            EventKind::Propagated { id } => OpKind::Propagated { id: *id },
            &EventKind::ReachedFollower { id, follower } => {
                OpKind::ReachedFollower { id, follower }
            }
            EventKind::FinalRead { register, state } => {
                let last = finals.entry(event.node).or_default();
                match writers.observed(*register, state, event) {
                    Observed::Write { newest, .. } => _ = last.registers.insert(*register, newest),
                    Observed::Unknown => unknown_at_end.push(*register),
                }
                continue;
            }
            EventKind::TokenRejected { .. } | EventKind::Status { .. } => continue,
        };
        translated.history.ops.push(Op { start: event.start, end: event.end, kind });
        translated.event_indexes.push(index);
    }
    drop_unknown_registers(&mut finals, &translated.history.ops, unknown_at_end);
    translated.history.finals = finals;
    translated
}

/// Removes the registers whose final state cannot be checked.
fn drop_unknown_registers(
    finals: &mut BTreeMap<u64, FinalState>,
    ops: &[Op],
    mut unknown_at_end: Vec<u32>,
) {
    let acknowledged: BTreeSet<WriteId> = ops
        .iter()
        .filter_map(|op| match op.kind {
            OpKind::Write { id, revision: Some(_), .. } => Some(id),
            _ => None,
        })
        .collect();
    // Any state left by an unacknowledged write is acceptable.
    for last in finals.values() {
        for (register, seen) in &last.registers {
            if seen.as_ref().is_some_and(|id| !acknowledged.contains(id)) {
                unknown_at_end.push(*register);
            }
        }
    }
    for last in finals.values_mut() {
        for register in &unknown_at_end {
            last.registers.remove(register);
        }
    }
}

/// Maps a register rule to its guarantee.
fn guarantee(rule: &str, is_own: bool) -> Guarantee {
    match rule {
        rule::STRONG => Guarantee::StrongReads,
        rule::TOKEN if is_own => Guarantee::ReadYourWrites,
        rule::TOKEN => Guarantee::TokenFloor,
        rule::STALENESS => Guarantee::StalenessBound,
        rule::MONOTONIC => Guarantee::MonotonicReads,
        rule::PROPAGATED => Guarantee::PropagatedIsVisible,
        _ => Guarantee::AcknowledgedWritesSurvive,
    }
}

/// A log with its writes indexed by ID and by revision.
struct LogIndex<'a> {
    log: &'a Log,
    translated: &'a Translated,
    writes: BTreeMap<WriteId, usize>,
    by_revision: BTreeMap<(u32, u64), usize>,
}

impl<'a> LogIndex<'a> {
    fn new(log: &'a Log, translated: &'a Translated) -> Self {
        let (mut writes, mut by_revision) = (BTreeMap::new(), BTreeMap::new());
        for (index, event) in log.events.iter().enumerate() {
            if let EventKind::Write { register, id, revision, .. } = &event.kind {
                writes.insert(*id, index);
                if let Some(revision) = revision {
                    by_revision.insert((*register, *revision), index);
                }
            }
        }
        Self { log, translated, writes, by_revision }
    }

    fn event(&self, index: usize) -> Option<&'a Event> {
        self.log.events.get(index)
    }

    /// Returns a write's revision, or 0 if it was not acknowledged.
    fn revision(&self, id: WriteId) -> u64 {
        let event = self.writes.get(&id).and_then(|index| self.event(*index));
        match event.map(|e| &e.kind) {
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

    /// Returns whether the read's token came from a write in the same session.
    fn is_own_write(&self, evidence: &[usize]) -> bool {
        let events = || evidence.iter().filter_map(|p| self.event(*p));
        let reader = events().find(|e| matches!(e.kind, EventKind::Read { .. })).map(|e| e.session);
        let floors: Vec<WriteId> = events()
            .filter_map(|e| match &e.kind {
                EventKind::Read { consistency: ReadConsistency::AtLeast(ids), .. } => {
                    Some(ids.clone())
                }
                _ => None,
            })
            .flatten()
            .collect();
        events().any(|e| match &e.kind {
            EventKind::Write { id, .. } => floors.contains(id) && Some(e.session) == reader,
            _ => false,
        })
    }

    fn report_missed(&self, violation: &Violation, findings: &mut Vec<Finding>) {
        let Violation::Missed { rule, node, register, required: wanted, .. } = violation else {
            return;
        };
        let evidence = if *rule == rule::FINAL_STATE {
            let last = |e: &Event| {
                e.node == *node
                    && matches!(e.kind, EventKind::FinalRead { register: r, .. } if r == *register)
            };
            let last = self.log.events.iter().position(last);
            self.by_revision.get(&(*register, *wanted)).copied().into_iter().chain(last).collect()
        } else {
            self.minimal_evidence(violation)
        };
        let message = violation.to_string();
        let mut report = |guarantee| {
            findings.push(Finding {
                guarantee,
                message: message.clone(),
                evidence: evidence.clone(),
            });
        };
        report(guarantee(rule, self.is_own_write(&evidence)));
        let wanted = self.by_revision.get(&(*register, *wanted)).and_then(|p| self.event(*p));
        if let Some(EventKind::Write { state, denies, .. }) = wanted.map(|e| &e.kind) {
            if *state == State::Absent {
                report(Guarantee::DeletedStaysDeleted);
            }
            if *denies && *rule == rule::MONOTONIC {
                report(Guarantee::DenyPersists);
            }
        }
    }

    fn report(&self, violation: &Violation, findings: &mut Vec<Finding>) {
        let mut report = |guarantee, evidence| {
            findings.push(Finding { guarantee, message: violation.to_string(), evidence });
        };
        match violation {
            Violation::Missed { .. } => self.report_missed(violation, findings),
            Violation::Order { earlier, later } => {
                let both = [earlier, later];
                report(
                    Guarantee::AccountOrder,
                    both.iter().filter_map(|id| self.writes.get(id).copied()).collect(),
                );
            }
            Violation::Phantom { seen } => {
                let read_saw = |e: &Event| match &e.kind {
                    EventKind::Read { state: State::WrittenBy(id), .. } => id == seen,
                    EventKind::Read { state: State::Literal(_), .. } => *seen == WriteId::MAX,
                    _ => false,
                };
                let read_saw = self.log.events.iter().position(read_saw);
                report(Guarantee::NoPhantomValues, read_saw.into_iter().collect());
            }
            Violation::Diverged { node, other } => {
                report(Guarantee::Convergence, self.divergent_events(*node, *other));
            }
            Violation::Lost { .. } => report(Guarantee::AcknowledgedWritesSurvive, Vec::new()),
        }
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

/// Checks the per-node properties that do not involve registers: positions, digests, staleness
/// bounds and tokens.
fn check_nodes(log: &Log, verdict: &mut Verdict) {
    let mut last: BTreeMap<(u64, u32), (usize, u64)> = BTreeMap::new();
    let mut digests: BTreeMap<(u32, u64), (usize, &str)> = BTreeMap::new();
    let mut report = |guarantee, message: String, evidence| {
        verdict.findings.push(Finding { guarantee, message, evidence });
    };
    let mut record_exercised = |guarantee| *verdict.exercised.entry(guarantee).or_default() += 1;
    for (index, event) in log.events.iter().enumerate() {
        let node = event.node;
        match &event.kind {
            EventKind::TokenRejected { issued_at } => report(
                Guarantee::MonotonicReads,
                format!("n{node} rejected a token that it had issued"),
                vec![*issued_at, index],
            ),
            EventKind::Read {
                consistency: ReadConsistency::Bounded(consistency),
                staleness,
                ..
            } => {
                record_exercised(Guarantee::StalenessBound);
                // A not-found error has no staleness bound.
                if staleness.is_some_and(|s| s > *consistency) {
                    let message = format!(
                        "{} exceeded the requested staleness bound of {consistency:?}",
                        servers::name(node)
                    );
                    report(Guarantee::StalenessBound, message, vec![index]);
                }
            }
            EventKind::Status { groups } => {
                for (group, (position, digest)) in groups {
                    if let Some((before, previous)) =
                        last.insert((node, *group), (index, *position))
                    {
                        record_exercised(Guarantee::MonotonicReads);
                        if previous > *position {
                            let message = format!(
                                "n{node} regressed in g{group} from position {previous} to \
                                 {position}"
                            );
                            report(Guarantee::MonotonicReads, message, vec![before, index]);
                        }
                    }
                    let (other, other_digest) =
                        *digests.entry((*group, *position)).or_insert((index, digest));
                    if other == index {
                        continue;
                    }
                    record_exercised(Guarantee::Convergence);
                    if other_digest != digest {
                        let message =
                            format!("conflicting digests for g{group} at position {position}");
                        report(Guarantee::Convergence, message, vec![other, index]);
                    }
                }
            }
            _ => {}
        }
    }
    if log.converged.is_none() && !log.events.is_empty() {
        report(Guarantee::Convergence, "the nodes did not converge in time".to_owned(), Vec::new());
    }
}

/// Counts how often each guarantee was exercised, including those that the register rules do not
/// count.
fn count_exercised(log: &Log, index: &LogIndex<'_>, report: &Report, verdict: &mut Verdict) {
    let on_followers = report.exercised_on_followers.iter().filter(|(r, _)| **r != rule::TOKEN);
    verdict.exercised_on_followers =
        on_followers.map(|(rule, n)| (guarantee(rule, false), *n)).collect();
    let exercised = &mut verdict.exercised;
    for (rule, n) in report.exercised.iter().filter(|(rule, _)| **rule != rule::TOKEN) {
        *exercised.entry(guarantee(rule, false)).or_default() += n;
    }
    // The last observed state of each register on each node.
    let mut last_state: BTreeMap<(u64, u32), (bool, bool)> = BTreeMap::new();
    for event in &log.events {
        let EventKind::Read { register, state, consistency, .. } = &event.kind else {
            if let EventKind::Write { revision: Some(_), .. } = event.kind {
                *exercised.entry(Guarantee::AccountOrder).or_default() += 1;
            }
            continue;
        };
        *exercised.entry(Guarantee::NoPhantomValues).or_default() += 1;
        let mut count = |guarantee| {
            *exercised.entry(guarantee).or_default() += 1;
            if servers::is_follower(event.node) {
                *verdict.exercised_on_followers.entry(guarantee).or_default() += 1;
            }
        };
        if let ReadConsistency::AtLeast(ids) = consistency {
            let is_own = |id: &WriteId| {
                index
                    .writes
                    .get(id)
                    .and_then(|p| index.event(*p))
                    .is_some_and(|e| e.session == event.session)
            };
            if ids.iter().any(is_own) {
                count(Guarantee::ReadYourWrites);
            }
            if ids.iter().any(|id| !is_own(id)) {
                count(Guarantee::TokenFloor);
            }
        }
        let write = if let State::WrittenBy(id) = state { index.writes.get(id) } else { None };
        let denies = write
            .and_then(|p| index.event(*p))
            .is_some_and(|e| matches!(e.kind, EventKind::Write { denies: true, .. }));
        let before = last_state.insert((event.node, *register), (denies, *state == State::Absent));
        if let Some((denied, absent)) = before {
            *exercised.entry(Guarantee::DenyPersists).or_default() += u64::from(denied);
            *exercised.entry(Guarantee::DeletedStaysDeleted).or_default() += u64::from(absent);
        }
    }
    exercised.retain(|_, n| *n > 0);
}

/// Checks a log against all guarantees.
pub fn check(log: &Log) -> Verdict {
    let translated = translate(log);
    let index = LogIndex::new(log, &translated);
    let report = analyze(&translated.history);
    let mut verdict = Verdict::default();
    let mut reported: BTreeMap<&str, usize> = BTreeMap::new();
    for violation in &report.violations {
        let key = if let Violation::Missed { rule, .. } = violation { rule } else { "" };
        let n = reported.entry(key).or_default();
        *n += 1;
        if *n <= MAX_REPORTED_PER_RULE {
            index.report(violation, &mut verdict.findings);
        }
    }
    check_nodes(log, &mut verdict);
    count_exercised(log, &index, &report, &mut verdict);
    verdict
}

/// Maximum number of violations reported per rule.
const MAX_REPORTED_PER_RULE: usize = 50;

#[cfg(test)]
mod tests;
