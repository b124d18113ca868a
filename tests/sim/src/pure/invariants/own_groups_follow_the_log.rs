//! A voter applies its own Raft groups' records only from the Raft log, never from gossip.

use super::{GroupLogs, Invariant, Observation, Verdict};

#[derive(Debug)]
pub(super) struct OwnGroupsFollowTheLog;

impl Invariant for OwnGroupsFollowTheLog {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::Merging { node, origin, votes } = observation else {
            return Verdict::NotApplicable;
        };
        Verdict::check(!votes, || {
            format!("{node} is a voter of {origin} but merged its records from gossip")
        })
    }
}
