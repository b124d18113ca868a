//! One bidirectional stream per peer for the Raft messages of all groups.
//!
//! Responses include their request id, so one group's slow fsync does not block the others.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidegate_consensus::RaftMessage;
use tidegate_proto::peer::v1::{
    RaftRequest, RaftResponse, peer_service_client::PeerServiceClient,
    raft_response::Result as RaftResult,
};
use tidegate_replica::NodeId;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use super::{backoff::Backoff, dial::Dialer};
use crate::peers::{PEER_MESSAGE_MAX, PeerCallError};

/// Queue capacity per peer. When it is full, requests fail immediately.
const QUEUE_CAPACITY: usize = 1_024;
/// The number of in-flight requests above which abandoned ones are pruned.
const IN_FLIGHT_PRUNE_THRESHOLD: usize = 1_024;

type Reply = oneshot::Sender<Result<Bytes, PeerCallError>>;

/// A queued message and the channel for its response.
#[derive(Debug)]
pub(crate) struct QueuedRequest {
    message: RaftMessage,
    reply: Reply,
}

/// The handle for sending Raft messages to one peer.
#[derive(Clone, Debug)]
pub(crate) struct RaftChannel(mpsc::Sender<QueuedRequest>);

impl RaftChannel {
    /// Creates the handle and the queue that its [`RaftSender`] drains.
    pub(crate) fn new() -> (Self, mpsc::Receiver<QueuedRequest>) {
        let (tx, rx) = mpsc::channel(QUEUE_CAPACITY);
        (Self(tx), rx)
    }

    /// Sends a message and waits for its response. The caller must apply a timeout.
    pub(crate) async fn request(&self, message: RaftMessage) -> Result<Bytes, PeerCallError> {
        let (reply, response) = oneshot::channel();
        self.0
            .try_send(QueuedRequest { message, reply })
            .map_err(|_| PeerCallError::ConnectionLost)?;
        response.await.unwrap_or(Err(PeerCallError::ConnectionLost))
    }
}

/// Maintains the stream to one peer and dispatches its responses.
pub(crate) struct RaftSender {
    pub(crate) dialer: Dialer,
    pub(crate) node: NodeId,
    pub(crate) address: String,
}

impl RaftSender {
    pub(super) async fn run(
        self,
        mut requests: mpsc::Receiver<QueuedRequest>,
        mut backoff: Backoff,
    ) {
        // Connect lazily, because most pairs of nodes share no Raft group.
        while let Some(first) = requests.recv().await {
            let mut in_flight = InFlight::default();
            backoff.begin();
            let connection = self.dialer.channel(self.node, &self.address).await;
            let has_connected = connection.is_ok();
            let result = match connection {
                Ok(channel) => {
                    Self::run_stream(channel, first, &mut requests, &mut in_flight).await
                }
                Err(error) => {
                    drop(first);
                    Err(error.into())
                }
            };
            if let Err(error) = result {
                tracing::debug!(node = %self.node, %error, "Raft stream failed");
            }
            in_flight.fail_all();
            // Fail requests immediately while the peer is unreachable.
            let delay = backoff.wait(has_connected);
            tokio::pin!(delay);
            loop {
                tokio::select! {
                    biased;
                    request = requests.recv() => match request {
                        Some(request) => {
                            drop(request.reply.send(Err(PeerCallError::ConnectionLost)));
                        }
                        None => return,
                    },
                    () = &mut delay => break,
                }
            }
        }
    }

