//! The gRPC front door: handlers that only translate, behind one layer that authenticates.

#![expect(clippy::unused_async, reason = "the methods of a service are all asynchronous")]

mod audit;
mod auth;
mod backup;
mod cluster;
mod decision;
mod development;
mod iam;
mod membership;
mod methods;
mod peer;
mod propagation;
mod recorded;
mod region;
mod status;
mod sts;
mod wire;
mod workload;

use std::{io, sync::Arc};

use futures::Stream;
use tidegate_model::record::node_state;
use tidegate_proto::{
    FILE_DESCRIPTORS,
    audit::v1::audit_service_server::AuditServiceServer,
    cluster::v1::cluster_service_server::ClusterServiceServer,
    decision::v1::decision_service_server::DecisionServiceServer,
    iam::v1::{
        account_service_server::AccountServiceServer, iam_service_server::IamServiceServer,
        sign_in_service_server::SignInServiceServer,
    },
    membership::v1::membership_service_server::MembershipServiceServer,
    peer::v1::peer_service_server::PeerServiceServer,
    propagation::v1::propagation_service_server::PropagationServiceServer,
    region::v1::quarantine_service_server::QuarantineServiceServer,
    sts::v1::sts_service_server::StsServiceServer,
    workload::v1::{
        instance_service_server::InstanceServiceServer,
        workload_service_server::WorkloadServiceServer,
    },
};
use tokio::sync::watch;
use tonic::{
    Request, Status,
    service::{Routes, RoutesBuilder, interceptor::InterceptedService},
    transport::Server,
};

pub(crate) use self::recorded::prepare;
use tidegate_cluster::{cluster::Cluster, peers::PEER_MESSAGE_MAX};
use tidegate_controllers::cert_expiry::Seldom;
use tidegate_net::connection::{Accepted, PeerIdentity, check_key, cluster_of};

/// Calls under way at once on one connection of a client.
const STREAMS_MAX: u32 = 256;
/// Bytes of a call's metadata. A session token has some hundred, and session policies up to some thousand more.
const HEADERS_BYTES_MAX: u32 = 64 << 10;

async fn stopped(mut stop: watch::Receiver<bool>) {
    let _sender_gone = stop.wait_for(|stop| *stop).await.is_err();
}

/// Refuses nodes of other clusters. A copy of this one, or what was restored from a backup of it, has the same names and
/// certificates, and may have the same settings.
fn of_this_cluster(
    cluster: Arc<Cluster>,
) -> impl Fn(Request<()>) -> Result<Request<()>, Status> + Clone + Send + Sync {
    let seldom = Arc::new(Seldom::default());
    move |request| {
        let checked = cluster_of(request.metadata())
            .check(&cluster)
            .and_then(|()| check_key(&cluster, request.metadata()));
        let Err(refusal) = checked else { return Ok(request) };
        if seldom.is_due() {
            let peer = request.extensions().get::<PeerIdentity>().map(|peer| peer.address);
            tracing::warn!(
                ?peer,
                why = refusal.message(),
                "a node of another cluster calls this one, with a certificate of this one's authority: its settings name wrong addresses, or a wrong cluster key"
            );
        }
        Err(refusal)
    }
}

/// Serves peers until the node stops.
pub(crate) async fn serve_peers(
    cluster: Arc<Cluster>,
    incoming: impl Stream<Item = io::Result<Accepted>> + Send,
    stop: watch::Receiver<bool>,
) {
    let check = of_this_cluster(Arc::clone(&cluster));
    let service = PeerServiceServer::new(peer::Guarded(peer::PeerHandler::new(cluster)))
        .max_decoding_message_size(PEER_MESSAGE_MAX)
        .max_encoding_message_size(PEER_MESSAGE_MAX);
    let served = Server::builder()
        .http2_keepalive_interval(Some(core::time::Duration::from_secs(1)))
        .http2_keepalive_timeout(Some(core::time::Duration::from_secs(2)))
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(4 << 20)
        .add_service(InterceptedService::new(service, check))
        .serve_with_incoming_shutdown(incoming, stopped(stop))
        .await;
    if let Err(error) = served {
        tracing::error!(%error, "peers are served no more");
    }
}

