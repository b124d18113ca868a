//! Bounds the work of an evaluation.
//!
//! Matching takes time proportional to the size of the policies times the size of the request, and
//! a tenant chooses both. Evaluation therefore counts its work in steps, each roughly a nanosecond
//! of CPU time. The count does not depend on a clock, so simulations stay deterministic.
//!
//! Step costs are part of the replicated state machine's behavior: it authorizes each command with
//! [`authorize`](crate::authorize) under a fixed limit. That function's count must depend only on
//! the policies and the request, never on caches, lazy initialization or the platform, and a change
//! to it requires a new apply version.

use core::{
    fmt,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// Cancellation is polled every 2^20 steps, about once per millisecond.
const POLL_SHIFT: u32 = 20;
/// The value of [`WorkLimit::spent`] once the limit is exhausted.
const EXHAUSTED: u64 = u64::MAX;
/// Steps per byte that an explanation retains. The high price makes a limit bound memory as well.
const STEPS_PER_RETAINED_BYTE: usize = 32;

/// An evaluation exceeded its [`WorkLimit`] or was cancelled. Its result must be discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "evaluating the policies for this request takes too much work: use fewer or shorter condition \
     values, or fewer wildcard patterns"
)]
pub struct Exhausted;

/// A number of steps that one or more evaluations on the same thread share.
pub struct WorkLimit<'a> {
    max_steps: u64,
    // Atomic only so that a `Request` is `Send`.
    spent: AtomicU64,
    is_cancelled: &'a (dyn Fn() -> bool + Sync),
}

impl fmt::Debug for WorkLimit<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WorkLimit({} of {})", self.spent(), self.max_steps)
    }
}

impl<'a> WorkLimit<'a> {
    /// Creates a limit of `max_steps` steps.
    pub fn new(max_steps: u64) -> Self {
        Self::cancellable(max_steps, &|| false)
    }

    /// Creates a limit that is also exhausted soon after `is_cancelled` returns true.
    pub fn cancellable(max_steps: u64, is_cancelled: &'a (dyn Fn() -> bool + Sync)) -> Self {
        Self { max_steps: max_steps.min(EXHAUSTED - 1), spent: AtomicU64::new(0), is_cancelled }
    }

    /// Returns the handle to put into a [`Request`](crate::Request).
    pub fn budget(&self) -> Budget<'_> {
        Budget(Some(self))
    }

    /// Returns the steps spent so far; `u64::MAX` once the limit is exhausted.
    pub fn spent(&self) -> u64 {
        self.spent.load(Relaxed)
    }

    #[inline]
    fn spend(&self, steps: u64) -> bool {
        let before = self.spent();
        let after = before.saturating_add(steps);
        let is_within = after <= self.max_steps
            && (before >> POLL_SHIFT == after >> POLL_SHIFT || !(self.is_cancelled)());
        self.spent.store(if is_within { after } else { EXHAUSTED }, Relaxed);
        is_within
    }
}

/// The remaining work allowed for an evaluation.
///
/// Once the budget is exhausted, evaluation ends quickly with a meaningless result that is never an
/// allow. A caller that sets a limit must call [`Budget::check`] before using the result.
#[derive(Clone, Copy, Debug)]
pub struct Budget<'a>(Option<&'a WorkLimit<'a>>);

