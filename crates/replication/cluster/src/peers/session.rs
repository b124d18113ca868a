//! The task of one link: receives its packets, serves the peer's calls and watches for silence.
//!
//! Receiving never waits for the store or the gossip driver, so a node whose disk hangs still
//! exchanges heartbeats.

use std::{
    collections::{BTreeMap, VecDeque},
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures::{TryStreamExt as _, stream::BoxStream};
use prost::Message as _;
use tidegate_net::platform::BoxFuture;
use tidegate_proto::peer::v1::{
    Answer, Call, Heartbeat, Hello, LinkChannel, LinkMessage, Packet, call::Request,
    link_message::Kind,
};
use tidegate_replica::{Channel, GroupId, NodeId};
use tokio::{
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep},
};
use tonic::Status;

use super::{
    HEARTBEAT_INTERVAL, Peers, SILENCE_MAX,
    link::{FaultyMessages, Link, channels::Reassembly},
    open::check_peer,
    table::OpenLink,
};

/// A link that was opened on demand is closed after this long without use.
const IDLE_MAX: Duration = Duration::from_secs(5);
/// The limit on a peer's calls in progress. The methods have lower limits of their own.
const CALLS_MAX: usize = 16_384;
/// The limit on the Raft messages among them. They cannot be canceled, so they pile up while the
/// disk hangs, and must leave room for methods.
const RAFT_CALLS_MAX: usize = 1_024;
/// The limits on one channel's gossip that waits for room in the driver's queue.
const GOSSIP_MAX: usize = 4_096;
const GOSSIP_BYTES_MAX: usize = 16 << 20;

/// The packets that arrive on a link.
pub(super) type Packets = BoxStream<'static, Result<Packet, Status>>;

/// One channel's gossip on its way to the driver. Peers wait for the driver's queue in turn, so
/// that one cannot crowd out the others.
struct Deliveries {
    channel: Channel,
    queue: VecDeque<Bytes>,
    bytes: usize,
    current: Option<BoxFuture<()>>,
}

impl Deliveries {
    fn new(channel: Channel) -> Self {
        Self { channel, queue: VecDeque::new(), bytes: 0, current: None }
    }

    /// Adds a message. If there is no room, drops it; anti-entropy repairs the loss.
    fn push(&mut self, message: Bytes) {
        if self.queue.len() < GOSSIP_MAX && self.bytes < GOSSIP_BYTES_MAX {
            self.bytes += message.len();
            self.queue.push_back(message);
        }
    }

    /// Delivers the messages in order. Never returns, and loses nothing if it is canceled.
    async fn run(&mut self, peers: &Peers, from: NodeId) {
        loop {
            if let Some(delivery) = &mut self.current {
                delivery.await;
                self.current = None;
            }
            let Some(message) = self.queue.pop_front() else {
                return core::future::pending().await;
            };
            self.bytes -= message.len();
            self.current = peers.inbox().map(|inbox| inbox.gossip(from, self.channel, message));
        }
    }
}

/// The receiving side of an open link. Dropping it closes the link.
pub(super) struct Session {
    peers: Arc<Peers>,
    link: Arc<Link>,
    id: u64,
    node: NodeId,
    hello: Hello,
    is_dialed: bool,
    reassembly: Reassembly,
    urgent: Deliveries,
    bulk: Deliveries,
    /// The peer's calls in progress. Each task returns the number of its call.
    handlers: JoinSet<u64>,
    cancelable: BTreeMap<u64, AbortHandle>,
    received_at: Instant,
    /// These count only the planned sleeps, so that a pause of this node closes no link.
    silent_for: Duration,
    idle_for: Duration,
}

impl Session {
    /// Adds a link to the peer table, and sends what has waited for it.
    pub(super) fn open(peers: &Arc<Peers>, link: Arc<Link>, hello: Hello, is_dialed: bool) -> Self {
        let node = NodeId(hello.node);
        let id = peers.last_link_id.fetch_add(1, Ordering::Relaxed) + 1;
        let is_preferred = is_dialed == (peers.me.node < node);
        let open = OpenLink { id, run: hello.run, is_preferred, link: Arc::clone(&link) };
        let queued = peers.table.lock().row(node, peers.now()).add_link(open);
        let session = Self {
            peers: Arc::clone(peers),
            link,
            id,
            node,
            hello,
            is_dialed,
            reassembly: Reassembly::default(),
            urgent: Deliveries::new(Channel::Urgent),
            bulk: Deliveries::new(Channel::Bulk),
            handlers: JoinSet::new(),
            cancelable: BTreeMap::new(),
            received_at: Instant::now(),
            silent_for: Duration::ZERO,
            idle_for: Duration::ZERO,
        };
        // If this is not the current link, the heartbeat shows whether that one still works.
        peers.greet(node);
        for (channel, message) in queued {
            peers.send_in(node, channel, message);
        }
        peers.route_changed.notify_waiters();
        peers.table_changed();
        session
    }

