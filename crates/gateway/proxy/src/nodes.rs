//! Calls to the cluster, with failover between nodes.
//!
//! All calls go to one node until another one answers a call that it failed, or a refresh of the
//! members finds a better one. Only the tokens of registry writes are tracked. They all refer to
//! the directory, so their number is constant and a lagging account group delays only its own
//! accounts.

use std::{sync::Arc, time::Duration};

use http::{
    Uri,
    uri::{Authority, Scheme},
};
use parking_lot::RwLock;
use tidegate_base::Timeout;
use tidegate_client::{
    CallError, Client, ClientError, Member, Members, Multiplexer, Operation, Retries,
};
use tidegate_gateway_protocol::{Error, ErrorKind};
use tidegate_net::{
    log_throttle::LogThrottle,
    tls::{GrpcConnector, Reloader},
};
use tidegate_proto::{
    common::v1::{Consistency, ErrorReason, consistency::Mode},
    gateway::v1::Credential,
    resource::v1::{GetResourceRequest, Resource},
};
use tokio::time::Instant;

use crate::{ClusterConfig, Config, StartError, config::split_url, telemetry::Metrics};

/// Time for a decision or a read, which is divided among the nodes.
const READ_TIMEOUT: Timeout = Timeout::from_secs(4);
/// Time for a registry write, which may have to wait for an election.
const WRITE_TIMEOUT: Timeout = Timeout::from_secs(20);
/// Minimum time that a node gets, however many there are.
const ATTEMPT_TIMEOUT_MIN: Timeout = Timeout::from_secs(1);
/// The consistency of a read that observes every completed write.
pub(crate) const STRONG: Consistency = Consistency { mode: Some(Mode::Strong(true)) };

/// The way that a call reaches a node.
#[derive(Clone, Copy)]
enum Transport<'a> {
    Unary,
    /// On the node's stream if possible, for the client with this credential.
    Stream(Option<&'a Credential>),
}

pub(crate) struct Node {
    address: String,
    /// The AWS endpoint, for relayed requests.
    pub(crate) aws: Option<Authority>,
    /// A client without tokens.
    blank: Client,
    /// A client with the tokens of this gateway's writes.
    session: RwLock<Client>,
    stream: Multiplexer,
}

fn https_authority(url: &str) -> Result<(Uri, Authority), StartError> {
    let invalid = || StartError::Config(format!("`{url}` is not a node's HTTPS endpoint"));
    let parsed = url.parse().map_err(|_| invalid())?;
    let (scheme, authority) = split_url(&parsed, "a node")?;
    if scheme == Scheme::HTTPS { Ok((parsed, authority)) } else { Err(invalid()) }
}

impl Node {
    fn new(
        Member { address, aws, .. }: &Member,
        config: &ClusterConfig,
        connector: &GrpcConnector,
    ) -> Result<Self, StartError> {
        let (url, _) = https_authority(address)?;
        let aws = if aws.is_empty() { None } else { Some(https_authority(aws)?.1) };
        let channels =
            vec![(address.clone(), connector.channel(&url, tidegate_client::with_deadlines))];
        let blank = Client::from_channels(channels, config.credentials.clone())
            .map_err(|error| StartError::Config(error.to_string()))?;
        let (session, stream) = (RwLock::new(blank.session()), Multiplexer::default());
        Ok(Self { address: address.clone(), aws, blank, session, stream })
    }

    async fn call<O: Operation>(
        &self,
        request: &O,
        transport: Transport<'_>,
        retries: Retries,
    ) -> Result<O::Response, CallError> {
        let client = self.session.read().with_retries(retries);
        let result = match transport {
            Transport::Unary => Box::pin(client.call(O::PATH, request)).await,
            Transport::Stream(credential) => self.stream.call(&client, request, credential).await,
        };
        match result {
            // The write behind a token was lost in a recovery or a restore, and will never appear.
            Err(error)
                if [ErrorReason::PositionDropped, ErrorReason::InvalidToken]
                    .contains(&error.kind()) =>
            {
                *self.session.write() = self.blank.session();
                Box::pin(self.blank.with_retries(retries).call(O::PATH, request)).await
            }
            result => result,
        }
    }
}

