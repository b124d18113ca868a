//! A node whose clock is at `(o, n)` has merged everything that `o` wrote up to `n`, without gaps.

use super::{GroupLogs, Invariant, Observation, Verdict};

/// Compares each published view with the log, record by record.
#[derive(Debug)]
pub(super) struct NoGapUnderTheClock;

impl Invariant for NoGapUnderTheClock {
    fn check(&mut self, observation: &Observation<'_>, logs: &GroupLogs) -> Verdict {
        let Observation::Published { node, view, positions, changed, .. } = observation else {
            return Verdict::NotApplicable;
        };
        for (origin, position) in positions.iter() {
            let group = origin.group().filter(|g| changed.contains(g));
            let Some(log) = group.and_then(|g| logs.get(&g)) else { continue };
            let Some(entry) = log.entry_at(position) else {
                return Verdict::Violated(format!(
                    "{node} is at {origin}:{position}, but no log entry ends there"
                ));
            };
            let live = view.live(log.group).count();
            let expected = entry.snapshot.values().filter(|r| r.value.is_some());
            let mut expected_live = 0;
            for record in expected {
                expected_live += 1;
                let actual = view.record(log.group, &record.key);
                if actual != Some(record) {
                    let actual = actual.map(|r| (r.dot.sequence, r.value.is_some()));
                    return Verdict::Violated(format!(
                        "{node} at {origin}:{position} lacks {}: it has {actual:?}",
                        record.dot
                    ));
                }
            }
            if live != expected_live {
                return Verdict::Violated(format!(
                    "{node} at {origin}:{position} has {live} live records, but the log has \
                     {expected_live}"
                ));
            }
        }
        Verdict::Satisfied
    }
}
