//! The Rust client for Tidegate's gRPC API.
//!
//! [`Client`] signs each request with Signature Version 4 and retries it when that is safe, failing
//! over to another node if one is unreachable or lagging. It also tracks consistency tokens, so a
//! session reads its own writes and never observes older state than it has already seen.
//!
//! ```no_run
//! # async fn example(client: tidegate_client::Client) -> Result<(), tidegate_client::CallError> {
//! use tidegate_client::Progress;
//! use tidegate_proto::iam::v1::CreateUserRequest;
//!
//! let request = CreateUserRequest { user_name: "ada".into(), ..CreateUserRequest::default() };
//! let created = client.send(&request).await?;
//! let token = created.metadata.unwrap_or_default().token;
//! let mut wait = client.propagation(&token, None, std::time::Duration::from_secs(10));
//! while let Some(progress) = wait.next().await? {
//!     match progress {
//!         Progress::Reached(event) => println!("visible on {}", event.node),
//!         Progress::Finished(end) => println!("fully propagated: {}", end.covered),
//!     }
//! }
//! # Ok(()) }
//! ```
//!
//! A [`ChangeSet`] applies several writes atomically, and a [`Watch`] reports what changes.
//!
//! To use the generated gRPC clients directly, build their requests with [`Client::sign`].
//!
//! A short-lived program starts sooner if it is built with `AWS_LC_SYS_NO_JITTER_ENTROPY=1`. The
//! TLS library then seeds its random numbers from the kernel, without measuring the CPU's jitter.

mod agent;
mod call;
mod change_set;
mod connect;
mod decision;
mod error;
mod follow;
mod members;
mod mismatch;
mod multiplex;
mod propagation;
mod quarantine;
mod raw;
mod retries;
mod sign;
mod stream;
mod tokens;
mod watch;

pub use agent::AgentAddress;
pub use call::request_id;
pub use change_set::{AppliedChangeSet, CHANGE_SET_BYTES_MAX, CHANGE_SET_STEPS_MAX, ChangeSet};
pub use connect::with_deadlines;
pub use decision::{EvaluationError, into_result};
pub use error::{CallError, ClientError, reason};
pub use members::{Listing, Member, Members};
pub use mismatch::RECEIVED_HOST_DETAIL;
// Only for the gateway: `Multiplex` is an internal method.
#[doc(hidden)]
pub use multiplex::Multiplexer;
pub use propagation::{
    Progress, PropagationEvent, PropagationResult, PropagationWait, followers_scope,
};
pub use quarantine::{QuarantineEvent, QuarantineStream};
pub use retries::Retries;
pub use sign::Credentials;
pub use tidegate_proto::Operation;
pub use tokens::token_covers;
pub use watch::Watch;

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, SystemTime},
};

use aws_lc_rs::digest::{SHA256, digest};
use parking_lot::Mutex;
use prost::Message;
use rand::RngExt;
use tidegate_base::Timeout;
use tidegate_proto::common::v1::{AtLeastAsFresh, Consistency, consistency::Mode};
use tokio::{sync::Notify, time::Instant};
use tonic::{
    Request, Status,
    metadata::MetadataValue,
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint},
};

use crate::{
    retries::Jitter,
    sign::{Clock, Identity, Scope, SigningInput},
    tokens::TokenSet,
};

/// Timeout of a TCP connection attempt, and of a TLS handshake.
const CONNECT_TIMEOUT: Timeout = Timeout::from_secs(5);
/// A connection attempt that fails after this long has timed out, rather than being refused.
const SLOW_CONNECT: Duration = Duration::from_secs(2);
/// Request metadata: the consistency tokens that the response must cover.
const AT_LEAST_HEADER: &str = "x-tidegate-at-least";
/// Response metadata: a single token that replaces those of the request, if there were several.
const JOINED_HEADER: &str = "x-tidegate-joined";

/// A node and the connection to it.
#[derive(Clone, Debug)]
struct Node {
    address: String,
    /// The `host` value to sign.
    authority: String,
    channel: Channel,
    /// Notified when a connection attempt times out.
    unreachable: Arc<Notify>,
}

/// Returns the chain of errors that caused a status.
fn causes(status: &Status) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    std::iter::successors(std::error::Error::source(status), |e| e.source())
}

/// Returns whether a call failed because no connection could be established.
fn is_connect_error(status: &Status) -> bool {
    causes(status).any(|cause| {
        let kind = cause.downcast_ref::<std::io::Error>().map(std::io::Error::kind);
        cause.is::<tonic::ConnectError>() || kind == Some(std::io::ErrorKind::TimedOut)
    })
}

fn no_response(timeout: Duration) -> Status {
    Status::deadline_exceeded(format!("no response within {} s", timeout.as_secs_f32().ceil()))
}

impl Node {
    fn new(address: String, authority: String, channel: Channel) -> Self {
        Self { address, authority, channel, unreachable: Arc::default() }
    }

