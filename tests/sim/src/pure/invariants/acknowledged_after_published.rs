//! A change is published before it is acknowledged, so the acknowledgment bounds the propagation
//! time from above.

use super::{GroupLogs, Invariant, Observation, Verdict};

/// Compares each propagation event with the actual publication time.
#[derive(Debug)]
pub(super) struct AcknowledgedAfterPublished;

impl Invariant for AcknowledgedAfterPublished {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::Propagated { home, event, took } = observation else {
            return Verdict::NotApplicable;
        };
        let upper = super::super::clocks::max_real_duration(event.upper);
        match took {
            Some(took) if upper >= *took => Verdict::Satisfied,
            Some(took) => Verdict::Violated(format!(
                "{home} reports that {} took at most {upper:?} to reach {}, but it took {took:?}",
                event.dot, event.node
            )),
            None => Verdict::Violated(format!(
                "{home} reports that {} reached {}, which has not published it",
                event.dot, event.node
            )),
        }
    }
}
