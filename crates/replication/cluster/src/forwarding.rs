//! The one loop that takes a request to a node that can serve it.
//!
//! It owns the rounds over the candidates, the timeouts, the deadline, and the [`Doubt`] of whether
//! a write may have committed. A [`Request`] only makes single attempts.
//!
//! A voter runs the loop again for the commands of a request that was forwarded to it. It does so
//! within the time of the sender's attempt, and reports its doubt as that attempt's result.

mod rounds;

use std::time::Duration;

use futures::future::BoxFuture;
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::ServiceError;

pub use self::rounds::{Attempt, Doubt, Effect, Policy};
use self::rounds::{Rounds, Step};
use crate::cluster::Cluster;

/// The pause between two rounds.
const ROUND_DELAY: Duration = Duration::from_millis(40);

/// The parameters of one attempt.
#[derive(Clone, Copy, Debug)]
pub struct Turn {
    /// The node to ask, which can be this one.
    pub node: NodeId,
    /// How long the attempt may make no progress. The attempt enforces it.
    pub timeout: Duration,
    /// The time until the request's deadline. The loop enforces it.
    pub remaining: Duration,
    /// True if an earlier attempt may have taken effect.
    pub is_in_doubt: bool,
}

/// A request that several nodes may be able to answer with a `T`.
pub trait Request<T>: Send {
    /// Returns how the request is retried.
    fn policy(&self) -> Policy;

    /// Returns the Raft group that the next attempt is for.
    fn group(&self) -> GroupId;

    /// Returns the nodes of the next round, in order of preference.
    fn candidates(&self) -> Vec<NodeId>;

    /// Makes one attempt. If it is dropped, its result is [`Attempt::Unknown`].
    fn attempt(&mut self, turn: Turn) -> BoxFuture<'_, Attempt<T>>;

    /// Lets the request end between two rounds, by a result that counts as an attempt's.
    fn before_retry(&self) -> Attempt<T> {
        Attempt::Declined
    }
}

/// Converts a timeout for a peer message, where 0 would mean that there is none.
pub fn millis(timeout: Duration) -> u64 {
    u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX).max(1)
}

impl Cluster {
    /// Tries the request's candidates until one answers. Returns `None` if none did within
    /// `timeout`, and nothing was changed. `doubt` remains set only after [`Attempt::Moved`].
    ///
    /// # Errors
    ///
    /// `UnknownOutcome` if an attempt may still take effect.
    pub async fn forward<T: Send>(
        &self,
        request: &mut impl Request<T>,
        timeout: Duration,
        doubt: &mut Doubt,
    ) -> Result<Option<T>, ServiceError> {
        let deadline = self.platform.monotonic() + timeout;
        let remaining = || deadline.saturating_sub(self.platform.monotonic());
        let mut rounds = Rounds::new(request.policy(), doubt);
        loop {
            let candidates = request.candidates();
            // A sole voter has no other node to try, so a stall must not end its attempt early.
            let attempt_timeout =
                if candidates == [self.me] { timeout } else { rounds.attempt_timeout() };
            let mut turns = self.in_turn(candidates);
            while let Some(node) = turns.next() {
                let remaining = remaining();
                if remaining.is_zero() {
                    return rounds.give_up();
                }
                let timeout = remaining.min(attempt_timeout);
                let turn = Turn { node, timeout, remaining, is_in_doubt: rounds.is_in_doubt() };
                let group = request.group();
                let may_abandon = node != self.me && rounds.may_repeat();
                let attempt = tokio::select! {
                    biased;
                    attempt = request.attempt(turn) => attempt,
                    () = tokio::time::sleep(remaining) => Attempt::Unknown,
                    () = turns.wait_until_outranked(node, timeout), if may_abandon => {
                        Attempt::Unknown
                    }
                };
                match rounds.record(attempt, group, self.platform.monotonic()) {
                    Step::Continue => {}
                    Step::EndRound => break,
                    Step::Finish(result) => return result,
                }
            }
            if let Step::Finish(result) = rounds.end_round() {
                return result;
            }
            tokio::time::sleep(ROUND_DELAY.min(remaining())).await;
            if remaining().is_zero() {
                return rounds.give_up();
            }
            let step =
                rounds.record(request.before_retry(), request.group(), self.platform.monotonic());
            if let Step::Finish(result) = step {
                return result;
            }
        }
    }
}
