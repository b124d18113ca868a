//! The staleness bound, which uses only one machine's clock, is never below the actual staleness.

use super::{GroupLogs, Invariant, Observation, Verdict};

/// Compares each bound with the age of the oldest change that the view lacks.
#[derive(Debug)]
pub(super) struct StalenessBound;

impl Invariant for StalenessBound {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::Bound { node, group, bound, actual } = observation else {
            return Verdict::NotApplicable;
        };
        Verdict::check(bound >= actual, || {
            format!("{node} bounds the staleness of {group} at {bound:?}, but it is {actual:?}")
        })
    }
}
