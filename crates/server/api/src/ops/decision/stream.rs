//! `AuthorizeStream`. A request is decided once the node's view is fresh enough for it. One that
//! waits for its view delays no other, and one that fails does not end the stream.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use prost::Message as _;
use tidegate_decision_protocol::{
    ResponseOrder, missing_request, to_requests, to_wire_decision_or_error,
};
use tidegate_proto::decision::v1::{AuthorizeStreamRequest, AuthorizeStreamResponse};
use tidegate_service::{BATCH_REQUESTS_MAX, Caller, ServiceError};

use crate::{
    consistency::Consistency,
    decide::{AuthorizationRequest, DecisionView, Decisions},
    error::ApiError,
    ops::wire::{self, MessageStream},
    state::Api,
};

/// How often the caller of an idle stream is revalidated.
const REVALIDATE_INTERVAL: Duration = Duration::from_secs(1);

/// One message of the stream.
struct StreamMessage {
    correlation_id: u64,
    in_order: bool,
    /// One request, or none if the client omitted it.
    requests: Vec<AuthorizationRequest>,
}

/// A message that has finished waiting for its view.
struct ReadyMessage {
    sequence: u64,
    bytes: usize,
    message: StreamMessage,
    view: Result<DecisionView, ServiceError>,
}

enum Event {
    ViewReady(ReadyMessage),
    Received(AuthorizeStreamRequest),
    InputEnded,
    Idle,
}

struct StreamState {
    api: Arc<Api>,
    caller: Caller,
    input: MessageStream<AuthorizeStreamRequest>,
    has_input_ended: bool,
    waiting: FuturesUnordered<BoxFuture<'static, ReadyMessage>>,
    /// The total size of the waiting messages. Reading pauses while it exceeds one message's limit.
    waiting_bytes: usize,
    order: ResponseOrder<AuthorizeStreamResponse>,
    ready: VecDeque<AuthorizeStreamResponse>,
    /// The minute in which the caller's credentials were last recorded as used.
    used_minute: u64,
}

/// Returns the responses to a stream of requests.
pub(super) fn responses(
    api: Arc<Api>,
    caller: Caller,
    input: MessageStream<AuthorizeStreamRequest>,
) -> impl Stream<Item = Result<AuthorizeStreamResponse, ApiError>> + Send {
    let session = StreamState {
        api,
        caller,
        input,
        has_input_ended: false,
        waiting: FuturesUnordered::new(),
        waiting_bytes: 0,
        order: ResponseOrder::default(),
        ready: VecDeque::new(),
        used_minute: 0,
    };
    futures::stream::try_unfold(Box::new(session), |mut session| async move {
        let response = session.next_response().await?;
        Ok(response.map(|response| (response, session)))
    })
}

impl StreamState {
    /// Returns the next response; `None` after the last. The caller is revalidated for every
    /// request and while the stream is idle, and loses the stream if that fails.
    async fn next_response(&mut self) -> Result<Option<AuthorizeStreamResponse>, ApiError> {
        loop {
            if let Some(response) = self.ready.pop_front() {
                return Ok(Some(response));
            }
            if self.has_input_ended && self.waiting.is_empty() {
                return Ok(None);
            }
            // Buffered messages are always ready, and would otherwise monopolize the thread.
            tokio::task::coop::consume_budget().await;
            match self.next_event().await? {
                Event::Received(received) => self.receive(received).await?,
                Event::ViewReady(ReadyMessage { sequence, bytes, message, view }) => {
                    self.waiting_bytes -= bytes;
                    let in_order = message.in_order;
                    let response = self.respond(message, view).await?;
                    self.ready.extend(self.order.complete(sequence, response, in_order));
                }
                Event::InputEnded => self.has_input_ended = true,
                Event::Idle => self.api.check_stream_caller(&mut self.caller)?,
            }
        }
    }

    async fn next_event(&mut self) -> Result<Event, ApiError> {
        let has_capacity = self.order.pending() < BATCH_REQUESTS_MAX
            && self.waiting_bytes < self.api.cluster.config.limits.message_bytes_max;
        tokio::select! {
            biased;
            Some(ready) = self.waiting.next() => Ok(Event::ViewReady(ready)),
            received = self.input.next(), if has_capacity && !self.has_input_ended => {
                Ok(received.transpose()?.map_or(Event::InputEnded, Event::Received))
            }
            () = tokio::time::sleep(REVALIDATE_INTERVAL) => Ok(Event::Idle),
        }
    }

    /// Responds immediately, unless the consistency option or a token may require waiting.
    async fn receive(&mut self, received: AuthorizeStreamRequest) -> Result<(), ServiceError> {
        let bytes = received.encoded_len();
        let AuthorizeStreamRequest { correlation_id, request, consistency, in_order } = received;
        let message = StreamMessage { correlation_id, in_order, requests: to_requests(request) };
        let has_token = message.requests.iter().any(AuthorizationRequest::has_web_identity);
        let timeout = self.api.cluster.wait_max();
        let view = match wire::consistency(&self.api.cluster, consistency.as_ref()) {
            Ok(consistency @ (Consistency::Eventual | Consistency::Bounded(_))) if !has_token => {
                self.api.decision_view(&self.caller, &message.requests, &consistency, timeout).await
            }
            Ok(consistency) => {
                self.waiting_bytes += bytes;
                let sequence = self.order.begin();
                let (api, caller) = (Arc::clone(&self.api), self.caller.clone());
                self.waiting.push(Box::pin(async move {
                    let view =
                        api.decision_view(&caller, &message.requests, &consistency, timeout).await;
                    ReadyMessage { sequence, bytes, message, view }
                }));
                return Ok(());
            }
            Err(error) => Err(error),
        };
        let response = self.respond(message, view).await?;
        self.ready.extend(self.order.complete_now(response, in_order));
        Ok(())
    }

    /// Decides one message.
    ///
    /// # Errors
    ///
    /// The caller may no longer request decisions, or this node is not ready. This ends the stream.
    async fn respond(
        &mut self,
        message: StreamMessage,
        view: Result<DecisionView, ServiceError>,
    ) -> Result<AuthorizeStreamResponse, ServiceError> {
        let (result, consistency_metadata) = match view {
            Ok(view) => {
                let Decisions { mut results, metadata } =
                    self.api.decide_in(&mut self.caller, view, message.requests).await?;
                let now = self.api.cluster.platform.wall();
                self.api.usage.record_stream(&self.caller, "decision", &mut self.used_minute, now);
                let result = results.pop().unwrap_or_else(|| Err(missing_request()));
                (result, Some(wire::to_wire_metadata(&self.api.cluster, metadata)))
            }
            Err(error) => {
                self.api.check_stream_caller(&mut self.caller)?;
                (Err(error), None)
            }
        };
        let decision = Some(to_wire_decision_or_error(result));
        Ok(AuthorizeStreamResponse {
            correlation_id: message.correlation_id,
            decision,
            consistency_metadata,
        })
    }
}
