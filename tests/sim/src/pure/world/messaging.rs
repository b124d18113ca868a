//! Sending and delivering messages between state machines.

use std::time::Duration;

use tidegate_replica::{Clock, Echo, Exchange, Message, NodeId, Replica};

use super::{Packet, PureWorld, WorldEvent};
use crate::pure::{
    bug::Bug,
    net::{Delivery, Link},
};

/// Maximum messages buffered for a paused node. Any more are dropped.
const INBOX_MAX: usize = 4_096;

/// Returns `true` for messages with Raft group records, which a node with a full disk drops.
fn is_bulk(message: &Message) -> bool {
    match message {
        Message::Push { frame, .. } | Message::PullReply { frame, .. } => {
            frame.origin.group().is_some()
        }
        _ => false,
    }
}

impl PureWorld {
    pub(super) fn send_message(&mut self, from: NodeId, to: NodeId, mut message: Message) {
        let Some(sender) = self.nodes.get_mut(&from) else { return };
        let bug = self.options.bug;
        if bug != Bug::None {
            let merged = || sender.replica.as_ref().map_or_default(|r| r.merged_clock().clone());
            if !bug.apply_to_message(&mut message, merged) {
                return;
            }
            if let (Bug::NoPullRetry, Message::Pull { origin, .. }) = (bug, &message)
                && !sender.pulls_in_flight.insert(*origin)
            {
                return;
            }
            if let (Bug::StalenessFromReply, Message::Digest { exchange, .. }) = (bug, &message)
                && let Some(probe) = &exchange.probe
                && let Some(positions) = sender.echoes.get(&to)
            {
                let positions = positions.clone();
                let echo = Echo { nonce: probe.nonce, positions, queued: Duration::ZERO };
                let packet = Packet::Decoded(Box::new(Message::Digest {
                    merged: Clock::default(),
                    published: Clock::default(),
                    digests: Vec::new(),
                    exchange: Box::new(Exchange { echo: Some(echo), ..Exchange::default() }),
                }));
                self.schedule(Duration::ZERO, WorldEvent::Deliver { link: (to, from), packet });
            }
        }
        let Some(region) = self.nodes.get(&from).map(|n| n.region) else { return };
        let Some(target_region) = self.nodes.get(&to).map(|n| n.region) else { return };
        let packet = if self.plan.serialize {
            let bytes = message.encode();
            self.counts.sent(&message, bytes.len() as u64);
            let metered_node = if matches!(message, Message::Pull { .. }) { from } else { to };
            if let Some((_, counts)) =
                self.metered.as_mut().filter(|(node, _)| *node == metered_node)
            {
                counts.sent(&message, bytes.len() as u64);
            }
            Packet::Encoded(bytes)
        } else {
            self.counts.sent(&message, 0);
            Packet::Decoded(Box::new(message))
        };
        let link = (from, to);
        match self.net.send(self.now, link, (region, target_region), &mut self.random.net) {
            Delivery::Lost => {}
            Delivery::Buffered => self.held.entry(link).or_default().push(packet),
            Delivery::Arrives(first, duplicate) => {
                if let Some(duplicate) = duplicate {
                    self.schedule(duplicate, WorldEvent::Deliver { link, packet: packet.clone() });
                }
                self.schedule(first, WorldEvent::Deliver { link, packet });
            }
        }
    }

    /// Delivers the messages buffered on a link.
    pub(super) fn release(&mut self, link: Link) {
        for packet in self.held.remove(&link).unwrap_or_default() {
            self.schedule(Duration::from_millis(1), WorldEvent::Deliver { link, packet });
        }
    }

    pub(super) fn deliver(&mut self, link @ (from, to): Link, packet: Packet) {
        if !self.net.is_open(link) {
            return;
        }
        let (now, bug) = (self.now, self.options.bug);
        let Some(node) = self.nodes.get_mut(&to).filter(|n| n.replica.is_some()) else { return };
        if node.paused {
            if node.inbox.len() < INBOX_MAX {
                node.inbox.push(WorldEvent::Deliver { link, packet });
            }
            return;
        }
        let message = match packet {
            Packet::Decoded(message) => *message,
            Packet::Encoded(bytes) => match Message::decode(bytes) {
                Ok(message) => message,
                Err(_) => return self.counts.unreadable += 1,
            },
        };
        if node.disk.full && is_bulk(&message) {
            self.counts.disk_full_drops += 1;
            return;
        }
        match (bug, &message) {
            (Bug::NoPullRetry, Message::PullReply { frame, .. }) => {
                node.pulls_in_flight.remove(&frame.origin);
            }
            (Bug::StalenessFromReply, Message::Digest { exchange, .. }) => {
                node.echoes.extend(exchange.echo.iter().map(|echo| (from, echo.positions.clone())));
            }
            _ => {}
        }
        node.with_replica(now, |replica: &mut Replica, local, records| {
            replica.receive(local, from, message, records);
        });
        self.drain(to);
    }
}
