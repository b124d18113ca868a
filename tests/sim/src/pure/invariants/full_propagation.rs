//! Once a node reports a change as fully propagated (`WaitForPropagation`), every member has
//! published it.

use super::{GroupLogs, Invariant, Observation, Verdict};

#[derive(Debug)]
pub(super) struct FullPropagation;

impl Invariant for FullPropagation {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::FullyPropagated { node, lacking } = observation else {
            return Verdict::NotApplicable;
        };
        Verdict::check(lacking.is_empty(), || {
            format!("{node} reports a change as fully propagated, but {lacking:?} do not have it")
        })
    }
}
