//! Binds a node's ports and starts the front end for each.

use std::{sync::Arc, time::Duration};

use tidegate_api::Api;
use tidegate_cluster::{Cluster, config::ConfigError};
use tidegate_frontend::{aws, console, grpc, peer};
use tidegate_net::{
    budget::{Budget, BudgetMetrics},
    connection::{Acceptor, Budgets, Handshake},
    forwarded::HttpProxies,
    platform::{Listener, Platform},
    proxy_protocol::TrustedProxies,
    telemetry::server::{self, Endpoints, Health},
    tls::NodeTls,
};
use tokio::sync::watch;

use crate::{
    error::StartError,
    health,
    supervisor::{Supervisor, TaskKind},
};

/// The number of bind retries. A port may be in `TIME_WAIT` for a moment after a restart.
const BIND_RETRIES: u32 = 400;
/// The delay between two bind attempts.
const BIND_RETRY_DELAY: Duration = Duration::from_millis(5);
/// The memory budget grows by this much with each unit of `limits.connections_max`.
const BYTES_PER_CONNECTION: usize = 64 << 10;
/// The memory budget fits at least this many times `limits.message_bytes_max`.
const MESSAGES_MIN: usize = 64;
/// The smallest memory budget.
const MEMORY_BYTES_MIN: usize = 64 << 20;

/// The stop signals of a node's listeners.
#[derive(Debug, Default)]
pub(crate) struct Listeners {
    stop_clients: watch::Sender<bool>,
    stop_peers: watch::Sender<bool>,
}

impl Listeners {
    /// Starts the peer and gRPC listeners, and those of the others that are configured.
    pub(crate) async fn start(
        cluster: &Arc<Cluster>,
        api: &Arc<Api>,
        tls: Option<NodeTls>,
        console_greeting: Handshake,
        supervisor: &mut Supervisor,
    ) -> Result<Self, StartError> {
        let listeners = Self::default();
        let (addresses, platform) = (&cluster.config.listen, cluster.platform.as_ref());
        let memory = memory_budget(cluster);
        let budgets =
            || Budgets { connections: connection_budget(cluster), memory: Arc::clone(&memory) };
        let peer_greeting = tls
            .clone()
            .map_or_else(|| Handshake::PlainPeers(Arc::clone(&cluster.platform)), Handshake::Peers);
        let aws_greeting =
            tls.clone().map_or(Handshake::PlainClients, |tls| Handshake::Clients(tls.aws));
        let grpc_greeting =
            tls.map_or(Handshake::PlainClients, |tls| Handshake::Clients(tls.clients));

        let socket = bind(platform, &addresses.peer).await?;
        let connections = Acceptor::new(socket, budgets(), peer_greeting, None).into_stream();
        let task = peer::serve(Arc::clone(api), connections, listeners.stop_peers.subscribe());
        supervisor.spawn("peer_listener", TaskKind::Service, task);

        let (proxies, http_proxies) =
            parse_proxies(&addresses.proxies, &addresses.trusted_proxies)?;
        let accept =
            |socket, greeting| Acceptor::new(socket, budgets(), greeting, Some(proxies.clone()));
        let stop = || listeners.stop_clients.subscribe();
        let acceptor = accept(bind(platform, &addresses.grpc).await?, grpc_greeting);
        let task = grpc::serve(Arc::clone(api), acceptor, http_proxies.clone(), stop());
        supervisor.spawn("grpc_listener", TaskKind::ClientListener, task);
        if !addresses.console.is_empty() {
            let own = &cluster.config.console;
            let (proxies, http_proxies) = parse_proxies(
                own.proxies.as_ref().unwrap_or(&addresses.proxies),
                own.trusted_proxies.as_ref().unwrap_or(&addresses.trusted_proxies),
            )?;
            let socket = bind(platform, &addresses.console).await?;
            let acceptor = Acceptor::new(socket, budgets(), console_greeting, Some(proxies));
            let task = console::serve(Arc::clone(api), acceptor, http_proxies, stop());
            supervisor.spawn("console_listener", TaskKind::ClientListener, task);
        }
        if !addresses.aws.is_empty() {
            let acceptor = accept(bind(platform, &addresses.aws).await?, aws_greeting);
            let task = aws::serve(Arc::clone(api), acceptor, http_proxies, stop());
            supervisor.spawn("aws_listener", TaskKind::ClientListener, task);
        }
        if !addresses.metrics.is_empty() {
            let socket = bind(platform, &addresses.metrics).await?;
            let endpoints = Endpoints {
                metrics: tidegate_controllers::metrics_encoder(cluster),
                health: Health::Node(health::checks(cluster, supervisor.health())),
            };
            let task = endpoints.serve(Acceptor::plain(socket, server::CONNECTIONS_MAX));
            supervisor.spawn("metrics_listener", TaskKind::Service, task);
        }
        Ok(listeners)
    }

    /// Stops accepting client requests. Those in flight continue.
    pub(crate) fn stop_clients(&self) {
        self.stop_clients.send_replace(true);
    }

    /// Stops accepting peer requests.
    pub(crate) fn stop_peers(&self) {
        self.stop_peers.send_replace(true);
    }
}

/// Returns the budget for the connections of one port.
fn connection_budget(cluster: &Cluster) -> Arc<Budget> {
    let evictions = cluster.metrics.client_evictions.clone();
    let metrics = BudgetMetrics { evictions, ..BudgetMetrics::default() };
    Budget::with_metrics("connections", cluster.config.limits.connections_max, metrics)
}

/// Returns the budget that the connections and requests of all ports share.
fn memory_budget(cluster: &Cluster) -> Arc<Budget> {
    let limits = &cluster.config.limits;
    let for_connections = limits.connections_max.saturating_mul(BYTES_PER_CONNECTION);
    let for_messages = limits.message_bytes_max.saturating_mul(MESSAGES_MIN);
    let metrics = BudgetMetrics {
        used: cluster.metrics.client_memory_bytes.clone(),
        evictions: cluster.metrics.client_evictions.clone(),
    };
    Budget::with_metrics("memory", for_connections.max(for_messages).max(MEMORY_BYTES_MIN), metrics)
}

fn parse_proxies(tcp: &[String], http: &str) -> Result<(TrustedProxies, HttpProxies), ConfigError> {
    let invalid = |key| move |reason| ConfigError::Value { key, reason };
    let tcp = TrustedProxies::parse(tcp).map_err(invalid("listen.proxies"))?;
    Ok((tcp, http.parse().map_err(invalid("listen.trusted_proxies"))?))
}

async fn bind(platform: &dyn Platform, address: &str) -> Result<Box<dyn Listener>, StartError> {
    let mut retries = 0;
    loop {
        match platform.bind(address).await {
            Ok(listener) => return Ok(listener),
            Err(_) if retries < BIND_RETRIES => {
                retries += 1;
                tokio::time::sleep(BIND_RETRY_DELAY).await;
            }
            Err(source) => return Err(StartError::Listen { address: address.to_owned(), source }),
        }
    }
}
