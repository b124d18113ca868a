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
use bytes::Bytes;
use parking_lot::Mutex;
use tidegate_replica::{
    Clock, Coverage, Dot, Frame, GroupId, Member, Message, NodeId, Origin, PropagationEvent, Scope,
    Turns,
};
use tokio::sync::{broadcast, mpsc, oneshot};

pub(crate) use self::queues::Queues;
pub use self::suspicions::{Examined, Suspicions, Verdict};
pub use crate::freshness::oldest;
use crate::{freshness::Freshness, signing::Refused};

/// Inputs that may wait for the driver. Past it peers and proposers wait.
pub(crate) const INPUTS_MAX: usize = 16_384;
/// Inputs about what nodes write that may wait.
const URGENT_MAX: usize = 4_096;
/// Propagation events that a slow watcher may fall behind before it is told that it missed some.
const EVENTS_MAX: usize = 16_384;

/// An event or query for the gossip driver.
#[derive(Debug)]
pub enum Input {
    /// An encoded message from a peer.
    Received {
        /// The sender.
        from: NodeId,
        /// The encoded message.
        message: Bytes,
    },
    /// A decoded and verified message from a peer.
    Said {
        /// The sender.
        from: NodeId,
        /// The message.
        message: Message,
    },
    /// A peer's message failed verification.
    Refused {
        /// The sender.
        from: NodeId,
        /// The rejected position, and the reason.
        refused: Refused,
    },
    /// This node appended a frame to its local log. The frame is durable and published.
    Appended {
        /// The frame.
        frame: Frame,
        /// Monotonic time at which the append began.
        at: Duration,
    },
    /// A group in which this node votes committed and applied entries.
    Committed {
        /// The resulting frames, in log order.
        frames: Vec<Frame>,
        /// Monotonic time at which applying began.
        at: Duration,
        /// Whether this node pushes the frames to its peers.
        push: bool,
        /// The group's state hash after the last frame.
        digest: Vec<(GroupId, [u8; 32])>,
    },
    /// The directory's member list changed.
    Members(Vec<Member>),
    /// The groups in which this node votes changed. See [`Gossip::hand_over`].
    OwnGroups {
        /// All groups in which it now votes.
        groups: Vec<GroupId>,
        /// Signaled once no merge of these groups is pending.
        done: oneshot::Sender<()>,
    },
    /// This node left a group before its log had reached the position that gossip had delivered.
    LeftEarly {
        /// The group's generation.
        origin: Origin,
        /// The position that the store has.
        stands: u64,
    },
    /// This node's copy of a group in which it does not vote is wrong, and must be resynced.
    FetchAnew(GroupId),
    /// The last positions of each group's past generations.
    Ended(BTreeMap<GroupId, Vec<u64>>),
    /// A `ReadIndex` that the replica requested has completed.
    Confirmed {
        /// Identifies the request.
        id: tidegate_replica::ConfirmId,
        /// The positions confirmed by a quorum.
        positions: Vec<(Origin, u64)>,
    },
    /// Node-local records transferred by an evicted node.
    HandedOver(Frame),
    /// Asks which nodes have published a set of positions.
    Coverage {
        /// The positions.
        positions: Clock,
        /// The nodes to consider.
        scope: Scope,
        /// Receives the result.
        reply: oneshot::Sender<Coverage>,
    },
    /// Asks for the replication status.
    Status(oneshot::Sender<Status>),
}

impl Input {
    /// True for a peer's message about what nodes write.
    pub fn is_urgent(&self) -> bool {
        match self {
            Self::Said { message, .. } => message.is_urgent(),
            Self::Refused { refused, .. } => refused.dot.origin.node().is_some(),
            _ => false,
        }
    }
}

/// The replication status of one peer.
#[derive(Clone, Debug)]
pub struct PeerStatus {
    /// The peer's id.
    pub node: NodeId,
    /// Whether the failure detector considers it alive.
    pub alive: bool,
    /// Its round-trip time, once measured.
    pub rtt: Option<Duration>,
    /// The positions that it last reported as published.
    pub published: Clock,
}

/// The replication status of this node and its peers.
#[derive(Clone, Debug)]
pub struct Status {
    /// The positions that this node has published.
    pub published: Clock,
    /// The status of each member.
    pub peers: Vec<PeerStatus>,
}

