//! The gateways of a development cluster.
//!
//! Each node has its own gateway, so a client sees the same propagation delays and faults in S3
//! decisions as in IAM. They sign as a federated user of the operator account, which needs no IAM
//! entity that a test could list, delete or collide with.

mod access_log;
mod delayed_iam;
mod own_requests;
mod stacks;

use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use parking_lot::Mutex;
use tidegate_base::Timeout;
use tidegate_cli::{
    BoxError,
    ports::free_ports,
    profile::{self, Endpoint},
};
use tidegate_client::{Credentials, Member, Members};
use tidegate_gateway::{
    AccessLogTarget, ClusterConfig, Config, ListenerConfig, RecordSink, Server, StackCopier,
    TestSuite, TlsIdentity, UpstreamConfig, required_policy,
};
use tidegate_gateway_protocol::s3::{IgnorableHeader, Profile as UpstreamKind};
use tidegate_mock_protocol::{
    role_aliases::{Instance, RoleAlias},
    services::Services,
};
use tidegate_node::{Node, Observation, history::History};

use self::{
    access_log::{AccessLog, DEV_ACCESS_LOG_BYTES_MAX, Subscriber},
    delayed_iam::NodeViews,
};
use super::{
    READY_TIMEOUT, data_dir,
    findings::{Finding, Verdict},
    layout::DevLayout,
    mock_reset::Activity,
    pki::{DevCa, GatewayCertificates},
};
use crate::races::Watch;

/// The file that records what has been copied from stacks.
pub(crate) const STACKS_FILE: &str = "stacks.json";
/// The name of the federated user that the gateways sign as.
const IDENTITY: &str = "tidegate-gateway";
/// The distance from a node's gRPC port to its gateway's HTTPS and HTTP ports.
const PORT_OFFSETS: [u16; 2] = [80, 90];
/// The distance from a node's gRPC port to its AWS port, if the cluster has a base port.
const AWS_PORT_OFFSET: u16 = 300;
/// Time that moto gets to delete its data.
const RESET_TIMEOUT: Timeout = Timeout::from_secs(30);

/// The settings that `tidegate dev` passes to its gateways.
#[derive(Debug)]
pub(crate) struct GatewayOptions {
    pub(crate) upstream: UpstreamConfig,
    pub(crate) services: Services,
    pub(crate) domains: Vec<String>,
    pub(crate) audit_only: bool,
    pub(crate) ignore_acls: bool,
    pub(crate) ignored_headers: Vec<IgnorableHeader>,
    pub(crate) allow_signature_v2: bool,
    pub(crate) test_suite: Option<Arc<dyn TestSuite>>,
}

/// One node and the addresses of its gateway.
struct Site {
    /// The node's entry in the profile, including the gateway's URLs.
    endpoint: Endpoint,
    https: SocketAddr,
    http: SocketAddr,
    /// The node's gRPC and AWS URLs from this machine, where `--host` may not resolve.
    local_urls: [String; 2],
}

/// The gateways of all nodes.
pub(crate) struct DevGateways {
    options: GatewayOptions,
    sites: Vec<Site>,
    ca: Option<PathBuf>,
    tls: TlsIdentity,
    log: Arc<Mutex<AccessLog>>,
    servers: Vec<Server>,
    stack_copier: Option<Arc<StackCopier>>,
    /// The file that records what has been copied from stacks.
    stacks_path: PathBuf,
    races: Option<Watch>,
    /// The client for resets of moto. It is slow to build.
    client: reqwest::Client,
}

impl DevGateways {
    /// Assigns ports, issues a certificate and opens the access log. Starts nothing.
    pub(super) fn new(
        layout: &DevLayout,
        mut options: GatewayOptions,
        races: Option<Watch>,
    ) -> Result<Self, BoxError> {
        let profile = profile::read(&layout.profile_path())?;
        let first = profile.endpoints.first().ok_or("the profile has no endpoints")?;
        let host =
            url::Url::parse(&first.aws)?.host_str().ok_or("the endpoint has no host")?.to_owned();
        options.domains.push("localhost".to_owned());
        let ca = DevCa::open(layout.dir())?;
        let certificates = GatewayCertificates::new(ca, &host, &options.domains)?;
        let log = AccessLog::open(layout.access_log_path(), DEV_ACCESS_LOG_BYTES_MAX)?;
        Ok(Self {
            options,
            ca: profile.ca.clone(),
            sites: sites(layout, &profile.endpoints, &host)?,
            tls: TlsIdentity::Resolver(Arc::new(certificates)),
            log: Arc::new(Mutex::new(log)),
            servers: Vec::new(),
            stack_copier: None,
            stacks_path: layout.dir().join(STACKS_FILE),
            races,
            client: reqwest::Client::builder().no_proxy().timeout(RESET_TIMEOUT.get()).build()?,
        })
    }

    /// Returns the history that the nodes compare their calls with, if they do.
    pub(super) fn history(&self) -> Option<&Arc<History>> {
        self.races.as_ref().map(|races| &races.history)
    }

