//! Equal clocks imply equal state digests, however a node reached that position.

use super::{GroupLogs, Invariant, Observation, Verdict};

/// Compares the digest of each published view with that of the log.
#[derive(Debug)]
pub(super) struct EqualClocksEqualDigests;

impl Invariant for EqualClocksEqualDigests {
    fn check(&mut self, observation: &Observation<'_>, logs: &GroupLogs) -> Verdict {
        let Observation::Published { node, view, positions, changed, .. } = observation else {
            return Verdict::NotApplicable;
        };
        for (origin, position) in positions.iter() {
            let group = origin.group().filter(|g| changed.contains(g));
            let Some(log) = group.and_then(|g| logs.get(&g)) else { continue };
            let digest = log.entry_at(position).map(|e| e.digest);
            if digest.is_some_and(|d| d.to_bytes() != view.digest(log.group).to_bytes()) {
                return Verdict::Violated(format!(
                    "the digest of {node} differs from the log's at {origin}:{position}"
                ));
            }
        }
        Verdict::Satisfied
    }
}
