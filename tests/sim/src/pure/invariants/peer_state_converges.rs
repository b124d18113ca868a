//! After faults end, staleness bounds are small and leaders have all acknowledgments.

use std::time::Duration;

use super::{GroupLogs, Invariant, Observation, Verdict};

/// Largest staleness bound in a healthy cluster: one round trip plus the probe interval.
const STALENESS_MAX: Duration = Duration::from_millis(1_200);

#[derive(Debug)]
pub(super) struct PeerStateConverges;

impl Invariant for PeerStateConverges {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::Settled(nodes) = observation else { return Verdict::NotApplicable };
        for knowledge in *nodes {
            let node = knowledge.node;
            if knowledge.bound.is_none_or(|b| b > STALENESS_MAX) {
                return Verdict::Violated(format!(
                    "{node} has a staleness bound of {:?}",
                    knowledge.bound
                ));
            }
            if let Some((group, unacked)) = knowledge.unacked.first() {
                return Verdict::Violated(format!(
                    "{node} leads {group} and is missing acknowledgments from {unacked:?}"
                ));
            }
        }
        Verdict::Satisfied
    }
}
