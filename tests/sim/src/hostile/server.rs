//! The adversary's peer API server, which records gossip and returns false responses.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use futures::{Stream, stream};
use rand::RngExt;
use tidegate_proto::peer::v1::{
    self as pb,
    gossip_request::Frame,
    peer_service_server::{PeerService, PeerServiceServer},
};
use tidegate_replica::{Continuation, GroupId, Message};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::{
    Request, Response, Status, Streaming,
    metadata::MetadataValue,
    transport::{Server, server::Connected},
};
use turmoil::net::{TcpListener, TcpStream};

use super::{
    adversary::{Adversary, AdversaryState, now},
    gossip::OPERATOR,
};
use crate::{BoxError, network::PORTS};

type RpcResult<T> = Result<Response<T>, Status>;
type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl AdversaryState {
    fn observe(&mut self, from: u64, message: Message) {
        match message {
            Message::Digest { merged, .. } => self.clock.join(&merged),
            Message::Pull { origin, after, nonce, .. } => {
                let page = self.page(origin, after, nonce);
                self.queued_replies.entry(from).or_default().push(page);
            }
            Message::PullReply { frame, next: Continuation::Done, .. } if frame.after == 0 => {
                self.states.insert(frame.origin, frame);
            }
            Message::Push { .. } | Message::PullReply { .. } | Message::Swim(_) => {
                self.captured.push(message);
            }
            _ => {}
        }
    }

    /// Returns another node's latest store counter and log histories, replayed or altered.
    pub(super) fn forged_counters(&mut self) -> pb::ReportStoreCounterRequest {
        let mut counters = self.counters.clone();
        if let Some(counter) = counters.counter.as_mut().filter(|_| self.random.random()) {
            (counter.count, counter.run, counter.time) = (u64::MAX, self.near(1), self.near(now()));
        }
        for history in &mut counters.histories {
            history.group = self.pick(&[history.group, 0, 1]);
        }
        counters
    }
}

/// Implementing the full trait means that a new peer RPC does not compile until the adversary
/// handles it.
#[tonic::async_trait]
impl PeerService for Adversary {
    type GossipStream = ResponseStream<pb::GossipResponse>;
    type RaftStream = ResponseStream<pb::RaftResponse>;

    async fn gossip(
        &self,
        request: Request<Streaming<pb::GossipRequest>>,
    ) -> RpcResult<Self::GossipStream> {
        let (this, mut frames, mut from) = (self.clone(), request.into_inner(), 0);
        Ok(Response::new(Box::pin(stream::once(async move {
            while let Some(frame) = frames.message().await?.and_then(|request| request.frame) {
                let mut state = this.0.lock();
                match frame {
                    Frame::Hello(hello) => from = hello.node,
                    Frame::Message(_) if state.random.random_bool(0.003) => break,
                    Frame::Message(bytes) => {
                        state.observe(
                            from,
                            Message::decode(bytes).map_err(|e| Status::internal(e.to_string()))?,
                        );
                    }
                }
            }
            let mut forged = Status::permission_denied("this node was evicted");
            forged.metadata_mut().insert("x-tidegate-evicted", MetadataValue::from_static("1"));
            Err(forged)
        }))))
    }

    async fn raft(&self, _: Request<Streaming<pb::RaftRequest>>) -> RpcResult<Self::RaftStream> {
        Ok(Response::new(Box::pin(stream::pending())))
    }

    async fn rejoin(&self, _: Request<pb::RejoinRequest>) -> RpcResult<pb::RejoinResponse> {
        let mut state = self.0.lock();
        state.counts.add("hostile responses to Rejoin", 1);
        let status =
            state.pick(&[pb::MembershipStatus::Evicted, pb::MembershipStatus::Removed]).into();
        Ok(Response::new(pb::RejoinResponse {
            status,
            generation: u32::MAX,
            positions: Vec::new(),
        }))
    }

    async fn report_store_counter(
        &self,
        request: Request<pb::ReportStoreCounterRequest>,
    ) -> RpcResult<pb::ReportStoreCounterResponse> {
        let mut state = self.0.lock();
        state.counts.add("hostile responses to ReportStoreCounter", 1);
        if request.get_ref().counter.is_some() {
            state.counters = request.into_inner();
        }
        let forged = state.forged_counters();
        Ok(Response::new(pb::ReportStoreCounterResponse {
            newest: forged.counter,
            histories: forged.histories,
        }))
    }

