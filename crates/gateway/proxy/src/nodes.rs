//! Calls to the cluster, with failover between nodes.
//!
//! All calls go to one node until another one answers a call that it failed. Only the tokens of
//! registry writes are tracked. They all refer to the directory, so their number is constant and a
//! lagging account group delays only its own accounts.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use http::Uri;
use parking_lot::RwLock;
use tidegate_client::{CallError, Client, ClientError, Operation, Retries};
use tidegate_gateway_protocol::{Error, ErrorKind};
use tidegate_net::{
    log_throttle::LogThrottle,
    tls::{GrpcConnector, Reloader},
};
use tidegate_proto::{
    common::v1::{Consistency, ErrorReason, consistency::Mode},
    resource::v1::{GetResourceRequest, Resource},
};
use tokio::time::Instant;

use crate::{ClusterConfig, Config, StartError, telemetry::Metrics};

/// Time for a decision or a read, which is divided among the nodes.
const READ_TIMEOUT: Duration = Duration::from_secs(4);
/// Time for a registry write, which may have to wait for an election.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// Minimum time that a node gets, however many there are.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// Interval and timeout of HTTP/2 pings, which detect a connection that was silently dropped.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

struct Node {
    address: String,
    /// A client without tokens.
    blank: Client,
    /// A client with the tokens of this gateway's writes.
    session: RwLock<Client>,
}

impl Node {
    fn new(
        address: &str,
        config: &ClusterConfig,
        connector: &GrpcConnector,
    ) -> Result<Self, StartError> {
        let invalid = || StartError::Config(format!("invalid address of a node: `{address}`"));
        let url = address.parse::<Uri>().ok().filter(|url| url.scheme_str() == Some("https"));
        let channel = connector.channel(&url.ok_or_else(invalid)?, |endpoint| {
            endpoint
                .connect_timeout(READ_TIMEOUT)
                .http2_keep_alive_interval(KEEP_ALIVE)
                .keep_alive_timeout(KEEP_ALIVE)
        });
        let channels = vec![(address.to_owned(), channel)];
        let blank =
            Client::from_channels(channels, config.credentials.clone()).map_err(|_| invalid())?;
        Ok(Self { address: address.to_owned(), session: RwLock::new(blank.session()), blank })
    }

    async fn call<O: Operation>(
        &self,
        request: &O,
        retries: Retries,
    ) -> Result<O::Response, CallError> {
        let client = self.session.read().with_retries(retries);
        match client.call(O::PATH, request).await {
            // The write behind a token was lost in a recovery or a restore, and will never appear.
            Err(error)
                if [ErrorReason::PositionDropped, ErrorReason::InvalidToken]
                    .contains(&error.kind()) =>
            {
                *self.session.write() = self.blank.session();
                self.blank.with_retries(retries).call(O::PATH, request).await
            }
            result => result,
        }
    }
}

/// The connections to all nodes.
pub(crate) struct Nodes {
    all: Vec<Node>,
    /// The node that takes all writes, if one is configured.
    writer: Option<Node>,
    connector: GrpcConnector,
    /// The index of the node that is tried first.
    current: AtomicUsize,
    metrics: Arc<Metrics>,
    failure_log: LogThrottle,
}

impl Nodes {
    /// Creates the clients without connecting.
    pub(crate) fn new(
        config: &ClusterConfig,
        metrics: Arc<Metrics>,
        reloader: &Reloader,
    ) -> Result<Self, StartError> {
        let connector = GrpcConnector::new(config.ca.as_deref(), reloader)?;
        let node = |address: &String| Node::new(address, config, &connector);
        let all = config.addresses.iter().map(node).collect::<Result<Vec<_>, _>>()?;
        if all.is_empty() {
            return Err(StartError::Config("the gateway needs at least one node".into()));
        }
        let (current, failure_log) = (AtomicUsize::new(0), LogThrottle::default());
        Ok(Self { all, writer: None, connector, current, metrics, failure_log })
    }

    /// Sends registry writes to [`Config::write_address`], if that is set.
    pub(crate) fn with_writer(self, config: &Config) -> Result<Self, StartError> {
        let node = |address| Node::new(address, &config.cluster, &self.connector);
        let writer = config.write_address.as_deref().map(node).transpose()?;
        Ok(Self { writer, ..self })
    }