    /// Waits at most `timeout` for a call to this node.
    ///
    /// A channel makes a connection attempt for each waiting call, one after the other. When one
    /// times out, all calls therefore fail together, so that they can fail over.
    async fn wait<T>(
        &self,
        timeout: Duration,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let (address, started) = (&self.address, Instant::now());
        tokio::select! {
            biased;
            result = call => result.map_err(|status| {
                if started.elapsed() >= SLOW_CONNECT && is_connect_error(&status) {
                    self.unreachable.notify_waiters();
                }
                self.add_context(status)
            }),
            () = self.unreachable.notified() => {
                Err(Status::unavailable(format!("failed to reach `{address}`: timed out")))
            }
            () = tokio::time::sleep(timeout) => Err(no_response(timeout)),
        }
    }

    /// Adds the node's address to a transport error, and the cause to a signature mismatch.
    fn add_context(&self, status: Status) -> Status {
        let Some(source) = causes(&status).last() else {
            return mismatch::explain(status, &self.authority);
        };
        Status::unavailable(format!("failed to reach `{}`: {source}", self.address))
    }
}

/// A client for one or more nodes. Clones share connections and session state.
#[derive(Clone, Debug)]
pub struct Client {
    /// Starts with the node that accepted the initial connection.
    nodes: Arc<Vec<Node>>,
    /// Index of the node that receives requests.
    current: Arc<AtomicUsize>,
    retries: Retries,
    jitter: Jitter,
    clock: Clock,
    identity: Identity,
    scope: Scope,
    tokens: Arc<Mutex<TokenSet>>,
}

/// Returns the `host` value to sign for an endpoint.
fn authority(endpoint: &Endpoint) -> String {
    endpoint.uri().authority().map_or_default(ToString::to_string)
}

/// Returns a TLS configuration that requires a certificate for the endpoint's host, signed by the
/// CA in `ca_pem`, and limits the time of the handshake.
pub fn tls_config(endpoint: &Endpoint, ca_pem: &str) -> ClientTlsConfig {
    let host = endpoint.uri().host().unwrap_or_default();
    // An IPv6 address has brackets in a URI but not in a certificate.
    let host = host.trim_start_matches('[').trim_end_matches(']');
    ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(ca_pem))
        .domain_name(host)
        .timeout(CONNECT_TIMEOUT.get())
}

/// Returns the operating system's CAs as PEM, to pass as `ca_pem` if the nodes have a publicly
/// trusted certificate. `SSL_CERT_FILE` and `SSL_CERT_DIR` override their location.
pub fn system_roots() -> String {
    use base64::{Engine as _, engine::general_purpose::STANDARD};
    let mut pem = String::new();
    for der in rustls_native_certs::load_native_certs().certs {
        let body = STANDARD.encode(der);
        pem.extend(["-----BEGIN CERTIFICATE-----\n", &body, "\n-----END CERTIFICATE-----\n"]);
    }
    pem
}

fn node(address: &str, ca_pem: &str) -> Result<(Node, Endpoint), ClientError> {
    let fail = |source| ClientError::Connect { address: address.to_owned(), source };
    let endpoint = Endpoint::from_shared(address.to_owned()).map_err(fail)?;
    let authority = authority(&endpoint);
    let tls = tls_config(&endpoint, ca_pem);
    let endpoint = connect::with_pings(endpoint.tls_config(tls).map_err(fail)?);
    let channel = endpoint.connect_with_connector_lazy(connect::connector());
    let node = Node::new(address.to_owned(), authority, channel);
    Ok((node, endpoint))
}

impl Client {
    /// Like [`Client::connect`], but connects on first use, so no node has to be reachable yet.
    pub fn connect_lazy(
        addresses: &[String],
        ca_pem: &str,
        credentials: Credentials,
    ) -> Result<Self, ClientError> {
        let channel = |address: &String| Ok((address.clone(), node(address, ca_pem)?.0.channel));
        let channels = addresses.iter().map(channel).collect::<Result<_, ClientError>>()?;
        Self::from_channels(channels, credentials)
    }

    /// Creates a client over existing channels, such as a tunnel or a simulated network. Each
    /// channel is paired with the node's client address (`http://host:port`).
    ///
    /// # Errors
    ///
    /// Fails if `channels` is empty or an address is not a valid URI.
    pub fn from_channels(
        channels: Vec<(String, Channel)>,
        credentials: Credentials,
    ) -> Result<Self, ClientError> {
        let nodes = channels
            .into_iter()
            .map(|(address, channel)| {
                let fail = |source| ClientError::Connect { address: address.clone(), source };
                let endpoint = Endpoint::from_shared(address.clone()).map_err(fail)?;
                Ok(Node::new(address, authority(&endpoint), channel))
            })
            .collect::<Result<Vec<_>, ClientError>>()?;
        if nodes.is_empty() {
            Err(ClientError::NoEndpoint)
        } else {
            Ok(Self::new(nodes, Identity::Aws(credentials)))
        }
    }

