//! The handle to the gossip driver, and the inputs that the driver accepts.
//!
//! Peer messages, local commits and status queries all go through bounded queues.

mod queues;
mod suspicions;

use core::sync::atomic::{AtomicBool, Ordering};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tidegate_replica::{
    BatchScheduler, Clock, Coverage, CoverageScope, Dot, Frame, GroupId, Members, Message, NodeId,
    Origin, PropagationEvent,
};
use tokio::sync::{broadcast, mpsc, oneshot};

pub(crate) use self::queues::Queues;
pub use self::suspicions::{SelfCheck, SelfCheckVerdict, Suspicions};
pub use crate::freshness::max_staleness;
use crate::{freshness::Freshness, signing::RejectedFrame};

/// Capacity of the driver's input queue. When it is full, peers and proposers wait.
pub(crate) const INPUTS_MAX: usize = 16_384;
/// Capacity of the priority queue for node-local records.
const URGENT_MAX: usize = 4_096;
/// How many propagation events a subscriber may lag behind before it misses some.
const EVENTS_MAX: usize = 16_384;

/// An event or query for the gossip driver.
#[derive(Debug)]
pub enum GossipInput {
    /// A decoded and verified message from a peer.
    Verified {
        /// The sender.
        from: NodeId,
        /// The message.
        message: Message,
    },
    /// A peer's message failed verification.
    Rejected {
        /// The sender.
        from: NodeId,
        /// The rejected position, and the reason.
        rejection: RejectedFrame,
    },
    /// This node appended a frame to its local log. The frame is durable and published.
    Appended {
        /// The frame.
        frame: Frame,
        /// Monotonic time at which the append began.
        started_at: Duration,
    },
    /// A group in which this node votes committed and applied entries.
    Committed {
        /// The resulting frames, in log order.
        frames: Vec<Frame>,
        /// Monotonic time at which applying began.
        started_at: Duration,
        /// Whether this node pushes the frames to its peers.
        push: bool,
        /// The group's state hash after the last frame.
        digest: Vec<(GroupId, [u8; 32])>,
    },
    /// The directory's member list changed.
    Members(Members),
    /// The groups in which this node votes changed. See [`Gossip::set_own_groups`].
    OwnGroups {
        /// All groups in which it now votes.
        groups: Vec<GroupId>,
        /// Signaled once no merge of these groups is pending.
        done: oneshot::Sender<()>,
    },
    /// This node's copy of a group in which it does not vote is wrong, and must be resynced.
    Resync(GroupId),
    /// The last positions of each group's past generations.
    GenerationsEnded(BTreeMap<GroupId, Vec<u64>>),
    /// A `ReadIndex` that the replica requested has completed.
    Confirmed {
        /// Identifies the request.
        id: tidegate_replica::ConfirmId,
        /// The positions confirmed by a quorum.
        positions: Vec<(Origin, u64)>,
    },
    /// Node-local records transferred by an evicted node.
    Transferred(Frame),
    /// Queries which nodes have published a set of positions, and asks about the others.
    Coverage {
        /// The positions.
        positions: Clock,
        /// The nodes to consider.
        scope: CoverageScope,
        /// Receives the result.
        reply: oneshot::Sender<Coverage>,
    },
    /// Queries the replication status.
    GossipStatus(oneshot::Sender<GossipStatus>),
}

impl GossipInput {
    /// Returns true for a peer's message about node-local records.
    pub fn is_urgent(&self) -> bool {
        match self {
            Self::Verified { message, .. } => message.is_urgent(),
            Self::Rejected { rejection, .. } => rejection.dot.origin.node().is_some(),
            _ => false,
        }
    }
}

/// The replication status of this node and its peers.
#[derive(Clone, Debug)]
pub struct GossipStatus {
    /// The positions that this node has published.
    pub published: Clock,
    /// The positions that each member last reported as published.
    pub peers: BTreeMap<NodeId, Clock>,
}

/// Handle to the gossip driver.
#[derive(Clone, Debug)]
pub struct Gossip {
    pub(crate) inputs: mpsc::Sender<GossipInput>,
    /// The priority queue for node-local records and messages about them.
    urgent: mpsc::Sender<GossipInput>,
    /// Reports each change's arrival at another node.
    pub events: broadcast::Sender<PropagationEvent>,
    /// Recent events, for queries about changes that have already reached some nodes.
    recent: Arc<Mutex<VecDeque<PropagationEvent>>>,
    /// When the view of each group was last known to be current.
    pub freshness: Arc<Freshness>,
    /// When the pull of each group from an authoritative source last advanced.
    pub(crate) advanced: Arc<Mutex<BTreeMap<GroupId, Duration>>>,
    /// The positions up to which tombstones may be collected.
    pub(crate) collectable: Arc<ArcSwap<Clock>>,
    /// Groups in which this node's state differed from a voter's.
    pub suspicions: Suspicions,
    /// Set when a commit notification was dropped because the queue was full.
    overflowed: Arc<AtomicBool>,
}

