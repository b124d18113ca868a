//! One outgoing gossip stream to one peer.

use bytes::Bytes;
use tidegate_proto::peer::v1::{
    Channel as WireChannel, GossipRequest, Hello, gossip_request::Frame,
    peer_service_client::PeerServiceClient,
};
use tidegate_replica::NodeId;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport;

use super::{
    EVICTED_HEADER, IDLE_TIMEOUT, LocalNode, PEER_MESSAGE_MAX, backoff::Backoff, dial::Dialer,
    mode_code,
};

/// Maintains one gossip stream to one peer.
pub(super) struct GossipSender {
    pub(super) me: LocalNode,
    pub(super) dialer: Dialer,
    pub(super) node: NodeId,
    pub(super) address: String,
    pub(super) channel: WireChannel,
    /// While this is false, the stream is open only if there is something to send.
    pub(super) keep_open: watch::Receiver<bool>,
    pub(super) backoff: Backoff,
}

impl GossipSender {
    pub(super) async fn run(mut self, mut messages: mpsc::Receiver<Bytes>) {
        while !messages.is_closed() {
            let first = tokio::select! {
                biased;
                true = wait_until(&mut self.keep_open, true) => None,
                message = messages.recv() => message,
            };
            self.backoff.begin();
            let connection = self.dialer.channel(self.node, &self.address).await;
            let has_connected = connection.is_ok();
            let result = match connection {
                Ok(connection) => self.run_stream(connection, first, &mut messages).await,
                Err(error) => Err(error.into()),
            };
            let Err(error) = result else { continue };
            tracing::debug!(node = %self.node, channel = ?self.channel, %error, "gossip failed");
            // Messages queued while the peer was unreachable are stale. Gossip resends what is
            // needed.
            while messages.try_recv().is_ok() {}
            self.backoff.wait(has_connected).await;
        }
    }

    /// Triggers a membership check if the error reports that this node was evicted.
    fn check_eviction(&self, status: tonic::Status) -> tonic::Status {
        if status.metadata().contains_key(EVICTED_HEADER) {
            self.me.eviction_reported.notify_one();
        }
        status
    }

    /// Sends messages until the stream fails or is no longer needed.
    async fn run_stream(
        &self,
        connection: transport::Channel,
        first: Option<Bytes>,
        messages: &mut mpsc::Receiver<Bytes>,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let mut client =
            PeerServiceClient::new(connection).max_encoding_message_size(PEER_MESSAGE_MAX);
        // Keep the buffer small, so that urgent messages do not wait behind it.
        let (tx, rx) = mpsc::channel(16);
        let hello = Hello {
            cluster: self.me.cluster.clone(),
            node: self.me.node.0,
            region: self.me.region.as_str().to_owned(),
            channel: self.channel.into(),
            development: mode_code(&self.me.views.load()),
        };
        for frame in [Frame::Hello(hello)].into_iter().chain(first.map(Frame::Message)) {
            tx.send(GossipRequest { frame: Some(frame) }).await?;
        }
        let responses = client.gossip(ReceiverStream::new(rx)).await;
        let mut responses = responses.map_err(|status| self.check_eviction(status))?.into_inner();
        let mut keep_open = self.keep_open.clone();
        loop {
            tokio::select! {
                biased;
                response = responses.message() => {
                    let response = response.map_err(|status| self.check_eviction(status))?;
                    response.ok_or("the peer closed the stream")?;
                }
                message = messages.recv() => match message {
                    Some(message) => {
                        tx.send(GossipRequest { frame: Some(Frame::Message(message)) }).await?;
                    }
                    None => return Ok(()),
                },
                () = idle(&mut keep_open) => return Ok(()),
            }
        }
    }
}

/// Waits until the flag has `value`. Returns false if the peer was removed.
async fn wait_until(keep_open: &mut watch::Receiver<bool>, value: bool) -> bool {
    keep_open.wait_for(|current| *current == value).await.is_ok()
}

/// Waits until a stream that need not stay open has been idle for long enough.
async fn idle(keep_open: &mut watch::Receiver<bool>) {
    wait_until(keep_open, false).await;
    tokio::time::sleep(IDLE_TIMEOUT).await;
}
