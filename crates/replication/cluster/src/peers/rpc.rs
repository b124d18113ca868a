//! Carries the unary methods of `PeerService` over a link, with tonic's own client and server.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body_util::{BodyExt as _, Full};
use tidegate_proto::peer::v1::{
    Answer, Header, MethodCall, call::Request, peer_service_client::PeerServiceClient,
};
use tidegate_replica::NodeId;
use tonic::{Status, body::Body};
use tower::Service;

use super::{PEER_MESSAGE_MAX, PeerCallError, Peers, calls::Limit};

/// A client of one peer's methods.
pub type PeerClient = PeerServiceClient<PeerChannel>;

/// The extension of a request that has arrived on a link: the node at its other end.
#[derive(Clone, Copy, Debug)]
pub struct LinkedPeer(pub NodeId);

/// The transport of a [`PeerClient`].
#[derive(Clone, Debug)]
pub struct PeerChannel {
    peers: Arc<Peers>,
    to: NodeId,
    limit: Limit,
}

pub(super) fn client(peers: &Arc<Peers>, to: NodeId, limit: Limit) -> PeerClient {
    PeerServiceClient::new(PeerChannel { peers: Arc::clone(peers), to, limit })
        .max_decoding_message_size(PEER_MESSAGE_MAX)
        .max_encoding_message_size(PEER_MESSAGE_MAX)
}

impl Service<http::Request<Body>> for PeerChannel {
    type Response = http::Response<Body>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Self::Response, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let Self { peers, to, limit } = self.clone();
        Box::pin(async move {
            let path = request.uri().path().to_owned();
            let body = request.into_body().collect().await?.to_bytes();
            let call = Request::Method(MethodCall { path, body });
            let answer = peers.request(to, limit, call).await.map_err(wrap)?;
            if let Some(reason) = answer.refusal {
                return Err(wrap(PeerCallError::Connect(to, Status::unavailable(reason))));
            }
            let trailers: HeaderMap = answer.trailers.iter().filter_map(from_wire).collect();
            let body = Full::new(answer.body).with_trailers(async { Some(Ok(trailers)) });
            Ok(http::Response::new(Body::new(body)))
        })
    }
}

/// Passes an error through tonic's client, as the source of a status.
fn wrap(error: PeerCallError) -> Status {
    let mut status = Status::unavailable("");
    status.set_source(Arc::new(error));
    status
}

impl From<Status> for PeerCallError {
    fn from(status: Status) -> Self {
        let wrapped = core::error::Error::source(&status).and_then(|e| e.downcast_ref::<Self>());
        wrapped.cloned().unwrap_or(Self::Status(status))
    }
}

fn from_wire(Header { name, value }: &Header) -> Option<(HeaderName, HeaderValue)> {
    Some((name.parse().ok()?, HeaderValue::from_bytes(value).ok()?))
}

fn to_wire((name, value): (&HeaderName, &HeaderValue)) -> Header {
    Header { name: name.to_string(), value: value.as_bytes().to_vec().into() }
}

/// Runs a peer's call on the gRPC `service`. The answer has no number yet.
pub async fn serve<S>(mut service: S, from: NodeId, call: MethodCall) -> Answer
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
{
    let request = http::Request::post(call.path).extension(LinkedPeer(from));
    let Ok(request) = request.body(Body::new(Full::new(call.body))) else {
        return Answer { refusal: Some("malformed method path".to_owned()), ..Answer::default() };
    };
    // The services that tonic generates are always ready.
    let Ok(response) = service.call(request).await;
    let (head, body) = response.into_parts();
    let body = body.collect().await.unwrap_or_default();
    // A response without a message has its status in the headers.
    let trailers = body.trailers().unwrap_or(&head.headers).iter().map(to_wire).collect();
    Answer { body: body.to_bytes(), trailers, ..Answer::default() }
}
