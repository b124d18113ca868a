//! Counts requests by outcome, and tells the refusals of a healthy cluster from outages.

use std::collections::BTreeMap;

use tidegate_client::{CallError, PropagationResult};
use tidegate_follower::DecideError;
use tidegate_proto::common::v1::ErrorReason;

use super::operations::{Register, RegisterKind};

/// The outcome of one request. Only a success makes a claim about state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Succeeded,
    /// The correct response to the request was an error, such as to deleting a deleted policy.
    Refused(String),
    /// There was no response, or an error that the workload does not provoke.
    Outage(String),
}

/// Returns the reason of an error in a few words, such as "no quorum".
pub(super) fn reason(error: &CallError) -> String {
    match error.kind() {
        ErrorReason::Unspecified if error.retryable() => "no response".to_owned(),
        ErrorReason::Unspecified => "unrecognized error".to_owned(),
        _ => error.reason().to_lowercase().replace('_', " "),
    }
}

impl Outcome {
    /// Classifies the result of a request to a node.
    pub(super) fn of<T>(result: &Result<T, CallError>) -> Self {
        result.as_ref().err().map_or(Self::Succeeded, Self::of_error)
    }

    /// Classifies an error from a node.
    pub(super) fn of_error(error: &CallError) -> Self {
        match error.kind() {
            ErrorReason::NoSuchEntity | ErrorReason::NotYetPropagated | ErrorReason::TooStale => {
                Self::Refused(reason(error))
            }
            _ => Self::Outage(reason(error)),
        }
    }

    /// Classifies a read of a register.
    pub(super) fn of_read<T>(register: &Register, result: &Result<T, CallError>) -> Self {
        match (&register.kind, result) {
            // The run created the key that assumes the role, and a node may not have it yet.
            (RegisterKind::Trust { .. }, Err(error))
                if error.kind() == ErrorReason::InvalidClientTokenId =>
            {
                Self::Refused("not yet propagated".into())
            }
            _ => Self::of(result),
        }
    }

    /// Classifies a follower's decision.
    pub(super) fn of_decision<T>(result: &Result<T, DecideError>) -> Self {
        match result {
            Ok(_) => Self::Succeeded,
            Err(DecideError::NeedsNode(_)) => Self::Refused("follower deferred to a node".into()),
            Err(DecideError::TooStale { .. }) => Self::Refused("too stale".into()),
            Err(DecideError::Unavailable(_)) => Self::Outage("follower not deciding".into()),
            Err(DecideError::Rejected(_)) => Self::Outage("rejected by a follower".into()),
        }
    }

    /// Classifies a wait for propagation.
    pub(super) fn of_wait(result: &Result<PropagationResult, CallError>) -> Self {
        match result {
            Ok(end) if !end.covered => Self::Refused("not yet propagated".into()),
            _ => Self::of(result),
        }
    }
}

/// Request counts by outcome and reason.
#[derive(Clone, Debug, Default)]
pub(crate) struct RequestCounts {
    pub(crate) succeeded: u64,
    pub(crate) refusals: BTreeMap<String, u64>,
    pub(crate) outages: BTreeMap<String, u64>,
}

impl RequestCounts {
    /// Counts one request.
    pub(super) fn count(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Succeeded => self.succeeded += 1,
            Outcome::Refused(reason) => *self.refusals.entry(reason).or_default() += 1,
            Outcome::Outage(reason) => *self.outages.entry(reason).or_default() += 1,
        }
    }

    /// Adds up the counts of several kinds of request.
    pub(super) fn sum<'a>(all: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut sum = Self::default();
        for counts in all {
            sum.succeeded += counts.succeeded;
            for (reason, count) in &counts.refusals {
                *sum.refusals.entry(reason.clone()).or_default() += count;
            }
            for (reason, count) in &counts.outages {
                *sum.outages.entry(reason.clone()).or_default() += count;
            }
        }
        sum
    }

    /// Returns the number of expected refusals.
    pub(crate) fn refusal_count(&self) -> u64 {
        self.refusals.values().sum()
    }

    /// Returns the number of requests that failed in an outage.
    pub(crate) fn outage_count(&self) -> u64 {
        self.outages.values().sum()
    }
}

/// Formats a total and its reasons, such as "3 (2 no quorum, 1 no response)".
pub(super) fn describe(reasons: &BTreeMap<String, u64>) -> String {
    if reasons.is_empty() {
        return "0".to_owned();
    }
    let parts: Vec<_> = reasons.iter().map(|(reason, count)| format!("{count} {reason}")).collect();
    format!("{} ({})", reasons.values().sum::<u64>(), parts.join(", "))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tonic::Status;

    use super::*;

    fn outcome(reason: &str, retryable: bool) -> Outcome {
        Outcome::of::<()>(&Err(CallError::Rpc {
            reason: reason.to_owned(),
            retryable,
            attempts: 1,
            is_in_doubt: false,
            details: BTreeMap::new(),
            status: Box::new(Status::unknown("")),
        }))
    }

    #[test]
    fn tells_expected_refusals_from_outages() {
        let stale = DecideError::TooStale { staleness: None, limit: Duration::ZERO };
        let mut counts = RequestCounts::default();
        counts.count(Outcome::of_decision::<()>(&Err(stale)));
        counts.count(outcome("TOO_STALE", true));
        counts.count(outcome("NO_SUCH_ENTITY", false));
        counts.count(outcome("NO_QUORUM", true));
        counts.count(outcome("ACCESS_DENIED", false));
        counts.count(outcome("DeadlineExceeded", true));
        assert_eq!(describe(&counts.refusals), "3 (1 no such entity, 2 too stale)");
        assert_eq!(describe(&counts.outages), "3 (1 access denied, 1 no quorum, 1 no response)");
    }
}
