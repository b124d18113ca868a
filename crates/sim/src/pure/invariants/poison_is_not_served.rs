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
            Observation::Answered(ClientResponse { node, record: observed, .. }) => {
                match observed {
                    Some(record) if is_poison(record) => Verdict::Broken(format!(
                        "{node} decided on {}, which it can't read",
                        record.dot
                    )),
                    Some(_) => Verdict::Holds,
                    None => Verdict::Pass,
                }
            }
            Observation::Healed { nodes, .. } => {
                let mut verdict = Verdict::Pass;
                for state in *nodes {
                    let all = state.view.groups.values().flat_map(|g| g.records.values());
                    for record in all.filter(|r| is_poison(r)) {
                        verdict = Verdict::Holds;
                        if !state.view.poisoned.contains(&record.dot) {
                            return Verdict::Broken(format!(
                                "{} did not set {} aside",
                                state.node, record.dot
                            ));
                        }
                    }
                }
                verdict
            }
            _ => Verdict::Pass,
        }
    }
}