/// The nodes in order of preference, and the one that is tried first.
struct Selection {
    all: Vec<Arc<Node>>,
    current: Arc<Node>,
}

/// The connections to all nodes.
pub(crate) struct Nodes {
    selection: RwLock<Selection>,
    /// The node that takes all writes, if one is configured.
    writer: Option<Arc<Node>>,
    connector: GrpcConnector,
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
        let node = |member| Node::new(member, config, &connector).map(Arc::new);
        let all = config.members.list().iter().map(node).collect::<Result<Vec<_>, _>>()?;
        let Some(current) = all.first().cloned() else {
            return Err(StartError::Config("the gateway needs at least one node".into()));
        };
        let selection = RwLock::new(Selection { all, current });
        Ok(Self {
            selection,
            writer: None,
            connector,
            metrics,
            failure_log: LogThrottle::default(),
        })
    }

    /// Creates clients that export no metrics and never reload their CAs.
    pub(crate) fn standalone(config: &ClusterConfig) -> Result<Self, StartError> {
        Self::new(config, Arc::new(Metrics::new()), &Reloader::default())
    }

    /// Sends registry writes to [`Config::write_address`], if that is set.
    pub(crate) fn with_writer(self, config: &Config) -> Result<Self, StartError> {
        let Some(address) = config.write_address.clone() else { return Ok(self) };
        let member = Member { address, ..Member::default() };
        let writer = Some(Arc::new(Node::new(&member, &config.cluster, &self.connector)?));
        Ok(Self { writer, ..self })
    }

    /// Keeps the nodes up to date with the cluster's membership, and moves to the most preferred
    /// one that is not stale.
    pub(crate) async fn follow_members(&self, config: &ClusterConfig) {
        let mut members = config.members.clone();
        loop {
            tokio::time::sleep(Members::REFRESH_INTERVAL).await;
            let (nodes, from, before) = (self.in_turn(), self.current(), members.list().to_vec());
            let find = |address: &str| nodes.iter().find(|node| node.address == address);
            let client = |address: &str| Some(find(address)?.blank.clone());
            if let Some(best) = members.refresh(client, &from).await.and_then(|best| find(&best)) {
                self.switch(&from, best);
            }
            if members.list() != before {
                self.set_members(&before, members.list(), config);
            }
        }
    }

    fn set_members(&self, before: &[Member], members: &[Member], config: &ClusterConfig) {
        // The lock keeps a concurrent write from missing a new node with its token.
        let mut selection = self.selection.write();
        let node = |member: &Member| {
            let known = selection.all.iter().find(|node| node.address == member.address);
            if let Some(node) = known.filter(|_| before.contains(member)) {
                return Some(Arc::clone(node));
            }
            let node = Node::new(member, config, &self.connector).ok()?;
            let tokens = selection.current.session.read().session();
            *node.session.write() =
                tokens.with_nodes([&*node.address], |_| Some(node.blank.channel()))?;
            Some(Arc::new(node))
        };
        let all: Vec<_> = members.iter().filter_map(node).collect();
        let current = all.iter().find(|node| node.address == selection.current.address);
        if let Some(current) = current.or(all.first()).cloned() {
            *selection = Selection { all, current };
        }
        drop(selection);
        let names: Vec<_> = members.iter().map(|member| &member.name).collect();
        tracing::warn!(nodes = ?names, "the cluster's members have changed");
    }

    /// Returns the address of the node that decides requests.
    pub(crate) fn current(&self) -> String {
        self.selection.read().current.address.clone()
    }

    /// Returns all nodes, starting with the one that decides requests.
    pub(crate) fn in_turn(&self) -> Vec<Arc<Node>> {
        let selection = self.selection.read();
        let mut all = selection.all.clone();
        let first = all.iter().position(|node| Arc::ptr_eq(node, &selection.current));
        all.rotate_left(first.unwrap_or(0));
        all
    }

    /// Makes `to` decide requests, unless that is no longer the node at the address `from`.
    pub(crate) fn switch(&self, from: &str, to: &Arc<Node>) {
        if from == to.address {
            return;
        }
        let mut selection = self.selection.write();
        if selection.current.address == from && selection.all.iter().any(|n| Arc::ptr_eq(n, to)) {
            selection.current = Arc::clone(to);
            drop(selection);
            tracing::warn!(node = to.address, "failed over to another node");
            self.metrics.failovers.inc();
        }
    }

    /// Sends a request that changes nothing. It observes this gateway's earlier writes.
    pub(crate) async fn read<O: Operation>(&self, request: &O) -> Result<O::Response, CallError> {
        self.call(request, Transport::Unary, READ_TIMEOUT.get(), 1).await
    }

    /// Like [`Self::read`], but returns `None` if the entity does not exist.
    pub(crate) async fn find<O: Operation>(
        &self,
        request: &O,
    ) -> Result<Option<O::Response>, CallError> {
        match self.read(request).await {
            Err(error) if error.kind() == ErrorReason::NoSuchEntity => Ok(None),
            response => response.map(Some),
        }
    }

    /// Like [`Self::read`], for a method of `GatewayService`. `credential` is the one in `request`.
    pub(crate) async fn decide<O: Operation>(
        &self,
        request: &O,
        credential: Option<&Credential>,
    ) -> Result<O::Response, CallError> {
        self.call(request, Transport::Stream(credential), READ_TIMEOUT.get(), 1).await
    }

    /// Sends a registry write, which takes effect at most once.
    pub(crate) async fn write<O: Operation>(
        &self,
        mut request: O,
    ) -> Result<O::Response, CallError> {
        if let Some(id) = request.request_id() {
            *id = tidegate_client::request_id();
        }
        let retries = Retries { total_timeout: WRITE_TIMEOUT.get(), ..Retries::default() };
        let response = match &self.writer {
            Some(writer) => writer.call(&request, Transport::Unary, retries).await?,
            None => {
                self.call(&request, Transport::Unary, WRITE_TIMEOUT.get(), retries.max_attempts)
                    .await?
            }
        };
        for node in &self.selection.read().all {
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
        let consistency = is_strong.then_some(STRONG);
        let found = self.find(&GetResourceRequest { arn: arn.to_owned(), consistency }).await;
        Ok(found.map_err(|error| self.unavailable(&error))?.and_then(|found| found.resource))
    }

    /// Returns whether every member of the cluster has the state of `token` within `timeout`.
    pub(crate) async fn has_propagated(&self, token: &str, timeout: Duration) -> bool {
        let node =
            self.writer.clone().unwrap_or_else(|| Arc::clone(&self.selection.read().current));
        let wait = node.blank.wait_for_propagation(token, None, timeout, drop);
        match tokio::time::timeout(timeout + READ_TIMEOUT.get(), wait).await {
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
        transport: Transport<'_>,
        timeout: Duration,
        max_attempts: u32,
    ) -> Result<O::Response, CallError> {
        let nodes = self.in_turn();
        let (first, count) = (nodes.first().map_or("", |node| node.address.as_str()), nodes.len());
        let deadline = Instant::now() + timeout;
        let mut last_error: CallError = ClientError::NoEndpoint.into();
        for (tried, node) in nodes.iter().enumerate() {
            let remaining = deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                // There are more unresponsive nodes than one call can try.
                self.switch(first, node);
                break;
            }
            let share = remaining / u32::try_from(count - tried).unwrap_or(u32::MAX);
            let share = share.max(ATTEMPT_TIMEOUT_MIN.get());
            let retries = Retries {
                max_attempts,
                attempt_timeout: share,
                total_timeout: share,
                ..Retries::default()
            };
            match node.call(request, transport, retries).await {
                Err(error) if is_node_failure(&error) => {
                    tracing::debug!(node = node.address, %error, "node failed");
                    self.metrics.node_failures.inc();
                    // A stale node explains an outage better than the nodes that are down.
                    if last_error.kind() != ErrorReason::TooStale || !error.reason().is_empty() {
                        last_error = error;
                    }
                }
                result => {
                    self.switch(first, node);
                    return result;
                }
            }
        }
        Err(last_error)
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