    /// Starts the gateways, and returns once all of them can decide requests.
    pub(super) async fn start(&mut self, nodes: &[Node]) -> Result<(), BoxError> {
        let first = nodes.first().ok_or("the cluster has no nodes")?;
        let policy = required_policy(&self.options.domains, self.options.audit_only);
        let session = first.service_session(IDENTITY, &policy).await?;
        let history = self.history().cloned();
        if let Some(history) = &history {
            // After a reset, the writes are those of another cluster.
            history.settle_all();
        }
        for node in nodes {
            if let Some(history) = &history {
                node.compare_calls(Arc::clone(history))?;
            }
            let log = Arc::clone(&self.log);
            node.observe(Box::new(move |observation| observe(&log, observation)));
            // The directory has the resource registry. As on AWS, a new bucket is usable at once.
            node.exempt_directory_from_delay();
            let covered = node.covers(&session.consistency_token, READY_TIMEOUT.get()).await?;
            covered.ok_or("a node did not receive the directory in time")?;
        }
        let credentials = stacks::credentials(session, history.as_deref());
        if let Some(home) = self.sites.first() {
            let connection = self.config(home, credentials.clone())?.cluster;
            let copier = stacks::copier(first, connection, self.stacks_path.clone(), history);
            self.stack_copier = Some(copier.await?);
        }
        for site in &self.sites {
            let mut config = self.config(site, credentials.clone())?;
            if let Some(node) = nodes.iter().find(|n| n.id().to_string() == site.endpoint.node) {
                let finds_races = self.races.is_some();
                let views = NodeViews { views: node.delayed_views(), finds_races };
                config.delayed_iam = Some(Arc::new(views));
            }
            let server = Server::start_with(config, self.stack_copier.clone()).await?;
            self.options.upstream.kind = Some(server.upstream_kind());
            self.servers.push(server);
        }
        for server in &self.servers {
            tokio::time::timeout(READY_TIMEOUT.get(), server.ready()).await??;
        }
        Ok(())
    }

    fn config(&self, site: &Site, credentials: Credentials) -> Result<Config, BoxError> {
        let [address, aws] = site.local_urls.clone();
        let cluster = ClusterConfig {
            members: Members::pinned(vec![Member { address, aws, ..Member::default() }]),
            ca: self.ca.clone(),
            credentials,
        };
        let listeners = vec![
            ListenerConfig { address: site.https, tls: Some(self.tls.clone()) },
            ListenerConfig { address: site.http, tls: None },
        ];
        let log = Arc::clone(&self.log);
        let races = self.races.clone();
        let sink = RecordSink::new(move |record| {
            if let Some(races) = &races {
                races.detector.lock().observe_response(&record);
            }
            log.lock().write_from_gateway(record);
        });
        Ok(Config {
            // A registry write starts with a strong read of the operator account, which would wait
            // for the propagation delay anywhere but on a voter.
            write_address: self.sites.first().map(|home| home.local_urls[0].clone()),
            url: Some(site.endpoint.gateway.parse()?),
            http_url: Some(site.endpoint.gateway_http.parse()?),
            domains: self.options.domains.clone(),
            services: self.options.services.clone(),
            sam_python: Some(crate::python::interpreter()),
            audit_only: self.options.audit_only,
            ignore_acls: self.options.ignore_acls,
            ignored_headers: self.options.ignored_headers.clone(),
            allow_signature_v2: self.options.allow_signature_v2,
            test_suite: self.options.test_suite.clone(),
            access_log: AccessLogTarget::Sink(sink),
            ..Config::new(cluster, self.options.upstream.clone(), listeners)
        })
    }

    /// Stops the gateways. Requests in progress get `grace` to finish.
    pub(super) async fn stop(&mut self, grace: Duration) {
        join_all(self.servers.drain(..).map(|server| server.shutdown(Duration::ZERO, grace))).await;
    }

    /// Returns whether a reset also deletes the upstream's data.
    pub(crate) fn resets_upstream(&self) -> bool {
        self.options.upstream.kind == Some(UpstreamKind::Moto)
    }

    /// Deletes the upstream's data if it is moto.
    pub(super) async fn reset_upstream(&self) -> Result<(), BoxError> {
        if self.resets_upstream() {
            let upstream = url::Url::parse(&self.options.upstream.url.to_string())?;
            let request = self.client.post(upstream.join("/moto-api/reset")?);
            let headers = self.options.upstream.headers.clone();
            request.headers(headers).send().await?.error_for_status()?;
        }
        Ok(())
    }

    /// Passes all later requests and decisions to `subscriber`, even after a reset.
    pub(crate) fn subscribe(&self, subscriber: Subscriber) {
        self.log.lock().subscribe(subscriber);
    }

    /// Returns the most that requests can have changed since [`Self::forget_mock`].
    pub(super) fn activity(&self) -> Activity {
        self.log.lock().activity
    }

    /// Forgets moto's stacks and the activity, once all that they created is deleted.
    pub(super) async fn forget_mock(&self) {
        self.log.lock().activity = Activity::None;
        if let Some(copier) = &self.stack_copier {
            copier.clear().await;
        }
    }