    /// Runs until the link fails. Returns `Ok` if it was closed because it was idle.
    pub(super) async fn run(
        mut self,
        mut packets: Packets,
        faulty: FaultyMessages,
    ) -> Result<(), Status> {
        let (peers, link) = (Arc::clone(&self.peers), Arc::clone(&self.link));
        let mut faults = pin!(link.inject_faults(faulty));
        let mut delay = HEARTBEAT_INTERVAL;
        let mut tick = pin!(sleep(delay));
        loop {
            tokio::select! {
                biased;
                () = self.urgent.run(&peers, self.node) => {}
                () = self.bulk.run(&peers, self.node) => {}
                () = &mut faults => {}
                () = &mut tick => {
                    if !self.tick(delay)? {
                        return Ok(());
                    }
                    let now = peers.clock.running_time();
                    delay = link.until_heartbeat(now).unwrap_or(HEARTBEAT_INTERVAL);
                    tick.as_mut().reset(Instant::now() + delay);
                }
                packet = packets.try_next() => {
                    let closed = || Status::unavailable("the peer closed the link");
                    self.receive(packet?.ok_or_else(closed)?)?;
                    tokio::task::coop::consume_budget().await;
                }
            }
        }
    }

    fn role(&self) -> Role {
        match self.peers.table.lock().rows.get(&self.node).and_then(|peer| peer.current()) {
            Some(current) if current.id == self.id => Role::Current,
            Some(current) if current.run == self.hello.run => Role::Superseded,
            _ => Role::Duplicate,
        }
    }

    /// Sends a heartbeat if one is due, after a sleep of `delay`. Returns false if the link is no
    /// longer needed.
    fn tick(&mut self, delay: Duration) -> Result<bool, Status> {
        check_peer(&self.peers.dialer.views.load(), &self.hello)?;
        self.silent_for = (self.silent_for + delay).min(self.received_at.elapsed());
        if self.silent_for >= SILENCE_MAX.get() * self.peers.timeout_factor(self.node) {
            return Err(Status::unavailable("the peer has fallen silent"));
        }
        self.reap_handlers();
        let is_serving_calls = !self.handlers.is_empty();
        if self.role() != Role::Current {
            if is_serving_calls || self.link.has_calls() {
                self.link.keep_alive();
            }
            return Ok(true);
        }
        let now = self.peers.now();
        let (has_fallen_silent, answers, is_linked) = {
            let mut table = self.peers.table.lock();
            let peer = table.row(self.node, now);
            (peer.check_silence(now), peer.answers(now), peer.is_linked)
        };
        if has_fallen_silent {
            self.peers.table_changed();
        }
        if self.link.until_heartbeat(now.running).is_none() {
            self.peers.send_heartbeat(self.node, &self.link, Bytes::new(), !answers);
        }
        let is_used = self.link.take_used() || is_serving_calls || is_linked;
        self.idle_for = if is_used { Duration::ZERO } else { self.idle_for + delay };
        Ok(!self.is_dialed || self.idle_for < IDLE_MAX)
    }

    fn receive(&mut self, mut packet: Packet) -> Result<(), Status> {
        check_peer(&self.peers.dialer.views.load(), &self.hello)?;
        self.received_at = Instant::now();
        for fragment in core::mem::take(&mut packet.fragments) {
            let channel = fragment.channel();
            match channel {
                LinkChannel::LargeAnswers => self.link.record_answer_bytes(fragment.data.len()),
                LinkChannel::Urgent | LinkChannel::Bulk
                    if fragment.is_partial && !fragment.data.is_empty() =>
                {
                    self.record_transfer(channel);
                }
                _ => {}
            }
            if let Some(message) = self.reassembly.add(fragment)? {
                let malformed = |error| Status::invalid_argument(format!("malformed: {error}"));
                self.handle(channel, LinkMessage::decode(message).map_err(malformed)?);
            }
        }
        self.link.exchange_credits(&packet, self.reassembly.received);
        Ok(())
    }

    /// Records that a part of an unfinished gossip message has arrived.
    fn record_transfer(&self, channel: LinkChannel) {
        let now = self.peers.now();
        let mut table = self.peers.table.lock();
        let peer = table.row(self.node, now);
        peer.transferred_at = Some(now.monotonic);
        if channel == LinkChannel::Bulk {
            let start = match &peer.bulk_transfer {
                Some(transfer) if self.reassembly.is_inside_message(channel) => transfer.start,
                _ => now.monotonic,
            };
            peer.bulk_transfer = Some(start..now.monotonic);
        }
    }

