//! `AuthorizeStream`. A request that waits for a token or a node delays no other.
//!
//! Clients send a token only once per stream, because a node's state never goes back. An agent
//! answers from two sources, and the follower can be behind the node that decided the previous
//! request. Each request therefore carries the stream's *floor*: the tokens of earlier responses.

use futures::{Stream, StreamExt as _, stream::FuturesUnordered};
use prost::Message as _;
use tidegate_decision_protocol::{ResponseOrder, failed_decision, missing_request};
use tidegate_follower::Follower;
use tidegate_proto::{
    common::v1::consistency::Mode,
    decision::v1::{AuthorizeStreamRequest, AuthorizeStreamResponse, BatchAuthorizeResponse},
};
use tidegate_service::{Reason, ServiceError};
use tokio::sync::watch;
use tonic::{Status, Streaming};

use crate::{
    decisions::{MESSAGE_BYTES_MAX, TOKENS_MAX, decide_batch},
    response::status,
};

/// Requests of one stream whose responses have not been sent. Reading pauses at this limit.
const PENDING_MAX: usize = 1_000;

/// A request that has been decided or has failed.
struct Finished {
    sequence: u64,
    bytes: usize,
    correlation_id: u64,
    in_order: bool,
    has_own_tokens: bool,
    /// The floor that the request carried.
    floor: Vec<String>,
    result: Result<BatchAuthorizeResponse, ServiceError>,
}

enum Event {
    Finished(Finished),
    Received(Result<Option<AuthorizeStreamRequest>, Status>),
    Stop,
}

async fn decide(
    follower: &Follower,
    floor: Vec<String>,
    sequence: u64,
    message: AuthorizeStreamRequest,
) -> Finished {
    let bytes = message.encoded_len();
    let AuthorizeStreamRequest { correlation_id, request, consistency, in_order } = message;
    let mode = consistency.as_ref().and_then(|consistency| consistency.mode.as_ref());
    let has_own_tokens = matches!(mode, Some(Mode::AtLeastAsFresh(own)) if !own.tokens.is_empty());
    let item = request.ok_or_else(missing_request);
    let result = decide_batch(follower, &floor, [item], consistency).await;
    Finished { sequence, bytes, correlation_id, in_order, has_own_tokens, floor, result }
}

impl Finished {
    /// Raises `floor` to the response's token, and returns the response.
    ///
    /// # Errors
    /// The floor itself was rejected, after a recovery or a key rotation. This ends the stream, so
    /// that the client opens another one and decides which of its tokens to keep.
    fn into_response(self, floor: &mut Vec<String>) -> Result<AuthorizeStreamResponse, Status> {
        let (decision, consistency_metadata) = match self.result {
            Ok(mut batch) => (batch.decisions.pop(), batch.consistency_metadata),
            Err(error)
                if matches!(error.reason, Reason::InvalidToken | Reason::PositionDropped)
                    && !self.has_own_tokens =>
            {
                let message = format!("the stream must be reopened: {error}");
                return Err(status(ServiceError::new(Reason::NotReady, message)));
            }
            Err(error) => (Some(failed_decision(error)), None),
        };
        if let Some(metadata) = consistency_metadata.as_ref().filter(|m| !m.token.is_empty()) {
            floor.retain(|token| *token != metadata.token && !self.floor.contains(token));
            // Concurrent requests each add a token.
            floor.retain(|token| !tidegate_client::token_covers(&metadata.token, token));
            if !floor.iter().any(|token| tidegate_client::token_covers(token, &metadata.token)) {
                floor.push(metadata.token.clone());
            }
        }
        if floor.len() > TOKENS_MAX {
            let message = "the stream must be reopened: its decisions span too many Raft groups";
            return Err(status(ServiceError::new(Reason::NotReady, message)));
        }
        let correlation_id = self.correlation_id;
        Ok(AuthorizeStreamResponse { correlation_id, decision, consistency_metadata })
    }
}

/// Returns the responses to `input`. `floor` has the tokens in the call's metadata.
pub(crate) fn responses(
    follower: Follower,
    mut floor: Vec<String>,
    mut input: Streaming<AuthorizeStreamRequest>,
    mut stop: watch::Receiver<bool>,
) -> impl Stream<Item = Result<AuthorizeStreamResponse, Status>> + Send {
    async_stream::try_stream! {
        let (mut waiting, mut order) = (FuturesUnordered::new(), ResponseOrder::default());
        let (mut waiting_bytes, mut is_reading) = (0, true);
        while is_reading || !waiting.is_empty() {
            // Buffered messages are always ready, and would otherwise monopolize the thread.
            tokio::task::coop::consume_budget().await;
            let has_capacity = order.pending() < PENDING_MAX && waiting_bytes < MESSAGE_BYTES_MAX;
            let event = tokio::select! {
                biased;
                Some(finished) = waiting.next() => Event::Finished(finished),
                _ = stop.wait_for(|stop| *stop), if is_reading => Event::Stop,
                next = input.message(), if is_reading && has_capacity => Event::Received(next),
            };
            match event {
                Event::Finished(finished) => {
                    waiting_bytes -= finished.bytes;
                    let (sequence, in_order) = (finished.sequence, finished.in_order);
                    let response = finished.into_response(&mut floor)?;
                    for response in order.complete(sequence, response, in_order) {
                        yield response;
                    }
                }
                Event::Received(next) => match next? {
                    Some(message) => {
                        waiting_bytes += message.encoded_len();
                        waiting.push(decide(&follower, floor.clone(), order.begin(), message));
                    }
                    None => is_reading = false,
                },
                Event::Stop => is_reading = false,
            }
        }
        let is_stopping = *stop.borrow();
        if is_stopping {
            Err(status(ServiceError::new(Reason::NotReady, "the agent is shutting down")))?;
        }
    }
}
