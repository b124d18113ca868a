//! Connections to peers: tonic channels over the platform's byte streams, mutual TLS on top where there is TLS.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use http::Uri;
use hyper_util::rt::TokioIo;
use tidegate_replica::NodeId;
use tonic::{
    Status,
    metadata::MetadataMap,
    transport::{Channel, Endpoint, server::Connected},
};
use tower::service_fn;

use crate::{
    connection_limiter::{ConnectionLimiter, Slot},
    platform::{BoxFuture, BoxedIo, Listener, Platform},
    proxy_protocol::{self, Proxies},
    tls::NodeTls,
};
use tidegate_cluster::{cluster::Cluster, views::Views};

/// How long one try at a connection may take. Longer than three times the longest round trip on earth.
const TRY_MAX: Duration = Duration::from_secs(2);
/// When another try begins beside one that has not come up: what was sent while the network lost everything the kernel sends again only after
/// one second, then two, then four. So a healed way is found within about this long, and not within the kernel's patience.
const TRY_EVERY: Duration = Duration::from_millis(500);
/// How long a connection may take to come up, over all tries.
const CONNECT_MAX: Duration = Duration::from_secs(6);
/// A peer that does not answer a keep-alive for this long is dialled anew.
const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// Makes connections.
#[derive(Clone, Debug)]
pub struct Dialer {
    pub platform: Arc<dyn Platform>,
    pub tls: Option<NodeTls>,
    pub views: Arc<Views>,
    /// The check value of the cluster key.
    pub key_check: [u8; 8],
}

/// Stands before the id of the caller's cluster in the user agent of calls between nodes.
const AGENT: &str = "tidegate-cluster/";

/// Precedes [`PROTOCOL`] and the check value of the caller's cluster key.
const KEY: &str = "key/";
/// The version of the peer protocol. It is part of the key check because all builds compare that,
/// so builds with different protocols reject each other in both directions.
const PROTOCOL: &str = "v2-";
/// A node that knows its cluster refuses a caller with another cluster key by this sentence.
pub const OTHER_KEY: &str = "the cluster has another cluster key";

/// Returns the key check in a request, or an error if the caller speaks another protocol version.
fn key_check_of(metadata: &MetadataMap) -> Result<Option<&str>, Status> {
    let agent = metadata.get("user-agent").and_then(|agent| agent.to_str().ok());
    let word = agent.and_then(|agent| agent.split(' ').find_map(|word| word.strip_prefix(KEY)));
    let incompatible = || {
        Status::failed_precondition("incompatible peer protocol: run the same build on both nodes")
    };
    word.map(|word| word.strip_prefix(PROTOCOL).ok_or_else(incompatible)).transpose()
}

/// Rejects a caller that names another protocol version or cluster key. This detects
/// misconfiguration; peers are authenticated by their certificates.
pub fn check_key(cluster: &Cluster, metadata: &MetadataMap) -> Result<(), Status> {
    let theirs = key_check_of(metadata)?;
    if theirs.is_none_or(|theirs| theirs == hex::encode(cluster.cluster_key.check_value())) {
        return Ok(());
    }
    // Before there is a cluster, neither key is the right one.
    let knows = cluster.views.load().directory.cluster().is_some();
    Err(Status::failed_precondition(if knows {
        OTHER_KEY
    } else {
        "the two nodes have different cluster keys"
    }))
}

/// The cluster that a caller says he is of. A node that is new knows none yet.
#[derive(Clone, Debug)]
pub(crate) struct CallersCluster(Option<String>);

/// What a call between nodes says of its caller's cluster.
pub fn cluster_of(metadata: &MetadataMap) -> CallersCluster {
    let agent = metadata.get("user-agent").and_then(|agent| agent.to_str().ok());
    let id = agent.and_then(|agent| agent.strip_prefix(AGENT)?.split(' ').next());
    CallersCluster(id.filter(|id| !id.is_empty()).map(ToOwned::to_owned))
}

impl CallersCluster {
    /// Refuses another cluster than this node's. A stream asks again with each message: the node may have learned since
    /// which one it is of.
    pub fn check(&self, cluster: &Cluster) -> Result<(), Status> {
        let view = cluster.views.load();
        let (theirs, ours) = (self.0.as_deref(), view.directory.cluster().map(|c| c.id.as_str()));
        if theirs.is_some() && ours.is_some() && theirs != ours {
            return Err(Status::failed_precondition("this node is of another cluster"));
        }
        Ok(())
    }
}

