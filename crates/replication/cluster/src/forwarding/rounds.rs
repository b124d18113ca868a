//! Decides from the result of each attempt what follows, and what the caller is told.

use std::time::Duration;

use tidegate_base::Timeout;
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError};

/// The timeout of an attempt in the first round.
const ATTEMPT_TIMEOUT: Timeout = Timeout::from_secs(3);
/// How long a client waits for a Raft group that reports no leader. Elections take far less.
const LEADERLESS_MAX: Timeout = Timeout::from_secs(5);

/// The result of one attempt.
#[derive(Debug)]
pub enum Attempt<T> {
    /// The answer, which also settles all earlier attempts.
    Done(T),
    /// A final answer that says nothing about earlier attempts.
    Refused(T),
    /// A refusal by the node's own condition. It is final if the round ends with no better answer.
    Unavailable(T),
    /// A refusal because the account is migrating. The caller tries again, and keeps the doubt.
    Moved(T),
    /// Nothing was changed, and another node may succeed.
    Declined,
    /// Like `Declined`, and the node has no leader with a quorum.
    Leaderless,
    /// Like `Declined`, and the request now has other candidates.
    Redirected,
    /// The request may have taken effect.
    Unknown,
}

/// The consequence of serving a request more than once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It changes nothing.
    None,
    /// It takes effect once, because it has a request ID.
    Idempotent,
    /// It could take effect twice, so it is not repeated after an unknown outcome.
    Cumulative,
}

/// How a request is retried.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// Whether the request can be repeated.
    pub effect: Effect,
    /// The first timeout of an attempt. It doubles after each round with an unknown outcome: a
    /// retry is committed too, so with a slow disk no attempt would ever be answered.
    pub attempt_timeout: Duration,
    /// Whether each candidate is tried only once.
    pub is_one_round: bool,
    /// Whether to wait until the deadline for a Raft group that has no leader.
    pub waits_for_leader: bool,
}

impl Policy {
    /// Returns the policy of a client's request.
    pub fn new(effect: Effect) -> Self {
        let attempt_timeout = ATTEMPT_TIMEOUT.get();
        Self { effect, attempt_timeout, is_one_round: false, waits_for_leader: false }
    }
}

/// The Raft group, if any, in which an attempt at a write may have committed, or still may.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Doubt(Option<GroupId>);

impl Doubt {
    /// Fails with [`Reason::UnknownOutcome`] if there is such an attempt.
    pub fn check(self) -> Result<(), ServiceError> {
        let Some(group) = self.0 else { return Ok(()) };
        let message = format!(
            "timed out waiting for Raft group {group}; the change may still take effect, so retry \
             with the same request ID"
        );
        Err(ServiceError::new(Reason::UnknownOutcome, message))
    }

    /// Adds the doubt about another attempt.
    pub fn join(&mut self, other: Self) {
        self.0 = self.0.or(other.0);
    }
}

/// An answer, `None` if nothing was changed, or the error of an unknown outcome.
type Verdict<T> = Result<Option<T>, ServiceError>;

/// The loop's next action.
#[derive(Debug)]
pub(super) enum Step<T> {
    Continue,
    EndRound,
    Finish(Verdict<T>),
}

/// The state of one request between its attempts.
#[derive(Debug)]
pub(super) struct Rounds<'a, T> {
    policy: Policy,
    doubt: &'a mut Doubt,
    /// True if an attempt of this round had an unknown outcome.
    has_unknown: bool,
    leaderless_since: Option<Duration>,
    /// The last [`Attempt::Unavailable`] of this round.
    fallback: Option<T>,
}

impl<'a, T> Rounds<'a, T> {
    pub(super) fn new(policy: Policy, doubt: &'a mut Doubt) -> Self {
        Self { policy, doubt, has_unknown: false, leaderless_since: None, fallback: None }
    }

    pub(super) fn attempt_timeout(&self) -> Duration {
        self.policy.attempt_timeout
    }

    pub(super) fn may_repeat(&self) -> bool {
        self.policy.effect != Effect::Cumulative
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        self.doubt.0.is_some()
    }

    /// Records the result of an attempt at `group`, which ended at the monotonic time `now`.
    pub(super) fn record(&mut self, attempt: Attempt<T>, group: GroupId, now: Duration) -> Step<T> {
        match attempt {
            Attempt::Done(answer) => {
                *self.doubt = Doubt::default();
                return Step::Finish(Ok(Some(answer)));
            }
            Attempt::Moved(answer) => return Step::Finish(Ok(Some(answer))),
            Attempt::Refused(answer) => {
                self.fallback = Some(answer);
                return Step::Finish(self.give_up());
            }
            Attempt::Unavailable(answer) => self.fallback = Some(answer),
            Attempt::Declined => {}
            Attempt::Leaderless => {
                let waited = now.saturating_sub(*self.leaderless_since.get_or_insert(now));
                if !self.policy.waits_for_leader && waited >= LEADERLESS_MAX.get() {
                    return Step::Finish(self.give_up());
                }
            }
            Attempt::Redirected => {
                self.fallback = None;
                self.leaderless_since = None;
                return Step::EndRound;
            }
            Attempt::Unknown => {
                self.has_unknown = true;
                if self.policy.effect != Effect::None {
                    self.doubt.0 = Some(group);
                }
                if !self.may_repeat() {
                    return Step::Finish(self.give_up());
                }
            }
        }
        Step::Continue
    }