/// What clients may call, but for health and reflection.
fn services(cluster: &Arc<Cluster>) -> Routes {
    let limit = cluster.config.limits.message_bytes_max;
    let mut routes = RoutesBuilder::default();
    routes
        .add_service(
            AccountServiceServer::new(iam::AccountHandler(Arc::clone(cluster)))
                .max_decoding_message_size(limit),
        )
        .add_service(
            IamServiceServer::new(iam::IamHandler(Arc::clone(cluster)))
                .max_decoding_message_size(limit),
        )
        .add_service(SignInServiceServer::new(iam::SignInHandler(Arc::clone(cluster))))
        .add_service(AuditServiceServer::new(audit::AuditHandler(Arc::clone(cluster))))
        .add_service(StsServiceServer::new(sts::StsHandler(Arc::clone(cluster))))
        .add_service(
            DecisionServiceServer::new(decision::DecisionHandler(Arc::clone(cluster)))
                .max_decoding_message_size(limit),
        )
        .add_service(PropagationServiceServer::new(propagation::PropagationHandler(Arc::clone(
            cluster,
        ))))
        .add_service(QuarantineServiceServer::new(region::QuarantineHandler(Arc::clone(cluster))))
        .add_service(MembershipServiceServer::new(membership::MembershipHandler(Arc::clone(
            cluster,
        ))))
        .add_service(InstanceServiceServer::new(workload::InstanceHandler(Arc::clone(cluster))))
        .add_service(WorkloadServiceServer::new(workload::WorkloadHandler(Arc::clone(cluster))))
        .add_service(ClusterServiceServer::new(cluster::ClusterHandler(Arc::clone(cluster))));
    routes.routes()
}

/// The clients' door without a listener.
pub(crate) type InnerDoor = auth::Auth<Routes>;

/// Makes one, for the calls that the console signs.
pub(crate) fn inner_door(cluster: &Arc<Cluster>) -> InnerDoor {
    tower::Layer::layer(&auth::AuthLayer::new(Arc::clone(cluster)), services(cluster))
}

/// Serves clients until the node stops.
pub(crate) async fn serve_clients(
    cluster: Arc<Cluster>,
    incoming: impl Stream<Item = io::Result<Accepted>> + Send,
    stop: watch::Receiver<bool>,
) {
    let (health, health_service) = tonic_health::server::health_reporter();
    let watching = tokio::spawn(report_health(Arc::clone(&cluster), health));
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(FILE_DESCRIPTORS)
    };
    let mut routes = RoutesBuilder::from(services(&cluster));
    routes.add_service(health_service);
    // Python's library, and others, still speak the first version alone.
    match (reflection().build_v1(), reflection().build_v1alpha()) {
        (Ok(present), Ok(first)) => {
            routes.add_service(present).add_service(first);
        }
        (Err(error), _) | (_, Err(error)) => {
            tracing::error!(%error, "reflection is not served");
        }
    }
    let served = Server::builder()
        // A client that is gone without a word gives its connection back.
        .http2_keepalive_interval(Some(core::time::Duration::from_secs(30)))
        .http2_keepalive_timeout(Some(core::time::Duration::from_secs(20)))
        .max_concurrent_streams(STREAMS_MAX)
        .http2_max_header_list_size(HEADERS_BYTES_MAX)
        .layer(auth::AuthLayer::new(cluster))
        .add_routes(routes.routes())
        .serve_with_incoming_shutdown(incoming, stopped(stop))
        .await;
    watching.abort();
    if let Err(error) = served {
        tracing::error!(%error, "clients are served no more");
    }
}

/// Health: the node itself once it has a view, and `freshness` while the view is fresh enough.
async fn report_health(cluster: Arc<Cluster>, health: tonic_health::server::HealthReporter) {
    use tonic_health::ServingStatus;
    let mut told = None;
    loop {
        let view = cluster.views.load();
        let drained =
            view.directory.node(cluster.me.0).is_some_and(|n| n.state != node_state::ACTIVE);
        let stays = !drained && cluster.check_ready().is_ok();
        let there = view.directory.cluster().is_some() && stays;
        let groups: Vec<_> =
            view.directory.placements().map(|p| tidegate_replica::GroupId(p.group)).collect();
        let soft = core::time::Duration::from_millis(cluster.config.limits.staleness_soft_ms);
        let fresh = cluster
            .gossip
            .staleness(cluster.platform.monotonic(), &groups)
            .is_some_and(|s| s <= soft);
        let status =
            |good: bool| if good { ServingStatus::Serving } else { ServingStatus::NotServing };
        // Whoever watches is sent each word, also where nothing has changed.
        if told != Some((there, fresh)) {
            told = Some((there, fresh));
            health.set_service_status("", status(there)).await;
            health.set_service_status("freshness", status(there && fresh)).await;
        }
        tokio::time::sleep(core::time::Duration::from_millis(250)).await;
    }
}
