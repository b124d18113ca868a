//! Data is durable before it is published, so a power failure never undoes a decision's inputs.

use super::{GroupLogs, Invariant, Observation, Verdict};

/// Compares each published view with the disk's durable clock.
#[derive(Debug)]
pub(super) struct PublishedWasDurable;

impl Invariant for PublishedWasDurable {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::Published { node, positions, durable, .. } = observation else {
            return Verdict::NotApplicable;
        };
        let ahead = positions.iter().find(|(origin, position)| durable.get(*origin) < *position);
        match ahead {
            None => Verdict::Satisfied,
            Some((origin, position)) => Verdict::Violated(format!(
                "{node} published {origin}:{position}, but only {} is durable",
                durable.get(origin)
            )),
        }
    }
}
