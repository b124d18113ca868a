//! The peer API: node-to-node RPCs, each of which passes peer authorization first.

mod forwarded;
mod inbox;

use std::sync::Arc;

use futures::{future::BoxFuture, stream::BoxStream};
use tidegate_api::Api;
use tidegate_audit_log::pull;
use tidegate_cluster::{
    Cluster, health, peer_authz,
    peers::{
        Inbox, PEER_MESSAGE_MAX,
        dial::{
            HTTP2_WINDOW_BYTES, KEEP_ALIVE, WRONG_CLUSTER_KEY, WRONG_PROTOCOL, check_cluster,
            check_key, claimed_cluster,
        },
        rpc::LinkedPeer,
    },
    rosters,
    router::remote,
};
use tidegate_controllers::{
    consistency_check,
    leaders::operator,
    membership::{rejoin, startup_checks},
    recovery, rollback_detection,
};
use tidegate_net::{
    connection::{Connections, PeerIdentity},
    log_throttle::LogThrottle,
};
use tidegate_proto::peer::v1::{
    AccountDigestsRequest, AccountDigestsResponse, ExchangeRostersRequest, ExchangeRostersResponse,
    ForwardCallRequest, ForwardCallResponse, ForwardRequest, ForwardResponse, GrantRequest,
    GrantResponse, IntroduceRequest, IntroduceResponse, LinkRequest, LinkResponse, ProveRunRequest,
    ProveRunResponse, PullAuditLogRequest, PullAuditLogResponse, ReadFollowersRequest,
    ReadFollowersResponse, ReadIndexRequest, ReadIndexResponse, ReadStoreCounterRequest,
    ReadStoreCounterResponse, ReadVoterStatusRequest, ReadVoterStatusResponse, RecoverRequest,
    RecoverResponse, RejoinRequest, RejoinResponse, TransferLeaderRequest, TransferLeaderResponse,
    peer_service_server::{PeerService, PeerServiceServer},
};
use tidegate_replica::{GroupId, NodeId};
use tokio::sync::watch;
use tonic::{
    Request, Response, Status, Streaming, service::interceptor::InterceptedService,
    transport::Server,
};

use self::{forwarded::ForwardedRequests, inbox::LinkInbox};

type Reply<T> = Result<T, Status>;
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
        let handler = PeerHandler { api, cluster: Arc::clone(&cluster), forwarded };
        let service = PeerServiceServer::new(Guarded(Arc::new(handler)))
            .max_decoding_message_size(PEER_MESSAGE_MAX)
            .max_encoding_message_size(PEER_MESSAGE_MAX);
        let inbox: Arc<dyn Inbox> =
            Arc::new(LinkInbox { cluster: Arc::clone(&cluster), service: service.clone() });
        cluster.peers().serve(&inbox);
        let stopped = async move {
            let _ = stop.wait_for(|stop| *stop).await;
        };
        let result = Server::builder()
            .http2_keepalive_interval(Some(KEEP_ALIVE.get()))
            .http2_keepalive_timeout(Some(KEEP_ALIVE.get()))
            .initial_stream_window_size(HTTP2_WINDOW_BYTES)
            .initial_connection_window_size(HTTP2_WINDOW_BYTES)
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
        let view = cluster.views.load();
        let checked = check_cluster(&view, claimed_cluster(request.metadata()))
            .and_then(|()| check_key(&view, cluster.cluster_key(), request.metadata()));
        let Err(error) = checked else { return Ok(request) };
        if throttle.is_due() {
            let peer = request.extensions().get::<PeerIdentity>().map(|peer| peer.address);
            if error.message().starts_with(WRONG_PROTOCOL) {
                tracing::warn!(?peer, reason = error.message(), "rejected a peer's build");
                return Err(error);
            }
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

/// A request that peer authorization has admitted.
struct Call<T> {
    peer: NodeId,
    /// True if it has arrived on a link, and not on a connection of its own.
    is_linked: bool,
    message: T,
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
            type LinkStream = Responses<LinkResponse>;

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
                        let is_linked = request.extensions().get::<LinkedPeer>().is_some();
                        let message = request.into_inner();
                        handler.$method(Call { peer, is_linked, message }).await.map(Response::new)
                    })
                }
                call(Arc::clone(&self.0), request)
            })*
        }
    };
}

