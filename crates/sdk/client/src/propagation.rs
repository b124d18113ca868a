//! Waiting for and watching the propagation of changes.

use std::{collections::BTreeSet, time::Duration};

use tidegate_proto::propagation::v1::{
    Finished, FollowerProgress, Followers, NodeArrival, Scope, WaitForPropagationRequest,
    WaitForPropagationResponse, WatchPropagationRequest, WatchPropagationResponse,
    propagation_service_client::PropagationServiceClient, scope::Scope as ScopeKind,
    wait_for_propagation_response::Event,
};
use tokio::time::Instant;
use tonic::{Status, Streaming};

use crate::{
    CallError, Client,
    call::is_worth_retrying,
    stream::{next_message, silence_limit},
};

const WAIT: &str = "/tidegate.propagation.v1.PropagationService/WaitForPropagation";
const WATCH: &str = "/tidegate.propagation.v1.PropagationService/WatchPropagation";

/// A change taking effect on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PropagationEvent {
    /// Node name.
    pub node: String,
    /// The node's region.
    pub region: String,
    /// Upper bound on the time since the commit. `None` if the responding node did not observe the
    /// commit.
    pub upper_bound: Option<Duration>,
    /// Best estimate of the time since the commit.
    pub estimate: Option<Duration>,
}

/// The result of waiting for propagation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PropagationResult {
    /// True if the change reached the whole scope.
    pub covered: bool,
    /// Nodes that have the change.
    pub reached: Vec<String>,
    /// Nodes that have not confirmed the change, or whose followers are unknown.
    pub missing: Vec<String>,
    /// The followers that were waited for. Empty unless the scope includes followers.
    pub followers: Vec<FollowerProgress>,
}

impl From<Finished> for PropagationResult {
    fn from(Finished { covered, reached, missing, followers }: Finished) -> Self {
        Self { covered, reached, missing, followers }
    }
}

/// Returns the scope of all nodes and the connected followers of the caller's account.
pub fn followers_scope() -> Scope {
    Scope { scope: Some(ScopeKind::Followers(Followers::default())) }
}

/// An update from a propagation wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The change has taken effect on another node.
    Reached(PropagationEvent),
    /// The wait has ended. This is the last update.
    Finished(PropagationResult),
}

fn duration(d: Option<&prost_types::Duration>) -> Option<Duration> {
    d.map(|d| Duration::new(d.seconds.unsigned_abs(), d.nanos.unsigned_abs()))
}

impl From<NodeArrival> for PropagationEvent {
    fn from(a: NodeArrival) -> Self {
        let (upper_bound, estimate) =
            (duration(a.upper_bound.as_ref()), duration(a.estimate.as_ref()));
        Self { node: a.node, region: a.region, upper_bound, estimate }
    }
}

/// A propagation wait in progress. Each node is reported once, even across a failover.
#[derive(Debug)]
pub struct PropagationWait {
    client: Client,
    token: String,
    scope: Option<Scope>,
    deadline: Instant,
    /// Index of the node that the latest stream was opened on.
    node: usize,
    events: Option<Streaming<WaitForPropagationResponse>>,
    reported: BTreeSet<String>,
    failures: u32,
    is_finished: bool,
}

impl PropagationWait {
    /// Returns the next update, or `None` after [`Progress::Finished`].
    ///
    /// # Errors
    ///
    /// Fails if the request is rejected or no node is reachable. A timeout is not an error:
    /// [`PropagationResult::missing`] lists the nodes that lack the change.
    pub async fn next(&mut self) -> Result<Option<Progress>, CallError> {
        while !self.is_finished {
            let result = match self.events.take() {
                Some(events) => self.next_event(events).await,
                None => self.open_stream().await.map(|()| None),
            };
            match result {
                Ok(Some(progress)) => return Ok(Some(progress)),
                Ok(None) => {}
                Err(error) => self.retry_or_fail(error).await?,
            }
        }
        Ok(None)
    }

    async fn open_stream(&mut self) -> Result<(), CallError> {
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        let seconds = i64::try_from(remaining.as_secs()).unwrap_or(i64::MAX);
        let nanos = i32::try_from(remaining.subsec_nanos()).unwrap_or(0);
        let message = WaitForPropagationRequest {
            token: self.token.clone(),
            scope: self.scope.clone(),
            timeout: Some(prost_types::Duration { seconds, nanos }),
        };
        self.node = self.client.current();
        let node = self.client.node(self.node);
        let request = self.client.sign_for(node, WAIT, message)?;
        let mut service = PropagationServiceClient::new(node.channel.clone());
        let call = service.wait_for_propagation(request);
        let events = node.wait(silence_limit(self.deadline), call).await;
        self.events = Some(events.map_err(CallError::from_status)?.into_inner());
        Ok(())
    }

