//! A response never uses state older than the request's consistency token. This provides
//! read-your-writes and monotonic reads.

use super::{ClientResponse, GroupLogs, Invariant, Observation, Verdict};

#[derive(Debug)]
pub(super) struct TokenFloor;

impl Invariant for TokenFloor {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::Answered(ClientResponse { node, group, token, floor, .. }) = observation
        else {
            return Verdict::Pass;
        };
        if *floor == 0 {
            return Verdict::Pass;
        }
        Verdict::check(token >= floor, || {
            format!("{node} answered from {group}:{token}, {group}:{floor} had to be covered")
        })
    }
}
