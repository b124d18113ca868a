//! The links to other nodes, and the table of what this node knows about each (ADR 60).
//!
//! A *link* is one connection that either node may have opened. It carries heartbeats, gossip, Raft
//! messages and calls in both directions. Two nodes are *linked* if one of them is a
//! [hub](crate::hubs). Any other link is opened on demand, and closed when it is idle.
//!
//! | to | use |
//! |---|---|
//! | know whether a peer is alive, or what it has announced | [`Peers::contact`] |
//! | wait for either to change | [`Peers::changes`] |
//! | tell all peers about this node | [`Peers::announce`] |
//! | send a request | [`Peers::call`], or [`Peers::transfer`] if it is large |

mod calls;
pub mod dial;
mod link;
mod open;
pub mod rpc;
mod session;
mod table;

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::AssertUnwindSafe,
    sync::{Arc, Weak, atomic::AtomicU64},
    time::Duration,
};

use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::{Mutex, RwLock};
use tidegate_net::{
    fault_injection::{LinkModel, shaper::LinkEnds},
    log_throttle::LogThrottle,
    platform::{BoxFuture, Platform as _},
};
use tidegate_proto::peer::v1::{
    Announcement, Answer, Heartbeat, LinkChannel, MethodCall, RaftRequest,
};
use tidegate_replica::{Channel, NodeId, RegionName};
use tokio::sync::{Notify, watch};

pub use self::{
    calls::PeerCallError,
    link::{
        channels::PEER_MESSAGE_MAX,
        heartbeat::{HEARTBEAT_INTERVAL, SILENCE_MAX},
    },
    rpc::PeerClient,
    table::{Contact, Liveness, PeerAddress},
};
use self::{
    dial::Dialer,
    link::Link,
    table::{Now, Table},
};
use crate::clock::ClusterClock;

/// Handles what peers send. Each method authorizes its input first.
pub trait Inbox: core::fmt::Debug + Send + Sync {
    /// Passes a gossip message to the driver, once that has room for it.
    fn gossip(&self, from: NodeId, channel: Channel, message: Bytes) -> BoxFuture<()>;
    /// Passes a message to a Raft group. The answer has no number yet.
    fn raft(&self, from: NodeId, request: RaftRequest) -> BoxFuture<Answer>;
    /// Runs a method of `PeerService`. The answer has no number yet.
    fn method(&self, from: NodeId, call: MethodCall) -> BoxFuture<Answer>;
}

/// This node's identity, as presented to its peers.
#[derive(Clone, Debug)]
struct LocalNode {
    cluster: String,
    node: NodeId,
    region: RegionName,
    /// A random ID of this run of the process.
    run: u64,
}

/// The links to all peers, and the peer table.
#[derive(Debug)]
pub struct Peers {
    me: LocalNode,
    dialer: Dialer,
    clock: Arc<ClusterClock>,
    faults: Arc<LinkModel>,
    table: Mutex<Table>,
    own: Mutex<Arc<Announcement>>,
    inbox: RwLock<Option<Weak<dyn Inbox>>>,
    last_link_id: AtomicU64,
    changes: watch::Sender<()>,
    /// Notified when a link opens, or an attempt to open one ends.
    route_changed: Notify,
    /// Notified when a peer reports that this node was evicted.
    eviction_reported: Notify,
    task_panicked: Notify,
    is_closed: watch::Sender<bool>,
    protocol_warnings: LogThrottle,
}

impl Peers {
    pub(crate) fn new(
        cluster: &str,
        node: NodeId,
        region: &RegionName,
        dialer: Dialer,
        clock: &Arc<ClusterClock>,
        faults: &Arc<LinkModel>,
    ) -> Self {
        let mut run = [0; 8];
        dialer.platform.entropy(&mut run);
        let run = u64::from_le_bytes(run);
        Self {
            me: LocalNode { cluster: cluster.to_owned(), node, region: region.clone(), run },
            dialer,
            clock: Arc::clone(clock),
            faults: Arc::clone(faults),
            table: Mutex::default(),
            own: Mutex::default(),
            inbox: RwLock::default(),
            last_link_id: AtomicU64::new(0),
            changes: watch::Sender::new(()),
            route_changed: Notify::new(),
            eviction_reported: Notify::new(),
            task_panicked: Notify::new(),
            is_closed: watch::Sender::new(false),
            protocol_warnings: LogThrottle::default(),
        }
    }

