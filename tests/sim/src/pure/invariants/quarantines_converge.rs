//! After faults end, all nodes enforce the same quarantines, including every unlifted one that a
//! current member accepted.

use std::collections::BTreeSet;

use tidegate_replica::Dot;

use super::{GroupLogs, Invariant, Observation, Verdict};
use crate::pure::quarantine::{active_quarantines, writer};

#[derive(Debug)]
pub(super) struct QuarantinesConverge;

impl Invariant for QuarantinesConverge {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::Healed { nodes, quarantines } = observation else {
            return Verdict::NotApplicable;
        };
        let mut first: Option<BTreeSet<Dot>> = None;
        for state in *nodes {
            let active = active_quarantines(state.view);
            // A quarantine may be lost along with the disk of the node that accepted it.
            let writer_is_member =
                |dot: &&Dot| nodes.iter().any(|n| writer(dot.origin) == Some(n.node));
            let is_expected =
                |dot: &&Dot| writer_is_member(dot) && !quarantines.lifted.contains(dot);
            if let Some(dot) =
                quarantines.accepted.keys().filter(is_expected).find(|d| !active.contains(d))
            {
                return Verdict::Violated(format!("{dot} is not enforced at {}", state.node));
            }
            if let Some(dot) = quarantines.lifted.iter().find(|d| active.contains(d)) {
                return Verdict::Violated(format!(
                    "{dot} was lifted but is still enforced at {}",
                    state.node
                ));
            }
            match &first {
                Some(first) if *first != active => {
                    let difference = first.symmetric_difference(&active).next();
                    return Verdict::Violated(format!(
                        "{} and the first node disagree on {difference:?}",
                        state.node
                    ));
                }
                Some(_) => {}
                None => first = Some(active),
            }
        }
        if quarantines.accepted.is_empty() { Verdict::NotApplicable } else { Verdict::Satisfied }
    }
}