    async fn run_stream(
        channel: Channel,
        first: QueuedRequest,
        requests: &mut mpsc::Receiver<QueuedRequest>,
        in_flight: &mut InFlight,
    ) -> Result<(), Box<dyn core::error::Error + Send + Sync>> {
        let (tx, rx) = mpsc::channel(QUEUE_CAPACITY);
        tx.try_send(in_flight.register(first))?;
        let mut client = PeerServiceClient::new(channel)
            .max_decoding_message_size(PEER_MESSAGE_MAX)
            .max_encoding_message_size(PEER_MESSAGE_MAX);
        let mut responses = client.raft(ReceiverStream::new(rx)).await?.into_inner();
        loop {
            tokio::select! {
                biased;
                response = responses.message() => match response? {
                    Some(response) => in_flight.complete(response),
                    None => return Ok(()),
                },
                next = requests.recv() => match next {
                    Some(next) => tx.send(in_flight.register(next)).await?,
                    None => return Ok(()),
                },
            }
        }
    }
}

/// Response channels by request number.
#[derive(Debug, Default)]
struct InFlight {
    waiting: BTreeMap<u64, Reply>,
    last: u64,
}

impl InFlight {
    fn register(&mut self, QueuedRequest { message, reply }: QueuedRequest) -> RaftRequest {
        if self.waiting.len() >= IN_FLIGHT_PRUNE_THRESHOLD {
            self.waiting.retain(|_, reply| !reply.is_closed());
        }
        self.last += 1;
        self.waiting.insert(self.last, reply);
        RaftRequest {
            group: message.group.0,
            generation: message.generation,
            recipient: message.recipient.0,
            kind: message.kind,
            body: message.body,
            number: self.last,
        }
    }

    fn complete(&mut self, response: RaftResponse) {
        let Some(reply) = self.waiting.remove(&response.number) else { return };
        let result = match response.result {
            Some(RaftResult::Body(body)) => Ok(body),
            Some(RaftResult::Rejection(reason)) => Err(PeerCallError::Rejected(reason)),
            None => Err(PeerCallError::ConnectionLost),
        };
        // The caller may have timed out.
        drop(reply.send(result));
    }

    fn fail_all(self) {
        for reply in self.waiting.into_values() {
            drop(reply.send(Err(PeerCallError::ConnectionLost)));
        }
    }
}

#[cfg(test)]
mod tests {
    use tidegate_replica::{GroupId, RaftId};

    use super::*;

    fn queued_request() -> (QueuedRequest, oneshot::Receiver<Result<Bytes, PeerCallError>>) {
        let (reply, response) = oneshot::channel();
        let message = RaftMessage {
            group: GroupId(1),
            recipient: RaftId(1),
            generation: 0,
            kind: 1,
            body: Bytes::new(),
        };
        (QueuedRequest { message, reply }, response)
    }

    #[test]
    fn matches_out_of_order_responses() {
        let mut in_flight = InFlight::default();
        let ((one, mut first), (two, mut second)) = (queued_request(), queued_request());
        let (one, two) = (in_flight.register(one), in_flight.register(two));
        let body = |n: &'static [u8]| Some(RaftResult::Body(Bytes::from_static(n)));
        in_flight.complete(RaftResponse { number: two.number, result: body(b"2") });
        in_flight.complete(RaftResponse { number: 99, result: body(b"unsolicited") });
        let rejection = Some(RaftResult::Rejection("no".to_owned()));
        in_flight.complete(RaftResponse { number: one.number, result: rejection });
        assert_eq!(second.try_recv().unwrap().unwrap(), Bytes::from_static(b"2"));
        assert!(matches!(
            first.try_recv().unwrap(),
            Err(PeerCallError::Rejected(reason)) if reason == "no"
        ));
    }

    #[test]
    fn stream_failure_fails_pending_requests() {
        let mut in_flight = InFlight::default();
        let (one, mut response) = queued_request();
        in_flight.register(one);
        in_flight.fail_all();
        assert!(matches!(response.try_recv().unwrap(), Err(PeerCallError::ConnectionLost)));
    }

    #[test]
    fn prunes_abandoned_requests() {
        let mut in_flight = InFlight::default();
        for _ in 0..2 * IN_FLIGHT_PRUNE_THRESHOLD {
            in_flight.register(queued_request().0);
        }
        assert!(in_flight.waiting.len() <= IN_FLIGHT_PRUNE_THRESHOLD);
    }
}