    async fn next_event(
        &mut self,
        mut events: Streaming<WaitForPropagationResponse>,
    ) -> Result<Option<Progress>, CallError> {
        let ended = || Status::unavailable("the node closed the stream before the wait finished");
        let event = next_message(&mut events, self.deadline).await?;
        self.failures = 0;
        let progress = match event.ok_or_else(|| CallError::from_status(ended()))?.event {
            Some(Event::Arrival(a)) if self.reported.insert(a.node.clone()) => {
                Some(Progress::Reached(a.into()))
            }
            Some(Event::Finished(f)) if !f.covered && Instant::now() < self.deadline => {
                // The server's wait limit is shorter than our timeout, so start another wait.
                tokio::time::sleep(self.client.retries.initial_backoff).await;
                return Ok(None);
            }
            Some(Event::Finished(f)) => {
                self.is_finished = true;
                Some(Progress::Finished(f.into()))
            }
            Some(Event::Follower(follower)) => {
                self.track_follower(follower);
                None
            }
            Some(Event::Arrival(_)) | None => None,
        };
        self.events = Some(events);
        Ok(progress)
    }

    /// Names the followers that are behind in the scope, so that a continued wait includes them
    /// even if they have disconnected.
    fn track_follower(&mut self, follower: FollowerProgress) {
        if let Some(Scope { scope: Some(ScopeKind::Followers(scope)) }) = &mut self.scope {
            scope.follower_ids.retain(|id| *id != follower.follower_id);
            if !follower.reached {
                scope.follower_ids.push(follower.follower_id);
            }
        }
    }

    /// Fails over to the next node, or returns the error if it cannot be retried.
    async fn retry_or_fail(&mut self, error: CallError) -> Result<(), CallError> {
        self.failures += 1;
        let retries = self.client.retries;
        let is_exhausted = self.failures >= retries.max_attempts || Instant::now() >= self.deadline;
        if !is_worth_retrying(&error, self.failures, self.client.nodes.len()) || is_exhausted {
            self.is_finished = true;
            return Err(error);
        }
        self.client.fail_over(self.node);
        tokio::time::sleep(retries.backoff(self.failures, (self.client.jitter.0)())).await;
        Ok(())
    }
}

impl Client {
    /// Waits until the changes of `token` have taken effect throughout `scope` (all nodes if
    /// `None`) or `timeout` expires, reporting each node along the way.
    ///
    /// Pass [`followers_scope`] to wait for followers too. No request is sent until the
    /// first call to [`PropagationWait::next`].
    pub fn propagation(
        &self,
        token: &str,
        scope: Option<Scope>,
        timeout: Duration,
    ) -> PropagationWait {
        PropagationWait {
            client: self.clone(),
            token: token.to_owned(),
            scope,
            deadline: Instant::now() + timeout,
            node: self.current(),
            events: None,
            reported: BTreeSet::new(),
            failures: 0,
            is_finished: false,
        }
    }

    /// Like [`Client::propagation`], but calls `on_arrival` for each node and returns the final
    /// result.
    ///
    /// # Errors
    ///
    /// See [`PropagationWait::next`].
    pub async fn wait_for_propagation(
        &self,
        token: &str,
        scope: Option<Scope>,
        timeout: Duration,
        mut on_arrival: impl FnMut(PropagationEvent),
    ) -> Result<PropagationResult, CallError> {
        let mut wait = self.propagation(token, scope, timeout);
        while let Some(progress) = wait.next().await? {
            match progress {
                Progress::Reached(arrival) => on_arrival(arrival),
                Progress::Finished(end) => return Ok(end),
            }
        }
        Err(CallError::from_status(Status::internal("the wait ended without a result")))
    }

    /// Streams the arrival of changes until the caller drops the stream or loses permission.
    ///
    /// Only events from the leader of a change's Raft group have timings. Others cover all changes
    /// up to their revision.
    ///
    /// # Errors
    ///
    /// Fails if the request is rejected or no node is reachable.
    pub async fn watch_propagation(
        &self,
    ) -> Result<Streaming<WatchPropagationResponse>, CallError> {
        let open = |channel, request| async move {
            PropagationServiceClient::new(channel).watch_propagation(request).await
        };
        Ok(self.open_stream(WATCH, &WatchPropagationRequest {}, open).await?.1)
    }
}
