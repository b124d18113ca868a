//! Accepts connections: budgets, the PROXY protocol, the TLS handshake and peer identity.

use std::{
    collections::BTreeMap,
    fmt, io,
    net::IpAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::{
    FutureExt as _,
    future::{Fuse, FusedFuture as _},
};
use http::Request;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tidegate_base::Timeout;
use tidegate_replica::NodeId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsAcceptor;
use tonic::transport::server::Connected;

use crate::{
    budget::{Budget, Charge, Holder},
    forwarded::{HttpProxies, UnknownClient},
    meter::{CONNECTION_BYTES, Meter, MeteredIo},
    platform::{BoxFuture, BoxedIo, Listener, Platform},
    proxy_protocol::{self, TrustedProxies},
    rejection_log::RejectionLog,
    slot::Slot,
    tls::NodeTls,
};

/// Capacity of the queue of connections that have completed their handshake.
const ACCEPT_QUEUE_MAX: usize = 256;
/// Time for the PROXY protocol header and the TLS handshake.
const HANDSHAKE_TIMEOUT: Timeout = Timeout::from_secs(5);
/// The pause after a failure to accept, which usually means that no file descriptor is free.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// The limit on the connections of one authenticated node. It uses four, and those of its previous
/// run can linger.
const CONNECTIONS_PER_NODE_MAX: usize = 16;

/// The identity of a connection's remote end.
#[derive(Clone, Debug)]
pub struct PeerIdentity {
    /// The node named in the certificate, or `None` for clients.
    pub node: Option<NodeId>,
    /// The source address.
    pub address: IpAddr,
    /// The request's slot in the memory budget. `None` on a peer's connection.
    pub slot: Option<Arc<Slot>>,
    /// A client's TLS version and cipher suite, separated by a space; empty without TLS. Behind an
    /// HTTP proxy, it has no cipher suite, and is just `TLS` if the version is unknown too.
    pub tls: Arc<str>,
    /// True if this describes the client of an HTTP proxy.
    pub is_proxied: bool,
}

impl PeerIdentity {
    /// Returns the client of a request on this connection. That is the remote end itself, unless
    /// it is one of `proxies`.
    ///
    /// # Errors
    /// A trusted proxy did not identify its client.
    pub fn client<B>(
        &self,
        proxies: &HttpProxies,
        request: &Request<B>,
    ) -> Result<Self, UnknownClient> {
        let headers = request.headers();
        let Some(client) = proxies.client(self.address, headers)? else { return Ok(self.clone()) };
        proxies.check_host(request.uri(), headers)?;
        if let Some(slot) = &self.slot {
            slot.proxy_for(client.address);
        }
        let tls = match client.tls_version {
            _ if !client.is_secure => "".into(),
            Some(version) => format!("TLSv{version}").into(),
            None => "TLS".into(),
        };
        Ok(Self {
            node: None,
            address: client.address,
            slot: self.slot.clone(),
            tls,
            is_proxied: true,
        })
    }

    /// Returns whether a client uses TLS.
    pub fn is_secure(&self) -> bool {
        !self.tls.is_empty()
    }

    /// Returns whether an HTTP proxy reports that its client does not use TLS.
    pub fn is_plaintext_behind_proxy(&self) -> bool {
        self.is_proxied && !self.is_secure()
    }

    /// Returns a client's TLS version, such as `1.3`, or `None` if it has none or it is unknown.
    pub fn tls_version(&self) -> Option<&'static str> {
        let details = self.tls.strip_prefix("TLSv")?;
        // rustls implements only these two versions.
        Some(if details.starts_with("1.3") { "1.3" } else { "1.2" })
    }
}

/// Performs the TLS handshake with a client, and writes the version and cipher suite to `details`
/// in `CloudTrail` format.
async fn accept_client_tls(
    acceptor: &TlsAcceptor,
    io: BoxedIo,
    details: &mut String,
) -> io::Result<BoxedIo> {
    let stream = acceptor.accept(io).await?;
    if let Some(suite) = stream.get_ref().1.negotiated_cipher_suite() {
        let version = if suite.tls13().is_some() { "TLSv1.3" } else { "TLSv1.2" };
        *details = format!("{version} {:?}", suite.suite()).replace("TLS13_", "TLS_");
    }
    Ok(Box::new(stream))
}

