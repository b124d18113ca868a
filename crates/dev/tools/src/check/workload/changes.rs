//! Two further sessions: one applies change sets and decides on them, and one watches them.

use std::{sync::Arc, time::Duration};

use rand::{RngExt, seq::IndexedRandom};
use serde_json::json;
use tidegate_client::{CallError, ChangeSet, Watch};
use tidegate_history::{
    changes::{ChangeEvent, SetOutcome, TAG_KEY, WatchStream, policy},
    log::{EventKind, WriteId},
};
use tidegate_proto::{
    change::v1::{WatchRequest, watch_response::Event},
    decision::v1::{AuthorizeRequest, AuthorizeResponse},
};
use tokio::time::{Instant, sleep, timeout_at};

use super::Session;
use crate::{
    check::{fleet::InjectedViolation, operations::grant_request, requests::Outcome},
    duration::from_proto,
};

/// The average time between two sets, in a session's pauses.
const PAUSES_PER_SET: u32 = 4;
/// The share of the sets whose last step must fail.
const INVALID_SHARE: f64 = 0.2;
/// How long the watch stays at one node.
const STREAM_TIME: Duration = Duration::from_millis(700);
/// The time between two streams. The next node must report the sets of that time.
const ABSENCE: Duration = Duration::from_millis(300);

/// A user that every change set writes.
#[derive(Clone, Debug)]
pub(super) struct SetUser {
    pub(super) name: String,
    pub(super) arn: String,
}

fn add_policies(set: &mut ChangeSet, users: &[SetUser], id: WriteId) {
    for SetUser { name, .. } in users {
        let input = json!({"UserName": name, "PolicyName": "set", "PolicyDocument": policy(id)});
        set.step("PutUserPolicy", input);
    }
}

fn add_tags(set: &mut ChangeSet, users: &[SetUser], id: WriteId) {
    for SetUser { name, .. } in users {
        let tags = json!([{"Key": TAG_KEY, "Value": id.to_string()}]);
        set.step("TagUser", json!({"UserName": name, "Tags": tags}));
    }
}

impl Session {
    /// Applies change sets and decides on them until the run is stopped.
    pub(crate) async fn run_change_sets(mut self, pause: Duration) {
        let users = self.shared.set_users.lock().clone();
        while !self.shared.is_stopped() {
            self.write_set(&users).await;
            // Look while the set is still spreading, and again later.
            for _ in 0..2 {
                self.decide_on_set(&users).await;
                sleep((pause * PAUSES_PER_SET).mul_f64(self.rng.random::<f64>())).await;
            }
        }
    }

    /// Sends one set to a random node, once.
    async fn write_set(&mut self, users: &[SetUser]) {
        let shared = Arc::clone(&self.shared);
        let Some(node) = self.random_node() else { return };
        let (id, start) = (shared.recorder.next_write_id(), shared.recorder.now());
        let mut set = ChangeSet::new();
        add_policies(&mut set, users, id);
        let mut is_invalid = self.rng.random_bool(INVALID_SHARE);
        if shared.fleet.violation == Some(InjectedViolation::SplitChangeSet) {
            let result = node.client().apply_change_set(&core::mem::take(&mut set)).await;
            tracing::debug!(?result, "applied a part of a change set");
            self.decide_on_set(users).await;
            is_invalid = false;
        }
        add_tags(&mut set, users, id);
        if is_invalid {
            set.step("DeleteUser", json!({"UserName": format!("{}-missing", shared.prefix)}));
        }
        let result = node.client().apply_change_set(&set).await;
        shared.recorder.count_request("write change set", Outcome::of(&result));
        let outcome = match result {
            _ if is_invalid => SetOutcome::Invalid,
            Ok(applied) => SetOutcome::Applied(applied.metadata.revision),
            Err(_) => SetOutcome::Unknown,
        };
        let entities = users.iter().map(|user| user.arn.clone()).collect();
        self.record_change(node.number, start, ChangeEvent::Set { id, entities, outcome });
    }

    /// Decides for a random user on a random node, and on every follower.
    async fn decide_on_set(&mut self, users: &[SetUser]) {
        let Some(user) = users.choose(&mut self.rng) else { return };
        let Some(node) = self.random_node() else { return };
        let request = grant_request(&user.arn);
        let start = self.shared.recorder.now();
        for at in &self.shared.followers {
            if let Ok(decision) = at.follower.decide(&request) {
                self.record_set_decision(at.number, start, decision.into_response());
            }
        }
        let request = AuthorizeRequest { request: Some(request), consistency: None };
        let result = node.client().send(&request).await;
        self.shared.recorder.count_request("read change set", Outcome::of(&result));
        if let Ok(response) = result {
            self.record_set_decision(node.number, start, response);
        }
    }

    fn record_set_decision(&self, server: u64, start: Duration, response: AuthorizeResponse) {
        let statements = response.decision.map_or_default(|decision| decision.statements);
        if let Some(event) = statements.iter().find_map(|s| ChangeEvent::from_sid(&s.sid)) {
            self.record_change(server, start, event);
        }
    }

    fn record_change(&self, server: u64, start: Duration, event: ChangeEvent) {
        self.shared.recorder.record(self.number, server, start, EventKind::Change(event));
    }

    /// Watches the account until the run is stopped, and keeps resuming at a random node.
    pub(crate) async fn run_watch(mut self) {
        let mut token = String::new();
        while !self.shared.is_stopped() {
            let Some(node) = self.random_node() else { return };
            let mut watch = node.client().watch(WatchRequest { token, all_accounts: false });
            let deadline = Instant::now() + STREAM_TIME;
            let result = self.read_stream(node.number, &mut watch, deadline).await;
            let outcome = match watch.last_error() {
                Some(error) => Outcome::of_error(error),
                None => Outcome::of(&result),
            };
            self.shared.recorder.count_request("watch", outcome);
            token = watch.token().to_owned();
            drop(watch);
            sleep(ABSENCE).await;
        }
    }

    /// Records the checkpoints that arrive before `deadline`.
    async fn read_stream(
        &self,
        node: u64,
        watch: &mut Watch,
        deadline: Instant,
    ) -> Result<(), CallError> {
        let start = self.shared.recorder.now();
        let mut stream = WatchStream::new(watch.token());
        let skipped = if self.shared.fleet.violation == Some(InjectedViolation::SkippedChange) {
            self.shared.set_users.lock().first().map(|user| user.arn.clone())
        } else {
            None
        };
        while let Ok(event) = timeout_at(deadline, watch.next()).await {
            match event? {
                Event::Changes(message) => {
                    for change in message.changes {
                        if skipped.as_ref() != Some(&change.arn) {
                            stream.change(change.arn, change.revision);
                        }
                    }
                }
                Event::Reset(_) => stream.reset(),
                Event::Checkpoint(checkpoint) => {
                    let staleness = checkpoint.staleness_bound.map(from_proto);
                    self.record_change(node, start, stream.checkpoint(staleness));
                }
            }
        }
        Ok(())
    }
}
