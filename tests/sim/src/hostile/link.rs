//! The adversary's end of a link, whichever node has opened it.
//!
//! Besides forged messages, a link can withhold credits, or send a message that never ends in order
//! to look like a slow transfer.

use std::{collections::BTreeMap, pin::pin, time::Duration};

use futures::{Stream, StreamExt as _};
use prost::Message as _;
use rand::RngExt;
use tidegate_cluster::peers::rpc;
use tidegate_proto::peer::v1::{
    Answer, Call, Fragment, Hello, LinkChannel, LinkMessage, LinkRequest, Packet, call::Request,
    link_message::Kind, peer_service_server::PeerServiceServer,
};
use tidegate_replica::NodeId;

use super::{
    RESPONSE_TIMEOUT,
    adversary::{Adversary, AdversaryState},
    route::{LinkSender, PeerClient, Route},
};

/// Delay between messages to one node.
pub(super) const PAUSE: Duration = Duration::from_millis(60);

/// Returns the first packet of a link. All name the same run, because a node ignores a second one.
pub(super) fn hello(node: u64) -> Packet {
    let region = "elsewhere".to_owned();
    let hello = Hello { cluster: "sim".to_owned(), node, region, ..Hello::default() };
    Packet { hello: Some(hello), ..Packet::default() }
}

/// One open link.
struct Session {
    adversary: Adversary,
    node: u64,
    sender: LinkSender,
    withholds_credits: bool,
    /// The channel whose first message never ends.
    endless: Option<LinkChannel>,
    /// The `sent_micros` of the node's latest heartbeat.
    echo: u64,
    partial: BTreeMap<LinkChannel, Vec<u8>>,
    /// The total bytes received outside the control channel.
    received: u64,
}

impl Session {
    /// Sends the next forged messages.
    fn attack(&self) {
        let mut state = self.adversary.0.lock();
        let channel = match self.endless {
            Some(LinkChannel::Bulk) => LinkChannel::Urgent,
            _ => state.pick(&[LinkChannel::Urgent, LinkChannel::Bulk]),
        };
        for message in state.gossip(self.node) {
            self.sender.send(channel, Kind::Gossip(message));
        }
        if state.random.random_bool(0.25) {
            self.sender.send(LinkChannel::Control, Kind::Heartbeat(state.heartbeat(self.echo)));
        }
        if let Some(channel) = self.endless {
            state.counts.add("hostile fragments of endless messages", 1);
            let data = state.noise();
            self.sender.send_fragment(Fragment { channel: channel.into(), data, is_partial: true });
        }
        if state.random.random_bool(0.05) {
            self.send_unsolicited(&mut state);
        }
    }

    /// Sends a credit, an answer and a cancellation that nothing has asked for.
    fn send_unsolicited(&self, state: &mut AdversaryState) {
        if !self.withholds_credits {
            let credit = state.near(self.received);
            self.sender.send_packet(Packet { credit, wants_credit: true, ..Packet::default() });
        }
        let answer = Answer { number: state.near(1), body: state.noise(), ..Answer::default() };
        self.sender.send(LinkChannel::Control, Kind::Answer(answer));
        self.sender.send(LinkChannel::Control, Kind::Cancel(state.near(1)));
    }

    async fn receive(&mut self, packet: Packet) {
        for fragment in packet.fragments {
            let channel = fragment.channel();
            if channel != LinkChannel::Control {
                self.received += fragment.data.len() as u64;
            }
            self.partial.entry(channel).or_default().extend_from_slice(&fragment.data);
            if !fragment.is_partial {
                let message = self.partial.remove(&channel).unwrap_or_default();
                self.handle(LinkMessage::decode(message.as_slice()).unwrap_or_default()).await;
            }
        }
        if !packet.wants_credit {
            return;
        }
        if self.withholds_credits {
            self.adversary.0.lock().counts.add("credits withheld", 1);
        } else {
            self.sender.send_packet(Packet { credit: self.received, ..Packet::default() });
        }
    }

    async fn handle(&mut self, message: LinkMessage) {
        match message.kind {
            Some(Kind::Heartbeat(heartbeat)) => {
                self.echo = heartbeat.sent_micros;
                self.adversary.0.lock().observe_heartbeat(self.node, heartbeat);
            }
            Some(Kind::Gossip(message)) => self.adversary.0.lock().observe(self.node, message),
            Some(Kind::Answer(answer)) => self.sender.complete(answer),
            // The endless message passes for the answer.
            Some(Kind::Call(_)) if self.endless == Some(LinkChannel::Large) => {}
            Some(Kind::Call(Call { number, request: Some(Request::Method(call)) })) => {
                let service = PeerServiceServer::new(self.adversary.clone());
                let answer = rpc::serve(service, NodeId(self.node), call).await;
                self.sender.send(LinkChannel::Control, Kind::Answer(Answer { number, ..answer }));
            }
            Some(Kind::Call(_) | Kind::Cancel(_)) | None => {}
        }
    }
}

impl Adversary {
    /// Opens a link to a node, and runs it until it closes.
    pub(super) async fn dial(&self, node: u64) {
        let (sender, packets) = LinkSender::new();
        sender.send_packet(hello(self.0.lock().baseline.compromised));
        let requests = packets.map(|packet| LinkRequest { packet: Some(packet) });
        let mut client = PeerClient::new(Route::direct(node));
        let opened = tokio::time::timeout(RESPONSE_TIMEOUT, client.link(requests)).await;
        if let Ok(Ok(responses)) = opened {
            let packets = responses.into_inner().map(|response| response.ok()?.packet);
            self.clone().run_link(node, sender, packets).await;
        }
    }

    /// Attacks a node on a link for a while, or until the node closes it.
    pub(super) async fn run_link(
        self,
        node: u64,
        sender: LinkSender,
        packets: impl Stream<Item = Option<Packet>>,
    ) {
        let (withholds_credits, endless, mut steps) = {
            let mut state = self.0.lock();
            state.links.insert(node, sender.clone());
            let endless =
                state.pick(&[None, None, None, Some(LinkChannel::Bulk), Some(LinkChannel::Large)]);
            // A stall must outlast the checks.
            let steps = if state.stalls && endless.is_some() { u32::MAX } else { 80 };
            (state.random.random_bool(0.2), endless, steps)
        };
        let mut session = Session {
            adversary: self,
            node,
            sender,
            withholds_credits,
            endless,
            echo: 0,
            partial: BTreeMap::new(),
            received: 0,
        };
        let mut packets = pin!(packets);
        let mut ticks = tokio::time::interval(PAUSE);
        while steps > 0 {
            tokio::select! {
                biased;
                _ = ticks.tick() => {
                    steps -= 1;
                    session.attack();
                }
                packet = packets.next() => {
                    let Some(packet) = packet.flatten() else { break };
                    session.receive(packet).await;
                }
            }
        }
        session.sender.close();
    }
}
