//! A mock server that returns scripted responses and records requests.

mod changes;

use std::{
    collections::{BTreeSet, VecDeque},
    pin::Pin,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicUsize, Ordering},
    },
    thread::JoinHandle,
};

use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use tidegate_proto::{
    change::v1::change_service_server::ChangeServiceServer,
    cluster::v1::{self as cluster, cluster_service_server as cluster_server},
    common::v1::{ConsistencyMetadata, ResponseMetadata},
    propagation::v1::{self as propagation, propagation_service_server as propagation_server},
    sts::v1::{self as sts, sts_service_server as sts_server},
};
use tokio::{net::TcpListener, sync::oneshot};
use tokio_stream::{Stream, wrappers::TcpListenerStream};
use tonic::{
    Code, Request, Response, Status,
    transport::{Identity, ServerTlsConfig},
};
use tonic_types::{ErrorDetails, StatusExt};

pub(crate) use self::changes::Feed;

/// A test CA and a server certificate that it signed.
pub(crate) struct TestCa {
    pub(crate) certificate: String,
    identity: Identity,
}

/// Returns the CA shared by all servers.
pub(crate) fn test_ca() -> &'static TestCa {
    static CA: LazyLock<TestCa> = LazyLock::new(|| {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let certificate = params.self_signed(&key).unwrap().pem();
        let issuer = Issuer::new(params, key);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let leaf = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        let leaf = leaf.signed_by(&key, &issuer).unwrap();
        TestCa { certificate, identity: Identity::from_pem(leaf.pem(), key.serialize_pem()) }
    });
    &CA
}

/// A scripted response.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reply {
    Ok,
    Error(&'static str, bool),
}

#[derive(Default)]
struct Script {
    replies: VecDeque<Reply>,
    request_ids: Vec<String>,
    tokens: Vec<Option<String>>,
    arrivals: Vec<String>,
    finishes: bool,
    feeds: VecDeque<Feed>,
    watch_tokens: Vec<String>,
}

/// A running mock server.
pub(crate) struct Server {
    pub(crate) address: String,
    pub(crate) calls: Arc<AtomicUsize>,
    script: Arc<Mutex<Script>>,
    running: Mutex<Option<(oneshot::Sender<()>, JoinHandle<()>)>>,
}

impl Server {
    /// Starts a server on a port that no other server has had. Otherwise, it could receive the
    /// calls that another test sends to a stopped server.
    pub(crate) fn start() -> Self {
        static USED_PORTS: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
        let listener = loop {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            if USED_PORTS.lock().insert(listener.local_addr().unwrap().port()) {
                break listener;
            }
        };
        let address = format!("https://{}", listener.local_addr().unwrap());
        let (script, calls): (Arc<Mutex<Script>>, Arc<AtomicUsize>) = Default::default();
        let services = Services { script: Arc::clone(&script), calls: Arc::clone(&calls) };
        let tls = ServerTlsConfig::new().identity(test_ca().identity.clone());
        let (stop, stopped) = oneshot::channel::<()>();
        let serving = tonic::transport::Server::builder()
            .tls_config(tls)
            .unwrap()
            .add_service(ChangeServiceServer::new(services.clone()))
            .add_service(sts_server::StsServiceServer::new(services.clone()))
            .add_service(cluster_server::ClusterServiceServer::new(services.clone()))
            .add_service(propagation_server::PropagationServiceServer::new(services));
        // Use a dedicated runtime so that stopping it closes all connections.
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(async move {
                listener.set_nonblocking(true).unwrap();
                let listener = TcpListener::from_std(listener).unwrap();
                let incoming = TcpListenerStream::new(listener);
                tokio::select! {
                    served = serving.serve_with_incoming(incoming) => served.unwrap(),
                    _ = stopped => {}
                }
            });
        });
        Self { address, calls, script, running: Mutex::new(Some((stop, thread))) }
    }

    /// Scripts one reply per call. Later calls succeed.
    pub(crate) fn script_replies(&self, replies: impl IntoIterator<Item = Reply>) {
        self.script.lock().replies = replies.into_iter().collect();
    }

    /// Scripts the nodes that a propagation wait reports, and whether it then finishes.
    pub(crate) fn arrivals(&self, nodes: &[&str], finishes: bool) {
        let mut script = self.script.lock();
        script.arrivals = nodes.iter().map(|n| (*n).to_owned()).collect();
        script.finishes = finishes;
    }

    /// Returns the request IDs of the writes received.
    pub(crate) fn request_ids(&self) -> Vec<String> {
        self.script.lock().request_ids.clone()
    }

    /// Returns the consistency tokens sent with each call.
    pub(crate) fn tokens(&self) -> Vec<Option<String>> {
        self.script.lock().tokens.clone()
    }

    /// Closes all connections and stops listening.
    pub(crate) fn stop(&self) {
        let running = self.running.lock().take();
        if let Some((stop, thread)) = running {
            drop(stop);
            thread.join().unwrap();
        }
    }
}