impl Gossip {
    /// Creates the handle and the driver's receiving queues.
    pub(crate) fn new() -> (Self, Queues) {
        let (inputs, normal) = mpsc::channel(INPUTS_MAX);
        let (urgent, urgent_receiver) = mpsc::channel(URGENT_MAX);
        let events = broadcast::Sender::new(EVENTS_MAX);
        (
            Self {
                inputs,
                urgent,
                events,
                recent: Arc::default(),
                freshness: Arc::default(),
                advanced: Arc::default(),
                collectable: Arc::default(),
                suspicions: Suspicions::default(),
                overflowed: Arc::default(),
            },
            Queues { urgent: urgent_receiver, normal, turns: BatchScheduler::default() },
        )
    }

    /// Notifies the driver of a commit without waiting. Returns false if the queue is full, in
    /// which case the driver reads the commit from the view once it has drained the queue.
    pub(crate) fn try_send_committed(&self, input: GossipInput) -> bool {
        let is_sent = self.inputs.try_send(input).is_ok();
        if !is_sent {
            self.overflowed.store(true, Ordering::Release);
        }
        is_sent
    }

    /// Returns true if a commit notification was dropped and has not been recovered.
    pub(crate) fn has_overflowed(&self) -> bool {
        self.overflowed.load(Ordering::Acquire)
    }

    /// Returns true, once, if the queue overflowed and has since been drained.
    pub(crate) fn take_overflow(&self) -> bool {
        self.has_overflowed()
            && self.inputs.capacity() == self.inputs.max_capacity()
            && self.overflowed.swap(false, Ordering::AcqRel)
    }

    /// Broadcasts an event and keeps it for later queries.
    pub(crate) fn publish_event(&self, event: PropagationEvent) {
        let mut recent = self.recent.lock();
        if recent.len() == EVENTS_MAX {
            recent.pop_front();
        }
        recent.push_back(event.clone());
        drop(recent);
        let _listeners = self.events.send(event).unwrap_or(0);
    }

    /// Returns the retained propagation events of these changes, oldest first.
    pub fn recent_events(&self, dots: &BTreeSet<Dot>) -> Vec<PropagationEvent> {
        self.recent.lock().iter().filter(|e| dots.contains(&e.dot)).cloned().collect()
    }

    /// Sends an input to the driver, waiting while the queue is full. Does nothing after shutdown.
    pub async fn send(&self, input: GossipInput) {
        if self.inputs.send(input).await.is_err() {
            tracing::trace!("gossip driver has stopped");
        }
    }

    /// Returns the status of the gossip driver, or `None` if it has stopped.
    pub async fn status(&self) -> Option<GossipStatus> {
        let (reply, status) = oneshot::channel();
        self.send(GossipInput::GossipStatus(reply)).await;
        status.await.ok()
    }

    /// Sets the Raft groups in which this node votes, and waits until the driver has stored and
    /// published its last merge for them. Only then may their logs write to the store, the digests
    /// and the view.
    pub async fn set_own_groups(&self, groups: Vec<GroupId>) {
        let (done, finished) = oneshot::channel();
        self.send(GossipInput::OwnGroups { groups, done }).await;
        let _driver_stopped = finished.await;
    }

    /// Sends an input to the driver, or drops it if the queue is full.
    pub fn try_send(&self, input: GossipInput) {
        if self.inputs.try_send(input).is_err() {
            tracing::debug!("gossip queue is full; dropped a message");
        }
    }

    /// Like [`send`](Self::send), but takes priority over all other inputs.
    pub async fn send_urgent(&self, input: GossipInput) {
        if self.urgent.send(input).await.is_err() {
            tracing::trace!("gossip driver has stopped");
        }
    }

    /// Returns the monotonic time at which a pull of `group` from an authoritative source last
    /// advanced. The group's position moves only when the whole pull has arrived.
    pub fn advanced_at(&self, group: GroupId) -> Option<Duration> {
        self.advanced.lock().get(&group).copied()
    }

    /// Returns the staleness bound of `groups` at `now`, or `None` if the home region of one of
    /// them has never been reached.
    pub fn staleness(&self, now: Duration, groups: &[GroupId]) -> Option<Duration> {
        max_staleness(&self.freshness.load(), now, groups)
    }
}
