//! Finds the pairs of a write and a call in one run, and hides one write from one call.
//!
//! Names, IDs and the order of concurrent calls differ between runs. A pair is therefore identified
//! by its two operations, and by how many pairs of the same two operations came before it.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt,
    str::FromStr,
    sync::Arc,
    time::Duration,
};

use tidegate_base::UnixMillis;
use tidegate_gateway_protocol::access_log::Record;
use tidegate_node::history::{Answer, Call, Comparison, Direction, Write};
use tidegate_policy::catalog::{self, AccessLevel};

/// The number of pairs that one run records.
pub(crate) const PAIRS_MAX: usize = 100_000;
/// The number of recent requests that are remembered. It exceeds the number in progress.
const RECENT_REQUESTS: usize = 1_024;

/// Identifies a pair across runs, as in `iam:CreateRole/sts:AssumeRole/1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PairId {
    /// The write's operation.
    pub(crate) write: String,
    /// The call's operation.
    pub(crate) call: String,
    /// The position among the pairs of these operations, from 1.
    pub(crate) ordinal: u32,
}

impl fmt::Display for PairId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.write, self.call, self.ordinal)
    }
}

impl FromStr for PairId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected an ID from a report, such as \
             iam:CreateRole/sts:AssumeRole/1";
        let [write, call, ordinal] = *text.split('/').collect::<Vec<_>>() else {
            return Err(EXPECTED);
        };
        match ordinal.parse() {
            Ok(ordinal @ 1..) if write.contains(':') && call.contains(':') => {
                Ok(Self { write: write.to_owned(), call: call.to_owned(), ordinal })
            }
            _ => Err(EXPECTED),
        }
    }
}

/// A write, and a later call whose success or error code depends on it.
#[derive(Clone, Debug)]
pub(crate) struct Pair {
    pub(crate) id: PairId,
    pub(crate) write: Arc<Write>,
    pub(crate) call: Call,
    /// The call's answer on the view before the write.
    pub(crate) stale: Answer,
    /// The call's answer once every write has propagated.
    pub(crate) current: Answer,
}

impl Pair {
    /// Returns true if the call succeeds only until the write has propagated.
    pub(crate) fn is_stale_allow(&self) -> bool {
        self.stale.is_success()
    }

    /// Returns the time from the write to the call.
    pub(crate) fn gap(&self) -> Duration {
        elapsed(self.write.time, self.call.time)
    }
}

fn elapsed(from: UnixMillis, to: UnixMillis) -> Duration {
    Duration::from_millis(to.0.saturating_sub(from.0))
}

/// The pair to test in a run.
#[derive(Clone, Debug)]
pub(crate) struct Hiding {
    pub(crate) pair: PairId,
    /// How long the call's retries also miss the write, from its first attempt.
    pub(crate) duration: Duration,
}

/// The progress of a test whose pair has been reached.
#[derive(Clone, Debug)]
pub(crate) struct Hidden {
    pub(crate) pair: Pair,
    /// The number of attempts that were answered without the write.
    pub(crate) attempts: u32,
    /// True once a request like it has received the current answer.
    pub(crate) is_repeated: bool,
}

/// The state of a request, which a gateway checks in several steps.
#[derive(Debug)]
struct Request {
    id: String,
    operation: String,
    principal: String,
    /// The operations of the writes that it has been paired with.
    paired: BTreeSet<String>,
    /// The same for its optional permissions, whose pairs can turn out to be none.
    paired_optionally: BTreeSet<String>,
    /// True if all of its remaining checks miss the hidden write.
    is_stale: bool,
}

impl Request {
    /// Returns true unless the request already has a pair with the operation of `write`.
    fn pair_with(&mut self, write: &Write, is_optional: bool) -> bool {
        let operation = write.operation.clone();
        if is_optional {
            !self.paired.contains(&operation) && self.paired_optionally.insert(operation)
        } else {
            self.paired.insert(operation)
        }
    }
}

