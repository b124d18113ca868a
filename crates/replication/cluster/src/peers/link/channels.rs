//! Turns the messages of a link into packets, and back.
//!
//! The control channel goes first, and is never held back. The other channels take turns in
//! fragments, within the [window](super::window).

use std::{
    collections::{BTreeMap, VecDeque},
    task::{Context, Poll, Waker},
};

use bytes::{Bytes, BytesMut};
use tidegate_proto::peer::v1::{Fragment, LinkChannel, Packet};
use tokio::time::Instant;
use tonic::Status;

use super::window::Window;

/// The maximum size of a peer message in bytes: a whole Raft batch or one page of a catch-up.
pub const PEER_MESSAGE_MAX: usize = 16 << 20;
/// A channel that holds this many bytes accepts no more messages.
const QUEUE_BYTES_MAX: u64 = 16 << 20;
/// The most that one channel sends before it is the next one's turn.
const FRAGMENT_BYTES: usize = 16 << 10;
/// A packet stops growing at this size.
const PACKET_BYTES: usize = 32 << 10;

/// The unsent messages of one channel.
#[derive(Debug, Default)]
struct Queue {
    messages: VecDeque<Bytes>,
    /// The total bytes that were added, and that were sent.
    pushed: u64,
    taken: u64,
}

impl Queue {
    /// Removes the first message, or its first `bytes_max` bytes.
    fn take(&mut self, channel: LinkChannel, bytes_max: usize) -> Option<Fragment> {
        let first = self.messages.front_mut()?;
        let is_partial = first.len() > bytes_max;
        let data =
            if is_partial { first.split_to(bytes_max) } else { self.messages.pop_front()? };
        self.taken += data.len() as u64;
        Some(Fragment { channel: channel.into(), data, is_partial })
    }
}

/// Everything that a link has yet to send.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    queues: BTreeMap<LinkChannel, Queue>,
    last_turn: LinkChannel,
    window: Window,
    /// The credit to send, or 0.
    credit: u64,
    /// True if a packet is due even if it is empty.
    is_packet_due: bool,
    is_closed: bool,
    waker: Option<Waker>,
}

impl Outbox {
    /// Queues a message. Returns the offset of its end in the channel, or `None` if there is no
    /// room.
    pub(super) fn push(&mut self, channel: LinkChannel, message: Bytes) -> Option<u64> {
        let queue = self.queues.entry(channel).or_default();
        let is_full = queue.pushed - queue.taken >= QUEUE_BYTES_MAX;
        if self.is_closed || is_full || message.len() > PEER_MESSAGE_MAX {
            return None;
        }
        queue.pushed += message.len() as u64;
        queue.messages.push_back(message);
        let end = queue.pushed;
        self.wake();
        Some(end)
    }

    /// Sends a packet, even if there is no message.
    pub(super) fn keep_alive(&mut self) {
        self.is_packet_due = true;
        self.wake();
    }

    /// Tells the peer that `total` bytes have arrived.
    pub(super) fn give_credit(&mut self, total: u64) {
        self.credit = total;
        self.keep_alive();
    }

    /// Records that the peer has received `total` bytes.
    pub(super) fn take_credit(&mut self, now: Instant, total: u64) {
        self.window.record_credit(now, total);
        self.wake();
    }

    /// Returns the offset up to which the peer has received the channel for large calls.
    pub(super) fn large_delivered(&self) -> u64 {
        self.window.credited_mark()
    }

    /// Discards the queued messages, and ends the stream of packets.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.queues.clear();
        self.wake();
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Returns the next packet, or `None` once the link is closed.
    pub(super) fn poll_packet(&mut self, context: &Context<'_>) -> Poll<Option<Packet>> {
        if self.is_closed {
            return Poll::Ready(None);
        }
        let packet = self.next_packet(Instant::now());
        if packet.is_none() {
            self.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(packet)
    }

    fn next_packet(&mut self, now: Instant) -> Option<Packet> {
        let mut packet = Packet { credit: core::mem::take(&mut self.credit), ..Packet::default() };
        let mut room = PACKET_BYTES;
        let control = self.queues.entry(LinkChannel::Control).or_default();
        while room > 0
            && let Some(fragment) = control.take(LinkChannel::Control, usize::MAX)
        {
            room = room.saturating_sub(fragment.data.len());
            packet.fragments.push(fragment);
        }
        // Even a busy control channel leaves the others a share.
        let room = self.window.room(now).min(room.max(FRAGMENT_BYTES));
        let mut sent = 0;
        while sent < room
            && let Some(fragment) = self.take_turn((room - sent).min(FRAGMENT_BYTES))
        {
            sent += fragment.data.len();
            packet.fragments.push(fragment);
        }
        let large = self.queues.get(&LinkChannel::Large).map_or(0, |queue| queue.taken);
        packet.wants_credit = self.window.record_sent(now, sent, large);
        let is_due = core::mem::take(&mut self.is_packet_due);
        (is_due || !packet.fragments.is_empty()).then_some(packet)
    }

    /// Takes a fragment from the next channel that has one, other than the control channel.
    fn take_turn(&mut self, bytes_max: usize) -> Option<Fragment> {
        let (channel, queue) = self
            .queues
            .iter_mut()
            .filter(|(channel, queue)| {
                **channel != LinkChannel::Control && !queue.messages.is_empty()
            })
            .min_by_key(|(channel, _)| (**channel <= self.last_turn, **channel))?;
        self.last_turn = *channel;
        queue.take(*channel, bytes_max)
    }
}

/// The partly received messages of a link.
#[derive(Debug, Default)]
pub(in crate::peers) struct Reassembly {
    partial: BTreeMap<LinkChannel, BytesMut>,
    /// The total bytes outside the control channel.
    pub(in crate::peers) received: u64,
}

impl Reassembly {
    /// Returns true if a part of a message on `channel` has arrived, but not its end.
    pub(in crate::peers) fn is_inside_message(&self, channel: LinkChannel) -> bool {
        self.partial.contains_key(&channel)
    }

