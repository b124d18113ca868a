//! One open link: the sending side, which any task can use. [`super::session`] receives.

pub(super) mod channels;
pub(super) mod heartbeat;
mod window;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use parking_lot::Mutex;
use prost::Message as _;
use tidegate_net::fault_injection::{
    LinkModel,
    shaper::{LinkEnds, delay_bytes, shape},
};
use tidegate_proto::peer::v1::{
    Announcement, Answer, Call, Heartbeat, Hello, LinkChannel, LinkMessage, Packet, call::Request,
    link_message::Kind,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};

use self::{
    channels::Outbox,
    heartbeat::{Heard, Heartbeats},
};

/// A call or answer up to this size goes in the control channel.
const CONTROL_BYTES_MAX: usize = 4 << 10;
/// The capacity of the queue for messages that are subject to injected faults.
const FAULTY_MAX: usize = 8_192;

/// The calls that await their answers.
#[derive(Debug, Default)]
struct Calls {
    last_number: u64,
    waiting: BTreeMap<u64, oneshot::Sender<Answer>>,
}

/// The sending side of a link.
#[derive(Debug)]
pub(super) struct Link {
    model: Arc<LinkModel>,
    ends: LinkEnds,
    outbox: Mutex<Outbox>,
    heartbeats: Mutex<Heartbeats>,
    calls: Mutex<Calls>,
    faulty: mpsc::Sender<(LinkChannel, Bytes)>,
    /// The total bytes received in the channel for large answers.
    answer_bytes: AtomicU64,
    /// True if the link has carried more than heartbeats since the last check.
    is_used: AtomicBool,
}

/// The messages that wait for [`Link::inject_faults`].
pub(super) type FaultyMessages = mpsc::Receiver<(LinkChannel, Bytes)>;

impl Link {
    pub(super) fn new(model: Arc<LinkModel>, ends: LinkEnds) -> (Arc<Self>, FaultyMessages) {
        let (faulty, messages) = mpsc::channel(FAULTY_MAX);
        let link = Self {
            model,
            ends,
            outbox: Mutex::default(),
            heartbeats: Mutex::default(),
            calls: Mutex::default(),
            faulty,
            answer_bytes: AtomicU64::new(0),
            is_used: AtomicBool::new(true),
        };
        (Arc::new(link), messages)
    }

    /// Returns the packets to send, starting with `hello`.
    pub(super) fn packets(
        self: &Arc<Self>,
        hello: Hello,
    ) -> impl Stream<Item = Packet> + Send + use<> {
        let first = Packet { hello: Some(hello), ..Packet::default() };
        let rest = stream::unfold(Arc::clone(self), |link| async move {
            let packet = core::future::poll_fn(|cx| link.outbox.lock().poll_packet(cx)).await?;
            delay_bytes(&link.model, &link.ends, packet.encoded_len()).await;
            Some((packet, link))
        });
        stream::iter([first]).chain(rest)
    }

    /// Delays, drops and duplicates gossip and heartbeats while faults are injected. Never returns.
    pub(super) async fn inject_faults(&self, messages: FaultyMessages) {
        let output = |(channel, message)| self.push_or_drop(channel, message);
        shape(Arc::clone(&self.model), self.ends.clone(), messages, output).await;
    }

    fn push_or_drop(&self, channel: LinkChannel, message: Bytes) {
        if self.outbox.lock().push(channel, message).is_none() {
            tracing::debug!(
                ?channel,
                "dropped a message: the link is closed or its channel is full"
            );
        }
    }

    /// Sends a gossip message. If the channel is full, drops it; anti-entropy repairs the loss.
    pub(super) fn send_gossip(&self, channel: LinkChannel, message: Bytes) {
        self.mark_used();
        let message = encode(Kind::Gossip(message));
        if self.model.faults(&self.ends).is_some() {
            let _lost_if_full = self.faulty.try_send((channel, message));
        } else {
            self.push_or_drop(channel, message);
        }
    }

    /// Sends a heartbeat, with the time from `now` and the changes to `own`.
    pub(super) fn send_heartbeat(
        &self,
        mut heartbeat: Heartbeat,
        now: impl FnOnce() -> Duration,
        own: &Mutex<Arc<Announcement>>,
    ) {
        if !heartbeat.digest.is_empty() {
            self.mark_used();
        }
        let is_reliable = self.model.faults(&self.ends).is_none();
        // The lock keeps concurrent heartbeats in the order of their times and changes.
        let mut heartbeats = self.heartbeats.lock();
        let own = Arc::clone(&own.lock());
        heartbeats.complete(&mut heartbeat, now(), &own, is_reliable);
        let message = encode(Kind::Heartbeat(heartbeat));
        if is_reliable {
            if self.outbox.lock().push(LinkChannel::Control, message).is_none() {
                heartbeats.forget_sent();
            }
        } else {
            let _lost_if_full = self.faulty.try_send((LinkChannel::Control, message));
            // The link outlasts an injected partition, so that the console can heal it.
            self.keep_alive();
        }
    }

