//! Two clients: one applies change sets and decides on them, and one watches them.

use std::time::Duration;

use rand::RngExt;
use serde_json::json;
use tidegate_client::{CallError, ChangeSet, ClientError, Watch};
use tidegate_history::{
    changes::{ChangeEvent, SetOutcome, TAG_KEY, WatchStream, policy},
    log::{Event, EventKind},
};
use tidegate_proto::{
    change::v1::{WatchRequest, watch_response},
    decision::v1::{AuthorizationRequest, AuthorizeRequest, AuthorizeResponse},
};
use tokio::time::{Instant, sleep, timeout_at};

use super::{
    ClientContext, RETRY_DELAY, Session, bulk::POLICY_BYTES, describe_error, register_request,
};
use crate::{BoxError, network::elapsed, pure::clocks::max_real_duration};

/// The users that every set writes.
const USERS: [&str; 2] = ["set-0", "set-1"];
/// The share of the sets whose last step must fail.
const INVALID_SHARE: f64 = 0.2;
/// The share of the sets that exceed one row of the Raft log.
const LARGE_SHARE: f64 = 0.1;
/// Decisions after each set, and the longest pause after each.
const DECISIONS_PER_SET: u32 = 3;
const PAUSE_MS_MAX: u64 = 1_000;
/// The longest time for which the watch stays at one node.
const STREAM_MS_MAX: u64 = 4_000;
/// The longest time between two streams. The next node must report the sets of that time.
const ABSENCE_MS_MAX: u64 = 3_000;

fn arn(user: &str) -> String {
    format!("arn:aws:iam::000000000001:user/{user}")
}

/// Returns the set `id`, with `padding` bytes of whitespace in each policy.
fn change_set(id: u64, padding: usize) -> ChangeSet {
    let document = policy(id).replacen('[', &format!("[{}", " ".repeat(padding)), 1);
    let tags = json!([{"Key": TAG_KEY, "Value": id.to_string()}]);
    let mut set = ChangeSet::new();
    set.request_id(&format!("set-{id}"));
    for user in USERS {
        let input = json!({"UserName": user, "PolicyName": "set", "PolicyDocument": document});
        set.step("PutUserPolicy", input);
        set.step("TagUser", json!({"UserName": user, "Tags": tags}));
    }
    set
}

/// Applies change sets and decides on them until the faults end.
pub async fn run_sets(context: ClientContext) -> Result<(), BoxError> {
    let mut session = Session::new(context);
    for user in USERS {
        session.create(user.to_owned()).await?;
    }
    while elapsed() < session.context.end {
        session.write_set().await?;
        for _ in 0..DECISIONS_PER_SET {
            session.decide_on_set().await?;
            let pause = session.random.random_range(0..PAUSE_MS_MAX);
            sleep(Duration::from_millis(pause)).await;
        }
    }
    Ok(())
}

/// Watches the account until the faults end, and keeps resuming at a random node.
pub async fn run_watch(context: ClientContext) -> Result<(), BoxError> {
    let mut session = Session::new(context);
    let mut token = String::new();
    while elapsed() < session.context.end {
        let (node, client) = session.random_client()?;
        let mut watch = client.watch(WatchRequest { token, all_accounts: false });
        let length = Duration::from_millis(session.random.random_range(1..STREAM_MS_MAX));
        let remaining = session.context.end.saturating_sub(elapsed()).max(RETRY_DELAY);
        let deadline = Instant::now() + length.min(remaining);
        if let Err(error) = session.read_stream(node, &mut watch, deadline).await {
            tracing::info!(node, error = describe_error(&error), "watch failed");
        }
        token = watch.token().to_owned();
        drop(watch);
        let absence = Duration::from_millis(session.random.random_range(1..ABSENCE_MS_MAX));
        sleep(absence.min(session.context.end.saturating_sub(elapsed()))).await;
    }
    Ok(())
}

impl Session {
    fn record_change(&self, node: u64, start: Duration, change: ChangeEvent) {
        let session = self.context.client_id;
        tracing::info!(session, node, ?start, ?change, "done");
        let event = Event { session, node, start, end: elapsed(), kind: EventKind::Change(change) };
        self.context.shared.lock().changes.events.push(event);
    }

    /// Sends one set to a random node, once.
    async fn write_set(&mut self) -> Result<(), ClientError> {
        let id = self.next_id();
        let is_large = self.random.random_bool(LARGE_SHARE);
        let mut set = change_set(id, if is_large { POLICY_BYTES } else { 0 });
        let is_invalid = self.random.random_bool(INVALID_SHARE);
        if is_invalid {
            set.step("DeleteUser", json!({"UserName": "missing"}));
        }
        let (node, client) = self.random_client()?;
        let start = elapsed();
        let outcome = match client.apply_change_set(&set).await {
            _ if is_invalid => SetOutcome::Invalid,
            Ok(applied) => {
                let mut observations = self.context.shared.lock();
                observations.change_sets += 1;
                observations.large_change_sets += u64::from(is_large);
                SetOutcome::Applied(applied.metadata.revision)
            }
            Err(error) => {
                tracing::info!(node, id, error = describe_error(&error), "change set failed");
                SetOutcome::Unknown
            }
        };
        let entities = USERS.map(arn).to_vec();
        self.record_change(node, start, ChangeEvent::Set { id, entities, outcome });
        Ok(())
    }

    /// Decides for a random user on every follower, and on a random node.
    async fn decide_on_set(&mut self) -> Result<(), ClientError> {
        let [first, second] = USERS;
        let user = if self.random.random_bool(0.5) { first } else { second };
        let request = AuthorizationRequest { principal: arn(user), ..register_request(0) };
        let start = elapsed();
        let followers = self.context.followers.lock().clone();
        for (number, follower) in followers {
            if let Ok(decision) = follower.decide(&request) {
                self.record_set_decision(number, start, decision.into_response());
            }
        }
        let (node, client) = self.random_client()?;
        match client.send(&AuthorizeRequest { request: Some(request), consistency: None }).await {
            Ok(response) => self.record_set_decision(node, start, response),
            Err(error) => tracing::info!(node, error = describe_error(&error), "decision failed"),
        }
        Ok(())
    }

    fn record_set_decision(&self, server: u64, start: Duration, response: AuthorizeResponse) {
        let statements = response.decision.map_or_default(|decision| decision.statements);
        if let Some(change) = statements.iter().find_map(|s| ChangeEvent::from_sid(&s.sid)) {
            self.record_change(server, start, change);
        }
    }

    /// Records the checkpoints that arrive before `deadline`.
    async fn read_stream(
        &self,
        node: u64,
        watch: &mut Watch,
        deadline: Instant,
    ) -> Result<(), CallError> {
        let start = elapsed();
        let mut stream = WatchStream::new(watch.token());
        while let Ok(event) = timeout_at(deadline, watch.next()).await {
            match event? {
                watch_response::Event::Changes(message) => {
                    for change in message.changes {
                        stream.change(change.arn, change.revision);
                    }
                }
                watch_response::Event::Reset(_) => stream.reset(),
                watch_response::Event::Checkpoint(checkpoint) => {
                    let bound = checkpoint.staleness_bound.and_then(|b| Duration::try_from(b).ok());
                    // The node's clock may run slow.
                    let change = stream.checkpoint(bound.map(max_real_duration));
                    self.record_change(node, start, change);
                }
            }
        }
        Ok(())
    }
}
