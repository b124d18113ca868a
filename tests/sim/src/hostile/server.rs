//! The adversary's peer API server, which accepts links and returns false responses.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use futures::{Stream, StreamExt as _, stream};
use tidegate_proto::peer::v1::{
    self as pb,
    peer_service_server::{PeerService, PeerServiceServer},
};
use tidegate_replica::GroupId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::{
    Request, Response, Status, Streaming,
    transport::{Server, server::Connected},
};
use turmoil::net::{TcpListener, TcpStream};

use super::{adversary::Adversary, gossip::OPERATOR, link::hello, route::LinkSender};
use crate::{BoxError, network::PORTS};

type RpcResult<T> = Result<Response<T>, Status>;
type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Implementing the full trait means that a new peer RPC does not compile until the adversary
/// handles it.
#[tonic::async_trait]
impl PeerService for Adversary {
    type LinkStream = ResponseStream<pb::LinkResponse>;

    async fn link(
        &self,
        request: Request<Streaming<pb::LinkRequest>>,
    ) -> RpcResult<Self::LinkStream> {
        let mut requests = request.into_inner();
        let theirs = requests.message().await?.and_then(|request| request.packet?.hello);
        let node = theirs.ok_or_else(|| Status::invalid_argument("no hello"))?.node;
        let (sender, responses) = LinkSender::new();
        sender.send_packet(hello(self.0.lock().baseline.compromised));
        let packets = requests.map(|request| request.ok()?.packet);
        tokio::spawn(self.clone().run_link(node, sender, packets));
        let responses = responses.map(|packet| Ok(pb::LinkResponse { packet: Some(packet) }));
        Ok(Response::new(responses.boxed()))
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

    async fn read_store_counter(
        &self,
        _: Request<pb::ReadStoreCounterRequest>,
    ) -> RpcResult<pb::ReadStoreCounterResponse> {
        let mut state = self.0.lock();
        state.counts.add("hostile responses to ReadStoreCounter", 1);
        Ok(Response::new(pb::ReadStoreCounterResponse {
            newest: state.forged_counter(),
            histories: state.forged_histories(),
            has_other_run: true,
        }))
    }

    async fn prove_run(&self, _: Request<pb::ProveRunRequest>) -> RpcResult<pb::ProveRunResponse> {
        let mut state = self.0.lock();
        state.counts.add("hostile responses to ProveRun", 1);
        // The signature is a node's own, but it covers something else.
        let pb::SignedStoreCounter { run, key, signature, .. } =
            state.forged_counter().unwrap_or_default();
        Ok(Response::new(pb::ProveRunResponse { run: state.near(run), key, signature }))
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
        Ok(Response::new(pb::ReadIndexResponse { positions: positions.collect(), relayed_to: 0 }))
    }

    async fn forward(&self, _: Request<pb::ForwardRequest>) -> RpcResult<pb::ForwardResponse> {
        Ok(Response::new(pb::ForwardResponse::default()))
    }

    async fn read_voter_status(
        &self,
        _: Request<pb::ReadVoterStatusRequest>,
    ) -> RpcResult<pb::ReadVoterStatusResponse> {
        Ok(Response::new(pb::ReadVoterStatusResponse {
            health: Some(self.0.lock().forged_health()),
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