/// Handle to the gossip driver.
#[derive(Clone, Debug)]
pub struct Gossip {
    pub(crate) inputs: mpsc::Sender<Input>,
    /// What nodes write, and what is said about it: taken before all else.
    urgent: mpsc::Sender<Input>,
    /// Reports each change's arrival at another node.
    pub events: broadcast::Sender<PropagationEvent>,
    /// The last events, for who asks about a change that has arrived somewhere already.
    recent: Arc<Mutex<VecDeque<PropagationEvent>>>,
    /// When the view of each group was last known to be current.
    pub freshness: Arc<Freshness>,
    /// Up to where tombstones may be collected.
    pub(crate) collectable: Arc<ArcSwap<Clock>>,
    /// Groups in which this node's state differed from a voter's.
    pub suspicions: Suspicions,
    /// Whether a commit was not handed over for want of room.
    full: Arc<AtomicBool>,
}

impl Gossip {
    /// The handle, and the queues that the driver empties.
    pub(crate) fn new() -> (Self, Queues) {
        let (inputs, rest) = mpsc::channel(INPUTS_MAX);
        let (urgent, first) = mpsc::channel(URGENT_MAX);
        let events = broadcast::Sender::new(EVENTS_MAX);
        (
            Self {
                inputs,
                urgent,
                events,
                recent: Arc::default(),
                freshness: Arc::default(),
                collectable: Arc::default(),
                suspicions: Suspicions::default(),
                full: Arc::default(),
            },
            Queues { urgent: first, rest, turns: Turns::default() },
        )
    }

    /// Hands the driver what a group has committed. Where its queue has no room it looks for itself once it has come so far.
    pub(crate) fn committed(&self, input: Input) -> bool {
        let handed = self.inputs.try_send(input).is_ok();
        if !handed {
            self.full.store(true, Ordering::Release);
        }
        handed
    }

    /// Whether the queue was full since this was asked last, and what was waiting in it has been taken.
    pub(crate) fn was_full(&self) -> bool {
        self.full.load(Ordering::Acquire)
            && self.inputs.capacity() == self.inputs.max_capacity()
            && self.full.swap(false, Ordering::AcqRel)
    }

    /// Tells everyone who watches, and whoever asks soon.
    pub(crate) fn happened(&self, event: PropagationEvent) {
        let mut recent = self.recent.lock();
        if recent.len() == EVENTS_MAX {
            recent.pop_front();
        }
        recent.push_back(event.clone());
        drop(recent);
        let _listeners = self.events.send(event).unwrap_or(0);
    }

    /// What is remembered of the arrivals of these changes, the oldest first.
    pub fn remembered(&self, dots: &BTreeSet<Dot>) -> Vec<PropagationEvent> {
        self.recent.lock().iter().filter(|e| dots.contains(&e.dot)).cloned().collect()
    }

    /// Hands the driver an input, waiting while its queue is full. Nothing happens once the node stops.
    pub async fn tell(&self, input: Input) {
        if self.inputs.send(input).await.is_err() {
            tracing::trace!("the gossip has stopped");
        }
    }

    /// Says that this node votes in these groups, and waits until the driver has stored and published its last merge of them. Only
    /// then may their logs write the store, the digests and the view.
    pub async fn hand_over(&self, groups: Vec<GroupId>) {
        let (done, handed) = oneshot::channel();
        self.tell(Input::OwnGroups { groups, done }).await;
        let _has_stopped = handed.await;
    }

    /// Hands the driver what may be lost: where its queue is full, it is.
    pub fn offer(&self, input: Input) {
        if self.inputs.try_send(input).is_err() {
            tracing::debug!("the gossip's queue is full; one message was lost");
        }
    }

    /// The same as [`tell`](Self::tell), ahead of all other inputs.
    pub async fn tell_urgent(&self, input: Input) {
        if self.urgent.send(input).await.is_err() {
            tracing::trace!("the gossip has stopped");
        }
    }

    /// How stale the views of `groups` may be at `now`: `None` while the home of one of them was never heard.
    pub fn staleness(&self, now: Duration, groups: &[GroupId]) -> Option<Duration> {
        oldest(&self.freshness.load(), now, groups)
    }
}
