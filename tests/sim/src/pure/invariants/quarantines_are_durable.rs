//! A quarantine is durable before it is acknowledged. The accepting node never loses it, and every
//! node whose clock covers it has the record.

use super::{GroupLogs, Invariant, Observation, Verdict};
use crate::pure::{quarantine::writer, state::LOCAL_LOGS};

#[derive(Debug)]
pub(super) struct QuarantinesAreDurable;

impl Invariant for QuarantinesAreDurable {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::QuarantinesChanged { node, view, quarantines } = observation else {
            return Verdict::NotApplicable;
        };
        for (dot, key) in &quarantines.accepted {
            let covered = view.clock.covers(*dot);
            if !covered && writer(dot.origin) == Some(*node) {
                return Verdict::Violated(format!("{node} acknowledged {dot} but lost it"));
            }
            if covered && view.record(LOCAL_LOGS, key).map(|r| r.dot) != Some(*dot) {
                return Verdict::Violated(format!(
                    "the clock of {node} covers {dot}, but the record is missing"
                ));
            }
        }
        Verdict::Satisfied
    }
}