/// The observer of one run.
#[derive(Debug)]
pub(crate) struct Detector {
    direction: Direction,
    hiding: Option<Hiding>,
    requests: VecDeque<Request>,
    /// The number of pairs so far, by the operations of the write and the call.
    counts: BTreeMap<(String, String), u32>,
    /// The number of requests so far, by operation.
    request_counts: BTreeMap<String, u32>,
    /// The first [`PAIRS_MAX`] pairs, in the order of their calls.
    pub(crate) pairs: Vec<Pair>,
    pub(crate) hidden: Option<Hidden>,
}

impl Detector {
    pub(crate) fn new(direction: Direction, hiding: Option<Hiding>) -> Self {
        Self {
            direction,
            hiding,
            requests: VecDeque::new(),
            counts: BTreeMap::new(),
            request_counts: BTreeMap::new(),
            pairs: Vec::new(),
            hidden: None,
        }
    }

    /// Records the pairs in one check of a call. Returns the number of the write to hide from it.
    pub(crate) fn observe(&mut self, mut comparison: Comparison) -> Option<u64> {
        let mut request = self.take_request(&comparison.call)?;
        comparison.call.operation.clone_from(&request.operation);
        comparison.call.principal.clone_from(&request.principal);
        if !request.is_stale {
            request.is_stale = self.observe_retry(&comparison);
        }
        // If several writes have the same operation, the call is paired with the latest.
        for (write, stale, current) in dependencies(self.direction, &comparison).into_iter().rev() {
            if request.pair_with(&write, comparison.call.optional_action.is_some()) {
                let id = self.next_id(&write.operation, &request.operation);
                let pair = Pair { id, write, call: comparison.call.clone(), stale, current };
                request.is_stale |= self.add(pair);
            }
        }
        let is_stale = request.is_stale;
        self.requests.push_back(request);
        if is_stale { Some(self.hidden.as_ref()?.pair.write.number) } else { None }
    }

    /// Completes the pairs of a request that a gateway has responded to.
    pub(crate) fn observe_response(&mut self, record: &Record) {
        let is_unneeded = |pair: &mut Pair| {
            let Some(action) = &pair.call.optional_action else { return false };
            pair.call.id == record.request_id
                && !record.permissions.iter().any(|found| found.needed && found.action == *action)
        };
        let recent = self.pairs.len().saturating_sub(RECENT_REQUESTS)..;
        self.pairs.extract_if(recent, is_unneeded).for_each(drop);
        // A node only describes an error. The report has the one that the client received.
        let (Some(code), Some(message)) = (&record.error_code, &record.error) else { return };
        let affected: Vec<&mut Pair> = match self.direction {
            Direction::Earlier => self.hidden.iter_mut().map(|hidden| &mut hidden.pair).collect(),
            Direction::Pending => self.pairs.iter_mut().rev().take(RECENT_REQUESTS).collect(),
        };
        for pair in affected {
            if pair.call.id == record.request_id && !pair.is_stale_allow() {
                pair.stale = Answer::error(code, message);
            }
        }
    }

    /// Returns true if the tested request was repeated, and then got the current answer.
    /// `expected` is the number of requests with its operation in a run that hid nothing.
    ///
    /// Two changes can differ only in their content, like two messages for one queue. The second is
    /// not a retry of the first, so a retry must also add to the number of requests. The number of
    /// reads proves nothing, because it varies when a program polls.
    pub(crate) fn has_retried(&self, expected: u32) -> bool {
        let Some(Hidden { pair, attempts, is_repeated }) = &self.hidden else { return false };
        let level = catalog::action(&pair.id.call).map(|action| action.access_level);
        let may_poll = matches!(level, None | Some(AccessLevel::List | AccessLevel::Read))
            || pair.id.call.starts_with("tidegate:");
        *is_repeated && (may_poll || self.request_count(&pair.id.call) >= expected + attempts)
    }

    /// Returns the number of requests with `operation` so far.
    pub(crate) fn request_count(&self, operation: &str) -> u32 {
        self.request_counts.get(operation).copied().unwrap_or(0)
    }