    /// Returns the index in [`ClusterConfig::addresses`] of the node that decides requests.
    pub(crate) fn current(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    /// Makes the node at index `to` decide requests, unless that is no longer the node at `from`.
    pub(crate) fn prefer(&self, from: usize, to: usize) {
        if let Some(node) = self.all.get(to) {
            self.switch(from, to, node);
        }
    }

    /// Sends a request that changes nothing. It observes this gateway's earlier writes.
    pub(crate) async fn read<O: Operation>(&self, request: &O) -> Result<O::Response, CallError> {
        self.call(request, READ_TIMEOUT, 1).await
    }

    /// Sends a registry write, which takes effect at most once.
    pub(crate) async fn write<O: Operation>(
        &self,
        mut request: O,
    ) -> Result<O::Response, CallError> {
        if let Some(id) = request.request_id() {
            *id = tidegate_client::request_id();
        }
        let retries = Retries { total_timeout: WRITE_TIMEOUT, ..Retries::default() };
        let response = match &self.writer {
            Some(writer) => writer.call(&request, retries).await?,
            None => self.call(&request, WRITE_TIMEOUT, retries.max_attempts).await?,
        };
        for node in &self.all {
            node.session.read().observe_token(O::token(&response).unwrap_or_default());
        }
        Ok(response)
    }

    /// Returns the registration of `arn`, in any state. A strong read also observes the writes of
    /// other gateways.
    pub(crate) async fn resource(
        &self,
        arn: &str,
        is_strong: bool,
    ) -> Result<Option<Resource>, Error> {
        let consistency = is_strong.then_some(Consistency { mode: Some(Mode::Strong(true)) });
        match self.read(&GetResourceRequest { arn: arn.to_owned(), consistency }).await {
            Ok(response) => Ok(response.resource),
            Err(error) if error.kind() == ErrorReason::NoSuchEntity => Ok(None),
            Err(error) => Err(self.unavailable(&error)),
        }
    }

    /// Returns whether every member of the cluster has the state of `token` within `timeout`.
    pub(crate) async fn has_propagated(&self, token: &str, timeout: Duration) -> bool {
        let Some(node) = self.writer.as_ref().or(self.all.get(self.current())) else {
            return false;
        };
        let wait = node.blank.wait_for_propagation(token, None, timeout, drop);
        match tokio::time::timeout(timeout + READ_TIMEOUT, wait).await {
            Ok(Ok(result)) => result.covered,
            Ok(Err(error)) => {
                self.log_failure(&error);
                false
            }
            Err(_) => false,
        }
    }

    fn log_failure(&self, error: &CallError) {
        if self.failure_log.is_due() {
            tracing::error!(%error, "a call to the cluster failed");
        }
    }

    /// Logs a failed call, and returns an error for the client that does not describe the cluster.
    pub(crate) fn unavailable(&self, error: &CallError) -> Error {
        self.log_failure(error);
        let message = "The authorization service is unavailable. Please try again.";
        Error::new(ErrorKind::Unavailable, message)
    }

    /// Tries each node in turn, starting with the current one.
    async fn call<O: Operation>(
        &self,
        request: &O,
        timeout: Duration,
        max_attempts: u32,
    ) -> Result<O::Response, CallError> {
        let (first, count) = (self.current(), self.all.len());
        let deadline = Instant::now() + timeout;
        let mut last_error = ClientError::NoEndpoint.into();
        let order = self.all.iter().enumerate().cycle().skip(first).take(count);
        for (tried, (index, node)) in order.enumerate() {
            let remaining = deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                // There are more unresponsive nodes than one call can try.
                self.switch(first, index, node);
                break;
            }
            let share = remaining / u32::try_from(count - tried).unwrap_or(u32::MAX);
            let share = share.max(ATTEMPT_TIMEOUT_MIN);
            let retries = Retries {
                max_attempts,
                attempt_timeout: share,
                total_timeout: share,
                ..Retries::default()
            };
            match node.call(request, retries).await {
                Err(error) if is_node_failure(&error) => {
                    tracing::debug!(node = node.address, %error, "node failed");
                    self.metrics.node_failures.inc();
                    last_error = error;
                }
                result => {
                    self.switch(first, index, node);
                    return result;
                }
            }
        }
        Err(last_error)
    }

    fn switch(&self, from: usize, to: usize, node: &Node) {
        let order = Ordering::Relaxed;
        if from != to && self.current.compare_exchange(from, to, order, order).is_ok() {
            tracing::warn!(node = node.address, "failed over to another node");
            self.metrics.failovers.inc();
        }
    }
}

/// Returns whether another node could give a different answer.
fn is_node_failure(error: &CallError) -> bool {
    match error.kind() {
        // An absent registration is an answer. Callers that need certainty read strongly.
        ErrorReason::NoSuchEntity | ErrorReason::ConcurrentModification => false,
        ErrorReason::AccountFenced | ErrorReason::Internal | ErrorReason::RequestTimeTooSkewed => {
            true
        }
        _ => error.retryable(),
    }
}