impl Dialer {
    /// The first of several tries that comes up; a refusal ends them all.
    async fn dial(&self, node: NodeId, address: &str) -> io::Result<BoxedIo> {
        let mut tries = FuturesUnordered::new();
        loop {
            tries.push(tokio::time::timeout(TRY_MAX, self.try_to_dial(node, address)));
            let again = tokio::time::sleep(TRY_EVERY);
            tokio::pin!(again);
            loop {
                tokio::select! {
                    biased;
                    Some(tried) = tries.next() => {
                        if let Ok(done) = tried {
                            return done;
                        }
                    }
                    () = &mut again => break,
                }
            }
        }
    }

    async fn try_to_dial(&self, node: NodeId, address: &str) -> io::Result<BoxedIo> {
        let io = self.platform.connect(address).await?;
        match &self.tls {
            Some(tls) => tls.dial_peer(io, node).await,
            None => Ok(io),
        }
    }

    /// Opens an HTTP/2 connection to the node that should be at `address`.
    pub async fn channel(
        &self,
        node: NodeId,
        address: &str,
    ) -> Result<Channel, tonic::transport::Error> {
        let dialer = self.clone();
        let address = address.to_owned();
        let connector = service_fn(move |_: Uri| {
            let (dialer, address) = (dialer.clone(), address.clone());
            Box::pin(async move { dialer.dial(node, &address).await.map(TokioIo::new) })
                as BoxFuture<io::Result<TokioIo<BoxedIo>>>
        });
        let id = Cluster::cluster_id(&self.views.load());
        let endpoint = Endpoint::from_static("http://peer")
            .user_agent(format!("{AGENT}{id} {KEY}{PROTOCOL}{}", hex::encode(self.key_check)))?;
        let endpoint = endpoint
            .connect_timeout(CONNECT_MAX)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(1 << 20)
            .initial_connection_window_size(4 << 20);
        // On the heap: every call to a peer has this in it.
        Box::pin(async move { endpoint.connect_with_connector(connector).await }).await
    }
}

/// Who is at the other end of a connection.
#[derive(Clone, Debug)]
pub struct PeerIdentity {
    /// The node that its certificate named. `None` for clients.
    pub node: Option<NodeId>,
    /// Where it comes from.
    pub address: IpAddr,
    /// Its place among the connections of the listener. `None`: another node brought the call.
    pub place: Option<Arc<Slot>>,
    /// The TLS version and the cipher suite of a client, with a space between.
    pub tls: Arc<str>,
}

