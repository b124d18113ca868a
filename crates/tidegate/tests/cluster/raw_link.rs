//! A minimal link to a node, opened with another node's certificate.
//!
//! The other node must be stopped first. Otherwise the link is that of a second process with its
//! ID, and the target ignores its heartbeats, gossip and Raft messages.

use std::time::Duration;

use futures::channel::mpsc;
use prost::Message as _;
use tidegate_proto::peer::v1::{
    Answer, Call, Fragment, Heartbeat, Hello, LinkChannel, LinkMessage, LinkRequest, LinkResponse,
    Packet, call::Request, link_message::Kind,
};
use tidegate_replica::Message;
use tokio::time::timeout;
use tonic::{Status, Streaming};

use crate::{
    harness::{Cluster, TIMEOUT, eventually},
    peer_authorization::as_node,
};

/// How long to wait for an answer to a heartbeat before sending another.
const HEARTBEAT_RETRY: Duration = Duration::from_millis(500);

/// An open link. The target closes it after three seconds without use.
pub(crate) struct RawLink {
    requests: mpsc::UnboundedSender<LinkRequest>,
    responses: Streaming<LinkResponse>,
    /// Numbers the calls and the heartbeats.
    sequence: u64,
}

impl RawLink {
    /// Opens a link to `target` as `node`, and waits until the target listens to it.
    pub(crate) async fn open(cluster: &Cluster, node: u64, target: u64) -> Self {
        let mut link = Self::claiming(cluster, node, node, target).await.unwrap();
        link.flush().await;
        link
    }

    /// Opens a link with the certificate of `node` and a hello that names `claimed`.
    pub(crate) async fn claiming(
        cluster: &Cluster,
        node: u64,
        claimed: u64,
        target: u64,
    ) -> Result<Self, Status> {
        let mut name = String::new();
        cluster.configure(target, |s| s["cluster"].as_str().unwrap().clone_into(&mut name));
        let region = "elsewhere".to_owned();
        let hello = Hello { cluster: name, node: claimed, region, ..Hello::default() };
        let packet = Packet { hello: Some(hello), ..Packet::default() };
        let (requests, stream) = mpsc::unbounded();
        requests.unbounded_send(LinkRequest { packet: Some(packet) }).unwrap();
        let responses = as_node(cluster, node, target).await.link(stream).await?.into_inner();
        Ok(Self { requests, responses, sequence: 0 })
    }

    /// Sends a gossip message, and waits until the target has read it.
    pub(crate) async fn gossip(&mut self, channel: LinkChannel, message: &Message) {
        self.send(channel, Kind::Gossip(message.encode()));
        self.flush().await;
    }

    /// Sends a request, and returns its answer, which must be small.
    pub(crate) async fn call(&mut self, request: Request) -> Answer {
        self.sequence += 1;
        let number = self.sequence;
        self.send(LinkChannel::Control, Kind::Call(Call { number, request: Some(request) }));
        let answer = self.receive(|message| match message {
            Kind::Answer(answer) if answer.number == number => Some(answer),
            _ => None,
        });
        timeout(TIMEOUT, answer).await.expect("the node answers the call")
    }

    /// Waits for the echo of a heartbeat, which the target sends after it has read all before it.
    async fn flush(&mut self) {
        self.sequence += 1;
        let sent_micros = self.sequence;
        eventually("the node answers a heartbeat", async || {
            let heartbeat = Heartbeat { sent_micros, wants_answer: true, ..Heartbeat::default() };
            self.send(LinkChannel::Control, Kind::Heartbeat(heartbeat));
            let echo = self.receive(|message| match message {
                Kind::Heartbeat(heartbeat) => heartbeat.echo_micros.filter(|at| *at == sent_micros),
                _ => None,
            });
            timeout(HEARTBEAT_RETRY, echo).await.is_ok()
        })
        .await;
    }

    fn send(&self, channel: LinkChannel, kind: Kind) {
        let data = LinkMessage { kind: Some(kind) }.encode_to_vec().into();
        let fragments = vec![Fragment { channel: channel.into(), data, is_partial: false }];
        let packet = Packet { fragments, ..Packet::default() };
        self.requests.unbounded_send(LinkRequest { packet: Some(packet) }).unwrap();
    }

    /// Reads the control channel, whose messages are never split, until `select` accepts one.
    async fn receive<T>(&mut self, select: impl Fn(Kind) -> Option<T>) -> T {
        loop {
            let response = self.responses.message().await.unwrap().expect("the link stays open");
            let fragments = response.packet.unwrap_or_default().fragments.into_iter();
            let selected = fragments
                .filter(|fragment| fragment.channel() == LinkChannel::Control)
                .find_map(|fragment| select(LinkMessage::decode(fragment.data).unwrap().kind?));
            if let Some(selected) = selected {
                return selected;
            }
        }
    }
}
