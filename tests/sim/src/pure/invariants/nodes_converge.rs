//! Within a fixed time after faults end, every node reaches the end of every log.

use super::{GroupLogs, Invariant, Observation, Verdict};
use crate::pure::group_log::origin;

#[derive(Debug)]
pub(super) struct NodesConverge;

impl Invariant for NodesConverge {
    fn check(&mut self, observation: &Observation<'_>, logs: &GroupLogs) -> Verdict {
        let Observation::Healed { nodes, .. } = observation else { return Verdict::NotApplicable };
        for state in *nodes {
            for log in logs.values() {
                let position = state.published.get(origin(log.group));
                if position != log.end() {
                    return Verdict::Violated(format!(
                        "{} is still at {}:{position} of {}",
                        state.node,
                        log.group,
                        log.end()
                    ));
                }
            }
        }
        Verdict::Satisfied
    }
}
