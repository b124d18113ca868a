//! The peer API: node-to-node RPCs, each of which passes peer authorization first.

mod forwarded;

use std::{sync::Arc, time::Duration};

use futures::{
    StreamExt,
    future::BoxFuture,
    stream::{BoxStream, FuturesUnordered},
};
use tidegate_api::Api;
use tidegate_audit_log::pull;
use tidegate_base::Timeout;
use tidegate_cluster::{
    Cluster, health, peer_authz,
    peers::{
        PEER_MESSAGE_MAX,
        dial::{WRONG_CLUSTER_KEY, check_key, claimed_cluster},
        mode_code,
    },
    rosters,
    router::ProposeFailure,
};
use tidegate_controllers::{
    consistency_check,
    membership::{decommission, rejoin, startup_checks},
    recovery, rollback_detection,
};
use tidegate_net::{
    connection::{Connections, PeerIdentity},
    log_throttle::LogThrottle,
};
use tidegate_proto::peer::v1::{
    AccountDigestsRequest, AccountDigestsResponse, Applied, Channel, ExchangeRostersRequest,
    ExchangeRostersResponse, ForwardCallRequest, ForwardCallResponse, ForwardRequest,
    ForwardResponse, GossipRequest, GossipResponse, GrantRequest, GrantResponse, GroupPosition,
    IntroduceRequest, IntroduceResponse, PullAuditLogRequest, PullAuditLogResponse, RaftRequest,
    RaftResponse, ReadClockRequest, ReadClockResponse, ReadFollowersRequest, ReadFollowersResponse,
    ReadIndexRequest, ReadIndexResponse, ReadVoterStatusRequest, ReadVoterStatusResponse,
    RecoverRequest, RecoverResponse, RejoinRequest, RejoinResponse, ReportStoreCounterRequest,
    ReportStoreCounterResponse, TransferLeaderRequest, TransferLeaderResponse,
    forward_response::Result as Forwarded,
    gossip_request::Frame,
    peer_service_server::{PeerService, PeerServiceServer},
    raft_response::Result as RaftResult,
};
use tidegate_replica::{GroupId, NodeId, Origin};
use tidegate_service::Reason;
use tokio::sync::watch;
use tonic::{
    Request, Response, Status, Streaming, service::interceptor::InterceptedService,
    transport::Server,
};

use self::forwarded::ForwardedRequests;

/// How long a forwarded command may wait here.
const PROPOSAL_TIMEOUT_MAX: Timeout = Timeout::from_secs(30);
/// How long a peer has to respond to a keep-alive ping.
const KEEPALIVE_TIMEOUT: Timeout = Timeout::from_secs(2);

/// Raft messages of one peer that are processed concurrently. Beyond that its stream waits.
const RAFT_CONCURRENCY_MAX: usize = 1_024;

type Responses<T> = BoxStream<'static, Result<T, Status>>;

/// Serves peers until the node stops.
pub fn serve(
    api: Arc<Api>,
    incoming: Connections,
    mut stop: watch::Receiver<bool>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (cluster, forwarded) =
            (Arc::clone(&api.cluster), ForwardedRequests::new(Arc::clone(&api)));
        let same_cluster = same_cluster(Arc::clone(&cluster));
        let handler = PeerHandler { api, cluster, forwarded };
        let service = PeerServiceServer::new(Guarded(Arc::new(handler)))
            .max_decoding_message_size(PEER_MESSAGE_MAX)
            .max_encoding_message_size(PEER_MESSAGE_MAX);
        let stopped = async move {
            let _ = stop.wait_for(|stop| *stop).await;
        };
        let result = Server::builder()
            // These pings only free resources. The peer detects a broken connection with its own.
            .http2_keepalive_interval(Some(Duration::from_secs(10)))
            .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT.get()))
            .initial_stream_window_size(1 << 20)
            .initial_connection_window_size(4 << 20)
            .add_service(InterceptedService::new(service, same_cluster))
            .serve_with_incoming_shutdown(incoming, stopped)
            .await;
        if let Err(error) = result {
            tracing::error!(%error, "the peer listener failed");
        }
    })
}

