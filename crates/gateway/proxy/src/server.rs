//! Starts and stops a gateway.

mod health;
mod statement;

use std::{collections::BTreeSet, fmt, net::SocketAddr, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidegate_base::Timeout;
use tidegate_gateway_protocol::{Error, condition_keys::ConditionKeys, s3::Profile};
use tidegate_mock_protocol::{
    role_aliases::{Instance, RoleAlias},
    services::inventory::Finding,
};
use tidegate_net::{
    platform::{Listener, Platform, TokioPlatform},
    tls::Reloader,
};
use tokio::{sync::watch, task::JoinSet};

use crate::{
    Config, StartError,
    bucket_lookups::BucketLookups,
    cors_lookups::CorsLookups,
    limits::Limits,
    listener::{self, tls},
    locks::Locks,
    mock::{self, StackCopier},
    namespace::Namespace,
    nodes::Nodes,
    relay_client::RelayClient,
    state::Gateway,
    store::Store,
    telemetry::{AccessLog, Metrics, admin},
    upstream::Upstream,
};
pub use health::KeyCheck;
use health::Startup;

/// Time that the access log gets to write its last records.
const FLUSH_TIMEOUT: Timeout = Timeout::from_secs(2);

/// A running gateway. Dropping it closes all connections at once.
pub struct Server {
    gateway: Arc<Gateway>,
    urls: Vec<String>,
    admin_url: Option<String>,
    certificates: Arc<Reloader>,
    startup: watch::Receiver<Startup>,
    draining: watch::Sender<bool>,
    listeners: JoinSet<()>,
    health: JoinSet<()>,
    /// The admin listener and the background tasks that run until the end of a shutdown.
    admin: JoinSet<()>,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("urls", &self.urls).finish_non_exhaustive()
    }
}

async fn bind(address: SocketAddr) -> Result<Box<dyn Listener>, StartError> {
    let socket = TokioPlatform::new().bind(&address.to_string()).await;
    socket.map_err(|source| StartError::Io { action: format!("listen on {address}"), source })
}

async fn watch_certificates(certificates: Arc<Reloader>, metrics: Arc<Metrics>) {
    loop {
        metrics.set_tls_status(&certificates.status());
        certificates.next_check().await;
    }
}

