//! A response reflects exactly the state that its consistency token names. Tokens must come from
//! the published view, never from the merged clock.

use super::{ClientResponse, GroupLogs, Invariant, Observation, Verdict};

/// Compares each response with the log at its token.
#[derive(Debug)]
pub(super) struct ResponseMatchesToken;

impl Invariant for ResponseMatchesToken {
    fn check(&mut self, observed: &Observation<'_>, logs: &GroupLogs) -> Verdict {
        let Observation::Responded(ClientResponse {
            node,
            group,
            key,
            record: observed,
            token,
            ..
        }) = observed
        else {
            return Verdict::NotApplicable;
        };
        let Some(entry) = logs.get(group).and_then(|h| h.entry_at(*token)) else {
            return Verdict::NotApplicable;
        };
        let expected = entry.snapshot.get(*key);
        // Poison records are hidden from clients.
        let actual = observed.or(expected
            .filter(|r| r.value.is_some())
            .filter(|r| super::super::world::is_poison(r)));
        let expected = expected.filter(|r| r.value.is_some());
        Verdict::check(actual == expected, || {
            let sequence = |r: Option<&tidegate_replica::Record>| r.map(|r| r.dot.sequence);
            format!(
                "{node} responded at {group}:{token} with {:?}, but the log has {:?}",
                sequence(actual),
                sequence(expected)
            )
        })
    }
}
