//! Client operations on followers: local decisions, and waits until a change has reached them.

use std::time::Duration;

use rand::RngExt;
use tidegate_client::{ClientError, PropagationResult, followers_scope};
use tidegate_follower::{DecideError, Follower};
use tidegate_history::{quarantines, servers};
use tidegate_proto::common::v1::{AtLeastAsFresh, Consistency, consistency::Mode};

use super::{
    ClientContext, REGISTERS, REQUEST_TIMEOUT, RETRY_DELAY, Session, describe_error, parse_read,
    quarantine::{TARGETS, target_request},
    register_request,
};
use crate::{
    BoxError, follower_link,
    history::{Op, OpKind},
    network::elapsed,
    world::NodeBug,
};

/// The staleness limit of each follower. Faults often exceed the first.
const STALENESS_LIMITS: [Duration; 2] = [Duration::from_secs(4), Duration::from_secs(300)];
const WAIT_TIMEOUT: Duration = Duration::from_secs(4);
/// Time allowed for a follower to catch up after faults end.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(40);

/// Starts the followers on the current host.
pub(super) fn start(context: &ClientContext) -> Result<(), ClientError> {
    for (index, limit) in (1..).zip(STALENESS_LIMITS) {
        let number = servers::follower(index);
        let client =
            follower_link::client(context.seed ^ number, &context.roster, REQUEST_TIMEOUT)?;
        let builder = Follower::builder(client).name(servers::name(number)).max_staleness(limit);
        context.followers.lock().push((number, builder.start()));
    }
    Ok(())
}