    /// Replaces the known peers, and opens links to those that this node is linked to.
    pub fn set(
        self: &Arc<Self>,
        addresses: &BTreeMap<NodeId, PeerAddress>,
        hubs: &BTreeSet<NodeId>,
    ) {
        let is_hub = hubs.contains(&self.me.node);
        let mut table = self.table.lock();
        table.set(addresses, |node| is_hub || hubs.contains(&node), self.now());
        table.fellow_hubs = if is_hub { hubs.clone() } else { BTreeSet::new() };
        for (node, peer) in table.rows.iter_mut().filter(|(_, peer)| peer.is_linked) {
            self.start_dialing(*node, peer);
        }
        drop(table);
        self.table_changed();
    }

    /// Starts to serve the peers, for as long as the caller keeps `inbox`. Until then, this node
    /// can call them, but they do not consider it alive.
    pub fn serve(&self, inbox: &Arc<dyn Inbox>) {
        *self.inbox.write() = Some(Arc::downgrade(inbox));
        self.clock.start_measuring();
        self.table.lock().start_asking(self.now());
        self.send_heartbeats();
    }

    /// Permanently closes all links.
    pub(crate) fn close(&self) {
        self.is_closed.send_replace(true);
        self.table.lock().set(&BTreeMap::new(), |_| false, self.now());
        self.route_changed.notify_waiters();
    }

    /// Waits until the task of a link panics.
    pub async fn panicked(&self) {
        self.task_panicked.notified().await;
    }

    /// Waits until a peer reports that this node was evicted.
    pub async fn wait_for_eviction_report(&self) {
        self.eviction_reported.notified().await;
    }

    /// Triggers a membership check, as if a peer had reported an eviction.
    pub fn report_eviction(&self) {
        self.eviction_reported.notify_one();
    }

    /// Spawns a task that ends when the links are closed, at the latest.
    fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        let (peers, mut is_closed) = (Arc::clone(self), self.is_closed.subscribe());
        let task = AssertUnwindSafe(task.boxed()).catch_unwind();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = is_closed.wait_for(|is_closed| *is_closed) => {}
                result = task => if result.is_err() {
                    peers.task_panicked.notify_one();
                },
            }
        });
    }

    fn inbox(&self) -> Option<Arc<dyn Inbox>> {
        self.inbox.read().as_ref()?.upgrade()
    }

    fn now(&self) -> Now {
        Now { monotonic: self.clock.monotonic(), running: self.clock.running_time() }
    }

    /// Returns the direction from this node to a region, for fault injection.
    fn ends(&self, to: &RegionName) -> LinkEnds {
        LinkEnds { from: self.me.region.clone(), to: to.clone() }
    }
}

/// The peer table.
impl Peers {
    /// Returns the IDs of all known peers.
    pub fn known(&self) -> Vec<NodeId> {
        let table = self.table.lock();
        table.rows.iter().filter(|(_, peer)| peer.address.is_some()).map(|(id, _)| *id).collect()
    }

    /// Returns the IDs of the peers to which this node keeps a link open.
    pub fn linked(&self) -> Vec<NodeId> {
        let table = self.table.lock();
        table.rows.iter().filter(|(_, peer)| peer.is_linked).map(|(id, _)| *id).collect()
    }

    /// Returns a peer's row. For an unknown node, its liveness is unknown too.
    pub fn contact(&self, node: NodeId) -> Contact {
        self.table.lock().contact(node, self.now()).unwrap_or_default()
    }

    /// Returns the rows of the nodes that answer this one. They need not be members.
    pub fn answering(&self) -> Vec<(NodeId, Contact)> {
        let (table, now) = (self.table.lock(), self.now());
        let rows = table.rows.iter().filter(|(_, peer)| peer.answers(now));
        rows.filter_map(|(node, _)| Some((*node, table.contact(*node, now)?))).collect()
    }

    /// Returns the monotonic time at which a part of an unfinished gossip message last arrived.
    pub(crate) fn transferred_at(&self, from: NodeId) -> Option<Duration> {
        self.table.lock().rows.get(&from)?.transferred_at
    }