    /// Adds a fragment, and returns the message that it completes.
    pub(in crate::peers) fn add(&mut self, fragment: Fragment) -> Result<Option<Bytes>, Status> {
        let channel = fragment.channel();
        if channel != LinkChannel::Control {
            self.received += fragment.data.len() as u64;
        }
        if !fragment.is_partial && !self.partial.contains_key(&channel) {
            return Ok(Some(fragment.data));
        }
        let message = self.partial.entry(channel).or_default();
        if message.len() + fragment.data.len() > PEER_MESSAGE_MAX {
            return Err(Status::out_of_range("a message exceeds the size limit"));
        }
        message.extend_from_slice(&fragment.data);
        if fragment.is_partial {
            return Ok(None);
        }
        Ok(self.partial.remove(&channel).map(BytesMut::freeze))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(byte: u8, length: usize) -> Bytes {
        vec![byte; length].into()
    }

    /// Delivers packets and their credits until none is left, and returns the messages.
    fn deliver(outbox: &mut Outbox, receiver: &mut Reassembly) -> Vec<Bytes> {
        let mut messages = Vec::new();
        outbox.take_credit(Instant::now(), receiver.received);
        while let Some(packet) = outbox.next_packet(Instant::now()) {
            messages.extend(packet.fragments.into_iter().filter_map(|f| receiver.add(f).unwrap()));
            if packet.wants_credit {
                outbox.take_credit(Instant::now(), receiver.received);
            }
        }
        messages
    }

    #[test]
    fn channels_keep_their_order_and_do_not_wait_for_each_other() {
        let mut outbox = Outbox::default();
        let sent = [
            (LinkChannel::Bulk, message(1, 3 << 20)),
            (LinkChannel::Bulk, message(2, 1)),
            (LinkChannel::Large, message(3, 100_000)),
            (LinkChannel::Urgent, message(4, 10)),
            (LinkChannel::Control, message(5, 10)),
        ];
        for (channel, message) in &sent {
            outbox.push(*channel, message.clone()).unwrap();
        }
        let received = deliver(&mut outbox, &mut Reassembly::default());
        assert!(received.iter().eq([4, 3, 2, 0, 1].map(|index| &sent[index].1)));
        assert_eq!(outbox.large_delivered(), 100_000);
    }

    #[test]
    fn a_full_window_holds_back_everything_but_the_control_channel() {
        let (mut outbox, now) = (Outbox::default(), Instant::now());
        outbox.push(LinkChannel::Large, message(1, 2 << 20)).unwrap();
        let packets = core::iter::from_fn(|| outbox.next_packet(now));
        let sent: usize = packets.flat_map(|packet| packet.fragments).map(|f| f.data.len()).sum();
        assert_eq!(sent, 64 << 10);
        outbox.push(LinkChannel::Control, message(2, 10)).unwrap();
        let fragments = outbox.next_packet(now).unwrap().fragments;
        assert!(fragments.iter().map(Fragment::channel).eq([LinkChannel::Control]));
    }

    #[test]
    fn refuses_a_message_or_a_channel_beyond_its_limit() {
        let mut outbox = Outbox::default();
        assert!(outbox.push(LinkChannel::Bulk, message(0, PEER_MESSAGE_MAX + 1)).is_none());
        assert!(outbox.push(LinkChannel::Bulk, message(0, PEER_MESSAGE_MAX)).is_some());
        assert!(outbox.push(LinkChannel::Bulk, message(0, 1)).is_none());
        assert!(outbox.push(LinkChannel::Control, message(0, 1)).is_some());

        let mut receiver = Reassembly::default();
        let data = message(0, PEER_MESSAGE_MAX / 2);
        let half = Fragment { channel: LinkChannel::Bulk.into(), data, is_partial: true };
        assert!(receiver.add(half.clone()).is_ok() && receiver.add(half.clone()).is_ok());
        assert!(receiver.add(half).is_err());
    }
}
