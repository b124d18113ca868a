//! The two routes of the adversary's requests: a connection of their own, or a link.

use std::{
    collections::BTreeMap,
    io,
    sync::Arc,
    task::{Context, Poll},
};

use futures::channel::{mpsc, oneshot};
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use prost::Message as _;
use tidegate_net::platform::BoxFuture;
use tidegate_proto::peer::v1::{
    Answer, Call, Fragment, Header, LinkChannel, LinkMessage, MethodCall, Packet, call::Request,
    link_message::Kind, peer_service_client::PeerServiceClient,
};
use tonic::{
    Status,
    body::Body,
    transport::{Channel, Endpoint},
};
use tower::{Service, ServiceExt as _};
use turmoil::net::TcpStream;

use super::RESPONSE_TIMEOUT;
use crate::network::{PORTS, host};

pub(super) type PeerClient = PeerServiceClient<Route>;

/// The calls that await their answers.
#[derive(Debug, Default)]
struct Calls {
    last_number: u64,
    waiting: BTreeMap<u64, oneshot::Sender<Answer>>,
}

/// The sending side of a link.
#[derive(Clone, Debug)]
pub(super) struct LinkSender {
    packets: mpsc::UnboundedSender<Packet>,
    calls: Arc<Mutex<Calls>>,
}

impl LinkSender {
    /// Returns the sender, and the packets that it sends.
    pub(super) fn new() -> (Self, mpsc::UnboundedReceiver<Packet>) {
        let (packets, receiver) = mpsc::unbounded();
        (Self { packets, calls: Arc::default() }, receiver)
    }

    pub(super) fn send_packet(&self, packet: Packet) {
        let _lost_if_closed = self.packets.unbounded_send(packet);
    }

    pub(super) fn send_fragment(&self, fragment: Fragment) {
        self.send_packet(Packet { fragments: vec![fragment], ..Packet::default() });
    }

    pub(super) fn send(&self, channel: LinkChannel, kind: Kind) {
        let data = LinkMessage { kind: Some(kind) }.encode_to_vec().into();
        self.send_fragment(Fragment { channel: channel.into(), data, is_partial: false });
    }

    /// Sends a request. Returns `None` if the link closes before the answer arrives.
    pub(super) async fn call(&self, request: Request) -> Option<Answer> {
        if self.is_closed() {
            return None;
        }
        let (sender, answer) = oneshot::channel();
        let number = {
            let mut calls = self.calls.lock();
            calls.last_number += 1;
            let number = calls.last_number;
            calls.waiting.insert(number, sender);
            number
        };
        self.send(LinkChannel::Control, Kind::Call(Call { number, request: Some(request) }));
        answer.await.ok()
    }

    /// Passes an answer to its caller.
    pub(super) fn complete(&self, answer: Answer) {
        let caller = self.calls.lock().waiting.remove(&answer.number);
        if let Some(caller) = caller {
            drop(caller.send(answer));
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.packets.is_closed()
    }

    pub(super) fn close(&self) {
        self.packets.close_channel();
        self.calls.lock().waiting.clear();
    }
}

/// The transport of a [`PeerClient`].
#[derive(Clone, Debug)]
pub(super) enum Route {
    Direct(Channel),
    Link(LinkSender),
}

impl Route {
    /// Returns a route that connects to `node` when it is first used.
    pub(super) fn direct(node: u64) -> Self {
        let connector = tower::service_fn(move |_: http::Uri| {
            let address = (host(node), PORTS.1);
            Box::pin(async move { TcpStream::connect(address).await.map(TokioIo::new) })
                as BoxFuture<io::Result<TokioIo<TcpStream>>>
        });
        let endpoint = Endpoint::from_static("http://peer").connect_timeout(RESPONSE_TIMEOUT);
        Self::Direct(endpoint.connect_with_connector_lazy(connector))
    }
}

impl Service<http::Request<Body>> for Route {
    type Response = http::Response<Body>;
    type Error = Status;
    type Future = BoxFuture<Result<Self::Response, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match self.clone() {
            Self::Direct(channel) => Box::pin(async move {
                channel.oneshot(request).await.map_err(|error| Status::from_error(error.into()))
            }),
            Self::Link(link) => Box::pin(call_on_link(link, request)),
        }
    }
}

async fn call_on_link(
    link: LinkSender,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Status> {
    let path = request.uri().path().to_owned();
    let body = request.into_body().collect().await?.to_bytes();
    let answer = link.call(Request::Method(MethodCall { path, body })).await;
    let answer = answer.ok_or_else(|| Status::unavailable("the link has closed"))?;
    if let Some(reason) = answer.refusal {
        return Err(Status::unavailable(reason));
    }
    let trailers: HeaderMap = answer.trailers.iter().filter_map(parse_header).collect();
    let body = Full::new(answer.body).with_trailers(async { Some(Ok(trailers)) });
    Ok(http::Response::new(Body::new(body)))
}

fn parse_header(Header { name, value }: &Header) -> Option<(HeaderName, HeaderValue)> {
    Some((name.parse().ok()?, HeaderValue::from_bytes(value).ok()?))
}
