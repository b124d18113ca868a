//! Evaluates calls on other views than the current one, to find those that depend on a write.
//!
//! A [`History`] keeps the views around each write of a client. Every place that answers a call
//! from a view also evaluates it on those views, and reports the answers to an observer. The
//! observer can have the call answered from one of them, which hides a write from that call.
//!
//! Only the process of a development cluster can give a node a history. No request or setting can.
//! See `docs/adr/0056-find-races-by-evaluation.md`.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use parking_lot::Mutex;
use tidegate_base::UnixMillis;
use tidegate_replica::Clock;
use tidegate_service::{Caller, View};

use crate::{consistency::Consistency, error::ApiError};

/// The number of writes that calls are compared against. Older ones are forgotten.
pub const UNSETTLED_WRITES_MAX: usize = 1_000;

/// The views that calls are compared against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The view before each write that is not settled. The cluster must have one node.
    Earlier,
    /// The view after each write that has not reached the serving node.
    Pending,
}

/// A client's write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Write {
    /// Its position among all writes, from 1.
    pub number: u64,
    /// The service and operation, such as `iam:CreateRole`.
    pub operation: String,
    /// The ARN of its target; empty if it has none.
    pub resource: String,
    /// True if it changes the policy of `resource`. Each resource policy propagates by itself,
    /// whereas all other writes propagate in order.
    pub is_resource_policy: bool,
    /// The time at which it was submitted.
    pub time: UnixMillis,
}

/// A client's request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Call {
    /// The request ID. A gateway makes several checks for one request.
    pub id: String,
    /// The service and operation. It is empty for a gateway's further check of a request.
    pub operation: String,
    /// The ARN of the principal; empty if it is unknown.
    pub principal: String,
    /// The resources that this check is about.
    pub resources: Vec<String>,
    /// The action that this check is about, if the gateway may turn out not to need it.
    pub optional_action: Option<String>,
    /// True if the call is also checked on the current view, so that another view can only fail it.
    pub needs_current_view: bool,
    /// The time of the check.
    pub time: UnixMillis,
}

/// The result of a call on one view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// The error code; empty for a success.
    pub code: String,
    /// The error message.
    pub message: String,
}

impl Answer {
    /// Creates the answer of a failed call.
    pub fn error(code: impl Into<String>, message: impl Into<String>) -> Self {
        Self { code: code.into(), message: message.into() }
    }

    /// Returns the answer that an AWS client gets for `result`.
    pub(crate) fn of<T>(result: &Result<T, ApiError>) -> Self {
        let Err(error) = result else { return Self::default() };
        let code = error.exception().unwrap_or(error.aws().code.row().0);
        Self::error(code, &error.aws().message)
    }

    /// Returns true if the call succeeds.
    pub fn is_success(&self) -> bool {
        self.code.is_empty()
    }
}

/// One check of a call, on every view.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    /// The call.
    pub call: Call,
    /// The answer on the serving node's view.
    pub actual: Answer,
    /// The answers before or after each write, depending on the [`Direction`], oldest first.
    pub others: Vec<(Arc<Write>, Answer)>,
}

/// Receives each comparison, and returns the number of the write to hide from the call, if any.
pub type Observer = Box<dyn Fn(Comparison) -> Option<u64> + Send + Sync>;

/// The view before or after a write.
pub(crate) struct Alternative {
    write: Arc<Write>,
    pub(crate) view: Arc<View>,
}

struct Entry {
    write: Arc<Write>,
    before: Arc<View>,
    /// The write's position, and the view that has it. `None` while the write is in progress.
    after: Option<(Clock, Arc<View>)>,
}

#[derive(Default)]
struct State {
    entries: VecDeque<Entry>,
    write_count: u64,
    call_count: u64,
    has_forgotten: bool,
    /// The access key IDs of the services in this process.
    internal_keys: BTreeSet<String>,
}

/// The recent writes of a development cluster. All of its nodes share one.
pub struct History {
    direction: Direction,
    observer: Observer,
    /// Serializes writes. Concurrent ones could share a log entry, with no view between them.
    pub(crate) turn: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

impl History {
    /// Creates an empty history.
    pub fn new(direction: Direction, observer: Observer) -> Self {
        Self { direction, observer, turn: tokio::sync::Mutex::default(), state: Mutex::default() }
    }

    /// Returns the number of writes that clients have made, including the settled ones.
    pub fn write_count(&self) -> u64 {
        self.state.lock().write_count
    }

    /// Returns true if more than [`UNSETTLED_WRITES_MAX`] writes were ever unsettled.
    pub fn has_forgotten(&self) -> bool {
        self.state.lock().has_forgotten
    }

    /// Forgets all writes so far, so that no later call races them.
    pub fn settle_all(&self) {
        self.state.lock().entries.clear();
    }

    /// Declares that an access key belongs to a service in this process, and not to a client.
    pub fn add_internal_key(&self, access_key_id: &str) {
        self.state.lock().internal_keys.insert(access_key_id.to_owned());
    }

    pub(crate) fn is_internal(&self, caller: &Caller) -> bool {
        self.state.lock().internal_keys.contains(&caller.reference.access_key)
    }

    /// Forgets the writes up to `positions`, which a client has waited for.
    pub(crate) fn settle(&self, positions: &Clock) {
        if self.direction == Direction::Earlier {
            let entries = &mut self.state.lock().entries;
            entries.retain(|entry| entry.before.positions.covers_clock(positions));
        }
    }