#[derive(Clone)]
struct Services {
    script: Arc<Mutex<Script>>,
    calls: Arc<AtomicUsize>,
}

impl Services {
    /// Responds according to the script, joining the caller's tokens like a real node.
    fn respond<A>(
        &self,
        metadata: &tonic::metadata::MetadataMap,
        response: A,
    ) -> Result<Response<A>, Status> {
        assert!(metadata.contains_key("authorization"), "every call must be signed");
        self.calls.fetch_add(1, Ordering::Relaxed);
        let mut script = self.script.lock();
        let tokens = metadata.get("x-tidegate-at-least").map(|t| t.to_str().unwrap().to_owned());
        script.tokens.push(tokens.clone());
        if let Some(Reply::Error(reason, retryable)) = script.replies.pop_front() {
            let retryable = retryable.to_string();
            let metadata = [("retryable", retryable.as_str()), ("node", "n1"), ("step", "1")];
            let metadata = metadata.map(|(k, v)| (k.to_owned(), v.to_owned()));
            let details = ErrorDetails::with_error_info(reason, "tidegate.dev", metadata);
            return Err(Status::with_error_details(Code::FailedPrecondition, "no", details));
        }
        let mut response = Response::new(response);
        if let Some(tokens) = tokens.filter(|t| t.contains(',')) {
            let joined = format!("join({})", tokens.replace(',', "+"));
            response.metadata_mut().insert("x-tidegate-joined", joined.parse().unwrap());
        }
        Ok(response)
    }
}

#[expect(clippy::unnecessary_wraps, reason = "the field is optional")]
fn write_metadata(request_id: String) -> Option<ResponseMetadata> {
    Some(ResponseMetadata { token: "changed".to_owned(), request_id, revision: 1 })
}

fn unused<T>() -> Result<Response<T>, Status> {
    Err(Status::unimplemented("not used by any test"))
}

#[tonic::async_trait]
impl sts_server::StsService for Services {
    async fn assume_role(
        &self,
        _: Request<sts::AssumeRoleRequest>,
    ) -> Result<Response<sts::AssumeRoleResponse>, Status> {
        unused()
    }

    async fn get_web_identity_token(
        &self,
        _: Request<sts::GetWebIdentityTokenRequest>,
    ) -> Result<Response<sts::GetWebIdentityTokenResponse>, Status> {
        unused()
    }

    async fn get_caller_identity(
        &self,
        request: Request<sts::GetCallerIdentityRequest>,
    ) -> Result<Response<sts::GetCallerIdentityResponse>, Status> {
        self.respond(request.metadata(), sts::GetCallerIdentityResponse::default())
    }
}

#[tonic::async_trait]
impl cluster_server::ClusterService for Services {
    type CreateBackupStream = Events<cluster::CreateBackupResponse>;

    async fn create_backup(
        &self,
        _: Request<cluster::CreateBackupRequest>,
    ) -> Result<Response<Self::CreateBackupStream>, Status> {
        unused()
    }

    async fn record_backup(
        &self,
        _: Request<cluster::RecordBackupRequest>,
    ) -> Result<Response<cluster::RecordBackupResponse>, Status> {
        unused()
    }

    async fn describe_cluster(
        &self,
        request: Request<cluster::DescribeClusterRequest>,
    ) -> Result<Response<cluster::DescribeClusterResponse>, Status> {
        let consistency_metadata = Some(ConsistencyMetadata {
            token: "described".to_owned(),
            ..ConsistencyMetadata::default()
        });
        let response =
            cluster::DescribeClusterResponse { consistency_metadata, ..Default::default() };
        self.respond(request.metadata(), response)
    }

    async fn register_node(
        &self,
        request: Request<cluster::RegisterNodeRequest>,
    ) -> Result<Response<cluster::RegisterNodeResponse>, Status> {
        let metadata = write_metadata(request.get_ref().request_id.clone());
        let response = cluster::RegisterNodeResponse { node: None, metadata };
        self.respond(request.metadata(), response)
    }

    async fn change_voters(
        &self,
        _: Request<cluster::ChangeVotersRequest>,
    ) -> Result<Response<cluster::ChangeVotersResponse>, Status> {
        unused()
    }