    /// Returns the time until the next heartbeat without a digest, or `None` if it is due.
    pub(super) fn until_heartbeat(&self, now: Duration) -> Option<Duration> {
        self.heartbeats.lock().due_at.checked_sub(now).filter(|delay| !delay.is_zero())
    }

    /// Records a peer's heartbeat. Returns `None` if a later one has overtaken it.
    pub(super) fn receive_heartbeat(
        &self,
        heartbeat: &mut Heartbeat,
        now: Duration,
    ) -> Option<Heard> {
        self.heartbeats.lock().receive(heartbeat, now)
    }

    /// Keeps the peer from closing the link, without showing that this node is alive.
    pub(super) fn keep_alive(&self) {
        self.outbox.lock().keep_alive();
    }

    /// Sends a request. Returns `None` if the link is closed or has no room for it.
    pub(super) fn call(self: &Arc<Self>, request: Request) -> Option<PendingCall> {
        self.mark_used();
        let (sender, answer) = oneshot::channel();
        let number = {
            let mut calls = self.calls.lock();
            calls.last_number += 1;
            let number = calls.last_number;
            calls.waiting.insert(number, sender);
            number
        };
        let is_method = matches!(request, Request::Method(_));
        let mut call = PendingCall { link: Arc::clone(self), number, is_method, end: 0, answer };
        let message = encode(Kind::Call(Call { number, request: Some(request) }));
        let channel = channel_of(&message, LinkChannel::Large);
        let end = self.outbox.lock().push(channel, message)?;
        if channel == LinkChannel::Large {
            call.end = end;
        }
        Some(call)
    }

    /// Responds to a peer's call.
    pub(super) fn answer(&self, answer: Answer) {
        let message = encode(Kind::Answer(answer));
        self.push_or_drop(channel_of(&message, LinkChannel::LargeAnswers), message);
    }

    /// Passes a peer's answer to its caller, unless that has given up.
    pub(super) fn complete(&self, answer: Answer) {
        let caller = self.calls.lock().waiting.remove(&answer.number);
        if let Some(caller) = caller {
            drop(caller.send(answer));
        }
    }

    /// Handles the flow control of a received packet, after which `total` bytes have arrived.
    pub(super) fn exchange_credits(&self, packet: &Packet, total: u64) {
        if packet.credit > 0 {
            self.outbox.lock().take_credit(Instant::now(), packet.credit);
        }
        if packet.wants_credit {
            self.outbox.lock().give_credit(total);
        }
    }

    /// Counts received bytes of large answers, which any other one may be waiting behind.
    pub(super) fn record_answer_bytes(&self, bytes: usize) {
        self.answer_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn mark_used(&self) {
        self.is_used.store(true, Ordering::Relaxed);
    }

    /// Returns true if the link was used since the last call, or an answer is outstanding.
    pub(super) fn take_used(&self) -> bool {
        self.is_used.swap(false, Ordering::Relaxed) || self.has_calls()
    }

    /// Returns true if an answer is outstanding.
    pub(super) fn has_calls(&self) -> bool {
        !self.calls.lock().waiting.is_empty()
    }

    /// Ends the stream of packets, and fails the outstanding calls.
    pub(super) fn close(&self) {
        self.outbox.lock().close();
        self.calls.lock().waiting.clear();
    }
}

fn encode(kind: Kind) -> Bytes {
    LinkMessage { kind: Some(kind) }.encode_to_vec().into()
}

fn channel_of(message: &Bytes, if_large: LinkChannel) -> LinkChannel {
    if message.len() <= CONTROL_BYTES_MAX { LinkChannel::Control } else { if_large }
}

/// A call that was sent. Dropping it cancels a method, but not a Raft message.
#[derive(Debug)]
pub(super) struct PendingCall {
    link: Arc<Link>,
    number: u64,
    is_method: bool,
    /// The end of the request in the channel for large calls, or 0 for a small one.
    end: u64,
    answer: oneshot::Receiver<Answer>,
}

impl PendingCall {
    /// Waits for the answer. Returns `None` if the link closes first.
    pub(super) async fn answer(&mut self) -> Option<Answer> {
        (&mut self.answer).await.ok()
    }

    /// Returns a number that grows while the request, or possibly its answer, is in transit.
    pub(super) fn progress(&self) -> u64 {
        let delivered = self.link.outbox.lock().large_delivered().min(self.end);
        // Raft's answers are always small.
        if self.is_method {
            delivered + self.link.answer_bytes.load(Ordering::Relaxed)
        } else {
            delivered
        }
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        let is_unanswered = self.link.calls.lock().waiting.remove(&self.number).is_some();
        if is_unanswered && self.is_method {
            // It must not overtake the request.
            let channel = if self.end > 0 { LinkChannel::Large } else { LinkChannel::Control };
            self.link.push_or_drop(channel, encode(Kind::Cancel(self.number)));
        }
    }
}
