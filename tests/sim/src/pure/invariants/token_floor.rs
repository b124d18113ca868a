//! A response never uses state older than the request's consistency token. This provides
//! read-your-writes and monotonic reads.

use super::{ClientResponse, GroupLogs, Invariant, Observation, Verdict};

#[derive(Debug)]
pub(super) struct TokenFloor;

impl Invariant for TokenFloor {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::Responded(ClientResponse { node, group, token, floor, .. }) = observation
        else {
            return Verdict::NotApplicable;
        };
        if *floor == 0 {
            return Verdict::NotApplicable;
        }
        Verdict::check(token >= floor, || {
            format!("{node} responded at {group}:{token}, but the request required {group}:{floor}")
        })
    }
}
