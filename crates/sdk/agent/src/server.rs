//! Accepts connections, reports readiness, and shuts down.

use std::{
    collections::VecDeque,
    convert::Infallible,
    net::SocketAddr,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::future::BoxFuture;
use http::Request;
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto::Builder,
};
use tidegate_client::AgentAddress;
use tidegate_follower::Follower;
use tidegate_net::linger::LingeringIo;
use tokio::{
    sync::watch,
    task::{AbortHandle, JoinSet},
    time::{sleep, timeout},
};
use tonic_health::{ServingStatus, server::HealthReporter};

use crate::{
    access::Token,
    config::{Config, StartError},
    listener::{Connection, Listener},
    router::Router,
};

const CONNECTIONS_MAX: usize = 1_024;
const ADMIN_CONNECTIONS_MAX: usize = 64;
/// Concurrent requests on one HTTP/2 connection.
const STREAMS_MAX: u32 = 256;
const HEADERS_BYTES_MAX: u32 = 64 << 10;
/// The lifetime of a connection without an authenticated request.
const UNTRUSTED_TIMEOUT: Duration = Duration::from_secs(10);
/// The time that requests in progress get to finish before their connection is closed.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a failure to accept, which usually means that no file descriptor is free.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
const STATUS_INTERVAL: Duration = Duration::from_millis(250);

/// A running agent.
#[derive(Debug)]
pub struct Server {
    address: AgentAddress,
    admin_address: Option<SocketAddr>,
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

/// The kind of listener.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Main,
    Admin,
}

impl Server {
    /// Starts to listen. The follower does not have to be ready.
    ///
    /// # Errors
    ///
    /// Fails if the settings are unsafe, the token is unusable, or an address is in use.
    pub fn start(config: &Config, follower: Follower) -> BoxFuture<'_, Result<Self, StartError>> {
        Box::pin(async move {
            config.validate()?;
            let token = config.token_file.as_deref().map(Token::read).transpose()?;
            let (listener, address) = match &config.listen {
                AgentAddress::Unix(path) => {
                    (Listener::unix(path, config.socket_mode).await?, config.listen.clone())
                }
                AgentAddress::Loopback(address) => {
                    let (listener, bound) = Listener::tcp(*address).await?;
                    (listener, AgentAddress::Loopback(bound))
                }
            };
            let (admin, admin_address) = match config.admin_listen {
                Some(address) => Some(Listener::tcp(address).await?).unzip(),
                None => (None, None),
            };
            let (stop, stopped) = watch::channel(false);
            let health = HealthReporter::new();
            health.set_service_status("", ServingStatus::NotServing).await;
            let is_tcp = matches!(address, AgentAddress::Loopback(_));
            let router =
                Router::new(follower.clone(), token, is_tcp, health.clone(), stopped.clone());
            let router = Arc::new(router);
            let mut tasks = JoinSet::new();
            if let Some(admin) = admin {
                tasks.spawn(accept(admin, Role::Admin, Arc::clone(&router), stopped.clone()));
            }
            tasks.spawn(accept(listener, Role::Main, router, stopped.clone()));
            tasks.spawn(report_status(follower, health, stopped));
            Ok(Self { address, admin_address, stop, tasks })
        })
    }

    /// Returns the address that clients connect to.
    pub fn address(&self) -> &AgentAddress {
        &self.address
    }

    /// Returns the address of the admin listener, if there is one.
    pub fn admin_address(&self) -> Option<SocketAddr> {
        self.admin_address
    }

    /// Removes the socket, and waits a few seconds for the requests in progress.
    pub async fn shutdown(mut self) {
        self.stop.send_replace(true);
        while self.tasks.join_next().await.is_some() {}
    }
}

async fn stopping(stop: &mut watch::Receiver<bool>) {
    // A dropped sender also means that the agent is stopping.
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Keeps the gRPC health service up to date, and logs changes of readiness.
async fn report_status(
    follower: Follower,
    health: HealthReporter,
    mut stop: watch::Receiver<bool>,
) {
    let mut was_ready = false;
    while timeout(STATUS_INTERVAL, stopping(&mut stop)).await.is_err() {
        let status = follower.status();
        if status.is_ready == was_ready {
            continue;
        }
        was_ready = status.is_ready;
        if status.is_ready {
            tracing::info!(node = status.node, "ready");
            health.set_service_status("", ServingStatus::Serving).await;
        } else {
            let cause = status.last_error.as_deref().unwrap_or("the state is too stale");
            tracing::warn!(cause, "stopped deciding locally");
            health.set_service_status("", ServingStatus::NotServing).await;
        }
    }
    health.set_service_status("", ServingStatus::NotServing).await;
}

async fn accept(
    listener: Listener,
    role: Role,
    router: Arc<Router>,
    mut stop: watch::Receiver<bool>,
) {
    let limit = if role == Role::Main { CONNECTIONS_MAX } else { ADMIN_CONNECTIONS_MAX };
    let mut connections = JoinSet::new();
    // The connections that may not have authenticated yet, oldest first.
    let mut untrusted: VecDeque<(AbortHandle, Arc<AtomicBool>)> = VecDeque::new();
    loop {
        if role == Role::Main {
            router.metrics.connections.set(i64::try_from(connections.len()).unwrap_or(i64::MAX));
        }
        let accepted = tokio::select! {
            biased;
            () = stopping(&mut stop) => break,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok(connection) => {
                untrusted.retain(|(task, is_trusted)| {
                    !task.is_finished() && !is_trusted.load(Ordering::Relaxed)
                });
                if connections.len() >= limit {
                    router.metrics.overloaded.inc();
                    // Idle connections without the token must not keep out callers or probes.
                    let Some((oldest, _)) = untrusted.pop_front() else { continue };
                    oldest.abort();
                }
                let (router, is_trusted) = (Arc::clone(&router), Arc::new(AtomicBool::new(false)));
                let task = serve(connection, role, router, Arc::clone(&is_trusted), stop.clone());
                untrusted.push_back((connections.spawn(task), is_trusted));
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Serves HTTP/1.1 or HTTP/2 on one connection.
async fn serve(
    io: Box<dyn Connection>,
    role: Role,
    router: Arc<Router>,
    is_trusted: Arc<AtomicBool>,
    mut stop: watch::Receiver<bool>,
) {
    let trust = Arc::clone(&is_trusted);
    let service = service_fn(move |request: Request<Incoming>| {
        let (router, trust) = (Arc::clone(&router), Arc::clone(&trust));
        async move {
            Ok::<_, Infallible>(match role {
                Role::Main => router.handle(request, &trust).await,
                Role::Admin => router.admin(request.uri().path()),
            })
        }
    });
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().max_buf_size(HEADERS_BYTES_MAX as usize);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_header_list_size(HEADERS_BYTES_MAX)
        .max_concurrent_streams(STREAMS_MAX);
    let (io, linger) = LingeringIo::new(io);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(io), service));
    let expired = async {
        sleep(UNTRUSTED_TIMEOUT).await;
        if is_trusted.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        // Only the client is affected by an error of its connection.
        _ = connection.as_mut() => return,
        () = stopping(&mut stop) => {}
        () = expired => {}
    }
    linger.disable();
    connection.as_mut().graceful_shutdown();
    let _ = timeout(DRAIN_TIMEOUT, connection).await;
}