    /// Removes all records from the access log.
    pub(super) fn clear_log(&self) -> std::io::Result<()> {
        self.log.lock().clear()
    }

    /// Examines the references of `accounts`.
    pub(super) async fn findings(&self, accounts: Vec<String>) -> Vec<Finding> {
        let Some(server) = self.servers.first() else {
            let message = "The gateway is not running";
            return vec![Finding::new(Verdict::NotChecked, "search", "", "", message)];
        };
        let mut all = server.findings(self.stack_copier.as_deref(), accounts, self.regions()).await;
        all.extend(self.log.lock().action_only().iter().map(|operation| {
            let message = "The operation was checked by action only, so AWS may deny it";
            Finding::new(Verdict::NotChecked, "operation", operation, "", message)
        }));
        all
    }

    /// Returns the functions of `accounts`, and the roles of all stacks.
    pub(super) async fn role_aliases(&self, accounts: &[String]) -> Result<Vec<RoleAlias>, String> {
        let running = self.servers.first().zip(self.stack_copier.as_ref());
        let (server, copier) = running.ok_or("the gateway is not running")?;
        server.role_aliases(copier, accounts, &self.regions()).await.map_err(|e| e.to_string())
    }

    /// Finds an EC2 instance of `accounts` by its ID or ARN.
    pub(super) async fn instance(&self, accounts: &[String], id: &str) -> Result<Instance, String> {
        let running = self.servers.first().zip(self.stack_copier.as_ref());
        let (server, copier) = running.ok_or("the gateway is not running")?;
        server.instance(copier, accounts, &self.regions(), id).await
    }

    /// Returns the home region, and every region that requests have used.
    fn regions(&self) -> BTreeSet<String> {
        let mut regions = self.log.lock().regions().clone();
        regions.extend(self.sites.first().map(|home| home.endpoint.region.clone()));
        regions
    }

    /// Returns the profile's endpoints, with the URLs of their gateways.
    pub(crate) fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        self.sites.iter().map(|site| &site.endpoint)
    }

    /// Returns the sentences that describe the limits of enforcement.
    pub(crate) fn statement(&self) -> Vec<String> {
        self.servers.first().map_or_default(Server::statement)
    }
}

fn observe(log: &Mutex<AccessLog>, observation: &Observation<'_>) {
    match observation {
        Observation::Request(request) => log.lock().write(own_requests::record(request)),
        Observation::Rejection { service, error } => {
            log.lock().publish(&own_requests::rejection(service, error));
        }
        Observation::Decision { action, resource, result } => {
            log.lock().publish(&own_requests::decision(action, resource, result));
        }
    }
}

/// Returns true if `arn` is an identity with which the gateways make their own requests.
pub(crate) fn is_gateway(arn: &str) -> bool {
    let name = arn.split_once(":federated-user/").map(|(_, name)| name);
    name.is_some_and(|name| [IDENTITY, stacks::IDENTITY].contains(&name))
}

/// Assigns ports to the gateway of each node. They are the same at every start.
fn sites(layout: &DevLayout, endpoints: &[Endpoint], host: &str) -> Result<Vec<Site>, BoxError> {
    let mut sites = Vec::new();
    for number in layout.topology()?.nodes() {
        let name = format!("n{number}");
        let Some(endpoint) = endpoints.iter().find(|e| e.node == name) else { continue };
        let listen = layout.config(number)?.listen;
        let (grpc, aws): (SocketAddr, SocketAddr) = (listen.grpc.parse()?, listen.aws.parse()?);
        let [https, http] = if aws.port().checked_sub(grpc.port()) == Some(AWS_PORT_OFFSET) {
            PORT_OFFSETS.map(|offset| grpc.port() + offset)
        } else {
            allocated_ports(layout, &name)?
        };
        let local_url = |address: SocketAddr| {
            if address.ip().is_unspecified() || address.ip() == Ipv4Addr::LOCALHOST {
                format!("https://localhost:{}", address.port())
            } else {
                format!("https://{host}:{}", address.port())
            }
        };
        sites.push(Site {
            endpoint: Endpoint {
                gateway: format!("https://{host}:{https}"),
                gateway_http: format!("http://{host}:{http}"),
                ..endpoint.clone()
            },
            https: SocketAddr::new(aws.ip(), https),
            http: SocketAddr::new(aws.ip(), http),
            local_urls: [grpc, aws].map(local_url),
        });
    }
    Ok(sites)
}

/// Returns the ports of a cluster without a base port, and allocates them on first use.
fn allocated_ports(layout: &DevLayout, node: &str) -> Result<[u16; 2], BoxError> {
    let name = format!("{node}/gateway-ports.json");
    let path = layout.dir().join(&name);
    if !path.exists() {
        data_dir::write(layout.dir(), &name, &serde_json::to_string(&free_ports(2)?)?)?;
    }
    serde_json::from_str(&data_dir::read(layout.dir(), &name)?)
        .map_err(|error| format!("invalid `{}`: {error}", path.display()).into())
}
