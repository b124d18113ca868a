//! The stream that feeds a follower, and the parts of a client that it needs to stay connected.

use std::time::{Duration, SystemTime};

use tidegate_proto::follower::v1::{
    FollowRequest, FollowResponse, follower_service_client::FollowerServiceClient,
};
use tokio_stream::Stream;
use tonic::{Status, Streaming};

use crate::{Client, Retries};

const PATH: &str = "/tidegate.follower.v1.FollowerService/Follow";
/// Maximum size of a message from the node.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

impl Client {
    /// Opens a `Follow` stream to the node with the given index, without retries. Applications use
    /// the `tidegate-follower` crate instead.
    ///
    /// # Errors
    ///
    /// Fails if the node is unreachable or rejects the stream.
    pub async fn follow(
        &self,
        node: usize,
        requests: impl Stream<Item = FollowRequest> + Send + 'static,
    ) -> Result<Streaming<FollowResponse>, Status> {
        let node = self.node(node);
        let request = self.sign_with_hash(node, PATH, "UNSIGNED-PAYLOAD", requests)?;
        let mut service = FollowerServiceClient::new(node.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX);
        let response = service.follow(request).await.map_err(|status| node.add_context(status))?;
        Ok(response.into_inner())
    }

    /// Returns an independent session that has no tokens.
    #[must_use]
    pub fn empty_session(&self) -> Self {
        Self { tokens: std::sync::Arc::default(), ..self.clone() }
    }

    /// Returns the number of nodes.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the retry policy.
    pub fn retries(&self) -> Retries {
        self.retries
    }

    /// Returns the backoff after the given one-based attempt, with jitter.
    pub fn backoff(&self, attempt: u32) -> Duration {
        self.retries.backoff(attempt, (self.jitter.0)())
    }

    /// Returns the time on the client's clock.
    pub fn now(&self) -> SystemTime {
        (self.clock.0)()
    }
}
