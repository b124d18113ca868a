//! The [`Platform`] trait: sockets, clocks and randomness, replaceable by the simulator.

use std::{
    fmt,
    future::Future,
    io,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::LazyLock,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rand::Rng;
use tidegate_base::{AgeClock, UnixMillis};
use tidegate_replica::{NodeId, until_next_period};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
};

use crate::{
    held_ports::{self, Lease},
    local_user,
};

/// A boxed future, as returned by this module's dyn-compatible traits.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A byte stream between two processes.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// A type-erased byte stream.
pub type BoxedIo = Box<dyn Io>;

/// The future returned by [`Listener::accept`].
pub type AcceptFuture<'a> =
    Pin<Box<dyn Future<Output = io::Result<(BoxedIo, IpAddr)>> + Send + 'a>>;

/// A source of incoming connections.
pub trait Listener: Send {
    /// Waits for the next connection and returns it with its source address.
    fn accept(&mut self) -> AcceptFuture<'_>;
    /// Returns the bound address, including the assigned port if port 0 was requested.
    fn local_address(&self) -> String;
}

/// A bug that the simulator can switch on, to show that its checks detect it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// A node that has lost its log creates an empty one under the same Raft ID.
    ReuseRaftId,
    /// A leader promotes learners without waiting for them.
    PromoteEarly,
    /// A node that merges a change set publishes a part of it first.
    SplitChangeSets,
    /// A watch omits changes that its checkpoints cover.
    WatchSkipsChanges,
}

/// Sockets, clocks and randomness. Nothing else in this crate touches the network, the clock or the
/// entropy source.
pub trait Platform: Send + Sync + fmt::Debug + 'static {
    /// Returns true if the node must behave as if it had `bug`. Only the simulator overrides this.
    fn has_bug(&self, _bug: InjectedBug) -> bool {
        false
    }

    /// Binds `address` (`host:port`).
    fn bind(&self, address: &str) -> BoxFuture<io::Result<Box<dyn Listener>>>;
    /// Connects to `address` (`host:port`).
    fn connect(&self, address: &str) -> BoxFuture<io::Result<BoxedIo>>;
    /// Resolves a host name or an IP address without brackets. The default implementation fails.
    fn resolve(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        let message = format!("cannot resolve {host}:{port}: not supported on this platform");
        Box::pin(async move { Err(io::Error::new(io::ErrorKind::Unsupported, message)) })
    }
    /// Returns the wall-clock time. Use it for timestamps and credential expiry, never for
    /// ordering.
    fn wall(&self) -> UnixMillis;
    /// Returns the machine's wall-clock time, even if development mode overrides
    /// [`Platform::wall`]. Use it to compare with external clocks, such as a request's signing
    /// time.
    fn real_wall(&self) -> UnixMillis {
        self.wall()
    }
    /// Returns the monotonic time since an arbitrary start. A machine's clock stops while it is
    /// suspended, so a node wraps its platform in one that corrects this with an [`AgeClock`].
    fn monotonic(&self) -> Duration;
    /// Returns the time until the next multiple of `period` on the monotonic clock. Periodic tasks
    /// sleep for this long, so that they wake the node together.
    fn until_next(&self, period: Duration) -> Duration {
        until_next_period(self.monotonic(), period)
    }
    /// Fills `buffer` with cryptographically secure random bytes.
    fn entropy(&self, buffer: &mut [u8]);
    /// Returns whether connections use TLS. The simulator does not.
    fn tls(&self) -> bool {
        true
    }
    /// Returns whether work may run on other threads. The simulator is single-threaded.
    fn has_threads(&self) -> bool {
        self.tls()
    }
    /// Identifies the node at an address on a platform without TLS. Unidentified peers are
    /// rejected.
    fn node_at(&self, _address: IpAddr) -> Option<NodeId> {
        None
    }
}

/// Returns 16 bytes from the platform's secure random source.
pub fn random_id(platform: &dyn Platform) -> [u8; 16] {
    let mut bytes = [0; 16];
    platform.entropy(&mut bytes);
    bytes
}

/// Returns the monotonic time including suspensions, for the ages in a process that is not a node.
pub fn age_clock_now() -> Duration {
    static CLOCKS: LazyLock<(TokioPlatform, AgeClock)> = LazyLock::new(|| {
        let platform = TokioPlatform::new();
        let clock = AgeClock::new(platform.monotonic(), platform.wall());
        (platform, clock)
    });
    let (platform, clock) = &*CLOCKS;
    clock.now(|| platform.monotonic(), || platform.wall())
}

/// The production platform: TCP, the system clocks and the operating system's randomness.
#[derive(Debug)]
pub struct TokioPlatform {
    start: tokio::time::Instant,
}

impl TokioPlatform {
    /// Creates a platform whose monotonic clock starts now.
    pub fn new() -> Self {
        Self { start: tokio::time::Instant::now() }
    }
}

impl Default for TokioPlatform {
    fn default() -> Self {
        Self::new()
    }
}

impl Listener for TcpListener {
    fn accept(&mut self) -> AcceptFuture<'_> {
        Box::pin(async move {
            let (stream, from) = TcpListener::accept(self).await?;
            stream.set_nodelay(true)?;
            Ok((Box::new(stream) as BoxedIo, from.ip().to_canonical()))
        })
    }

    fn local_address(&self) -> String {
        self.local_addr().map_or_else(|_| "unknown".to_owned(), |address| address.to_string())
    }
}

/// A loopback listener that serves only this process's user and root.
#[derive(Debug)]
pub struct OwnUser(pub TcpListener);

impl Listener for OwnUser {
    fn accept(&mut self) -> AcceptFuture<'_> {
        accept_own_user(&self.0)
    }

    fn local_address(&self) -> String {
        self.0.local_address()
    }
}

fn accept_own_user(listener: &TcpListener) -> AcceptFuture<'_> {
    Box::pin(async move {
        let (stream, from) = local_user::accept(listener).await?;
        stream.set_nodelay(true)?;
        Ok((Box::new(stream) as BoxedIo, from.ip().to_canonical()))
    })
}

impl Listener for Lease {
    fn accept(&mut self) -> AcceptFuture<'_> {
        if local_user::is_required() {
            return accept_own_user(&self.0);
        }
        Listener::accept(&mut self.0)
    }

    fn local_address(&self) -> String {
        self.0.local_address()
    }
}

impl Platform for TokioPlatform {
    fn bind(&self, address: &str) -> BoxFuture<io::Result<Box<dyn Listener>>> {
        let address = address.to_owned();
        Box::pin(async move {
            Ok(Box::new(Lease(held_ports::bind(&address).await?)) as Box<dyn Listener>)
        })
    }

    fn connect(&self, address: &str) -> BoxFuture<io::Result<BoxedIo>> {
        let address = address.to_owned();
        Box::pin(async move {
            address.parse().map_or(Ok(()), held_ports::check_served)?;
            Ok(Box::new(tidegate_dial::connect(&address).await?) as BoxedIo)
        })
    }

    fn resolve(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        let host = host.to_owned();
        Box::pin(async move { Ok(tokio::net::lookup_host((host.as_str(), port)).await?.collect()) })
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "the platform is the only source of wall-clock time"
    )]
    fn wall(&self) -> UnixMillis {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        UnixMillis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }

    fn monotonic(&self) -> Duration {
        self.start.elapsed()
    }

    fn entropy(&self, buffer: &mut [u8]) {
        rand::rngs::ThreadRng::default().fill_bytes(buffer);
    }
}