/// Writes once more, and requires every follower to catch up. Call it after faults end.
pub async fn converge(context: ClientContext) -> Result<(), BoxError> {
    let mut session = Session::new(context);
    session.write().await?;
    let deadline = elapsed() + CATCH_UP_TIMEOUT;
    for (number, follower) in session.followers() {
        while !session.read_with_tokens(number, &follower).await {
            if elapsed() > deadline {
                let (name, status) = (servers::name(number), follower.status());
                return Err(format!("{name} did not catch up after the faults: {status:?}").into());
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        session.context.shared.lock().follower_connections += follower.status().connections;
    }
    session.context.followers.lock().clear();
    Ok(())
}

/// The stream that each follower was connected over when a wait began.
pub(super) struct OpenStreams(Vec<Option<u64>>);

fn open_stream(follower: &Follower) -> Option<u64> {
    let status = follower.status();
    status.is_connected.then_some(status.connections)
}

/// Returns true if `stream` was still open at the node at `time`, which is proved by a response to
/// a later ping.
async fn was_open(follower: &Follower, stream: u64, time: Duration) -> bool {
    while open_stream(follower) == Some(stream) && elapsed() < time + WAIT_TIMEOUT {
        if follower.status().staleness.is_some_and(|staleness| time + staleness < elapsed()) {
            return true;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    false
}

impl Session {
    fn followers(&self) -> Vec<(u64, Follower)> {
        self.context.followers.lock().clone()
    }

    /// Reads from a random follower, with or without the session's tokens.
    pub(super) async fn read_follower(&mut self) {
        let followers = self.followers();
        let index = self.random.random_range(0..followers.len().max(1));
        let Some((number, follower)) = followers.get(index) else { return };
        if self.random.random_bool(0.5) {
            self.read_with_tokens(*number, follower).await;
        }
        self.read_all(*number, follower);
    }

    /// Reads every register with the session's tokens. Returns false if the follower cannot.
    async fn read_with_tokens(&mut self, number: u64, follower: &Follower) -> bool {
        // Before the follower has asked about the tokens, it must decline or else cover them.
        self.read_registers(number, follower, true);
        let result = tokio::time::timeout(REQUEST_TIMEOUT, follower.wait_for(&self.tokens)).await;
        if !matches!(result, Ok(Ok(()))) {
            tracing::info!(number, ?result, "follower did not catch up");
        }
        self.read_registers(number, follower, true)
    }

    /// Returns true if the follower decided on every register.
    fn read_registers(&mut self, node: u64, follower: &Follower, has_tokens: bool) -> bool {
        let tokens = AtLeastAsFresh { tokens: self.tokens.clone() };
        let has_tokens = has_tokens && !tokens.tokens.is_empty();
        let consistency = Consistency { mode: has_tokens.then_some(Mode::AtLeastAsFresh(tokens)) };
        let floor = if has_tokens { self.floor.clone() } else { Vec::new() };
        for register in 0..REGISTERS {
            let start = elapsed();
            let (seen, staleness, token) =
                match follower.decide_with(&register_request(register), &consistency) {
                    Ok(decision) => parse_read(decision.into_response()),
                    Err(error) => {
                        let is_too_stale = matches!(error, DecideError::TooStale { .. });
                        self.context.shared.lock().follower_timeouts += u64::from(is_too_stale);
                        return false;
                    }
                };
            // Nodes must honor a follower's tokens too.
            if let Some(seen) = seen.filter(|_| self.random.random_bool(0.05)) {
                self.remember(token, seen);
            }
            let floor = floor.clone();
            self.record(
                start,
                OpKind::Read { register, node, seen, strong: false, floor, staleness },
            );
        }
        true
    }

    /// Reads every register and quarantine target without tokens.
    fn read_all(&mut self, number: u64, follower: &Follower) {
        self.read_registers(number, follower, false);
        for target in 0..TARGETS {
            let start = elapsed();
            if let Ok(decision) = follower.decide(&target_request(target)) {
                self.record_decision(start, target, number, decision.into_response());
            }
        }
    }

    pub(super) fn open_streams(&self) -> OpenStreams {
        OpenStreams(self.followers().iter().map(|(_, follower)| open_stream(follower)).collect())
    }

    /// Reads from all followers just after a wait has ended. Returns those that must have the
    /// change: the ones that the wait reports as reached and, if it reports success, also any that
    /// was connected throughout.
    async fn covered_followers(
        &mut self,
        before: OpenStreams,
        result: &PropagationResult,
    ) -> Vec<u64> {
        let (end, followers) = (elapsed(), self.followers());
        // A read is ordered after the wait only if its time is later.
        tokio::time::sleep(Duration::from_millis(1)).await;
        for (number, follower) in &followers {
            self.read_all(*number, follower);
        }
        let mut covered = Vec::new();
        for ((number, follower), stream) in followers.into_iter().zip(before.0) {
            let name = servers::name(number);
            let is_reported = result.followers.iter().any(|f| f.reached && f.name == name);
            let is_covered = match stream {
                Some(stream) if result.covered && !is_reported => {
                    was_open(&follower, stream, end).await
                }
                _ => is_reported,
            };
            covered.extend(is_covered.then_some(number));
        }
        covered
    }

    /// Writes, and waits until the write has reached the followers.
    pub(super) async fn write_and_wait_for_followers(&mut self) -> Result<(), ClientError> {
        self.write().await?;
        let (Some(token), Some(id)) = (self.tokens.last().cloned(), self.floor.last().copied())
        else {
            return Ok(());
        };
        let (node, client) = self.random_client()?;
        let scope = (self.context.bug != NodeBug::WaitSkipsFollowers).then(followers_scope);
        let (start, before) = (elapsed(), self.open_streams());
        match client.wait_for_propagation(&token, scope, WAIT_TIMEOUT, drop).await {
            Ok(result) => {
                let end = elapsed();
                if result.covered {
                    self.record(start, OpKind::Propagated { id });
                }
                for follower in self.covered_followers(before, &result).await {
                    let op = Op { start, end, kind: OpKind::ReachedFollower { id, follower } };
                    tracing::info!(session = self.context.client_id, ?op, "done");
                    self.context.shared.lock().registers.ops.push(op);
                }
            }
            Err(error) => {
                tracing::info!(node, id, error = describe_error(&error), "propagation wait failed");
            }
        }
        Ok(())
    }

    /// Records the followers that a quarantine's wait, which has just ended, covers.
    pub(super) async fn record_quarantined_followers(
        &mut self,
        start: Duration,
        id: &str,
        before: OpenStreams,
        result: &PropagationResult,
    ) {
        let end = elapsed();
        for follower in self.covered_followers(before, result).await {
            let kind = quarantines::OpKind::ReachedFollower { id: id.to_owned(), follower };
            let op = quarantines::Op { start, end, kind };
            tracing::info!(session = self.context.client_id, ?op, "done");
            self.context.shared.lock().quarantines.ops.push(op);
        }
    }
}