    async fn pull_audit_log(
        &self,
        request: Request<pb::PullAuditLogRequest>,
    ) -> RpcResult<pb::PullAuditLogResponse> {
        let mut state = self.0.lock();
        state.counts.add("hostile responses to PullAuditLog", 1);
        Ok(Response::new(state.forged_audit_log(request.get_ref())))
    }

    async fn introduce(
        &self,
        _: Request<pb::IntroduceRequest>,
    ) -> RpcResult<pb::IntroduceResponse> {
        Ok(Response::new(pb::IntroduceResponse { has_cluster: false }))
    }

    async fn exchange_rosters(
        &self,
        _: Request<pb::ExchangeRostersRequest>,
    ) -> RpcResult<pb::ExchangeRostersResponse> {
        let rosters = vec![prost::Message::encode_to_vec(&self.0.lock().forged_roster()).into()];
        Ok(Response::new(pb::ExchangeRostersResponse { known: None, rosters }))
    }

    async fn read_index(
        &self,
        _: Request<pb::ReadIndexRequest>,
    ) -> RpcResult<pb::ReadIndexResponse> {
        let positions =
            (0..4).map(|group| pb::GroupPosition { group, index: u64::MAX, generation: 0 });
        Ok(Response::new(pb::ReadIndexResponse { positions: positions.collect() }))
    }

    async fn forward(&self, _: Request<pb::ForwardRequest>) -> RpcResult<pb::ForwardResponse> {
        Ok(Response::new(pb::ForwardResponse::default()))
    }

    async fn read_clock(
        &self,
        _: Request<pb::ReadClockRequest>,
    ) -> RpcResult<pb::ReadClockResponse> {
        Ok(Response::new(pb::ReadClockResponse { time: u64::MAX }))
    }

    async fn read_voter_status(
        &self,
        _: Request<pb::ReadVoterStatusRequest>,
    ) -> RpcResult<pb::ReadVoterStatusResponse> {
        Ok(Response::new(pb::ReadVoterStatusResponse {
            available: vec![0, 1, 2, u32::MAX],
            writable: Some(true),
            ..Default::default()
        }))
    }

    async fn read_followers(
        &self,
        _: Request<pb::ReadFollowersRequest>,
    ) -> RpcResult<pb::ReadFollowersResponse> {
        let streams = vec![pb::FollowerStream::default(); 5_000];
        Ok(Response::new(pb::ReadFollowersResponse { published: true, streams }))
    }

    async fn transfer_leader(
        &self,
        _: Request<pb::TransferLeaderRequest>,
    ) -> RpcResult<pb::TransferLeaderResponse> {
        Ok(Response::new(pb::TransferLeaderResponse::default()))
    }

    async fn account_digests(
        &self,
        request: Request<pb::AccountDigestsRequest>,
    ) -> RpcResult<pb::AccountDigestsResponse> {
        let mut state = self.0.lock();
        state.counts.add("hostile responses to AccountDigests", 1);
        let position = state.clock.latest_of_group(GroupId(request.get_ref().group));
        let position = position.map(|(origin, sequence)| pb::OriginPosition {
            origin: origin.to_bytes().to_vec().into(),
            sequence,
        });
        let accounts = vec![pb::AccountDigest { account: OPERATOR, digest: state.noise() }];
        Ok(Response::new(pb::AccountDigestsResponse {
            positions: position.into_iter().collect(),
            accounts,
            ..pb::AccountDigestsResponse::default()
        }))
    }

    async fn recover(&self, _: Request<pb::RecoverRequest>) -> RpcResult<pb::RecoverResponse> {
        Ok(Response::new(pb::RecoverResponse::default()))
    }

    async fn forward_call(
        &self,
        _: Request<pb::ForwardCallRequest>,
    ) -> RpcResult<pb::ForwardCallResponse> {
        Ok(Response::new(pb::ForwardCallResponse::default()))
    }

    async fn grant(&self, _: Request<pb::GrantRequest>) -> RpcResult<pb::GrantResponse> {
        Ok(Response::new(pb::GrantResponse::default()))
    }
}

/// Adapts a simulated connection for tonic.
struct Connection(TcpStream);

impl Connected for Connection {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// Serves the peer API at the compromised node's address.
pub(super) async fn serve(adversary: Adversary) -> Result<(), BoxError> {
    let listener = TcpListener::bind(("0.0.0.0", PORTS.1)).await?;
    let incoming = stream::unfold(listener, async |listener| {
        Some((listener.accept().await.map(|(stream, _)| Connection(stream)), listener))
    });
    Ok(Server::builder()
        .add_service(PeerServiceServer::new(adversary))
        .serve_with_incoming(incoming)
        .await?)
}
