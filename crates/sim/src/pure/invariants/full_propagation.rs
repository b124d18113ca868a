//! Once a node reports a change as fully propagated (`WaitForPropagation`), every member has
//! published it.

use super::{GroupLogs, Invariant, Observation, Verdict};

#[derive(Debug)]
pub(super) struct FullPropagation;

impl Invariant for FullPropagation {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::Everywhere { node, lacking } = observation else { return Verdict::Pass };
        Verdict::check(lacking.is_empty(), || {
            format!("{node} says that a change is everywhere, and {lacking:?} lack it")
        })
    }
}
