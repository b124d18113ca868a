//! What peers may ask of this node.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use http_body_util::{BodyExt as _, Full};
use tidegate_proto::peer::v1::{
    AccountDigestsRequest, AccountDigestsResponse, Applied, CarryRequest, CarryResponse,
    ComeBackRequest, ComeBackResponse, Door, ForwardRequest, ForwardResponse, GossipRequest,
    GossipResponse, GrantRequest, GrantResponse, GroupPosition, IntroduceRequest,
    IntroduceResponse, Lane, PullTrailRequest, PullTrailResponse, RaftRequest, RaftResponse,
    ReadIndexRequest, ReadIndexResponse, RecoverRequest, RecoverResponse, RememberRequest,
    RememberResponse, TransferLeaderRequest, TransferLeaderResponse,
    forward_response::Result as Forwarded, gossip_request::Frame, peer_service_server::PeerService,
    raft_response::Result as Answer,
};
use tidegate_replica::{GroupId, NodeId, Origin};
use tidegate_service::Reason;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::{Request, Response, Status, Streaming, body::Body, service::Routes};
use tower::{Layer as _, Service as _};

use crate::grpc::{
    auth::{self, Auth, AuthLayer},
    methods::{Answers, methods},
};
use tidegate_api::ops::workload::ROLE_CREDENTIALS;

use crate::aws;
use tidegate_api::forward;
use tidegate_audit_log::log;
use tidegate_cluster::{
    cluster::{Cluster, Tried},
    peer_authz::{self, Row as _},
    peers::development,
    recovery,
};
use tidegate_controllers::{
    consistency_check,
    membership::{rejoin, voter_admission},
    rollback_detection,
};
use tidegate_net::{
    connection::cluster_of,
    fair_limiter::{FairLimiter, Permit},
};

/// Longest that a forwarded command may wait here.
const FORWARD_MAX: Duration = Duration::from_secs(10);

/// Raft messages of one peer that are answered at once. Past it the stream waits.
const RAFT_AT_ONCE: usize = 1_024;

async fn answer(cluster: Arc<Cluster>, from: NodeId, request: RaftRequest) -> RaftResponse {
    let number = GroupId(request.group);
    let result = match cluster.group(number) {
        Some(group) => match request.check(&cluster, from) {
            Ok(()) => group.handle(request.kind, request.body).await,
            Err(refusal) => Err(refusal.message().to_owned()),
        },
        None => Err("this node does not vote in that group yet".to_owned()),
    };
    let result = Some(result.map_or_else(Answer::Refusal, Answer::Body));
    RaftResponse { number: request.number, result }
}

/// Answers the messages that the peer door has admitted.
#[derive(Clone, Debug)]
pub(crate) struct PeerHandler {
    cluster: Arc<Cluster>,
    /// What clients of gRPC may call, for calls that are carried here.
    door: Auth<Routes>,
    /// Room for carried calls.
    places: Arc<Semaphore>,
    shares: Arc<FairLimiter>,
}

impl PeerHandler {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        let door = AuthLayer::new(Arc::clone(&cluster)).layer(super::services(&cluster));
        let places = Arc::new(Semaphore::new(cluster.config.limits.calls_max));
        let shares = FairLimiter::new(cluster.config.limits.calls_max.div_ceil(2));
        Self { cluster, door, places, shares }
    }

    /// Room for one more call of a peer's client. No peer has more than half of it.
    fn place(&self, peer: NodeId) -> Result<(Permit, SemaphorePermit<'_>), Status> {
        let place = self.shares.take(peer.0).zip(self.places.try_acquire().ok());
        place.ok_or_else(|| Status::resource_exhausted("too many calls are carried here at once"))
    }
}

/// Serves peers. It is the only way to a [`PeerHandler`].
#[derive(Clone, Debug)]
pub(crate) struct Guarded(pub(crate) PeerHandler);

/// Puts the peer door before each method.
macro_rules! guarded {
    ($($method:ident($request:ty) -> $answer:ty;)*) => {
        methods! {
            PeerService for Guarded;
            [GossipStream = Answers<GossipResponse>]
            [RaftStream = Answers<RaftResponse>]
            $($method($request) -> $answer;)*
        }

        impl Guarded {
            $(async fn $method(&self, request: Request<$request>) -> Result<Response<$answer>, Status> {
                let peer = peer_authz::admit(&self.0.cluster, &request)?;
                self.0.$method(peer, request).await
            })*
        }
    };
}

guarded! {
    gossip(Streaming<GossipRequest>) -> Answers<GossipResponse>;
    raft(Streaming<RaftRequest>) -> Answers<RaftResponse>;
    forward(ForwardRequest) -> ForwardResponse;
    read_index(ReadIndexRequest) -> ReadIndexResponse;
    transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse;
    account_digests(AccountDigestsRequest) -> AccountDigestsResponse;
    recover(RecoverRequest) -> RecoverResponse;
    come_back(ComeBackRequest) -> ComeBackResponse;
    carry(CarryRequest) -> CarryResponse;
    grant(GrantRequest) -> GrantResponse;
    introduce(IntroduceRequest) -> IntroduceResponse;
    remember(RememberRequest) -> RememberResponse;
    pull_trail(PullTrailRequest) -> PullTrailResponse;
}

