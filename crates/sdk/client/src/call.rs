//! Unary calls with retries and failover.

use std::error::Error;

use aws_lc_rs::digest::{SHA256, digest};
use prost::{Message, bytes::Bytes};
use rand::RngExt;
use tidegate_proto::common::v1::ErrorReason;
use tonic::{Status, client::Grpc, codegen::http::uri::PathAndQuery};

use crate::{
    CallError, Client, ClientError, JOINED_HEADER, Node, Operation, causes,
    raw::RawCodec,
    sign::{self, SigningInput},
};

/// Maximum size of a response. That of a change set can be several times as large as its request.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// Generates an idempotency key from 128 random bits.
pub fn request_id() -> String {
    hex::encode(rand::rng().random::<[u8; 16]>())
}

/// Returns whether another node may succeed because this one is unreachable, unavailable or
/// lagging, or may have a wrong clock.
fn should_fail_over(error: &CallError) -> bool {
    match error.kind() {
        ErrorReason::Unspecified
        | ErrorReason::NotReady
        | ErrorReason::NoQuorum
        | ErrorReason::Overloaded
        | ErrorReason::DiskFull
        | ErrorReason::NotYetPropagated
        | ErrorReason::TooStale
        | ErrorReason::InvalidClientTokenId
        | ErrorReason::AccountNotFound
        // Retryable if the entity may not have propagated yet.
        | ErrorReason::NoSuchEntity => error.retryable(),
        ErrorReason::RequestTimeTooSkewed => true,
        _ => false,
    }
}

/// Returns whether to retry a call that has failed `attempts` times. If a node rejects the
/// signature's time, the wrong clock may be its own, so each of the client's `nodes` gets one
/// attempt.
pub(crate) fn is_worth_retrying(error: &CallError, attempts: u32, nodes: usize) -> bool {
    let has_untried_node = usize::try_from(attempts).is_ok_and(|attempts| attempts < nodes);
    error.retryable() || (error.kind() == ErrorReason::RequestTimeTooSkewed && has_untried_node)
}

/// An attempt that failed at the node or in the network.
struct Failure {
    status: Status,
    /// True if there was no connection to send the request on.
    is_unsent: bool,
}

impl Client {
    /// Sends a request and returns its response.
    ///
    /// Retries according to [`Retries`](crate::Retries), failing over if a node is unreachable or
    /// lagging. A write without a `request_id` is assigned one, so that it takes effect only once.
    /// The response's consistency token is recorded in the session.
    ///
    /// # Errors
    ///
    /// Returns the first non-retryable error, or the most informative one if all attempts fail.
    pub async fn send<O: Operation>(&self, request: &O) -> Result<O::Response, CallError> {
        let mut request = request.clone();
        if let Some(id) = request.request_id()
            && id.is_empty()
        {
            *id = request_id();
        }
        let response = self.call_bytes(O::PATH, request.encode_to_vec().into()).await?;
        let response = O::Response::decode(response)?;
        self.observe_token(O::token(&response).unwrap_or_default());
        Ok(response)
    }

    /// Sends `message` to the method at `path`, such as `/tidegate.iam.v1.IamService/CreateUser`.
    ///
    /// Unlike with [`Client::send`], a write must already have a `request_id`, and the response's
    /// token is not recorded.
    ///
    /// # Errors
    ///
    /// See [`Client::send`].
    pub async fn call<M: Message, A: Message + Default>(
        &self,
        path: &str,
        message: &M,
    ) -> Result<A, CallError> {
        Ok(A::decode(self.call_bytes(path, message.encode_to_vec().into()).await?)?)
    }