    /// Removes and returns the state of the request that `call` belongs to. `None` if the call
    /// continues an unknown request.
    fn take_request(&mut self, call: &Call) -> Option<Request> {
        if let Some(index) = self.requests.iter().rposition(|request| request.id == call.id) {
            return self.requests.remove(index);
        }
        if call.operation.is_empty() {
            return None;
        }
        if self.requests.len() >= RECENT_REQUESTS {
            self.requests.pop_front();
        }
        *self.request_counts.entry(call.operation.clone()).or_default() += 1;
        Some(Request {
            id: call.id.clone(),
            operation: call.operation.clone(),
            principal: call.principal.clone(),
            paired: BTreeSet::new(),
            paired_optionally: BTreeSet::new(),
            is_stale: false,
        })
    }

    fn next_id(&mut self, write: &str, call: &str) -> PairId {
        let count = self.counts.entry((write.to_owned(), call.to_owned())).or_default();
        *count += 1;
        PairId { write: write.to_owned(), call: call.to_owned(), ordinal: *count }
    }

    /// Records a pair. Returns true if it is the one to test.
    fn add(&mut self, pair: Pair) -> bool {
        let is_tested = self.hiding.as_ref().is_some_and(|hiding| hiding.pair == pair.id);
        if is_tested {
            self.hidden = Some(Hidden { pair: pair.clone(), attempts: 1, is_repeated: false });
        }
        if self.pairs.len() < PAIRS_MAX {
            self.pairs.push(pair);
        }
        is_tested
    }

    /// Notes a repetition of the tested request. Returns true if the write is still hidden from it.
    fn observe_retry(&mut self, Comparison { call, actual, .. }: &Comparison) -> bool {
        let (Some(hiding), Some(hidden)) = (&self.hiding, &mut self.hidden) else { return false };
        if !is_same_request(&hidden.pair.call, call) {
            return false;
        }
        if elapsed(hidden.pair.call.time, call.time) < hiding.duration {
            hidden.attempts += 1;
            return true;
        }
        hidden.is_repeated |= actual.code == hidden.pair.current.code;
        false
    }
}

/// Returns true if `later` repeats `first`. It may have a new session of the same role.
fn is_same_request(first: &Call, later: &Call) -> bool {
    fn without_session(arn: &str) -> &str {
        match arn.rsplit_once('/') {
            Some((role, _)) if arn.contains(":assumed-role/") => role,
            _ => arn,
        }
    }
    first.operation == later.operation
        && first.resources == later.resources
        && without_session(&first.principal) == without_session(&later.principal)
}

/// Returns the writes that change a call's answer, oldest first. Each comes with the answer that
/// the call gets without it, and with the current answer.
fn dependencies(
    direction: Direction,
    comparison: &Comparison,
) -> Vec<(Arc<Write>, Answer, Answer)> {
    let Comparison { call, actual, others } = comparison;
    let current = match direction {
        Direction::Earlier => actual,
        Direction::Pending => others.last().map_or(actual, |(_, answer)| answer),
    };
    if call.needs_current_view && !current.is_success() {
        return Vec::new();
    }
    let mut found = Vec::new();
    for (index, (write, answer)) in others.iter().enumerate() {
        let (before, after, stale) = match direction {
            Direction::Earlier => {
                let mut later = others.iter().skip(index + 1);
                let next = later.find(|(other, _)| propagate_in_order(write, other));
                (answer, next.map_or(actual, |(_, answer)| answer), answer)
            }
            Direction::Pending => {
                let previous = index.checked_sub(1).and_then(|previous| others.get(previous));
                (previous.map_or(actual, |(_, answer)| answer), answer, actual)
            }
        };
        // A later write can undo this one, so that missing both makes no difference.
        if before.code != after.code && stale.code != current.code {
            found.push((Arc::clone(write), stale.clone(), current.clone()));
        }
    }
    found
}

fn propagate_in_order(one: &Write, other: &Write) -> bool {
    one.is_resource_policy == other.is_resource_policy
        && (!one.is_resource_policy || one.resource == other.resource)
}

#[cfg(test)]
mod tests;
