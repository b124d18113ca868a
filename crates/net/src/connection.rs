//! Accepts connections: slot limits, the PROXY protocol, the TLS handshake and peer identity.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use tidegate_replica::NodeId;
use tonic::transport::server::Connected;

use crate::{
    connection_limiter::{ConnectionLimiter, Slot},
    platform::{BoxedIo, Listener, Platform},
    proxy_protocol::{self, Proxies},
    tls::NodeTls,
};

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

impl core::fmt::Debug for Accepted {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Accepted").field("identity", &self.identity).finish_non_exhaustive()
    }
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