/// A peer's connection, which tonic can serve. Its reads fail once it is evicted.
pub struct AcceptedConnection {
    io: BoxedIo,
    identity: PeerIdentity,
    /// Completes on eviction, and keeps the connection charged until then.
    evicted: Fuse<BoxFuture<()>>,
}

impl fmt::Debug for AcceptedConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Accepted").field("identity", &self.identity).finish_non_exhaustive()
    }
}

impl Connected for AcceptedConnection {
    type ConnectInfo = PeerIdentity;

    fn connect_info(&self) -> PeerIdentity {
        self.identity.clone()
    }
}

impl AsyncRead for AcceptedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.evicted.is_terminated() || self.evicted.poll_unpin(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl AsyncWrite for AcceptedConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

/// The handshake that a listener performs on a new connection before serving HTTP.
#[expect(missing_debug_implementations, reason = "`TlsAcceptor` does not implement it")]
pub enum Handshake {
    /// Mutual TLS, which admits only nodes of this cluster.
    Peers(NodeTls),
    /// Server-side TLS. Clients authenticate each request.
    Clients(TlsAcceptor),
    /// Plaintext from simulated peers, which the platform identifies by address.
    PlainPeers(Arc<dyn Platform>),
    /// Plaintext from clients.
    PlainClients,
}

/// The connections that a listener has accepted, after their handshakes.
pub type Connections = futures::stream::BoxStream<'static, io::Result<AcceptedConnection>>;

/// The budgets that a listener's connections are charged to. Listeners can share either one.
#[derive(Clone, Debug)]
pub struct Budgets {
    /// One unit for each connection, so that clients cannot exhaust the file descriptors.
    pub connections: Arc<Budget>,
    /// One unit for each byte that connections and their requests have in memory.
    pub memory: Arc<Budget>,
}

/// A listening socket with its budgets and handshake.
#[expect(missing_debug_implementations, reason = "a `Listener` does not implement it")]
pub struct Acceptor {
    listener: Box<dyn Listener>,
    budgets: Budgets,
    shared: Arc<Shared>,
    /// Counts the connections that arrive while the limit is reached.
    pub overflows: Counter,
}

/// The state that the connections of one listener share.
struct Shared {
    handshake: Handshake,
    proxies: Option<TrustedProxies>,
    rejections: RejectionLog,
    /// The connections of each node that has presented a certificate.
    nodes: Mutex<BTreeMap<NodeId, Arc<Budget>>>,
}

impl Acceptor {
    /// Creates an acceptor. `proxies` is `None` for a port that never uses the PROXY protocol.
    pub fn new(
        listener: Box<dyn Listener>,
        budgets: Budgets,
        handshake: Handshake,
        proxies: Option<TrustedProxies>,
    ) -> Self {
        let rejections = RejectionLog::new(listener.local_address());
        let shared = Arc::new(Shared { handshake, proxies, rejections, nodes: Mutex::default() });
        Self { listener, budgets, shared, overflows: Counter::default() }
    }

    /// Creates an acceptor without TLS or the PROXY protocol, for a local or administrative port.
    /// Only the number of connections bounds its memory.
    pub fn plain(listener: Box<dyn Listener>, connections_max: usize) -> Self {
        let budgets = Budgets {
            connections: Budget::new("connections", connections_max),
            memory: Budget::new("memory", usize::MAX),
        };
        Self::new(listener, budgets, Handshake::PlainClients, None)
    }

    /// Waits for a connection that fits the budgets. Run its handshake in a separate task, so that
    /// a slow client does not block others.
    pub(crate) async fn accept(&mut self) -> (BoxedIo, Admission) {
        loop {
            match self.listener.accept().await {
                Ok((io, source)) => {
                    self.overflows.inc_by(self.budgets.connections.is_full().into());
                    let admission = self.admit(source);
                    if !admission.holder.is_evicted() {
                        let meter = Arc::clone(&admission.meter);
                        return (Box::new(MeteredIo { io, meter }), admission);
                    }
                    self.shared.rejections.limit_reached(source);
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    fn admit(&self, source: IpAddr) -> Admission {
        let Budgets { connections, memory } = &self.budgets;
        let holder = Holder::new(source);
        Admission {
            source,
            connection: connections.charge(&holder, 1),
            meter: Meter::new(memory.charge(&holder, CONNECTION_BYTES)),
            memory: Arc::clone(memory),
            holder,
            shared: Arc::clone(&self.shared),
        }
    }

    /// Returns the stream of accepted connections, for the peer server.
    pub fn into_stream(mut self) -> Connections {
        let (tx, mut rx) = tokio::sync::mpsc::channel(ACCEPT_QUEUE_MAX);
        tokio::spawn(async move {
            loop {
                let (io, mut admission) = tokio::select! {
                    biased;
                    // The stream was dropped: release the address immediately so it can be rebound.
                    () = tx.closed() => return,
                    accepted = self.accept() => accepted,
                };
                let tx = tx.clone();
                tokio::spawn(async move {
                    let Some((io, identity)) = admission.establish(io).await else { return };
                    if let Some(node) = identity.node {
                        admission.charge_to_node(node);
                    }
                    let evicted: BoxFuture<()> = Box::pin(admission.hold_until_evicted());
                    let connection = AcceptedConnection { io, identity, evicted: evicted.fuse() };
                    drop(tx.send(Ok(connection)).await);
                });
            }
        });
        Box::pin(futures::stream::poll_fn(move |cx| rx.poll_recv(cx)))
    }
}

/// A new connection's place in its listener.
pub(crate) struct Admission {
    /// The remote address of the socket, which may be a proxy's.
    source: IpAddr,
    pub(crate) holder: Arc<Holder>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) memory: Arc<Budget>,
    connection: Charge,
    shared: Arc<Shared>,
}

impl Admission {
    /// Reads the PROXY protocol header and performs the handshake. Logs the reason if that fails.
    pub(crate) async fn establish(&self, io: BoxedIo) -> Option<(BoxedIo, PeerIdentity)> {
        let result = tokio::select! {
            biased;
            () = self.holder.evicted() => Err(io::ErrorKind::ConnectionAborted.into()),
            result = self.handshake(io) => result,
            () = tokio::time::sleep(HANDSHAKE_TIMEOUT.get()) => Err(io::ErrorKind::TimedOut.into()),
        };
        result.inspect_err(|error| self.shared.rejections.handshake_failed(self.source, error)).ok()
    }

    /// Moves the connection from the listener's budget to its node's own. Neither unauthenticated
    /// clients nor other nodes can then take the connections that Raft needs.
    fn charge_to_node(&mut self, node: NodeId) {
        let mut nodes = self.shared.nodes.lock();
        let new_budget = || Budget::new("connections of one node", CONNECTIONS_PER_NODE_MAX);
        self.connection = nodes.entry(node).or_insert_with(new_budget).charge(&self.holder, 1);
    }

    async fn hold_until_evicted(self) {
        self.holder.evicted().await;
    }

    async fn handshake(&self, mut io: BoxedIo) -> io::Result<(BoxedIo, PeerIdentity)> {
        let mut address = self.source;
        if self.shared.proxies.as_ref().is_some_and(|proxies| proxies.contains(address)) {
            address = proxy_protocol::read_client_address(&mut io).await?.unwrap_or(address);
            self.holder.assign_to_source(address);
        }
        let mut details = String::new();
        let (io, node) = match &self.shared.handshake {
            Handshake::Peers(tls) => {
                let (io, node) = tls.accept_peer(io).await?;
                (io, Some(node))
            }
            Handshake::Clients(tls) => (accept_client_tls(tls, io, &mut details).await?, None),
            Handshake::PlainPeers(platform) => (io, platform.node_at(address)),
            Handshake::PlainClients => (io, None),
        };
        if let Some(node) = node {
            self.holder.assign_to_peer(node);
            // Clients must not be able to take the memory that replication needs.
            self.meter.release();
        }
        Ok((io, PeerIdentity { node, address, slot: None, tls: details.into(), is_proxied: false }))
    }

    /// Logs a malformed request if it may be the PROXY protocol header of an untrusted proxy. With
    /// TLS, the handshake would have failed instead.
    pub(crate) fn log_malformed_request(&self) {
        let Shared { handshake, proxies, rejections, .. } = &*self.shared;
        if proxies.is_some() && matches!(handshake, Handshake::PlainClients) {
            rejections.wrong_protocol(self.source, "valid HTTP/1.1");
        }
    }
}
