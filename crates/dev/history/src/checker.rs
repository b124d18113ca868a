//! Determines which guarantees a log exercises or violates, with a minimal set of conflicting
//! events for each violation.

mod changes;
mod evidence;

use std::collections::{BTreeMap, BTreeSet};

use self::evidence::LogIndex;
use crate::{
    guarantee::Guarantee,
    log::{Event, EventKind, Log, ReadConsistency, State},
    registers::{FinalState, History, Op, OpKind, Report, WriteId, analyze, rule},
    servers,
};

/// Maximum number of violations that are described per guarantee. The rest are only counted.
const MAX_FINDINGS: u64 = 5;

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
    /// How often each guarantee was violated. Guarantees that held are absent.
    pub violations: BTreeMap<Guarantee, u64>,
    /// The first few violations of each guarantee.
    pub findings: Vec<Finding>,
}

impl Verdict {
    /// Counts a violation. Calls `explain` for its message and evidence only if they are needed,
    /// because that searches the log.
    fn report(&mut self, guarantee: Guarantee, explain: impl FnOnce() -> (String, Vec<usize>)) {
        let count = self.violations.entry(guarantee).or_default();
        *count += 1;
        if *count <= MAX_FINDINGS {
            let (message, evidence) = explain();
            self.findings.push(Finding { guarantee, message, evidence });
        }
    }

    fn exercise(&mut self, guarantee: Guarantee) {
        *self.exercised.entry(guarantee).or_default() += 1;
    }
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
            EventKind::FinalRead { .. } if log.lagging.contains_key(&event.node) => continue,
            EventKind::FinalRead { register, state } => {
                let last = finals.entry(event.node).or_default();
                match writers.observed(*register, state, event) {
                    Observed::Write { newest, .. } => _ = last.registers.insert(*register, newest),
                    Observed::Unknown => unknown_at_end.push(*register),
                }
                continue;
            }
            EventKind::TokenRejected { .. } | EventKind::Status { .. } | EventKind::Change(_) => {
                continue;
            }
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

/// Checks the per-node properties that do not involve registers: positions, digests, staleness
/// bounds and tokens.
fn check_nodes(log: &Log, verdict: &mut Verdict) {
    let mut last: BTreeMap<(u64, u32), (usize, u64)> = BTreeMap::new();
    let mut digests: BTreeMap<(u32, u64), (usize, &str)> = BTreeMap::new();
    for (index, event) in log.events.iter().enumerate() {
        let report = |verdict: &mut Verdict, guarantee, problem: &str, evidence| {
            verdict.report(guarantee, || (evidence::message(event, problem), evidence));
        };
        match &event.kind {
            EventKind::TokenRejected { issued_at } => {
                let problem = "rejected a token that it had issued";
                report(verdict, Guarantee::MonotonicReads, problem, vec![*issued_at, index]);
            }
            EventKind::Read {
                register,
                consistency: ReadConsistency::Bounded(bound),
                staleness,
                ..
            } => {
                verdict.exercise(Guarantee::StalenessBound);
                // A not-found error has no staleness bound.
                if staleness.is_some_and(|s| s > *bound) {
                    let name = log.register_name(*register);
                    let problem = format!("served {name} beyond the requested bound of {bound:?}");
                    report(verdict, Guarantee::StalenessBound, &problem, vec![index]);
                }
            }
            EventKind::Status { groups } => {
                for (group, (position, digest)) in groups {
                    if let Some((before, previous)) =
                        last.insert((event.node, *group), (index, *position))
                    {
                        verdict.exercise(Guarantee::MonotonicReads);
                        if previous > *position {
                            let problem = format!(
                                "regressed in g{group} from position {previous} to {position}"
                            );
                            let evidence = vec![before, index];
                            report(verdict, Guarantee::MonotonicReads, &problem, evidence);
                        }
                    }
                    let (other, other_digest) =
                        *digests.entry((*group, *position)).or_insert((index, digest));
                    if other == index {
                        continue;
                    }
                    verdict.exercise(Guarantee::Convergence);
                    if other_digest != digest {
                        let problem =
                            format!("had a conflicting digest for g{group} at position {position}");
                        report(verdict, Guarantee::Convergence, &problem, vec![other, index]);
                    }
                }
            }
            _ => {}
        }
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
            let is_own =
                |id: &WriteId| index.write(*id).is_some_and(|e| e.session == event.session);
            if ids.iter().any(is_own) {
                count(Guarantee::ReadYourWrites);
            }
            if ids.iter().any(|id| !is_own(id)) {
                count(Guarantee::TokenFloor);
            }
        }
        let write = if let State::WrittenBy(id) = state { index.write(*id) } else { None };
        let denies = write.is_some_and(|e| matches!(e.kind, EventKind::Write { denies: true, .. }));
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
    for violation in &report.violations {
        for guarantee in index.guarantees(violation) {
            verdict.report(guarantee, || index.explain(violation));
        }
    }
    check_nodes(log, &mut verdict);
    count_exercised(log, &index, &report, &mut verdict);
    changes::check_sets(log, &mut verdict);
    changes::check_watches(log, &mut verdict);
    verdict
}

#[cfg(test)]
mod tests;