impl PeerHandler {
    async fn gossip(
        &self,
        from: NodeId,
        request: Request<Streaming<GossipRequest>>,
    ) -> Result<Response<Answers<GossipResponse>>, Status> {
        let cluster = cluster_of(request.metadata());
        let cluster = Arc::clone(&self.cluster);
        let mut frames = request.into_inner();
        let Some(GossipRequest { frame: Some(Frame::Hello(hello)) }) = frames.message().await?
        else {
            return Err(Status::invalid_argument("a stream begins with a hello"));
        };
        if hello.cluster != cluster.config.cluster {
            return Err(Status::failed_precondition(format!(
                "this is cluster `{}`, not `{}`",
                cluster.config.cluster, hello.cluster
            )));
        }
        if hello.node != from.0 {
            return Err(Status::permission_denied(format!(
                "the certificate is not that of n{}",
                hello.node
            )));
        }
        let ours = development(&cluster.views.load());
        if ours != 0 && hello.development != 0 && ours != hello.development {
            return Err(Status::failed_precondition(
                "one of us is in development mode and the other is not",
            ));
        }
        let urgent = hello.lane() == Lane::Urgent;
        let answers = async_stream::try_stream! {
            while let Some(frame) = frames.message().await? {
                let Some(Frame::Message(message)) = frame.frame else { continue };
                cluster.check(&cluster)?;
                // Records of nodes overtake those of groups.
                match peer_authz::gossip::admit(&cluster, from, message)? {
                    Some(input) if urgent && input.is_urgent() => cluster.gossip.tell_urgent(input).await,
                    Some(input) if urgent => cluster.gossip.offer(input),
                    Some(input) => cluster.gossip.tell(input).await,
                    None => {}
                }
            }
            // The type of a stream that gives nothing.
            if false { yield GossipResponse {}; }
        };
        Ok(Response::new(Box::pin(answers)))
    }

    async fn raft(
        &self,
        from: NodeId,
        request: Request<Streaming<RaftRequest>>,
    ) -> Result<Response<Answers<RaftResponse>>, Status> {
        let cluster = Arc::clone(&self.cluster);
        let cluster = cluster_of(request.metadata());
        let mut requests = request.into_inner();
        let answers = async_stream::try_stream! {
            // Side by side: each waits for the device, and that of one group for no other's.
            let mut working = FuturesUnordered::new();
            loop {
                let next = tokio::select! {
                    biased;
                    Some(done) = working.next(), if !working.is_empty() => Ok(done),
                    request = requests.message(), if working.len() < RAFT_AT_ONCE => Err(request),
                };
                match next {
                    Ok(done) => yield done,
                    Err(request) => match request? {
                        Some(request) => {
                            cluster.check(&cluster)?;
                            working.push(answer(Arc::clone(&cluster), from, request));
                        }
                        None => break,
                    },
                }
            }
        };
        Ok(Response::new(Box::pin(answers)))
    }

    async fn forward(
        &self,
        _: NodeId,
        request: Request<ForwardRequest>,
    ) -> Result<Response<ForwardResponse>, Status> {
        let request = request.into_inner();
        let patience = Duration::from_millis(request.patience_ms).min(FORWARD_MAX);
        let result = match self
            .cluster
            .propose_here(GroupId(request.group), request.envelope, patience)
            .await
        {
            Ok((index, outcome)) => Forwarded::Applied(Applied { index, outcome }),
            Err(Tried::Elsewhere(leader)) => Forwarded::Leader(leader.map_or(0, |l| l.0)),
            Err(Tried::Leaderless) => Forwarded::Reason(Reason::NoQuorum as i32),
            Err(Tried::Lost) => Forwarded::Reason(Reason::UnknownOutcome as i32),
            Err(Tried::Refused(error)) => Forwarded::Reason(error.reason as i32),
        };
        Ok(Response::new(ForwardResponse { result: Some(result) }))
    }