    /// Decides whether there is another round.
    pub(super) fn end_round(&mut self) -> Step<T> {
        if self.policy.is_one_round || (self.fallback.is_some() && !self.is_in_doubt()) {
            return Step::Finish(self.give_up());
        }
        self.fallback = None;
        if core::mem::take(&mut self.has_unknown) {
            self.policy.attempt_timeout = self.policy.attempt_timeout.saturating_mul(2);
        }
        Step::Continue
    }

    /// Ends a request that no node has served. Every failure passes here, so that none can say
    /// that nothing was changed while an attempt is in doubt.
    pub(super) fn give_up(&mut self) -> Verdict<T> {
        core::mem::take(&mut *self.doubt).check()?;
        Ok(self.fallback.take())
    }
}

#[cfg(test)]
mod tests {
    use super::{
        Attempt::{Declined, Done, Leaderless, Moved, Redirected, Refused, Unavailable, Unknown},
        *,
    };

    const GROUP: GroupId = GroupId(1);

    /// Runs rounds of two attempts, three seconds apart. The deadline follows the last attempt.
    fn run(
        policy: Policy,
        doubt: &mut Doubt,
        attempts: Vec<Attempt<&'static str>>,
    ) -> &'static str {
        let describe = |verdict: Verdict<&'static str>| match verdict {
            Ok(answer) => answer.unwrap_or("unchanged"),
            Err(error) => {
                assert_eq!(error.reason, Reason::UnknownOutcome);
                "unknown"
            }
        };
        let mut rounds = Rounds::new(policy, doubt);
        for (number, attempt) in (0..).zip(attempts) {
            let step = match rounds.record(attempt, GROUP, Duration::from_secs(3 * number)) {
                Step::Continue if number % 2 == 0 => continue,
                Step::Continue | Step::EndRound => rounds.end_round(),
                finish @ Step::Finish(_) => finish,
            };
            if let Step::Finish(verdict) = step {
                return describe(verdict);
            }
        }
        describe(rounds.give_up())
    }

    #[test]
    fn only_an_answer_ends_the_doubt_about_a_write() {
        for (attempts, expected) in [
            (vec![Declined, Declined, Done("ok")], "ok"),
            (vec![Declined, Leaderless], "unchanged"),
            (vec![Leaderless, Leaderless, Leaderless, Done("ok")], "unchanged"),
            (vec![Leaderless, Refused("denied"), Done("ok")], "denied"),
            (vec![Unavailable("full"), Done("ok")], "ok"),
            (vec![Unavailable("full"), Declined, Done("ok")], "full"),
            (vec![Unavailable("full"), Redirected, Done("ok")], "ok"),
            (vec![Unknown, Done("ok")], "ok"),
            (vec![Unknown, Declined, Declined], "unknown"),
            (vec![Unknown, Redirected, Declined], "unknown"),
            (vec![Unknown, Refused("denied"), Done("ok")], "unknown"),
            (vec![Unknown, Unavailable("full")], "unknown"),
            (vec![Unknown, Unavailable("full"), Done("ok")], "ok"),
            (vec![Unknown, Leaderless, Leaderless, Leaderless, Done("ok")], "unknown"),
        ] {
            let case = format!("{attempts:?}");
            let mut doubt = Doubt::default();
            assert_eq!(
                run(Policy::new(Effect::Idempotent), &mut doubt, attempts),
                expected,
                "{case}"
            );
            assert_eq!(doubt, Doubt::default(), "{case}");
        }
    }

    #[test]
    fn the_policy_limits_retries() {
        let read = Policy::new(Effect::None);
        let patient = Policy { waits_for_leader: true, ..read };
        for (policy, attempts, expected) in [
            (Policy::new(Effect::Cumulative), vec![Unknown, Done("ok")], "unknown"),
            (Policy::new(Effect::Cumulative), vec![Declined, Done("ok")], "ok"),
            (read, vec![Unknown, Unknown], "unchanged"),
            (
                Policy { is_one_round: true, ..read },
                vec![Unknown, Declined, Done("ok")],
                "unchanged",
            ),
            (patient, vec![Leaderless, Leaderless, Leaderless, Done("ok")], "ok"),
        ] {
            assert_eq!(run(policy, &mut Doubt::default(), attempts), expected, "{policy:?}");
        }
    }

    #[test]
    fn the_doubt_follows_a_migrating_account() {
        let policy = Policy::new(Effect::Idempotent);
        for (last, expected) in [(Leaderless, "unknown"), (Done("ok"), "ok")] {
            let mut doubt = Doubt::default();
            assert_eq!(run(policy, &mut doubt, vec![Unknown, Moved("moved")]), "moved");
            assert!(doubt.check().is_err());
            assert_eq!(run(policy, &mut doubt, vec![last]), expected);
        }
    }

    #[test]
    fn the_timeout_doubles_once_after_a_round_with_unknown_outcomes() {
        let policy = Policy::new(Effect::Idempotent);
        let mut doubt = Doubt::default();
        let mut rounds = Rounds::<()>::new(policy, &mut doubt);
        for (attempts, factor) in
            [([Declined, Leaderless], 1), ([Unknown, Unknown], 2), ([Declined, Declined], 2)]
        {
            for attempt in attempts {
                rounds.record(attempt, GROUP, Duration::ZERO);
            }
            rounds.end_round();
            assert_eq!(rounds.attempt_timeout(), policy.attempt_timeout * factor);
        }
    }
}