/// Rejects the nodes of other clusters. A copy of this cluster, such as one restored from a backup,
/// has the same names and certificates.
fn same_cluster(
    cluster: Arc<Cluster>,
) -> impl Fn(Request<()>) -> Result<Request<()>, Status> + Clone + Send + Sync {
    let throttle = Arc::new(LogThrottle::default());
    move |request| {
        let checked = claimed_cluster(request.metadata())
            .check(cluster.peers())
            .and_then(|()| check_key(cluster.peers(), request.metadata()));
        let Err(error) = checked else { return Ok(request) };
        if throttle.is_due() {
            let peer = request.extensions().get::<PeerIdentity>().map(|peer| peer.address);
            if error.message().starts_with(WRONG_CLUSTER_KEY) {
                tracing::warn!(
                    ?peer,
                    reason = error.message(),
                    "rejected a peer with incompatible cluster keys; see \
                     docs/guides/key-rotation.md"
                );
                return Err(error);
            }
            tracing::warn!(
                ?peer,
                reason = error.message(),
                "rejected a node of another cluster that has a certificate from this cluster's \
                 CA; check its peer addresses and cluster key"
            );
        }
        Err(error)
    }
}

async fn handle_raft(cluster: Arc<Cluster>, from: NodeId, request: RaftRequest) -> RaftResponse {
    let number = request.number;
    let result = peer_authz::deliver_raft(&cluster, from, request).await;
    let result = Some(result.map_or_else(RaftResult::Rejection, RaftResult::Body));
    RaftResponse { number, result }
}

/// Handles the RPCs that peer authorization has admitted.
#[derive(Debug)]
struct PeerHandler {
    api: Arc<Api>,
    cluster: Arc<Cluster>,
    forwarded: ForwardedRequests,
}

/// The gRPC service, and the only route to a [`PeerHandler`].
#[derive(Debug)]
struct Guarded(Arc<PeerHandler>);

/// Implements the service by authorizing the peer before each method.
macro_rules! guarded {
    ($($method:ident($request:ty) -> $response:ty;)*) => {
        impl PeerService for Guarded {
            type GossipStream = Responses<GossipResponse>;
            type RaftStream = Responses<RaftResponse>;

            $(fn $method<'s, 'f>(
                &'s self,
                request: Request<$request>,
            ) -> BoxFuture<'f, Result<Response<$response>, Status>>
            where
                's: 'f,
                Self: 'f,
            {
                // Unlike with `#[async_trait]`, the compiler can reuse its `Send` proofs for a
                // function without lifetime parameters, which saves much compile time.
                fn call(
                    handler: Arc<PeerHandler>,
                    request: Request<$request>,
                ) -> BoxFuture<'static, Result<Response<$response>, Status>> {
                    Box::pin(async move {
                        let peer = peer_authz::admit(&handler.cluster, &request)?;
                        handler.$method(peer, request).await
                    })
                }
                call(Arc::clone(&self.0), request)
            })*
        }
    };
}

guarded! {
    gossip(Streaming<GossipRequest>) -> Responses<GossipResponse>;
    raft(Streaming<RaftRequest>) -> Responses<RaftResponse>;
    forward(ForwardRequest) -> ForwardResponse;
    read_index(ReadIndexRequest) -> ReadIndexResponse;
    read_clock(ReadClockRequest) -> ReadClockResponse;
    read_voter_status(ReadVoterStatusRequest) -> ReadVoterStatusResponse;
    read_followers(ReadFollowersRequest) -> ReadFollowersResponse;
    transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse;
    account_digests(AccountDigestsRequest) -> AccountDigestsResponse;
    recover(RecoverRequest) -> RecoverResponse;
    rejoin(RejoinRequest) -> RejoinResponse;
    forward_call(ForwardCallRequest) -> ForwardCallResponse;
    grant(GrantRequest) -> GrantResponse;
    exchange_rosters(ExchangeRostersRequest) -> ExchangeRostersResponse;
    introduce(IntroduceRequest) -> IntroduceResponse;
    report_store_counter(ReportStoreCounterRequest) -> ReportStoreCounterResponse;
    pull_audit_log(PullAuditLogRequest) -> PullAuditLogResponse;
}

