//! Connections to other nodes: two gossip streams, a Raft stream and an RPC channel for each, all
//! subject to fault injection.

pub mod dial;
mod raft_stream;

use std::{collections::BTreeMap, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::{Mutex, RwLock};
use tidegate_consensus::RaftMessage;
use tidegate_proto::peer::v1::{
    Channel as WireChannel, ForwardCallRequest, ForwardCallResponse, GossipRequest, Hello,
    gossip_request::Frame, peer_service_client::PeerServiceClient,
};
use tidegate_replica::{Channel, NodeId, RegionName};
use tidegate_service::View;
use tokio::{
    sync::{Notify, mpsc},
    task::JoinHandle,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport;

use crate::{
    peers::{
        dial::Dialer,
        raft_stream::{RaftChannel, RaftSender},
    },
    views::Views,
};
use tidegate_net::fault_injection::{
    LinkModel,
    shaper::{LinkEnds, delay_unary, shape},
};

/// Queue capacity of each peer's urgent channel.
const URGENT_MAX: usize = 4_096;
/// Queue capacity of each peer's bulk channel. Excess pushes are dropped and pulled later.
const BULK_MAX: usize = 8_192;
const RECONNECT_DELAY: Duration = Duration::from_millis(250);
/// The maximum size of a peer message in bytes: a whole Raft batch or one page of a catch-up.
pub const PEER_MESSAGE_MAX: usize = 16 << 20;

/// A peer's region and network address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddress {
    /// The node's region.
    pub region: RegionName,
    /// The node's peer address, `host:port`.
    pub address: String,
}

#[derive(Debug)]
struct Peer {
    address: PeerAddress,
    urgent: mpsc::Sender<Bytes>,
    bulk: mpsc::Sender<Bytes>,
    rpc_channel: Mutex<Option<transport::Channel>>,
    raft: RaftChannel,
    tasks: Vec<JoinHandle<()>>,
}

impl Drop for Peer {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

/// This node's identity, as presented to its peers.
#[derive(Clone, Debug)]
pub(crate) struct LocalNode {
    pub(crate) cluster: String,
    pub(crate) node: NodeId,
    pub(crate) region: RegionName,
    pub(crate) views: Arc<Views>,
    /// Notified when a peer reports that this node was evicted.
    pub(crate) eviction_reported: Arc<Notify>,
}

/// The metadata key set when a gossip stream is rejected because its sender was evicted.
pub(crate) const EVICTED_HEADER: &str = "x-tidegate-evicted";

/// The connections to all peers.
#[derive(Debug)]
pub struct Peers {
    me: LocalNode,
    dialer: Dialer,
    link: Arc<LinkModel>,
    known: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
    task_panicked: Arc<Notify>,
}

/// Why a request to a peer failed.
#[derive(Debug, thiserror::Error)]
pub enum PeerCallError {
    /// The node is not a known peer. Nothing was sent.
    #[error("unknown node {0}")]
    Unknown(NodeId),
    /// No connection could be established. Nothing was sent.
    #[error("failed to connect to node {0}")]
    Connect(NodeId, #[source] transport::Error),
    /// The peer responded with a gRPC error.
    #[error("peer returned an error")]
    Status(#[from] tonic::Status),
    /// The peer rejected a Raft message.
    #[error("peer rejected the request: {0}")]
    Rejected(String),
    /// The connection broke before the response arrived.
    #[error("connection lost")]
    ConnectionLost,
    /// No response arrived in time.
    #[error("request timed out")]
    Timeout,
}

impl Peers {
    pub(crate) fn new(me: LocalNode, dialer: Dialer, link: Arc<LinkModel>) -> Self {
        Self { me, dialer, link, known: RwLock::default(), task_panicked: Arc::default() }
    }

    /// Waits until one of the tasks that maintain the streams to a peer panics.
    pub async fn panicked(&self) {
        self.task_panicked.notified().await;
    }

    /// Spawns a task that runs until its peer is removed.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        let panicked = Arc::clone(&self.task_panicked);
        tokio::spawn(AssertUnwindSafe(task).catch_unwind().map(move |result| {
            if result.is_err() {
                panicked.notify_one();
            }
        }))
    }

    /// Waits until a peer reports that this node was evicted.
    pub async fn wait_for_eviction_report(&self) {
        self.me.eviction_reported.notified().await;
    }

    /// Triggers a membership check, as if a peer had reported an eviction.
    pub fn report_eviction(&self) {
        self.me.eviction_reported.notify_one();
    }

    /// Returns the IDs of all peers.
    pub fn known(&self) -> Vec<NodeId> {
        self.known.read().keys().copied().collect()
    }

    /// Replaces the set of peers, keeping the connections of those whose address is unchanged.
    pub fn set(&self, addresses: &BTreeMap<NodeId, PeerAddress>) {
        let mut peers = self.known.write();
        peers.retain(|node, peer| addresses.get(node) == Some(&peer.address));
        for (node, address) in addresses {
            if *node != self.me.node && !peers.contains_key(node) {
                peers.insert(*node, Arc::new(self.start(*node, address.clone())));
            }
        }
    }

    /// Queues a gossip message. If the queue is full, drops it; anti-entropy repairs the loss.
    pub fn send(&self, to: NodeId, channel: Channel, message: Bytes) {
        let peers = self.known.read();
        let Some(peer) = peers.get(&to) else { return };
        let queue = match channel {
            Channel::Urgent => &peer.urgent,
            Channel::Bulk => &peer.bulk,
        };
        if queue.try_send(message).is_err() {
            tracing::debug!(%to, ?channel, "peer queue is full; dropped a gossip message");
        }
    }

    fn start(&self, node: NodeId, address: PeerAddress) -> Peer {
        let ends = LinkEnds { from: self.me.region.clone(), to: address.region.clone() };
        let mut tasks = Vec::new();
        let mut open_channel = |kind: WireChannel, capacity: usize| {
            let (input, queued) = mpsc::channel(capacity);
            let (shaped, output) = mpsc::channel(capacity);
            tasks.push(self.spawn(shape(Arc::clone(&self.link), ends.clone(), queued, shaped)));
            let sender = GossipSender {
                me: self.me.clone(),
                dialer: self.dialer.clone(),
                node,
                address: address.address.clone(),
                channel: kind,
            };
            tasks.push(self.spawn(sender.run(output)));
            input
        };
        let urgent = open_channel(WireChannel::Urgent, URGENT_MAX);
        let bulk = open_channel(WireChannel::Bulk, BULK_MAX);
        let (raft, requests) = RaftChannel::new();
        let raft_sender =
            RaftSender { dialer: self.dialer.clone(), node, address: address.address.clone() };
        tasks.push(self.spawn(raft_sender.run(requests)));
        Peer { address, urgent, bulk, rpc_channel: Mutex::new(None), raft, tasks }
    }

    /// Sends a Raft message and waits up to `timeout` for the response, subject to fault injection.
    pub async fn raft(
        &self,
        to: NodeId,
        timeout: Duration,
        message: RaftMessage,
    ) -> Result<Bytes, PeerCallError> {
        let peer = self.known.read().get(&to).cloned().ok_or(PeerCallError::Unknown(to))?;
        self.with_fault_injection(&peer, timeout, peer.raft.request(message)).await
    }

    /// Applies injected faults to a request and its response. A dropped message results in a
    /// timeout.
    async fn with_fault_injection<T>(
        &self,
        peer: &Peer,
        timeout: Duration,
        exchange: impl Future<Output = Result<T, PeerCallError>>,
    ) -> Result<T, PeerCallError> {
        let outbound = LinkEnds { from: self.me.region.clone(), to: peer.address.region.clone() };
        let inbound = LinkEnds { from: outbound.to.clone(), to: outbound.from.clone() };
        let exchange = async {
            if !delay_unary(&self.link, &outbound).await {
                core::future::pending::<()>().await;
            }
            let response = exchange.await;
            if !delay_unary(&self.link, &inbound).await {
                core::future::pending::<()>().await;
            }
            response
        };
        tokio::time::timeout(timeout, exchange).await.unwrap_or(Err(PeerCallError::Timeout))
    }

    /// Runs an RPC on a peer within `timeout`, subject to fault injection.
    pub async fn call<T, F, R>(
        &self,
        to: NodeId,
        timeout: Duration,
        rpc: F,
    ) -> Result<T, PeerCallError>
    where
        F: FnOnce(PeerServiceClient<transport::Channel>) -> R,
        R: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let peer = self.known.read().get(&to).cloned().ok_or(PeerCallError::Unknown(to))?;
        let exchange = async {
            let response = rpc(self.client(to, &peer).await?).await;
            if let Err(status) = &response
                && status.code() == tonic::Code::Unavailable
            {
                peer.rpc_channel.lock().take();
            }
            Ok(response?.into_inner())
        };
        self.with_fault_injection(&peer, timeout, exchange).await
    }

    /// Forwards a request, bypassing fault injection, so that the console can heal a partition that
    /// it created.
    pub async fn forward_without_faults(
        &self,
        to: NodeId,
        timeout: Duration,
        request: ForwardCallRequest,
    ) -> Result<ForwardCallResponse, PeerCallError> {
        let peer = self.known.read().get(&to).cloned().ok_or(PeerCallError::Unknown(to))?;
        let exchange =
            async { Ok(self.client(to, &peer).await?.forward_call(request).await?.into_inner()) };
        let response = tokio::time::timeout(timeout, exchange).await;
        response
            .unwrap_or(Err(PeerCallError::Timeout))
            .inspect_err(|_| *peer.rpc_channel.lock() = None)
    }

    /// Connects to a node that is not a peer. Returns `None` if that fails or a fault is injected.
    pub(crate) async fn connect(
        &self,
        to: NodeId,
        address: &PeerAddress,
    ) -> Option<PeerServiceClient<transport::Channel>> {
        let ends = LinkEnds { from: self.me.region.clone(), to: address.region.clone() };
        delay_unary(&self.link, &ends).await.then_some(())?;
        self.dialer.channel(to, &address.address).await.ok().map(PeerServiceClient::new)
    }

    async fn client(
        &self,
        to: NodeId,
        peer: &Peer,
    ) -> Result<PeerServiceClient<transport::Channel>, PeerCallError> {
        let cached = peer.rpc_channel.lock().clone();
        let channel = if let Some(channel) = cached {
            channel
        } else {
            let dialed = self.dialer.channel(to, &peer.address.address).await;
            let channel = dialed.map_err(|e| PeerCallError::Connect(to, e))?;
            peer.rpc_channel.lock().get_or_insert(channel).clone()
        };
        Ok(PeerServiceClient::new(channel)
            .max_decoding_message_size(PEER_MESSAGE_MAX)
            .max_encoding_message_size(PEER_MESSAGE_MAX))
    }
}

/// Returns the cluster's mode as encoded in a hello: 0 for unknown, 1 for production, 2 for
/// development.
pub fn mode_code(view: &View) -> u32 {
    view.directory.cluster().map_or(0, |c| if c.development { 2 } else { 1 })
}

/// Maintains one gossip stream to one peer.
struct GossipSender {
    me: LocalNode,
    dialer: Dialer,
    node: NodeId,
    address: String,
    channel: WireChannel,
}

impl GossipSender {
    async fn run(self, mut messages: mpsc::Receiver<Bytes>) {
        loop {
            if let Err(error) = self.run_stream(&mut messages).await {
                tracing::debug!(
                    node = %self.node,
                    channel = ?self.channel,
                    %error,
                    "gossip stream failed"
                );
            }
            if messages.is_closed() {
                return;
            }
            // Messages queued while the peer was unreachable are stale. Gossip resends what is
            // needed.
            while messages.try_recv().is_ok() {}
            tokio::time::sleep(RECONNECT_DELAY).await;
        }
    }

    /// Triggers a membership check if the error reports that this node was evicted.
    fn check_eviction(&self, status: tonic::Status) -> tonic::Status {
        if status.metadata().contains_key(EVICTED_HEADER) {
            self.me.eviction_reported.notify_one();
        }
        status
    }

    async fn run_stream(
        &self,
        messages: &mut mpsc::Receiver<Bytes>,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let connection = self.dialer.channel(self.node, &self.address).await?;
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
        tx.send(GossipRequest { frame: Some(Frame::Hello(hello)) }).await?;
        let responses = client.gossip(ReceiverStream::new(rx)).await;
        let mut responses = responses.map_err(|status| self.check_eviction(status))?.into_inner();
        loop {
            tokio::select! {
                biased;
                response = responses.message() => match response
                    .map_err(|status| self.check_eviction(status))?
                {
                    Some(_) => {}
                    None => return Ok(()),
                },
                message = messages.recv() => match message {
                    Some(message) => {
                        tx.send(GossipRequest { frame: Some(Frame::Message(message)) }).await?;
                    }
                    None => return Ok(()),
                },
            }
        }
    }
}