guarded! {
    link(Streaming<LinkRequest>) -> Responses<LinkResponse>;
    forward(ForwardRequest) -> ForwardResponse;
    read_index(ReadIndexRequest) -> ReadIndexResponse;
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
    read_store_counter(ReadStoreCounterRequest) -> ReadStoreCounterResponse;
    prove_run(ProveRunRequest) -> ProveRunResponse;
    pull_audit_log(PullAuditLogRequest) -> PullAuditLogResponse;
}

#[expect(clippy::unused_async, reason = "the methods of a service are all asynchronous")]
impl PeerHandler {
    async fn link(&self, call: Call<Streaming<LinkRequest>>) -> Reply<Responses<LinkResponse>> {
        if call.is_linked {
            return Err(Status::invalid_argument("a link cannot carry another link"));
        }
        self.cluster.peers().accept(call.peer, call.message).await
    }

    async fn forward(&self, call: Call<ForwardRequest>) -> Reply<ForwardResponse> {
        Ok(remote::handle_forward(&self.cluster, call.peer, call.message).await)
    }

    async fn read_index(&self, call: Call<ReadIndexRequest>) -> Reply<ReadIndexResponse> {
        Ok(remote::handle_read_index(&self.cluster, call.message).await)
    }

    async fn read_voter_status(
        &self,
        call: Call<ReadVoterStatusRequest>,
    ) -> Reply<ReadVoterStatusResponse> {
        Ok(health::voter_status(&self.cluster, call.peer))
    }

    async fn read_followers(
        &self,
        call: Call<ReadFollowersRequest>,
    ) -> Reply<ReadFollowersResponse> {
        let response = tidegate_api::read_followers(&self.api, &call.message);
        response.ok_or_else(|| Status::invalid_argument("malformed request"))
    }

    async fn transfer_leader(
        &self,
        call: Call<TransferLeaderRequest>,
    ) -> Reply<TransferLeaderResponse> {
        let TransferLeaderRequest { group, to } = call.message;
        let result =
            operator::transfer_leader_here(&self.cluster, GroupId(group), NodeId(to)).await;
        Ok(match result {
            Ok(leader) => {
                TransferLeaderResponse { leader: leader.map_or(0, |l| l.0), error: String::new() }
            }
            Err(error) => TransferLeaderResponse { leader: 0, error },
        })
    }

    async fn account_digests(
        &self,
        call: Call<AccountDigestsRequest>,
    ) -> Reply<AccountDigestsResponse> {
        let digests = consistency_check::handle(&self.cluster, call.message);
        digests.map_err(|e| Status::internal(e.to_string()))
    }

    async fn recover(&self, call: Call<RecoverRequest>) -> Reply<RecoverResponse> {
        let lock = &self.api.controllers.recovery_lock;
        recovery::steps::handle(&self.cluster, lock, call.message).await
    }

    async fn rejoin(&self, call: Call<RejoinRequest>) -> Reply<RejoinResponse> {
        rejoin::handle(&self.cluster, call.message).await
    }

    async fn introduce(&self, _: Call<IntroduceRequest>) -> Reply<IntroduceResponse> {
        Ok(startup_checks::handle(&self.cluster))
    }

    async fn exchange_rosters(
        &self,
        call: Call<ExchangeRostersRequest>,
    ) -> Reply<ExchangeRostersResponse> {
        Ok(rosters::handle(&self.cluster, call.peer, &call.message))
    }

    async fn read_store_counter(
        &self,
        call: Call<ReadStoreCounterRequest>,
    ) -> Reply<ReadStoreCounterResponse> {
        let counters = &self.api.controllers.store_counters;
        Ok(rollback_detection::handle(&self.cluster, counters, call.peer, call.message))
    }

    async fn prove_run(&self, call: Call<ProveRunRequest>) -> Reply<ProveRunResponse> {
        let counters = &self.api.controllers.store_counters;
        let proof = rollback_detection::prove_run(&self.cluster, counters, call.message).await;
        proof.ok_or_else(|| Status::unavailable("no process with that ID has signed the challenge"))
    }

    async fn pull_audit_log(&self, call: Call<PullAuditLogRequest>) -> Reply<PullAuditLogResponse> {
        let response = pull::handle(&self.api.audit_log, call.peer, call.message).await;
        response.map_err(|error| Status::resource_exhausted(error.message))
    }

    async fn forward_call(&self, call: Call<ForwardCallRequest>) -> Reply<ForwardCallResponse> {
        self.forwarded.handle(call.peer, call.message.call).await
    }

    async fn grant(&self, call: Call<GrantRequest>) -> Reply<GrantResponse> {
        let keys = self.forwarded.grant(call.peer, call.message.call).await?;
        Ok(GrantResponse { keys })
    }
}
