//! The rules for change sets and watches.

use std::{collections::BTreeMap, time::Duration};

use super::{Verdict, evidence::message};
use crate::{
    changes::{ChangeEvent, SetOutcome},
    guarantee::Guarantee,
    log::{Event, EventKind, Log},
    servers,
};

/// Returns the events of the workload, with their log indexes.
fn events(log: &Log) -> impl Iterator<Item = (usize, &Event, &ChangeEvent)> {
    log.events.iter().enumerate().filter_map(|(index, event)| match &event.kind {
        EventKind::Change(change) => Some((index, event, change)),
        _ => None,
    })
}

/// Checks that no decision saw a part of a set, or a set that must be rejected.
pub(super) fn check_sets(log: &Log, verdict: &mut Verdict) {
    let guarantee = Guarantee::ChangeSetsAreAtomic;
    let mut sets = BTreeMap::new();
    for (index, _, change) in events(log) {
        if let ChangeEvent::Set { id, outcome, .. } = change {
            sets.insert(*id, (index, *outcome));
        }
    }
    for (index, event, change) in events(log) {
        let ChangeEvent::Decision { id, is_whole } = change else { continue };
        verdict.exercise(guarantee);
        if servers::is_follower(event.node) {
            *verdict.exercised_on_followers.entry(guarantee).or_default() += 1;
        }
        let set = sets.get(id);
        let problem = match set {
            Some((_, SetOutcome::Invalid)) => format!("decided on the invalid change set {id}"),
            _ if *is_whole => continue,
            _ => format!("decided on a part of change set {id}"),
        };
        let evidence = set.map(|(set, _)| *set).into_iter().chain([index]).collect();
        verdict.report(guarantee, || (message(event, &problem), evidence));
    }
}

/// An acknowledged change set.
struct AppliedSet<'a> {
    index: usize,
    event: &'a Event,
    entities: &'a [String],
    revision: u64,
}

/// The state of one watch since its first checkpoint.
struct Watch<'a> {
    /// The log index of the first checkpoint, and when it arrived.
    first_index: usize,
    began: Duration,
    /// The highest revision that was reported for each ARN, and for any.
    reported: BTreeMap<&'a str, u64>,
    revision: u64,
    /// The number of sets, in the order of their revisions, that checkpoints have covered.
    covered: usize,
}

/// Checks that each checkpoint follows a report of every set that it covers.
///
/// An account's changes are ordered, so a checkpoint covers all revisions up to the highest that
/// was reported. By its staleness bound, it also covers the sets that were acknowledged earlier.
pub(super) fn check_watches(log: &Log, verdict: &mut Verdict) {
    let mut sets = Vec::new();
    for (index, event, change) in events(log) {
        if let ChangeEvent::Set { entities, outcome: SetOutcome::Applied(revision), .. } = change {
            sets.push(AppliedSet { index, event, entities, revision: *revision });
        }
    }
    sets.sort_by_key(|set| set.revision);
    let mut watches: BTreeMap<u32, Watch<'_>> = BTreeMap::new();
    for (index, event, change) in events(log) {
        let ChangeEvent::Checkpoint { is_first, changes, staleness } = change else { continue };
        if *is_first {
            let watch = Watch {
                first_index: index,
                began: event.end,
                reported: BTreeMap::new(),
                revision: 0,
                covered: 0,
            };
            watches.insert(event.session, watch);
        }
        let Some(watch) = watches.get_mut(&event.session) else { continue };
        for (arn, revision) in changes {
            let highest = watch.reported.entry(arn.as_str()).or_default();
            *highest = u64::max(*highest, *revision);
            watch.revision = u64::max(watch.revision, *revision);
        }
        let fresh_at = staleness.and_then(|bound| event.start.checked_sub(bound));
        while let Some(set) = sets.get(watch.covered)
            && (set.revision <= watch.revision || fresh_at.is_some_and(|at| set.event.end < at))
        {
            watch.covered += 1;
            // The first checkpoint may already include an earlier set.
            if set.event.start > watch.began {
                watch.require_reported(set, index, event, verdict);
            }
        }
    }
}

