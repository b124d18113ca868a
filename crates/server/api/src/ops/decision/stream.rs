//! `AuthorizeStream`. A request is decided once the node's view is fresh enough for it. One that
//! waits for its view delays no other, and one that fails does not end the stream.

use std::{collections::VecDeque, sync::Arc};

use futures::Stream;
use prost::Message as _;
use tidegate_decision_protocol::{
    ResponseOrder, missing_request, to_requests, to_wire_decision_or_error,
};
use tidegate_proto::decision::v1::{AuthorizeStreamRequest, AuthorizeStreamResponse};
use tidegate_replica::Clock;
use tidegate_service::{Caller, ServiceError};

use crate::{
    consistency::Consistency,
    decide::{AuthorizationRequest, DecisionView, Decisions},
    error::ApiError,
    ops::{
        inbox::{Event, Inbox},
        wire::{self, MessageStream},
    },
    state::Api,
};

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
    message: StreamMessage,
    view: Result<DecisionView, ServiceError>,
}

struct StreamState {
    api: Arc<Api>,
    caller: Caller,
    /// The positions of the tokens that the stream was opened with, if the node has a history.
    token_positions: Clock,
    inbox: Inbox<AuthorizeStreamRequest, ReadyMessage>,
    order: ResponseOrder<AuthorizeStreamResponse>,
    ready: VecDeque<AuthorizeStreamResponse>,
    /// The minute in which the caller's credentials were last recorded as used.
    used_minute: u64,
}

/// Returns the responses to a stream of requests.
pub(super) fn responses(
    api: Arc<Api>,
    caller: Caller,
    token_positions: Clock,
    input: MessageStream<AuthorizeStreamRequest>,
) -> impl Stream<Item = Result<AuthorizeStreamResponse, ApiError>> + Send {
    let session = StreamState {
        inbox: Inbox::new(&api, input),
        api,
        caller,
        token_positions,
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
            let Some(event) = self.inbox.next(self.order.pending()).await? else { return Ok(None) };
            match event {
                Event::Received(received) => self.receive(received).await?,
                Event::Finished(ReadyMessage { sequence, message, view }) => {
                    let in_order = message.in_order;
                    let response = self.respond(message, view).await?;
                    self.ready.extend(self.order.complete(sequence, response, in_order));
                }
                Event::Idle => self.api.check_stream_caller(&mut self.caller)?,
            }
        }
    }

    /// Responds immediately, unless the consistency option or a token may require waiting.
    async fn receive(&mut self, received: AuthorizeStreamRequest) -> Result<(), ServiceError> {
        let bytes = received.encoded_len();
        let AuthorizeStreamRequest { correlation_id, request, consistency, in_order } = received;
        let message = StreamMessage { correlation_id, in_order, requests: to_requests(request) };
        let has_token = message.requests.iter().any(AuthorizationRequest::has_web_identity);
        let timeout = self.api.cluster.config.wait_max();
        let consistency = wire::consistency(&self.api.cluster, consistency.as_ref());
        let view = match consistency.map(|mode| mode.covering(&self.token_positions)) {
            Ok(consistency @ (Consistency::Eventual | Consistency::Bounded(_))) if !has_token => {
                self.api.decision_view(&self.caller, &message.requests, &consistency, timeout).await
            }
            Ok(consistency) => {
                let sequence = self.order.begin();
                let (api, caller) = (Arc::clone(&self.api), self.caller.clone());
                self.inbox.start(
                    bytes,
                    Box::pin(async move {
                        let view = api
                            .decision_view(&caller, &message.requests, &consistency, timeout)
                            .await;
                        ReadyMessage { sequence, message, view }
                    }),
                );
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