    async fn remove_node(
        &self,
        request: Request<cluster::RemoveNodeRequest>,
    ) -> Result<Response<cluster::RemoveNodeResponse>, Status> {
        let request_id = request.get_ref().request_id.clone();
        self.script.lock().request_ids.push(request_id.clone());
        self.respond(
            request.metadata(),
            cluster::RemoveNodeResponse { metadata: write_metadata(request_id) },
        )
    }

    async fn set_issuing(
        &self,
        _: Request<cluster::SetIssuingRequest>,
    ) -> Result<Response<cluster::SetIssuingResponse>, Status> {
        unused()
    }

    async fn set_clock(
        &self,
        _: Request<cluster::SetClockRequest>,
    ) -> Result<Response<cluster::SetClockResponse>, Status> {
        unused()
    }

    async fn describe_node(
        &self,
        _: Request<cluster::DescribeNodeRequest>,
    ) -> Result<Response<cluster::DescribeNodeResponse>, Status> {
        unused()
    }

    async fn set_propagation_model(
        &self,
        _: Request<cluster::SetPropagationModelRequest>,
    ) -> Result<Response<cluster::SetPropagationModelResponse>, Status> {
        unused()
    }

    async fn freeze_propagation(
        &self,
        _: Request<cluster::FreezePropagationRequest>,
    ) -> Result<Response<cluster::FreezePropagationResponse>, Status> {
        unused()
    }

    async fn thaw_propagation(
        &self,
        _: Request<cluster::ThawPropagationRequest>,
    ) -> Result<Response<cluster::ThawPropagationResponse>, Status> {
        unused()
    }

    async fn hold_change(
        &self,
        _: Request<cluster::HoldChangeRequest>,
    ) -> Result<Response<cluster::HoldChangeResponse>, Status> {
        unused()
    }

    async fn release_change(
        &self,
        _: Request<cluster::ReleaseChangeRequest>,
    ) -> Result<Response<cluster::ReleaseChangeResponse>, Status> {
        unused()
    }

    async fn list_held_changes(
        &self,
        _: Request<cluster::ListHeldChangesRequest>,
    ) -> Result<Response<cluster::ListHeldChangesResponse>, Status> {
        unused()
    }

    async fn set_link(
        &self,
        _: Request<cluster::SetLinkRequest>,
    ) -> Result<Response<cluster::SetLinkResponse>, Status> {
        unused()
    }

    async fn list_links(
        &self,
        _: Request<cluster::ListLinksRequest>,
    ) -> Result<Response<cluster::ListLinksResponse>, Status> {
        unused()
    }

    async fn clear_links(
        &self,
        _: Request<cluster::ClearLinksRequest>,
    ) -> Result<Response<cluster::ClearLinksResponse>, Status> {
        unused()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}

type Events<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl propagation_server::PropagationService for Services {
    type WaitForPropagationStream = Events<propagation::WaitForPropagationResponse>;
    type WatchPropagationStream = Events<propagation::WatchPropagationResponse>;

    async fn wait_for_propagation(
        &self,
        request: Request<propagation::WaitForPropagationRequest>,
    ) -> Result<Response<Self::WaitForPropagationStream>, Status> {
        use propagation::wait_for_propagation_response::Event;
        self.respond(request.metadata(), ())?;
        let script = self.script.lock();
        let arrival = |node: &String| {
            Event::Arrival(propagation::NodeArrival { node: node.clone(), ..Default::default() })
        };
        let mut events: Vec<_> = script.arrivals.iter().map(arrival).collect();
        if script.finishes {
            let reached = script.arrivals.clone();
            let end = propagation::Finished { covered: true, reached, ..Default::default() };
            events.push(Event::Finished(end));
        }
        let events = events
            .into_iter()
            .map(|event| Ok(propagation::WaitForPropagationResponse { event: Some(event) }));
        Ok(Response::new(Box::pin(tokio_stream::iter(events))))
    }

    async fn watch_propagation(
        &self,
        _: Request<propagation::WatchPropagationRequest>,
    ) -> Result<Response<Self::WatchPropagationStream>, Status> {
        unused()
    }

    async fn list_followers(
        &self,
        _: Request<propagation::ListFollowersRequest>,
    ) -> Result<Response<propagation::ListFollowersResponse>, Status> {
        unused()
    }

    async fn get_replication_status(
        &self,
        _: Request<propagation::GetReplicationStatusRequest>,
    ) -> Result<Response<propagation::GetReplicationStatusResponse>, Status> {
        unused()
    }
}