impl Server {
    /// Checks the upstream and starts to serve. It does not wait for a node; see [`Self::ready`].
    pub fn start(config: Config) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::start_with(config, None)
    }

    /// Like [`Self::start`], and copies the resources of stacks into the cluster with `copier`.
    pub fn start_with(
        config: Config,
        copier: Option<Arc<StackCopier>>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            config.validate()?;
            let metrics = Arc::new(Metrics::new());
            metrics.audit_only.set(config.audit_only.into());
            let certificates = Arc::new(Reloader::default());
            let nodes = Nodes::new(&config.cluster, Arc::clone(&metrics), &certificates)?;
            let (mut sockets, mut urls) = (Vec::new(), Vec::new());
            for listener in &config.listeners {
                let tls =
                    listener.tls.as_ref().map(|id| tls::acceptor(id, &certificates)).transpose()?;
                let socket = bind(listener.address).await?;
                let scheme = if tls.is_some() { "https" } else { "http" };
                urls.push(format!("{scheme}://{}", socket.local_address()));
                sockets.push((socket, tls));
            }
            let (mut admin, mut admin_url) = (JoinSet::new(), None);
            if let Some(address) = config.admin_listen {
                let socket = bind(address).await?;
                admin_url = Some(format!("http://{}", socket.local_address()));
                admin.spawn(admin::serve(socket, Arc::clone(&metrics)));
            }
            let url = config.url.clone().or_else(|| urls.first()?.parse().ok());
            let upstream =
                Upstream::connect(&config.upstream, Arc::clone(&metrics), &certificates).await?;
            let namespace = Namespace::detect(&upstream, &config.upstream).await;
            let service_keys = config.services.determined_keys();
            let gateway = Arc::new(Gateway {
                url: url.ok_or_else(|| StartError::Config("the gateway needs a URL".into()))?,
                nodes: nodes.with_writer(&config)?,
                relay: RelayClient::new(&config.cluster, &certificates)?,
                access_log: AccessLog::open(config.access_log.clone(), Arc::clone(&metrics))?,
                mock: mock::attach(upstream.profile, &namespace, copier),
                namespace,
                store: Store::default(),
                locks: Locks::default(),
                bucket_lookups: BucketLookups::default(),
                cors: CorsLookups::default(),
                verified_parts: parking_lot::Mutex::default(),
                condition_keys: ConditionKeys::new(service_keys, upstream.profile),
                upstream,
                metrics: Arc::clone(&metrics),
                limits: Limits::new(config.connections_max, &metrics),
                requests: watch::Sender::new(()),
                config,
            });

            admin.spawn(watch_certificates(Arc::clone(&certificates), metrics));
            let (draining, mut listeners) = (watch::Sender::new(false), JoinSet::new());
            for (socket, tls) in sockets {
                let serve =
                    listener::serve(Arc::clone(&gateway), socket, tls, draining.subscribe());
                listeners.spawn(serve);
            }
            let (sender, startup) = watch::channel(Startup::Waiting);
            let mut health = JoinSet::new();
            health.spawn(health::monitor(Arc::clone(&gateway), sender));
            let shared = Arc::clone(&gateway);
            admin.spawn(async move { shared.nodes.follow_members(&shared.config.cluster).await });
            Ok(Self {
                gateway,
                urls,
                admin_url,
                certificates,
                startup,
                draining,
                listeners,
                health,
                admin,
            })
        })
    }

    /// Returns the URL of each listener, with the port that it was assigned.
    pub fn urls(&self) -> &[String] {
        &self.urls
    }

    /// Returns the URL of the health checks and metrics.
    pub fn admin_url(&self) -> Option<&str> {
        self.admin_url.as_deref()
    }

    /// Returns the configured or detected kind of upstream.
    pub fn upstream_kind(&self) -> Profile {
        self.gateway.upstream.profile
    }

    /// Returns sentences that tell an operator which requests are enforced and which are not.
    pub fn statement(&self) -> Vec<String> {
        statement::sentences(&self.gateway)
    }

    /// Returns a sentence about the upstream's buckets that are inaccessible, if there may be any.
    /// Call it once the gateway is [ready](Self::ready).
    pub async fn unregistered_buckets(&self) -> Option<String> {
        crate::buckets::describe_unregistered(&self.gateway).await
    }

    /// Returns the references of `accounts` in `regions` that would not work on AWS. A node checks
    /// a role's permissions for this only in development mode.
    pub fn findings<'a>(
        &'a self,
        copier: Option<&'a StackCopier>,
        accounts: Vec<String>,
        regions: BTreeSet<String>,
    ) -> BoxFuture<'a, Vec<Finding>> {
        Box::pin(async move { mock::findings(&self.gateway, copier, &accounts, regions).await })
    }

    /// Returns the roles of `copier`'s stacks, and the functions of `accounts` in `regions`.
    pub fn role_aliases<'a>(
        &'a self,
        copier: &'a StackCopier,
        accounts: &'a [String],
        regions: &'a BTreeSet<String>,
    ) -> BoxFuture<'a, Result<Vec<RoleAlias>, Error>> {
        Box::pin(copier.role_aliases(&self.gateway, accounts, regions))
    }

    /// Finds an EC2 instance by its ID or ARN. Fails unless it has a role.
    pub fn instance<'a>(
        &'a self,
        copier: &'a StackCopier,
        accounts: &'a [String],
        regions: &'a BTreeSet<String>,
        wanted: &'a str,
    ) -> BoxFuture<'a, Result<Instance, String>> {
        Box::pin(copier.instance(&self.gateway, accounts, regions, wanted))
    }

    /// Waits until a node has answered for the first time.
    ///
    /// # Errors
    ///
    /// Fails if the cluster rejects the gateway's key, or the key lacks a permission.
    pub async fn ready(&self) -> Result<(), StartError> {
        let mut startup = self.startup.clone();
        match startup.wait_for(|state| *state != Startup::Waiting).await.as_deref() {
            Ok(Startup::Ready) => Ok(()),
            Ok(Startup::Rejected(reason)) => Err(StartError::Credentials(reason.clone())),
            _ => Err(StartError::Credentials("it could not be checked".into())),
        }
    }

    /// Returns a check of the gateway's key and permissions.
    pub fn key_check(&self) -> KeyCheck {
        KeyCheck(Arc::clone(&self.gateway))
    }

    /// Reopens the access log, and loads changed TLS files without waiting for the next check.
    pub fn reload(&self) -> Result<(), StartError> {
        self.certificates.request();
        self.gateway.access_log.reopen()
    }

    /// Reports that the gateway is not ready, and keeps serving for `delay` so that load balancers
    /// can notice. Then stops accepting, and gives requests in progress `timeout` to finish.
    pub async fn shutdown(mut self, delay: Duration, timeout: Duration) {
        self.health.shutdown().await;
        self.gateway.metrics.ready.set(0);
        tokio::time::sleep(delay).await;
        self.draining.send_replace(true);
        let drain = async {
            while self.listeners.join_next().await.is_some() {}
            self.gateway.requests.closed().await;
        };
        if tokio::time::timeout(timeout, drain).await.is_err() {
            tracing::warn!("requests were still in progress at the shutdown deadline");
        }
        self.listeners.shutdown().await;
        if tokio::time::timeout(FLUSH_TIMEOUT.get(), self.gateway.access_log.flush()).await.is_err()
        {
            tracing::error!("failed to write the last records of the access log");
        }
        self.admin.shutdown().await;
    }
}
