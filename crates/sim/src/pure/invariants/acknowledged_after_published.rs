//! A change is published before it is acknowledged, so the acknowledgment bounds the propagation
//! time from above.

use super::{GroupLogs, Invariant, Observation, Verdict};

/// Compares each propagation event with the actual publication time.
#[derive(Debug)]
pub(super) struct AcknowledgedAfterPublished;

impl Invariant for AcknowledgedAfterPublished {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::Arrived { home, event, took } = observation else { return Verdict::Pass };
        let upper = super::super::clocks::max_real_duration(event.upper);
        match took {
            Some(took) if upper >= *took => Verdict::Holds,
            Some(took) => Verdict::Broken(format!(
                "{home} says that {} took {upper:?} at most to {}, it took {took:?}",
                event.dot, event.node
            )),
            None => Verdict::Broken(format!(
                "{home} says that {} has arrived at {}, which does not decide on it",
                event.dot, event.node
            )),
        }
    }
}