/// Takes a client's connection, and names its version and cipher suite as `CloudTrail` does.
async fn secured(
    acceptor: &tokio_rustls::TlsAcceptor,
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

/// An accepted connection as tonic wants it.
pub struct Accepted {
    io: BoxedIo,
    identity: PeerIdentity,
}

impl Connected for Accepted {
    type ConnectInfo = PeerIdentity;

    fn connect_info(&self) -> PeerIdentity {
        self.identity.clone()
    }
}

/// A stream that ends when its place is another's.
struct Placed {
    io: BoxedIo,
    place: Arc<Slot>,
}

mod pass_through {
    //! Reads and writes go straight to the stream below.

    use std::{
        io,
        pin::Pin,
        task::{Context, Poll},
    };

    use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

    use super::{Accepted, Placed};

    impl AsyncRead for Placed {
        fn poll_read(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            buffer: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            if self.place.poll_gone(cx).is_ready() {
                return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
            }
            Pin::new(&mut self.io).poll_read(cx, buffer)
        }
    }

    impl AsyncRead for Accepted {
        fn poll_read(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            buffer: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            Pin::new(&mut self.io).poll_read(cx, buffer)
        }
    }

    macro_rules! writes {
        ($($name:ty)*) => {$(
            impl AsyncWrite for $name {
                fn poll_write(
                    mut self: Pin<&mut Self>,
                    cx: &mut Context<'_>,
                    bytes: &[u8],
                ) -> Poll<io::Result<usize>> {
                    Pin::new(&mut self.io).poll_write(cx, bytes)
                }

                fn poll_flush(
                    mut self: Pin<&mut Self>,
                    cx: &mut Context<'_>,
                ) -> Poll<io::Result<()>> {
                    Pin::new(&mut self.io).poll_flush(cx)
                }

                fn poll_shutdown(
                    mut self: Pin<&mut Self>,
                    cx: &mut Context<'_>,
                ) -> Poll<io::Result<()>> {
                    Pin::new(&mut self.io).poll_shutdown(cx)
                }
            }
        )*};
    }
    writes!(Placed Accepted);
}

/// What a listener does with a fresh connection before HTTP/2 begins on it.
#[derive(Clone, Debug)]
pub enum Greeting {
    /// Mutual TLS: only nodes of this cluster come in.
    Peers(NodeTls),
    /// TLS towards clients, who prove themselves call by call.
    Clients(NodeTls),
    /// The same towards clients of AWS, who may speak HTTP/1.1.
    Aws(NodeTls),
    /// Plain bytes from peers, in the simulator: the platform knows who they are.
    KnownPeers(Arc<dyn Platform>),
    /// Plain bytes from clients, in the simulator.
    Plain,
}

impl Greeting {
    async fn greet(
        &self,
        io: BoxedIo,
        mut address: IpAddr,
        place: Arc<Slot>,
        proxies: &Proxies,
    ) -> io::Result<Accepted> {
        let mut io: BoxedIo = Box::new(Placed { io, place: Arc::clone(&place) });
        if proxies.has(address) {
            address = proxy_protocol::client(&mut io).await?.unwrap_or(address);
            place.comes_from(address);
        }
        let mut details = String::new();
        let (io, node) = match self {
            Self::Peers(tls) => {
                let (io, node) = tls.accept_peer(io).await?;
                place.belongs_to(node.0);
                (io, Some(node))
            }
            Self::Clients(tls) => (secured(&tls.clients, io, &mut details).await?, None),
            Self::Aws(tls) => (secured(&tls.aws, io, &mut details).await?, None),
            Self::KnownPeers(platform) => (io, platform.node_at(address)),
            Self::Plain => (io, None),
        };
        Ok(Accepted {
            io,
            identity: PeerIdentity { node, address, place: Some(place), tls: details.into() },
        })
    }
}

/// Connections whose handshake is done, and that nobody has taken yet.
const GREETED_MAX: usize = 256;
/// How long a handshake may take before the connection is dropped.
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);

/// The connections of `listener`, greeted side by side so that a slow one holds up nobody; at most `connections_max` at a time, so that
/// nobody can use up the process's descriptors, which the store needs, too. Past it a stranger's gives way: see [`ConnectionLimiter`].
pub fn incoming(
    mut listener: Box<dyn Listener>,
    greeting: Greeting,
    proxies: Proxies,
    connections_max: usize,
) -> impl futures::Stream<Item = io::Result<Accepted>> + Send {
    let (tx, mut rx) = tokio::sync::mpsc::channel(GREETED_MAX);
    let places = ConnectionLimiter::new(connections_max);
    let proxies = Arc::new(proxies);
    tokio::spawn(async move {
        loop {
            let accepted = tokio::select! {
                biased;
                // Nobody takes connections any more: the address is free at once, for whoever comes next.
                () = tx.closed() => return,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((io, address)) => {
                    let Some(place) = places.take(address) else {
                        tracing::debug!(%address, "a connection found no place");
                        continue;
                    };
                    let (greeting, proxies) = (greeting.clone(), Arc::clone(&proxies));
                    let tx = tx.clone();
                    tokio::spawn(async move {
                        let greeted = greeting.greet(io, address, Arc::new(place), &proxies);
                        match tokio::time::timeout(HANDSHAKE_MAX, greeted).await {
                            Ok(Ok(accepted)) => drop(tx.send(Ok(accepted)).await),
                            Ok(Err(error)) => tracing::debug!(%error, "a connection was refused"),
                            Err(_) => tracing::debug!("a handshake took too long"),
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "a connection can't be accepted");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        }
    });
    async_stream::stream! { while let Some(connection) = rx.recv().await { yield connection; } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_with_another_protocol_version_is_rejected() {
        let check = |key: &str| {
            let mut metadata = MetadataMap::new();
            metadata.insert("user-agent", format!("{AGENT}id {key} tonic/0").parse().unwrap());
            let found = key_check_of(&metadata).map_err(|status| status.code());
            found.map(|found| found.map(str::to_owned))
        };
        assert_eq!(check(&format!("{KEY}{PROTOCOL}00ff")), Ok(Some("00ff".to_owned())));
        assert_eq!(check("key/00ff"), Err(tonic::Code::FailedPrecondition));
        assert_eq!(check("key/v99-00ff"), Err(tonic::Code::FailedPrecondition));
    }
}
