//! A quarantine is durable before it is acknowledged. The accepting node never loses it, and every
//! node whose clock covers it has the record.

use super::{GroupLogs, Invariant, Observation, Verdict};
use crate::pure::{quarantine::writer, state::LOCAL_LOGS};

#[derive(Debug)]
pub(super) struct QuarantinesAreDurable;

impl Invariant for QuarantinesAreDurable {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::Contained { node, view, quarantines } = observation else {
            return Verdict::Pass;
        };
        for (dot, key) in &quarantines.accepted {
            let covered = view.clock.covers(*dot);
            if !covered && writer(dot.origin) == Some(*node) {
                return Verdict::Broken(format!("{node} took {dot}, and knows nothing of it"));
            }
            if covered && view.record(LOCAL_LOGS, key).map(|r| r.dot) != Some(*dot) {
                return Verdict::Broken(format!("{node} covers {dot}, and does not show it"));
            }
        }
        Verdict::Holds
    }
}
