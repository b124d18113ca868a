//! A record that cannot be decoded is stored for replication but never served. The convergence
//! invariant checks that it does not block other records.

use super::{ClientResponse, GroupLogs, Invariant, Observation, Verdict};
use crate::pure::world::is_poison;

/// Checks each response, and each store at the end of the run.
#[derive(Debug)]
pub(super) struct PoisonIsNotServed;

impl Invariant for PoisonIsNotServed {
    fn check(&mut self, observed: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        match observed {
            Observation::Responded(ClientResponse { node, record: observed, .. }) => match observed
            {
                Some(record) if is_poison(record) => {
                    Verdict::Violated(format!("{node} served poison record {}", record.dot))
                }
                Some(_) => Verdict::Satisfied,
                None => Verdict::NotApplicable,
            },
            Observation::Healed { nodes, .. } => {
                let mut verdict = Verdict::NotApplicable;
                for state in *nodes {
                    let all = state.view.groups.values().flat_map(|g| g.records.values());
                    for record in all.filter(|r| is_poison(r)) {
                        verdict = Verdict::Satisfied;
                        if !state.view.poisoned.contains(&record.dot) {
                            return Verdict::Violated(format!(
                                "{} did not mark {} as poison",
                                state.node, record.dot
                            ));
                        }
                    }
                }
                verdict
            }
            _ => Verdict::NotApplicable,
        }
    }
}