    fn new(nodes: Vec<Node>, identity: Identity) -> Self {
        Self {
            nodes: Arc::new(nodes),
            current: Arc::default(),
            retries: Retries::default(),
            jitter: Jitter(Arc::new(|| rand::rng().random())),
            clock: Clock(Arc::new(SystemTime::now)),
            identity,
            scope: Scope::ALL,
            tokens: Arc::default(),
        }
    }

    /// Returns a client that signs with a different clock. Nodes accept up to five minutes of skew.
    #[must_use]
    pub fn with_clock(&self, now: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        Self { clock: Clock(Arc::new(now)), ..self.clone() }
    }

    /// Returns a client with a different retry policy.
    #[must_use]
    pub fn with_retries(&self, retries: Retries) -> Self {
        Self { retries, ..self.clone() }
    }

    /// Returns a client with a different source of backoff jitter, which must return values from 0
    /// to 1.
    #[must_use]
    pub fn with_jitter(&self, random: impl Fn() -> f64 + Send + Sync + 'static) -> Self {
        Self { jitter: Jitter(Arc::new(random)), ..self.clone() }
    }

    fn node(&self, index: usize) -> &Node {
        // The constructors reject an empty list of nodes.
        #[expect(
            clippy::indexing_slicing,
            reason = "the index is reduced modulo the nonzero length"
        )]
        &self.nodes[index % self.nodes.len()]
    }

    /// Returns the index of the node that receives requests.
    pub fn current(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    /// Switches from node `index` to the next one. If several calls fail on the same node, only the
    /// first one switches.
    pub fn fail_over(&self, index: usize) {
        let next = (index + 1) % self.nodes.len();
        let _moved =
            self.current.compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Returns a client with different credentials that shares this client's connections and
    /// tokens.
    #[must_use]
    pub fn with_credentials(&self, credentials: Credentials) -> Self {
        Self { identity: Identity::Aws(credentials), ..self.clone() }
    }

    /// Returns a client whose signatures are valid only for reading status: `DescribeCluster`,
    /// `DescribeNode`, `GetReplicationStatus`, `ListLinks` and `ListDigests`.
    ///
    /// A compromised read replica can use such a signature for nothing else. This protects only an
    /// access key, because every node can read the secret in a session token.
    #[must_use]
    pub fn status_only(&self) -> Self {
        Self { scope: Scope::STATUS, ..self.clone() }
    }

    /// Returns an independent session that starts with a copy of this session's tokens.
    #[must_use]
    pub fn session(&self) -> Self {
        Self { tokens: Arc::new(Mutex::new(self.tokens.lock().clone())), ..self.clone() }
    }

    /// Returns the channel to the first node, for use with the generated clients and
    /// [`Client::sign`].
    pub fn channel(&self) -> Channel {
        self.node(0).channel.clone()
    }

    /// Records a response's consistency token, so that later calls never read older state.
    pub fn observe_token(&self, token: &str) {
        self.tokens.lock().observe(token);
    }

    /// Returns a consistency level that covers all of this session's tokens, for read-your-writes
    /// on any node.
    pub fn session_consistency(&self) -> Consistency {
        let tokens = self.tokens.lock().all();
        Consistency { mode: Some(Mode::AtLeastAsFresh(AtLeastAsFresh { tokens })) }
    }

    /// Returns a signed request for the method at `path`.
    pub fn sign<M: Message>(&self, path: &str, message: M) -> Result<Request<M>, ClientError> {
        self.sign_for(self.node(0), path, message)
    }

    /// Returns a signed request with a streaming, unsigned payload.
    pub fn sign_stream<S>(&self, path: &str, stream: S) -> Result<Request<S>, ClientError> {
        self.sign_with_hash(self.node(0), path, "UNSIGNED-PAYLOAD", stream)
    }

    fn sign_for<M: Message>(
        &self,
        node: &Node,
        path: &str,
        message: M,
    ) -> Result<Request<M>, ClientError> {
        let hash = hex::encode(digest(&SHA256, &message.encode_to_vec()));
        self.sign_with_hash(node, path, &hash, message)
    }

    fn sign_with_hash<M>(
        &self,
        node: &Node,
        path: &str,
        hash: &str,
        message: M,
    ) -> Result<Request<M>, ClientError> {
        let input = SigningInput { authority: &node.authority, path, hash };
        let request = sign::request(&self.identity, self.scope, input, (self.clock.0)(), message)?;
        let tokens = self.tokens.lock().to_send();
        Self::with_tokens(request, tokens.as_deref())
    }

    /// Attaches the consistency tokens that the response must cover.
    fn with_tokens<M>(
        mut request: Request<M>,
        tokens: Option<&str>,
    ) -> Result<Request<M>, ClientError> {
        if let Some(tokens) = tokens {
            let value =
                MetadataValue::try_from(tokens).map_err(|e| ClientError::Sign(e.to_string()))?;
            request.metadata_mut().insert(AT_LEAST_HEADER, value);
        }
        Ok(request)
    }
}