    /// Returns when the first and the latest part of the last large bulk message arrived.
    pub(crate) fn bulk_transfer(&self, from: NodeId) -> Option<core::ops::Range<Duration>> {
        self.table.lock().rows.get(&from)?.bulk_transfer.clone()
    }

    /// Subscribes to changes of the known peers and their links, of whether they answer, and of
    /// their announcements. A peer's change from unknown to silent is only the passing of time.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Returns the state that this node tells its peers.
    pub fn announcement(&self) -> Arc<Announcement> {
        Arc::clone(&self.own.lock())
    }

    /// Changes the state that this node tells its peers, with its next heartbeat to each. Returns
    /// true if it differs from before. Set a part to its default instead of removing it. `change`
    /// runs under a lock, and must not use `self`.
    pub fn announce(&self, change: impl FnOnce(&mut Announcement)) -> bool {
        let mut own = self.own.lock();
        let mut changed = Announcement::clone(&own);
        change(&mut changed);
        let is_changed = changed != **own;
        if is_changed {
            *own = Arc::new(changed);
        }
        is_changed
    }

    fn timeout_factor(&self, node: NodeId) -> u32 {
        self.table.lock().timeout_factor(node)
    }

    fn address(&self, node: NodeId) -> Option<PeerAddress> {
        self.table.lock().rows.get(&node)?.address.clone()
    }

    fn table_changed(&self) {
        // The lock keeps an older list from replacing a newer one.
        let table = self.table.lock();
        self.announce(|own| own.reach = Some(table.reach()));
        drop(table);
        self.changes.send_replace(());
    }
}

/// Gossip and heartbeats.
impl Peers {
    /// Sends a gossip message, or drops it if it cannot go soon. Anti-entropy repairs the loss.
    pub(crate) fn send(self: &Arc<Self>, to: NodeId, channel: Channel, message: Bytes) {
        let channel = match channel {
            Channel::Urgent => LinkChannel::Urgent,
            Channel::Bulk => LinkChannel::Bulk,
        };
        self.send_in(to, channel, message);
    }

    /// Like [`Self::send`], for a digest. It is sent as a part of a heartbeat.
    pub(crate) fn send_digest(self: &Arc<Self>, to: NodeId, digest: Bytes) {
        self.send_in(to, LinkChannel::Control, digest);
    }

    /// Sends a heartbeat on every link now, for an announcement that cannot wait a second.
    pub fn send_heartbeats(&self) {
        let table = self.table.lock();
        let current = table.rows.iter().filter_map(|(node, peer)| {
            Some((*node, Arc::clone(&peer.current()?.link), peer.answers(self.now())))
        });
        let links: Vec<_> = current.collect();
        drop(table);
        for (node, link, answers) in links {
            self.send_heartbeat(node, &link, Bytes::new(), !answers);
        }
    }

    /// Sends a heartbeat that asks for one in return, if there is a link.
    fn greet(&self, to: NodeId) {
        let table = self.table.lock();
        let link = table.rows.get(&to).and_then(|peer| Some(Arc::clone(&peer.current()?.link)));
        drop(table);
        if let Some(link) = link {
            self.send_heartbeat(to, &link, Bytes::new(), true);
        }
    }

    fn send_in(self: &Arc<Self>, to: NodeId, channel: LinkChannel, message: Bytes) {
        let mut table = self.table.lock();
        let Some(peer) = table.rows.get_mut(&to).filter(|peer| peer.address.is_some()) else {
            return;
        };
        let Some(link) = peer.current().map(|open| Arc::clone(&open.link)) else {
            peer.queue(channel, message);
            return self.start_dialing(to, peer);
        };
        drop(table);
        if channel == LinkChannel::Control {
            self.send_heartbeat(to, &link, message, false);
        } else {
            link.send_gossip(channel, message);
        }
    }

    fn send_heartbeat(&self, to: NodeId, link: &Link, digest: Bytes, wants_answer: bool) {
        if self.inbox().is_none() {
            return link.keep_alive();
        }
        let heartbeat = Heartbeat {
            time: self.clock.real_wall().0,
            wants_answer,
            is_receiver_evicted: self.dialer.views.load().directory.departed(to.0).is_some(),
            digest,
            ..Heartbeat::default()
        };
        link.send_heartbeat(heartbeat, || self.clock.running_time(), &self.own);
    }
}