    /// Like [`Client::call`], but for an already encoded message.
    ///
    /// # Errors
    ///
    /// See [`Client::send`].
    pub async fn call_bytes(&self, path: &str, message: Bytes) -> Result<Bytes, CallError> {
        let hash = hex::encode(digest(&SHA256, &message));
        let (mut attempts, mut is_in_doubt) = (0, false);
        let deadline = tokio::time::Instant::now() + self.retries.total_timeout;
        let mut best_error: Option<CallError> = None;
        loop {
            attempts += 1;
            let index = self.current();
            let Failure { status, is_unsent } =
                match self.attempt(self.node(index), path, message.clone(), &hash, deadline).await?
                {
                    Ok(response) => return Ok(response),
                    Err(failure) => failure,
                };
            let error = CallError::from_status(status);
            is_in_doubt |= !is_unsent && error.outcome_unknown();
            let error = error.with_history(attempts, is_in_doubt);
            if !is_worth_retrying(&error, attempts, self.nodes.len()) {
                return Err(error);
            }
            if should_fail_over(&error) {
                self.fail_over(index);
            }
            let error = match best_error.take() {
                Some(previous) if previous.priority() > error.priority() => {
                    previous.with_history(attempts, is_in_doubt)
                }
                _ => error,
            };
            if attempts >= self.retries.max_attempts {
                return Err(error);
            }
            let backoff = self.retries.backoff(attempts, (self.jitter.0)());
            if tokio::time::Instant::now() + backoff >= deadline {
                return Err(error);
            }
            best_error = Some(error);
            tokio::time::sleep(backoff).await;
        }
    }

    /// Makes one attempt. The outer error is local; the inner one comes from the node or the
    /// network.
    async fn attempt(
        &self,
        node: &Node,
        path: &str,
        message: Bytes,
        hash: &str,
        deadline: tokio::time::Instant,
    ) -> Result<Result<Bytes, Failure>, ClientError> {
        let method = PathAndQuery::try_from(path).map_err(|e| ClientError::Sign(e.to_string()))?;
        let sent = self.tokens.lock().to_send();
        let input = SigningInput { authority: &node.authority, path, hash };
        let request = sign::request(&self.identity, self.scope, input, (self.clock.0)(), message)?;
        let mut request = Self::with_tokens(request, sent.as_deref())?;
        let timeout = self
            .retries
            .attempt_timeout
            .min(deadline.saturating_duration_since(tokio::time::Instant::now()));
        request.set_timeout(timeout);
        let mut grpc =
            Grpc::new(node.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX);
        let mut is_unsent = false;
        let call = async {
            grpc.ready().await.map_err(|e| Status::from_error(Box::new(e)))?;
            grpc.unary(request, method, RawCodec).await.inspect_err(|status| {
                is_unsent = causes(status).any(<dyn Error>::is::<tonic::ConnectError>);
            })
        };
        let result = node.wait(timeout, Box::pin(call)).await;
        Ok(match result {
            Ok(response) => {
                let joined = response.metadata().get(JOINED_HEADER).and_then(|v| v.to_str().ok());
                if let (Some(sent), Some(joined)) = (sent, joined) {
                    self.tokens.lock().apply_join(&sent, joined);
                }
                Ok(response.into_inner())
            }
            Err(status) => Err(Failure { status, is_unsent }),
        })
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;
    use tonic_types::{ErrorDetails, StatusExt};

    use super::*;

    fn permanent_error(reason: &str) -> CallError {
        let metadata = [("retryable".to_owned(), "false".to_owned())];
        let details = ErrorDetails::with_error_info(reason, "tidegate.dev", metadata);
        CallError::from_status(Status::with_error_details(Code::Unauthenticated, "test", details))
    }

    #[test]
    fn clock_skew_is_tried_once_on_each_node() {
        let skewed = permanent_error("REQUEST_TIME_TOO_SKEWED");
        assert!(should_fail_over(&skewed));
        let retries = [1, 2, 3].map(|attempts| is_worth_retrying(&skewed, attempts, 3));
        assert_eq!(retries, [true, true, false]);
        assert!(!is_worth_retrying(&permanent_error("SIGNATURE_DOES_NOT_MATCH"), 1, 3));
    }
}
