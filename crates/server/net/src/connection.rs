//! Accepts connections: slot limits, the PROXY protocol, the TLS handshake and peer identity.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use tidegate_replica::NodeId;
use tonic::transport::server::Connected;

use crate::{
    connection_limiter::{ConnectionLimiter, Slot},
    platform::{BoxedIo, Listener, Platform},
    proxy_protocol::{self, TrustedProxies},
    rejection_log::RejectionLog,
    tls::NodeTls,
};

/// The identity of a connection's remote end.
#[derive(Clone, Debug)]
pub struct PeerIdentity {
    /// The node named in the certificate, or `None` for clients.
    pub node: Option<NodeId>,
    /// The source address.
    pub address: IpAddr,
    /// The connection's slot in the listener's limiter, or `None` for a forwarded request.
    pub slot: Option<Arc<Slot>>,
    /// A client's TLS version and cipher suite, separated by a space.
    pub tls: Arc<str>,
}

/// Performs the TLS handshake with a client, and writes the version and cipher suite to `details`
/// in `CloudTrail` format.
async fn accept_client_tls(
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

/// An accepted connection that tonic can serve.
pub struct AcceptedConnection {
    io: BoxedIo,
    identity: PeerIdentity,
}

impl core::fmt::Debug for AcceptedConnection {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Accepted").field("identity", &self.identity).finish_non_exhaustive()
    }
}

impl Connected for AcceptedConnection {
    type ConnectInfo = PeerIdentity;

    fn connect_info(&self) -> PeerIdentity {
        self.identity.clone()
    }
}

/// A stream whose reads fail once its slot is evicted.
struct EvictableIo {
    io: BoxedIo,
    slot: Arc<Slot>,
}

mod pass_through {
    //! Delegates reads and writes to the inner stream.

    use std::{
        io,
        pin::Pin,
        task::{Context, Poll},
    };

    use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

    use super::{AcceptedConnection, EvictableIo};

    impl AsyncRead for EvictableIo {
        fn poll_read(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            buffer: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            if self.slot.poll_evicted(cx).is_ready() {
                return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
            }
            Pin::new(&mut self.io).poll_read(cx, buffer)
        }
    }

    impl AsyncRead for AcceptedConnection {
        fn poll_read(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            buffer: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            Pin::new(&mut self.io).poll_read(cx, buffer)
        }
    }

    macro_rules! forward_async_write {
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
    forward_async_write!(EvictableIo AcceptedConnection);
}

/// The handshake that a listener performs on a new connection before serving HTTP.
#[derive(Clone, Debug)]
pub enum Handshake {
    /// Mutual TLS, which admits only nodes of this cluster.
    Peers(NodeTls),
    /// Server-side TLS. Clients authenticate each request.
    Clients(NodeTls),
    /// Server-side TLS for AWS clients, which may use HTTP/1.1.
    Aws(NodeTls),
    /// Plaintext from simulated peers, which the platform identifies by address.
    PlainPeers(Arc<dyn Platform>),
    /// Plaintext from clients: in the simulator, or on a console without HTTPS.
    PlainClients,
}

impl Handshake {
    async fn perform(
        &self,
        io: BoxedIo,
        mut address: IpAddr,
        slot: Arc<Slot>,
        proxies: &TrustedProxies,
    ) -> io::Result<AcceptedConnection> {
        let mut io: BoxedIo = Box::new(EvictableIo { io, slot: Arc::clone(&slot) });
        if proxies.contains(address) {
            address = proxy_protocol::read_client_address(&mut io).await?.unwrap_or(address);
            slot.set_source(address);
        }
        let mut details = String::new();
        let (io, node) = match self {
            Self::Peers(tls) => {
                let (io, node) = tls.accept_peer(io).await?;
                slot.assign_to_account(node.0);
                (io, Some(node))
            }
            Self::Clients(tls) => (accept_client_tls(&tls.clients, io, &mut details).await?, None),
            Self::Aws(tls) => (accept_client_tls(&tls.aws, io, &mut details).await?, None),
            Self::PlainPeers(platform) => (io, platform.node_at(address)),
            Self::PlainClients => (io, None),
        };
        Ok(AcceptedConnection {
            io,
            identity: PeerIdentity { node, address, slot: Some(slot), tls: details.into() },
        })
    }
}

/// Capacity of the queue of connections that have completed their handshake.
const ACCEPT_QUEUE_MAX: usize = 256;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The connections that a listener has accepted, after their handshakes.
pub type Connections = futures::stream::BoxStream<'static, io::Result<AcceptedConnection>>;

/// Returns the stream of connections accepted on `listener`.
///
/// Handshakes run concurrently, so a slow client does not block others. At most `connections_max`
/// connections are open, so clients cannot exhaust the file descriptors that the store needs. At
/// the limit, an unauthenticated connection is evicted; see [`ConnectionLimiter`].
pub fn incoming(
    mut listener: Box<dyn Listener>,
    handshake: Handshake,
    proxies: TrustedProxies,
    connections_max: usize,
) -> Connections {
    let (tx, mut rx) = tokio::sync::mpsc::channel(ACCEPT_QUEUE_MAX);
    let limiter = ConnectionLimiter::new(connections_max);
    let proxies = Arc::new(proxies);
    let rejections = Arc::new(RejectionLog::new(listener.local_address()));
    tokio::spawn(async move {
        loop {
            let accepted = tokio::select! {
                biased;
                // The stream was dropped: release the address immediately so it can be rebound.
                () = tx.closed() => return,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((io, address)) => {
                    let Some(slot) = limiter.try_acquire(address) else {
                        rejections.limit_reached(address);
                        continue;
                    };
                    let (handshake, proxies) = (handshake.clone(), Arc::clone(&proxies));
                    let (tx, rejections) = (tx.clone(), Arc::clone(&rejections));
                    tokio::spawn(async move {
                        let established = handshake.perform(io, address, Arc::new(slot), &proxies);
                        let result = tokio::time::timeout(HANDSHAKE_TIMEOUT, established).await;
                        match result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                            Ok(accepted) => drop(tx.send(Ok(accepted)).await),
                            Err(error) => rejections.handshake_failed(address, &error),
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept connection");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        }
    });
    Box::pin(futures::stream::poll_fn(move |cx| rx.poll_recv(cx)))
}
