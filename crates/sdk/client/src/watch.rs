//! The feed of changed entities, which continues at another node when its node fails.

use std::time::Duration;

use tidegate_proto::{
    change::v1::{
        WatchRequest, WatchResponse, change_service_client::ChangeServiceClient,
        watch_response::Event,
    },
    common::v1::ErrorReason,
};
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::{Status, Streaming};

use crate::{CallError, Client};

const PATH: &str = "/tidegate.change.v1.ChangeService/Watch";
/// How long a node may be silent: three of its intervals between checkpoints.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// The shortest time between two streams, whatever the retry policy is.
const BACKOFF_MIN: Duration = Duration::from_millis(10);

/// The kinds of failure of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    /// The node is unreachable or cannot serve now.
    Outage,
    /// The node rejects the watch, but its own lag, clock or version may be the cause.
    Doubtful,
    /// Every node would reject the watch.
    Final,
}

impl Failure {
    fn of(error: &CallError) -> Self {
        match error.kind() {
            // These are retryable, but a deleted key or account looks the same as a new one.
            ErrorReason::InvalidClientTokenId | ErrorReason::AccountNotFound => Self::Doubtful,
            _ if error.retryable() => Self::Outage,
            ErrorReason::RequestTimeTooSkewed
            | ErrorReason::Internal
            | ErrorReason::Unspecified => Self::Doubtful,
            _ => Self::Final,
        }
    }
}

/// A feed of the entities that change, from [`Client::watch`].
#[derive(Debug)]
pub struct Watch {
    client: Client,
    /// Has the token of the last checkpoint.
    request: WatchRequest,
    /// The index of the node that sends `events`, or that is being asked to.
    node: usize,
    events: Option<Streaming<WatchResponse>>,
    /// The earliest time at which to open the next stream.
    reopen_at: Instant,
    /// The time at which the node counts as silent. It is set only while the caller waits.
    deadline: Option<Instant>,
    /// The number of failures since the last checkpoint.
    failures: u32,
    /// The number of those that were [`Failure::Doubtful`].
    rejections: usize,
    last_error: Option<CallError>,
}

impl Watch {
    /// Returns the next event. After a reconnection, the changes since the last checkpoint may be
    /// reported again.
    ///
    /// A checkpoint's consistency token is recorded in the client's session, so a later read
    /// through that client includes the reported changes.
    ///
    /// While no node can serve the feed, this keeps trying. It is cancel safe, so a caller can
    /// limit the wait with a timeout, look at [`Self::last_error`], and call it again.
    ///
    /// # Errors
    ///
    /// Fails if no other node would respond differently, as when the caller loses the permission.
    pub async fn next(&mut self) -> Result<Event, CallError> {
        loop {
            let result = self.receive().await;
            self.deadline = None;
            match result {
                Ok(Some(event)) => {
                    if let Event::Checkpoint(checkpoint) = &event {
                        self.request.token.clone_from(&checkpoint.token);
                        self.client.observe_token(&checkpoint.consistency_token);
                        self.failures = 0;
                        self.rejections = 0;
                        self.last_error = None;
                    }
                    return Ok(event);
                }
                // Skip event types added by newer servers.
                Ok(None) => {}
                Err(error) => self.schedule_retry(error)?,
            }
        }
    }

    /// Returns the token of the last checkpoint, or else the one that the watch started with.
    pub fn token(&self) -> &str {
        &self.request.token
    }

    /// Returns the latest failure that is being retried, unless a checkpoint has arrived since.
    pub fn last_error(&self) -> Option<&CallError> {
        self.last_error.as_ref()
    }

    /// Reads one message, from a new stream if there is none.
    async fn receive(&mut self) -> Result<Option<Event>, CallError> {
        if self.events.is_none() && self.deadline.is_none() {
            sleep_until(self.reopen_at).await;
            self.node = self.client.current();
        }
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + SILENCE_MAX);
        let events = match &mut self.events {
            Some(events) => events,
            none @ None => {
                let open = self.client.open_watch(self.node, self.request.clone(), deadline);
                none.insert(Box::pin(open).await?)
            }
        };
        let status = match timeout_at(deadline, events.message()).await {
            Ok(Ok(Some(response))) => return Ok(response.event),
            Ok(Ok(None)) => Status::unavailable("the node closed the stream"),
            Ok(Err(status)) => self.client.node(self.node).add_context(status),
            Err(_) => Status::deadline_exceeded("the node has stopped sending checkpoints"),
        };
        Err(CallError::from_status(status))
    }

    /// Prepares to continue at the next node, or returns the error if that cannot help.
    fn schedule_retry(&mut self, error: CallError) -> Result<(), CallError> {
        self.events = None;
        self.failures = self.failures.saturating_add(1);
        self.reopen_at = Instant::now() + self.client.backoff(self.failures).max(BACKOFF_MIN);
        match Failure::of(&error) {
            Failure::Outage => {}
            Failure::Doubtful => {
                self.rejections += 1;
                let attempts = usize::try_from(self.client.retries.max_attempts);
                if self.rejections >= attempts.unwrap_or(usize::MAX).max(self.client.node_count()) {
                    return Err(error);
                }
            }
            Failure::Final => return Err(error),
        }
        self.client.fail_over(self.node);
        self.last_error = Some(error);
        Ok(())
    }
}

impl Client {
    /// Returns the feed of the entities that change after `request.token`, or from now on if that
    /// is empty. It connects at the first [`Watch::next`].
    pub fn watch(&self, request: WatchRequest) -> Watch {
        Watch {
            client: self.clone(),
            request,
            node: self.current(),
            events: None,
            reopen_at: Instant::now(),
            deadline: None,
            failures: 0,
            rejections: 0,
            last_error: None,
        }
    }

    /// Makes one attempt to open the feed at the node with this index.
    async fn open_watch(
        &self,
        node: usize,
        request: WatchRequest,
        deadline: Instant,
    ) -> Result<Streaming<WatchResponse>, CallError> {
        let node = self.node(node);
        // After a recovery, the session's tokens could fail a request that must get a reset.
        let request = self.empty_session().sign_for(node, PATH, request)?;
        let mut service = ChangeServiceClient::new(node.channel.clone());
        let timeout = deadline.saturating_duration_since(Instant::now());
        let response = node.wait(timeout, service.watch(request)).await;
        Ok(response.map_err(CallError::from_status)?.into_inner())
    }
}
