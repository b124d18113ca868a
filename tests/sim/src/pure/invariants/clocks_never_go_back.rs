//! A node's published positions never decrease, even across restarts.

use std::collections::BTreeMap;

use tidegate_replica::{Clock, NodeId};

use super::{GroupLogs, Invariant, Observation, Verdict};

/// The last published positions of each node.
#[derive(Debug, Default)]
pub(super) struct ClocksNeverGoBack(BTreeMap<NodeId, Clock>);

impl Invariant for ClocksNeverGoBack {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::Published { node, positions, .. } = observation else {
            return Verdict::NotApplicable;
        };
        let previous = self.0.insert(*node, (*positions).clone()).unwrap_or_default();
        let regression =
            previous.iter().find(|(origin, position)| positions.get(*origin) < *position);
        match regression {
            None => Verdict::Satisfied,
            Some((origin, position)) => Verdict::Violated(format!(
                "{node} went back from {origin}:{position} to {}",
                positions.get(origin)
            )),
        }
    }
}
