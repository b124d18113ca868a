//! A session's operations on followers: local decisions, and waits that include followers.

use std::sync::Arc;

use futures::future::join_all;
use rand::seq::IndexedRandom;
use tidegate_client::followers_scope;
use tidegate_history::{
    catch_up::Lag,
    log::{EventKind, ReadConsistency},
};
use tokio::time::{Instant, timeout_at};

use super::{PROPAGATION_TIMEOUT, RETRY_DELAY, Session};
use crate::check::{
    followers::FleetFollower,
    operations::{self, DesiredState, ReadOptions, Register, RegisterKind},
    requests::Outcome,
};

impl Session {
    /// Returns the registers that a decision reveals.
    fn grants(&self) -> Vec<Register> {
        let mut registers = self.shared.shared_registers.lock().clone();
        registers.retain(|register| matches!(register.kind, RegisterKind::Grant { .. }));
        registers
    }

    /// Reads a register in the follower's own state. Returns `false` if it declines to decide.
    fn decide(&mut self, at: &FleetFollower, register: &Register, options: &ReadOptions) -> bool {
        let RegisterKind::Grant { arn, .. } = &register.kind else { return false };
        let start = self.shared.recorder.now();
        let consistency = options.consistency().unwrap_or_default();
        let decision = at.follower.decide_with(&operations::grant_request(arn), &consistency);
        self.shared.recorder.count_request("decide on follower", Outcome::of_decision(&decision));
        let Ok(decision) = decision else { return false };
        let read = operations::parse_grant(decision.into_response());
        self.record_read(at.number, register, options.mode.clone(), start, read);
        true
    }

    /// Reads a random grant on a random follower.
    pub(super) async fn read_follower(&mut self) {
        let (shared, grants) = (Arc::clone(&self.shared), self.grants());
        let (Some(at), Some(register)) =
            (shared.followers.choose(&mut self.rng), grants.choose(&mut self.rng))
        else {
            return;
        };
        let mut options = self.random_read_options(register);
        if options.mode == ReadConsistency::Strong {
            options = ReadOptions::eventual();
        }
        // A follower declines until it knows that it covers the tokens.
        if !self.decide(at, register, &options)
            && !options.tokens.is_empty()
            && at.catch_up(&options.tokens).await
        {
            self.decide(at, register, &options);
        }
    }

    /// Writes a grant, waits until that has reached the followers, and reads it on each.
    pub(super) async fn write_and_wait_for_followers(&mut self) {
        let (shared, grants) = (Arc::clone(&self.shared), self.grants());
        let Some(register) = grants.choose(&mut self.rng) else { return };
        if !self.write(register, DesiredState::Present).await {
            return;
        }
        let (Some((id, token)), Some(node)) = (self.tokens.last().cloned(), self.random_node())
        else {
            return;
        };
        let (start, client, scope) = (shared.recorder.now(), node.client(), followers_scope());
        let waited = client.wait_for_propagation(&token, Some(scope), PROPAGATION_TIMEOUT, drop);
        let waited = waited.await;
        shared.recorder.count_request("wait for followers", Outcome::of_wait(&waited));
        let Ok(end) = waited else { return };
        for at in &shared.followers {
            if end.followers.iter().any(|follower| follower.reached && follower.name == at.name) {
                let kind = EventKind::ReachedFollower { id, follower: at.number };
                shared.recorder.record(self.number, node.number, start, kind);
            }
            self.decide(at, register, &ReadOptions::eventual());
        }
    }

    /// Reads every grant on every follower with the token of the last write. A follower that cannot
    /// do so by `deadline` is recorded as lagging.
    pub(crate) async fn read_final_followers(mut self, deadline: Instant) {
        let shared = Arc::clone(&self.shared);
        let options = shared.last_write.borrow().read_options();
        let waits = shared.followers.iter().map(|at| {
            timeout_at(deadline, async {
                while !(at.catch_up(&options.tokens).await && at.follower.status().is_ready) {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            })
        });
        for (at, waited) in shared.followers.iter().zip(join_all(waits).await) {
            if waited.is_err() {
                shared.recorder.set_lagging(at.number, Lag::LacksLastWrite);
                continue;
            }
            for register in self.grants() {
                self.decide(at, &register, &options);
            }
        }
    }
}