    fn handle(&mut self, channel: LinkChannel, message: LinkMessage) {
        match message.kind {
            Some(Kind::Heartbeat(heartbeat)) => self.handle_heartbeat(heartbeat),
            Some(Kind::Gossip(message)) if self.role() != Role::Duplicate => {
                self.link.mark_used();
                let deliveries =
                    if channel == LinkChannel::Bulk { &mut self.bulk } else { &mut self.urgent };
                deliveries.push(message);
            }
            Some(Kind::Call(call)) => self.handle_call(call),
            Some(Kind::Answer(answer)) => self.link.complete(answer),
            Some(Kind::Cancel(number)) => {
                if let Some(handler) = self.cancelable.remove(&number) {
                    handler.abort();
                }
            }
            Some(Kind::Gossip(_)) | None => {}
        }
    }

    fn handle_heartbeat(&mut self, mut heartbeat: Heartbeat) {
        let (peers, now) = (&self.peers, self.peers.now());
        let heard = self.link.receive_heartbeat(&mut heartbeat, now.running);
        if self.role() == Role::Duplicate {
            return;
        }
        if !heartbeat.digest.is_empty() {
            self.link.mark_used();
            self.urgent.push(heartbeat.digest);
        }
        let Some(heard) = heard else { return };
        let is_answer = heard.reading.is_some();
        if let Some(reading) = heard.reading {
            peers.clock.record(self.node, reading);
        }
        let directory = &peers.dialer.views.load().directory;
        let is_voter = directory.is_trusted_voter(self.node.0, GroupId::DIRECTORY);
        let is_changed = {
            let mut table = peers.table.lock();
            let is_changed = table.row(self.node, now).record_heartbeat(heard, now);
            table.record_report(self.node, is_voter, now);
            is_changed
        };
        if is_changed {
            peers.table_changed();
        }
        if heartbeat.is_receiver_evicted {
            peers.report_eviction();
        }
        if heartbeat.wants_answer {
            peers.send_heartbeat(self.node, &self.link, Bytes::new(), !is_answer);
        }
    }

    /// Serves a call in a task of its own, so that one group's fsync delays nothing else.
    fn handle_call(&mut self, Call { number, request }: Call) {
        self.link.mark_used();
        self.reap_handlers();
        let is_method = matches!(request, Some(Request::Method(_)));
        let handler = match self.start_call(request) {
            Ok(handler) => handler,
            Err(reason) => {
                let refusal = Some(reason.to_owned());
                return self.link.answer(Answer { number, refusal, ..Answer::default() });
            }
        };
        let link = Arc::clone(&self.link);
        let task = self.handlers.spawn(async move {
            link.answer(Answer { number, ..handler.await });
            number
        });
        if is_method {
            self.cancelable.insert(number, task);
        }
    }

    fn start_call(&self, request: Option<Request>) -> Result<BoxFuture<Answer>, &'static str> {
        let inbox = self.peers.inbox().ok_or("the node is starting or stopping")?;
        if self.handlers.len() >= CALLS_MAX {
            return Err("too many calls are in progress");
        }
        match request.ok_or("the call has no request")? {
            Request::Method(call) => Ok(inbox.method(self.node, call)),
            Request::Raft(_) if self.role() == Role::Duplicate => {
                Err("another process with the caller's ID has a link open")
            }
            Request::Raft(_) if self.handlers.len() >= self.cancelable.len() + RAFT_CALLS_MAX => {
                Err("too many Raft messages are in progress")
            }
            Request::Raft(request) => Ok(inbox.raft(self.node, request)),
        }
    }

    fn reap_handlers(&mut self) {
        while let Some(finished) = self.handlers.try_join_next() {
            if let Ok(number) = finished {
                self.cancelable.remove(&number);
            }
        }
    }
}

/// The standing of a link among those to one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// This node sends on it.
    Current,
    /// There is a better link to the same process. This one closes once its calls have ended.
    Superseded,
    /// Another process with the peer's ID came first. This one can only call methods, from which it
    /// learns that.
    Duplicate,
}

impl Drop for Session {
    fn drop(&mut self) {
        let (peers, now) = (&self.peers, self.peers.now());
        let was_current = self.role() == Role::Current;
        {
            let mut table = peers.table.lock();
            table.row(self.node, now).remove_link(self.id, now);
            table.remove_unused();
        }
        self.link.close();
        if was_current {
            peers.greet(self.node);
        }
        peers.table_changed();
    }
}