    async fn read_index(
        &self,
        _: NodeId,
        request: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexResponse>, Status> {
        let groups = request.into_inner().groups.into_iter().map(GroupId).collect();
        let positions = self.cluster.read_index_here(groups).await;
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

    async fn transfer_leader(
        &self,
        _: NodeId,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let TransferLeaderRequest { group, to } = request.into_inner();
        let handed = self.cluster.transfer_leader_here(GroupId(group), NodeId(to)).await;
        let refusal = handed.as_ref().err().cloned().unwrap_or_default();
        let leader = handed.ok().flatten().map_or(0, |leader| leader.0);
        Ok(Response::new(TransferLeaderResponse { leader, refusal }))
    }

    async fn account_digests(
        &self,
        _: NodeId,
        request: Request<AccountDigestsRequest>,
    ) -> Result<Response<AccountDigestsResponse>, Status> {
        let digests = consistency_check::answer(&self.cluster, request.into_inner());
        digests.map(Response::new).map_err(|e| Status::internal(e.to_string()))
    }

    async fn recover(
        &self,
        _: NodeId,
        request: Request<RecoverRequest>,
    ) -> Result<Response<RecoverResponse>, Status> {
        recovery::steps::answer(&self.cluster, request.into_inner()).await.map(Response::new)
    }

    async fn come_back(
        &self,
        _: NodeId,
        request: Request<ComeBackRequest>,
    ) -> Result<Response<ComeBackResponse>, Status> {
        let request = request.into_inner();
        rejoin::answer(&self.cluster, request).await.map(Response::new)
    }

    async fn introduce(
        &self,
        _: NodeId,
        request: Request<IntroduceRequest>,
    ) -> Result<Response<IntroduceResponse>, Status> {
        let request = request.into_inner();
        voter_admission::answer(&self.cluster, request).await.map(Response::new)
    }

    async fn remember(
        &self,
        _: NodeId,
        request: Request<RememberRequest>,
    ) -> Result<Response<RememberResponse>, Status> {
        let request = request.into_inner();
        Ok(Response::new(rollback_detection::answer(&self.cluster, request)))
    }

    async fn pull_trail(
        &self,
        peer: NodeId,
        request: Request<PullTrailRequest>,
    ) -> Result<Response<PullTrailResponse>, Status> {
        let answer = log::pull::answer(&self.cluster, peer, request.into_inner()).await;
        answer.map(Response::new).map_err(|error| Status::resource_exhausted(error.message))
    }

    async fn carry(
        &self,
        carrier: NodeId,
        request: Request<CarryRequest>,
    ) -> Result<Response<CarryResponse>, Status> {
        let _place = self.place(carrier)?;
        let call = request.into_inner().call.unwrap_or_default();
        let door = call.door();
        let (mut parts, body, source) = forward::unpacked(call)?;
        let answer = match door {
            Door::Grpc => {
                // A workload's proof is in its message, and its call changes nothing.
                let presented =
                    (parts.uri.path() != ROLE_CREDENTIALS).then(|| auth::brought(&parts));
                let presented = match presented.transpose() {
                    Ok(presented) => presented,
                    Err(error) => {
                        return forward::packed(super::status::status(&error).into_http())
                            .await
                            .map(Response::new);
                    }
                };
                let region = forward::region_of(&self.cluster, carrier);
                forward::as_from(&mut parts, source, region);
                let headers = parts.headers.clone();
                let body = Body::new(Full::new(body).map_err(|never| match never {}));
                let call = self.door.clone().call(http::Request::from_parts(parts, body));
                let call = forward::noting(forward::brought(presented.as_ref(), &headers, call));
                let (answer, to) = Box::pin(call).await;
                let answer = match answer {
                    Ok(answer) => forward::packed(answer).await?,
                    Err(never) => match never {},
                };
                CarryResponse { group: to.map(|to| to.group.0), ..answer }
            }
            Door::Aws => {
                let region = forward::region_of(&self.cluster, carrier);
                let answer = aws::carried(&self.cluster, &parts, &body, source, region.as_deref());
                let (answer, to) = Box::pin(forward::noting(answer)).await;
                let answer = forward::packed_full(answer).await;
                CarryResponse { group: to.map(|to| to.group.0), ..answer }
            }
            Door::SignIn => {
                let region = forward::region_of(&self.cluster, carrier).unwrap_or_default();
                let address =
                    source.ok_or_else(|| Status::invalid_argument("a visit has an address"))?;
                let answer =
                    crate::sign_in::carried(&self.cluster, &parts, &body, address, &region);
                let (answer, to) = Box::pin(forward::noting(answer)).await;
                let answer = answer.map_err(|error| Status::failed_precondition(error.message))?;
                CarryResponse {
                    group: to.map(|to| to.group.0),
                    ..forward::packed_full(answer).await
                }
            }
            Door::Unspecified => return Err(Status::invalid_argument("a call came to some door")),
        };
        Ok(Response::new(answer))
    }

    async fn grant(
        &self,
        carrier: NodeId,
        request: Request<GrantRequest>,
    ) -> Result<Response<GrantResponse>, Status> {
        let _place = self.place(carrier)?;
        let call = request.into_inner().call.unwrap_or_default();
        let door = call.door();
        let (parts, body, source) = forward::unpacked(call)?;
        let verified = match door {
            Door::Grpc => auth::verified(&self.cluster, &parts).await.map_err(|e| e.to_string()),
            Door::Aws => {
                let region = forward::region_of(&self.cluster, carrier);
                aws::verified(&self.cluster, &parts, &body, source, region.as_deref()).await
            }
            Door::SignIn | Door::Unspecified => {
                return Err(Status::invalid_argument("a call came to some door"));
            }
        };
        let presented = verified.map_err(Status::unauthenticated)?;
        let keys = forward::granted(&self.cluster, &presented)?;
        Ok(Response::new(GrantResponse { keys }))
    }
}