impl Budget<'_> {
    /// No limit.
    pub const UNLIMITED: Self = Self(None);

    /// Charges `steps`, and returns false if the work must stop.
    #[inline]
    pub fn spend(self, steps: usize) -> bool {
        self.0.is_none_or(|limit| limit.spend(steps as u64))
    }

    /// Returns true if the limit was exceeded or the work was cancelled.
    #[inline]
    pub fn is_exhausted(self) -> bool {
        self.0.is_some_and(|limit| limit.spent() == EXHAUSTED)
    }

    /// Fails if results computed with this budget are invalid.
    pub fn check(self) -> Result<(), Exhausted> {
        if self.is_exhausted() { Err(Exhausted) } else { Ok(()) }
    }

    /// Charges for copying `bytes` bytes into a result.
    pub(crate) fn retain(self, bytes: usize) -> bool {
        self.spend(bytes.saturating_mul(STEPS_PER_RETAINED_BYTE))
    }

    /// Runs work whose result can be omitted, under a separate limit. Returns `None` if it exceeds
    /// that limit, which leaves this budget valid. An unlimited budget stays unlimited.
    pub(crate) fn optional<T>(
        self,
        max_steps: u64,
        work: impl FnOnce(Budget<'_>) -> Option<T>,
    ) -> Option<T> {
        let Some(outer) = self.0 else { return work(self) };
        let remaining = outer.max_steps.saturating_sub(outer.spent());
        let limit = WorkLimit::cancellable(max_steps.min(remaining), outer.is_cancelled);
        work(limit.budget()).filter(|_| !limit.budget().is_exhausted())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{
        Action, CompiledPolicy, Context, PolicyDocument, PolicyKind, PolicySet, PolicySource,
        Principal, Request, authorize, explain,
    };

    /// Runs `check` on a request with `value` as its resource name and as the condition key `a:b`.
    fn with_request(statement: &str, value: &str, check: impl Fn(&PolicySet, Request<'_>)) {
        let text = format!(
            r#"{{"Version":"2012-10-17","Statement":[
                {{"Effect":"Allow","Action":"*","Resource":"*"}},
                {{"Effect":"Deny","Action":"*",{statement}}}]}}"#
        );
        let document = PolicyDocument::parse(&text, PolicyKind::Identity).unwrap();
        let policy = Arc::new(CompiledPolicy::compile(PolicySource::Session(0), &document));
        let set = PolicySet { identity: vec![policy], ..PolicySet::default() };
        let principal = Principal::user("123456789012".parse().unwrap(), "/", "ada", "AIDA1");
        let action = Action::parse("s3:GetObject").unwrap();
        let resource = format!("arn:aws:s3:::{value}");
        let context = Context::default().with("a:b", value);
        check(&set, Request::new(&principal, &action, &resource, &context));
    }

    #[test]
    fn an_exhausted_budget_is_reported_and_never_skips_a_deny() {
        let value = format!("{}b", "a".repeat(5_000));
        for statement in [
            r#""Resource":"*","Condition":{"StringLike":{"a:b":"*?aaaaaaab"}}"#,
            r#""Resource":"*","Condition":{"StringLike":{"a:b":"*aaaaaaab*"}}"#,
            r#""Resource":"*","Condition":{"StringEquals":{"a:b":"${a:b}"}}"#,
            r#""Resource":"arn:aws:s3:::*?aaaaaaab""#,
            r#""Resource":"arn:aws:s3:::*aaaaaaab*""#,
        ] {
            with_request(statement, &value, |set, request| {
                let ample = WorkLimit::new(u64::MAX);
                let complete = authorize(set, &Request { budget: ample.budget(), ..request });
                assert_eq!(complete.effect, crate::Effect::ExplicitDeny, "{statement}");
                assert!(ample.spent() > 1_000, "{statement}");
                for steps in (0..ample.spent()).step_by(997) {
                    let limit = WorkLimit::new(steps);
                    let decision = authorize(set, &Request { budget: limit.budget(), ..request });
                    assert!(!decision.is_allowed() && limit.budget().is_exhausted(), "{statement}");
                }
            });
        }
    }

    #[test]
    fn cancellation_stops_a_single_long_match() {
        // About 10^11 steps if it ran to the end.
        let statement = r#""Resource":"arn:aws:s3:::*${a:c}b""#;
        with_request(statement, &"a".repeat(1_000_000), |set, request| {
            let context = Context::default().with("a:c", "a".repeat(100_000));
            let polls = AtomicU64::new(0);
            let is_cancelled = || polls.fetch_add(1, Relaxed) == 2;
            let limit = WorkLimit::cancellable(u64::MAX, &is_cancelled);
            explain(set, &Request { budget: limit.budget(), context: &context, ..request });
            assert_eq!((limit.budget().check(), polls.load(Relaxed)), (Err(Exhausted), 3));
        });
    }

    #[test]
    fn optional_work_does_not_exhaust_the_outer_limit() {
        let limit = WorkLimit::new(100);
        assert_eq!(limit.budget().optional(10, |budget| Some(budget.spend(10))), Some(true));
        assert_eq!(limit.budget().optional(10, |budget| Some(budget.spend(11))), None);
        assert_eq!(limit.budget().check(), Ok(()));
    }
}