    /// Returns `request_id`, or a new ID if the protocol has none.
    pub(crate) fn call_id(&self, request_id: &str) -> String {
        if !request_id.is_empty() {
            return request_id.to_owned();
        }
        let mut state = self.state.lock();
        state.call_count += 1;
        format!("call-{}", state.call_count)
    }

    /// Adds a write that is about to be submitted, and returns its number. A call can see the write
    /// before its own request does, and must not attribute the change to the previous write.
    pub(crate) fn begin_write(&self, write: Write, before: Arc<View>) -> u64 {
        let mut state = self.state.lock();
        if state.entries.len() >= UNSETTLED_WRITES_MAX {
            state.entries.pop_front();
            state.has_forgotten = true;
        }
        state.write_count += 1;
        let number = state.write_count;
        let write = Arc::new(Write { number, ..write });
        state.entries.push_back(Entry { write, before, after: None });
        number
    }

    /// Completes the latest write. `after` is `None` if it was rejected.
    pub(crate) fn finish_write(&self, number: u64, after: Option<(Clock, Arc<View>)>) {
        let mut state = self.state.lock();
        if after.is_none() {
            state.write_count -= 1;
            state.entries.pop_back_if(|entry| entry.write.number == number);
        } else if let Some(entry) = state.entries.back_mut() {
            entry.after = after;
        }
    }

    /// Returns true if no comparison can be of interest on a node whose view is `current`.
    pub(crate) fn is_idle(&self, current: &View) -> bool {
        self.direction == Direction::Pending
            && self.state.lock().entries.iter().all(|entry| entry.pending_view(current).is_none())
    }

    /// Returns the other views on which a call with `consistency` could have been answered.
    pub(crate) fn alternatives(
        &self,
        current: &View,
        consistency: &Consistency,
        now: UnixMillis,
    ) -> Vec<Alternative> {
        let alternative = |entry: &Entry| {
            let view = match self.direction {
                Direction::Earlier if entry.may_be_missed(consistency, now) => {
                    entry.earlier_view(current)?
                }
                Direction::Pending if !matches!(consistency, Consistency::Strong) => {
                    with_identities_of(current, entry.pending_view(current)?)
                }
                Direction::Earlier | Direction::Pending => return None,
            };
            Some(Alternative { write: Arc::clone(&entry.write), view: Arc::new(view) })
        };
        self.state.lock().entries.iter().filter_map(alternative).collect()
    }

    /// Reports a call's `answers` on `alternatives`. Returns the view to answer it from, unless
    /// that is the current one.
    pub(crate) fn select(
        &self,
        call: Call,
        actual: Answer,
        alternatives: &[Alternative],
        answers: Vec<Answer>,
    ) -> Option<Arc<View>> {
        let writes = alternatives.iter().map(|found| Arc::clone(&found.write));
        let others = writes.zip(answers).collect();
        let hidden = (self.observer)(Comparison { call, actual, others })?;
        let selected = alternatives.iter().find(|found| found.write.number == hidden)?;
        Some(Arc::clone(&selected.view))
    }

    /// Evaluates a call on `current` and on its alternatives. Returns the view to answer it from,
    /// unless that is the current one.
    pub fn compare(
        &self,
        call: Call,
        current: &View,
        consistency: &Consistency,
        evaluate: impl Fn(&View) -> Answer,
    ) -> Option<Arc<View>> {
        let alternatives = self.alternatives(current, consistency, call.time);
        let answers = alternatives.iter().map(|found| evaluate(&found.view)).collect();
        self.select(call, evaluate(current), &alternatives, answers)
    }
}

impl core::fmt::Debug for History {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("History").field("direction", &self.direction).finish_non_exhaustive()
    }
}

impl Entry {
    /// Returns true if a read with `consistency` may miss this write.
    fn may_be_missed(&self, consistency: &Consistency, now: UnixMillis) -> bool {
        match consistency {
            Consistency::Eventual => true,
            Consistency::AtLeast(positions) => self.before.positions.covers_clock(positions),
            Consistency::Bounded(bound) => {
                u128::from(now.0.saturating_sub(self.write.time.0)) < bound.as_millis()
            }
            Consistency::Strong => false,
        }
    }

    /// Returns the view without this write. `None` if its resource has been deleted since.
    fn earlier_view(&self, current: &View) -> Option<View> {
        if !self.write.is_resource_policy {
            return Some(with_identities_of(current, &self.before));
        }
        let arn = &self.write.resource;
        let directory = current.directory.with_resource_policy_of(&self.before.directory, arn)?;
        Some(View { directory, positions: self.before.positions.clone(), ..current.clone() })
    }

    /// Returns the view after this write, unless `current` has the write.
    fn pending_view(&self, current: &View) -> Option<&View> {
        let (position, view) = self.after.as_ref()?;
        (!current.positions.covers_clock(position)).then_some(view)
    }
}

/// Returns `current` with the accounts and organizations of `other`. Buckets and other resources
/// stay as they are, because they belong to other services than IAM.
fn with_identities_of(current: &View, other: &View) -> View {
    View {
        directory: other.directory.with_registry_of(&current.directory),
        groups: other.groups.clone(),
        positions: other.positions.clone(),
        ..current.clone()
    }
}
