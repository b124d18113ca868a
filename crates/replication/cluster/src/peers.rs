//! Connections to other nodes: two gossip streams, a Raft stream and an RPC channel for each, all
//! subject to fault injection.
//!
//! Two nodes are *linked* if one of them is a [hub](crate::hubs). Connections between other nodes
//! are opened on demand, and closed when they are idle.

mod backoff;
pub mod dial;
mod gossip_stream;
mod raft_stream;
mod rpc_channel;
mod silences;

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::AssertUnwindSafe,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::RwLock;
use tidegate_consensus::RaftMessage;
use tidegate_proto::peer::v1::{
    Channel as WireChannel, ForwardCallRequest, ForwardCallResponse,
    peer_service_client::PeerServiceClient,
};
use tidegate_replica::{Channel, NodeId, RegionName};
use tidegate_service::View;
use tokio::{
    sync::{Notify, mpsc, watch},
    task::JoinHandle,
};
use tonic::transport;

pub use self::silences::Silences;
use crate::{
    peers::{
        backoff::Backoff,
        dial::Dialer,
        gossip_stream::GossipSender,
        raft_stream::{RaftChannel, RaftSender},
        rpc_channel::RpcChannel,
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
/// How long a connection that was opened on demand stays open without being used.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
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

/// The handle to one gossip stream.
#[derive(Debug)]
struct GossipChannel {
    queue: mpsc::Sender<Bytes>,
    keep_open: watch::Sender<bool>,
}

#[derive(Debug)]
struct Peer {
    address: PeerAddress,
    urgent: GossipChannel,
    bulk: GossipChannel,
    rpc: Arc<RpcChannel>,
    raft: RaftChannel,
    /// Ends the backoff of the connections that the peer has refused.
    returned: watch::Sender<()>,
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
    hub_count: AtomicUsize,
    silences: Silences,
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
    Connect(NodeId, #[source] Arc<transport::Error>),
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
        Self {
            me,
            dialer,
            link,
            known: RwLock::default(),
            hub_count: AtomicUsize::new(0),
            silences: Silences::default(),
            task_panicked: Arc::default(),
        }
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

    /// Returns the record of the voters that do not respond to this node.
    pub fn silences(&self) -> &Silences {
        &self.silences
    }

    /// Returns the IDs of all peers.
    pub fn known(&self) -> Vec<NodeId> {
        self.known.read().keys().copied().collect()
    }

    /// Returns the IDs of the peers that this node keeps in contact with. Periodic requests go only
    /// to these.
    pub fn linked(&self) -> Vec<NodeId> {
        let peers = self.known.read();
        peers.iter().filter(|(_, peer)| peer.is_linked()).map(|(node, _)| *node).collect()
    }

    /// Returns true if this node keeps in contact with `node`.
    pub fn is_linked(&self, node: NodeId) -> bool {
        self.known.read().get(&node).is_some_and(|peer| peer.is_linked())
    }

    /// Returns the number of peers that this node pings in turn.
    pub(crate) fn hub_count(&self) -> usize {
        self.hub_count.load(Ordering::Relaxed)
    }

    /// Records that a peer has sent its first message on a new stream, and so is running.
    pub fn note_returned(&self, node: NodeId) {
        if let Some(peer) = self.known.read().get(&node) {
            peer.returned.send_replace(());
        }
    }

    /// Replaces the set of peers, keeping the connections of those whose address is unchanged.
    /// Without `hubs`, every node is one.
    pub fn set(&self, addresses: &BTreeMap<NodeId, PeerAddress>, hubs: Option<&BTreeSet<NodeId>>) {
        let mut peers = self.known.write();
        peers.retain(|node, peer| addresses.get(node) == Some(&peer.address));
        for (node, address) in addresses {
            if *node != self.me.node && !peers.contains_key(node) {
                peers.insert(*node, Arc::new(self.start(*node, address.clone())));
            }
        }
        let is_hub = |node: NodeId| hubs.is_none_or(|hubs| hubs.contains(&node));
        for (node, peer) in peers.iter() {
            peer.urgent.keep_open.send_replace(is_hub(self.me.node) || is_hub(*node));
            // A read replica rarely has bulk data to send.
            peer.bulk.keep_open.send_replace(is_hub(self.me.node));
        }
        self.hub_count.store(hubs.map_or(peers.len(), BTreeSet::len), Ordering::Relaxed);
    }

    /// Queues a gossip message. If the queue is full, drops it; anti-entropy repairs the loss.
    pub fn send(&self, to: NodeId, channel: Channel, message: Bytes) {
        let peers = self.known.read();
        let Some(peer) = peers.get(&to) else { return };
        let queue = match channel {
            Channel::Urgent => &peer.urgent.queue,
            Channel::Bulk => &peer.bulk.queue,
        };
        if queue.try_send(message).is_err() {
            tracing::debug!(%to, ?channel, "peer queue is full; dropped a gossip message");
        }
    }

    fn start(&self, node: NodeId, address: PeerAddress) -> Peer {
        let ends = LinkEnds { from: self.me.region.clone(), to: address.region.clone() };
        let (returned, peer_returned) = watch::channel(());
        let backoff = Backoff::new(Arc::clone(&self.dialer.platform), peer_returned);
        let mut tasks = Vec::new();
        let mut open_channel = |kind: WireChannel, capacity: usize| {
            let (queue, queued) = mpsc::channel(capacity);
            let (shaped, output) = mpsc::channel(capacity);
            tasks.push(self.spawn(shape(Arc::clone(&self.link), ends.clone(), queued, shaped)));
            let keep_open = watch::Sender::new(false);
            let sender = GossipSender {
                me: self.me.clone(),
                dialer: self.dialer.clone(),
                node,
                address: address.address.clone(),
                channel: kind,
                keep_open: keep_open.subscribe(),
                backoff: backoff.clone(),
            };
            tasks.push(self.spawn(sender.run(output)));
            GossipChannel { queue, keep_open }
        };
        let urgent = open_channel(WireChannel::Urgent, URGENT_MAX);
        let bulk = open_channel(WireChannel::Bulk, BULK_MAX);
        let (raft, requests) = RaftChannel::new();
        let raft_sender =
            RaftSender { dialer: self.dialer.clone(), node, address: address.address.clone() };
        tasks.push(self.spawn(raft_sender.run(requests, backoff.clone())));
        let rpc = Arc::new(RpcChannel::default());
        let connect =
            Arc::clone(&rpc).run(self.dialer.clone(), node, address.address.clone(), backoff);
        tasks.push(self.spawn(connect));
        Peer { address, urgent, bulk, rpc, raft, returned, tasks }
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
            let response = rpc(peer.client(to).await?).await;
            Ok(response.inspect_err(|status| peer.rpc.check(status))?.into_inner())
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
        let exchange = async {
            let response = peer.client(to).await?.forward_call(request).await;
            Ok(response.inspect_err(|status| peer.rpc.check(status))?.into_inner())
        };
        tokio::time::timeout(timeout, exchange).await.unwrap_or(Err(PeerCallError::Timeout))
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
}

impl Peer {
    async fn client(
        &self,
        node: NodeId,
    ) -> Result<PeerServiceClient<transport::Channel>, PeerCallError> {
        Ok(PeerServiceClient::new(self.rpc.get(node).await?)
            .max_decoding_message_size(PEER_MESSAGE_MAX)
            .max_encoding_message_size(PEER_MESSAGE_MAX))
    }

    fn is_linked(&self) -> bool {
        *self.urgent.keep_open.borrow()
    }
}

/// Returns the cluster's mode as encoded in a hello: 0 for unknown, 1 for production, 2 for
/// development.
pub fn mode_code(view: &View) -> u32 {
    view.directory.cluster().map_or(0, |c| if c.development { 2 } else { 1 })
}