#[expect(clippy::unused_async, reason = "the methods of a service are all asynchronous")]
impl PeerHandler {
    async fn gossip(
        &self,
        from: NodeId,
        request: Request<Streaming<GossipRequest>>,
    ) -> Result<Response<Responses<GossipResponse>>, Status> {
        let claimed = claimed_cluster(request.metadata());
        let cluster = Arc::clone(&self.cluster);
        let mut frames = request.into_inner();
        let Some(GossipRequest { frame: Some(Frame::Hello(hello)) }) = frames.message().await?
        else {
            return Err(Status::invalid_argument("the first frame of a stream must be a hello"));
        };
        if hello.cluster != cluster.config.cluster {
            return Err(Status::failed_precondition(format!(
                "this is cluster `{}`, not `{}`",
                cluster.config.cluster, hello.cluster
            )));
        }
        if hello.node != from.0 {
            return Err(Status::permission_denied(format!(
                "the certificate does not belong to n{}",
                hello.node
            )));
        }
        let local_mode = mode_code(&cluster.views.load());
        if local_mode != 0 && hello.development != 0 && local_mode != hello.development {
            return Err(Status::failed_precondition(
                "only one of the two nodes is in development mode",
            ));
        }
        let is_urgent = hello.channel() == Channel::Urgent;
        let responses = async_stream::try_stream! {
            while let Some(frame) = frames.message().await? {
                let Some(Frame::Message(message)) = frame.frame else { continue };
                claimed.check(cluster.peers())?;
                // Node-local records take priority over Raft group records.
                match peer_authz::gossip::admit(&cluster, from, message)? {
                    Some(input) if is_urgent && input.is_urgent() => {
                        cluster.gossip().send_urgent(input).await;
                    }
                    Some(input) if is_urgent => cluster.gossip().try_send(input),
                    Some(input) => cluster.gossip().send(input).await,
                    None => {}
                }
            }
            // Sets the item type of a stream that never yields.
            if false { yield GossipResponse {}; }
        };
        Ok(Response::new(Box::pin(responses)))
    }

    async fn raft(
        &self,
        from: NodeId,
        request: Request<Streaming<RaftRequest>>,
    ) -> Result<Response<Responses<RaftResponse>>, Status> {
        let cluster = Arc::clone(&self.cluster);
        let claimed = claimed_cluster(request.metadata());
        let mut requests = request.into_inner();
        let responses = async_stream::try_stream! {
            // Concurrently, so that one group's fsync does not delay another group.
            let mut in_flight = FuturesUnordered::new();
            loop {
                let has_capacity = in_flight.len() < RAFT_CONCURRENCY_MAX;
                let next = tokio::select! {
                    biased;
                    Some(response) = in_flight.next(), if !in_flight.is_empty() => Ok(response),
                    request = requests.message(), if has_capacity => Err(request),
                };
                match next {
                    Ok(response) => yield response,
                    Err(request) => match request? {
                        Some(request) => {
                            claimed.check(cluster.peers())?;
                            in_flight.push(handle_raft(Arc::clone(&cluster), from, request));
                        }
                        None => break,
                    },
                }
            }
        };
        Ok(Response::new(Box::pin(responses)))
    }

    async fn forward(
        &self,
        _: NodeId,
        request: Request<ForwardRequest>,
    ) -> Result<Response<ForwardResponse>, Status> {
        let request = request.into_inner();
        let timeout = Duration::from_millis(request.timeout_ms).min(PROPOSAL_TIMEOUT_MAX.get());
        let ForwardRequest { group, generation, envelope, .. } = request;
        let proposal =
            self.cluster.propose_in_generation(GroupId(group), generation, envelope, timeout);
        let result = match proposal.await {
            Ok((index, outcome)) => Forwarded::Applied(Applied { index, outcome }),
            Err(ProposeFailure::NotLeader(leader)) => Forwarded::Leader(leader.map_or(0, |l| l.0)),
            Err(ProposeFailure::Leaderless) => Forwarded::Reason(Reason::NoQuorum as i32),
            Err(ProposeFailure::Unknown) => Forwarded::Reason(Reason::UnknownOutcome as i32),
            Err(ProposeFailure::Rejected(error)) => Forwarded::Reason(error.reason as i32),
        };
        Ok(Response::new(ForwardResponse { result: Some(result) }))
    }