impl Watch<'_> {
    /// Checks a set that is covered by `checkpoint`, whose log index is `index`.
    fn require_reported(
        &self,
        set: &AppliedSet<'_>,
        index: usize,
        checkpoint: &Event,
        verdict: &mut Verdict,
    ) {
        verdict.exercise(Guarantee::WatchMissesNothing);
        let missed = set.entities.iter().find(|arn| {
            self.reported.get(arn.as_str()).is_none_or(|revision| *revision < set.revision)
        });
        if let Some(arn) = missed {
            let problem = format!("did not report revision {} of {arn} to a watch", set.revision);
            let evidence = vec![self.first_index, set.index, index];
            let explain = || (message(checkpoint, &problem), evidence);
            verdict.report(Guarantee::WatchMissesNothing, explain);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a set that changes the entities `a` and `b`.
    fn set(id: u64, outcome: SetOutcome) -> ChangeEvent {
        ChangeEvent::Set { id, entities: vec!["a".to_owned(), "b".to_owned()], outcome }
    }

    fn checkpoint(is_first: bool, changes: &[(&str, u64)], bound: Option<u64>) -> ChangeEvent {
        let changes = changes.iter().map(|(arn, revision)| ((*arn).to_owned(), *revision));
        let staleness = bound.map(Duration::from_secs);
        ChangeEvent::Checkpoint { is_first, changes: changes.collect(), staleness }
    }

    /// Checks operations that are ten seconds apart, and returns the evidence of each violation.
    fn check(operations: Vec<ChangeEvent>) -> Vec<Vec<usize>> {
        let event = |(number, change): (u64, ChangeEvent)| Event {
            session: 1,
            node: 1,
            start: Duration::from_secs(10 * number),
            end: Duration::from_secs(10 * number + 1),
            kind: EventKind::Change(change),
        };
        let log = Log { events: (0..).zip(operations).map(event).collect(), ..Log::default() };
        let mut verdict = Verdict::default();
        check_sets(&log, &mut verdict);
        check_watches(&log, &mut verdict);
        verdict.findings.into_iter().map(|finding| finding.evidence).collect()
    }

    #[test]
    fn detects_a_part_of_a_set_and_an_invalid_set() {
        for (outcome, sid, violations) in [
            (SetOutcome::Applied(5), "Whole1", 0),
            (SetOutcome::Unknown, "Whole1", 0),
            (SetOutcome::Applied(5), "Part1", 1),
            (SetOutcome::Unknown, "Part1", 1),
            (SetOutcome::Invalid, "Whole1", 1),
        ] {
            let found = check(vec![set(1, outcome), ChangeEvent::from_sid(sid).unwrap()]);
            assert_eq!(found, vec![vec![0, 1]; violations], "{outcome:?}, {sid}");
        }
    }

    #[test]
    fn detects_a_change_that_a_checkpoint_covers_without_a_report() {
        for (case, last, violations) in [
            ("reported", checkpoint(false, &[("a", 5), ("b", 5)], Some(0)), 0),
            ("merged with a later change", checkpoint(false, &[("a", 5), ("b", 8)], Some(0)), 0),
            ("a node that is behind", checkpoint(false, &[("a", 4)], Some(15)), 0),
            ("a reset", checkpoint(true, &[], Some(0)), 0),
            ("a checkpoint inside the set", checkpoint(false, &[("a", 5)], None), 1),
            ("only a later change", checkpoint(false, &[("c", 6)], None), 1),
            ("a fresh checkpoint", checkpoint(false, &[], Some(1)), 1),
        ] {
            let first = checkpoint(true, &[], None);
            let found = check(vec![first, set(1, SetOutcome::Applied(5)), last]);
            assert_eq!(found, vec![vec![0, 1, 2]; violations], "{case}");
        }
    }
}