    async fn read_index(
        &self,
        _: NodeId,
        request: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexResponse>, Status> {
        let groups = request.into_inner().groups.into_iter().map(GroupId).collect();
        let positions = self.cluster.local_read_index(groups).await;
        let positions = positions
            .into_iter()
            .filter_map(|(origin, index)| match origin {
                Origin::Group { group, generation } => {
                    Some(GroupPosition { group: group.0, index, generation })
                }
                Origin::Node { .. } => None,
            })
            .collect();
        Ok(Response::new(ReadIndexResponse { positions }))
    }

    async fn read_clock(
        &self,
        _: NodeId,
        _: Request<ReadClockRequest>,
    ) -> Result<Response<ReadClockResponse>, Status> {
        Ok(Response::new(ReadClockResponse { time: self.cluster.platform.real_wall().0 }))
    }

    async fn read_voter_status(
        &self,
        _: NodeId,
        _: Request<ReadVoterStatusRequest>,
    ) -> Result<Response<ReadVoterStatusResponse>, Status> {
        let available = health::available_groups(&self.cluster).iter().map(|g| g.0).collect();
        Ok(Response::new(ReadVoterStatusResponse { available }))
    }

    async fn read_followers(
        &self,
        _: NodeId,
        request: Request<ReadFollowersRequest>,
    ) -> Result<Response<ReadFollowersResponse>, Status> {
        let response = tidegate_api::read_followers(&self.api, request.get_ref());
        response.map(Response::new).ok_or_else(|| Status::invalid_argument("malformed request"))
    }

    async fn transfer_leader(
        &self,
        _: NodeId,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let TransferLeaderRequest { group, to } = request.into_inner();
        let result =
            decommission::transfer_leader_here(&self.cluster, GroupId(group), NodeId(to)).await;
        let rejection = result.as_ref().err().cloned().unwrap_or_default();
        let leader = result.ok().flatten().map_or(0, |leader| leader.0);
        Ok(Response::new(TransferLeaderResponse { leader, error: rejection }))
    }

    async fn account_digests(
        &self,
        _: NodeId,
        request: Request<AccountDigestsRequest>,
    ) -> Result<Response<AccountDigestsResponse>, Status> {
        let digests = consistency_check::handle(&self.cluster, request.into_inner());
        digests.map(Response::new).map_err(|e| Status::internal(e.to_string()))
    }

    async fn recover(
        &self,
        _: NodeId,
        request: Request<RecoverRequest>,
    ) -> Result<Response<RecoverResponse>, Status> {
        recovery::steps::handle(
            &self.cluster,
            &self.api.controllers.recovery_lock,
            request.into_inner(),
        )
        .await
        .map(Response::new)
    }

    async fn rejoin(
        &self,
        _: NodeId,
        request: Request<RejoinRequest>,
    ) -> Result<Response<RejoinResponse>, Status> {
        let request = request.into_inner();
        rejoin::handle(&self.cluster, request).await.map(Response::new)
    }

    async fn introduce(
        &self,
        _: NodeId,
        _: Request<IntroduceRequest>,
    ) -> Result<Response<IntroduceResponse>, Status> {
        Ok(Response::new(startup_checks::handle(&self.cluster)))
    }

    async fn exchange_rosters(
        &self,
        from: NodeId,
        request: Request<ExchangeRostersRequest>,
    ) -> Result<Response<ExchangeRostersResponse>, Status> {
        Ok(Response::new(rosters::handle(&self.cluster, from, request.get_ref())))
    }

    async fn report_store_counter(
        &self,
        _: NodeId,
        request: Request<ReportStoreCounterRequest>,
    ) -> Result<Response<ReportStoreCounterResponse>, Status> {
        let request = request.into_inner();
        Ok(Response::new(rollback_detection::handle(
            &self.cluster,
            &self.api.controllers.store_counters,
            request,
        )))
    }

    async fn pull_audit_log(
        &self,
        peer: NodeId,
        request: Request<PullAuditLogRequest>,
    ) -> Result<Response<PullAuditLogResponse>, Status> {
        let response = pull::handle(&self.api.audit_log, peer, request.into_inner()).await;
        response.map(Response::new).map_err(|error| Status::resource_exhausted(error.message))
    }

    async fn forward_call(
        &self,
        peer: NodeId,
        request: Request<ForwardCallRequest>,
    ) -> Result<Response<ForwardCallResponse>, Status> {
        self.forwarded.handle(peer, request.into_inner().call).await.map(Response::new)
    }

    async fn grant(
        &self,
        peer: NodeId,
        request: Request<GrantRequest>,
    ) -> Result<Response<GrantResponse>, Status> {
        let keys = self.forwarded.grant(peer, request.into_inner().call).await?;
        Ok(Response::new(GrantResponse { keys }))
    }
}
