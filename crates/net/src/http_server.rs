//! The HTTP server behind every listener except a node's peer port, which tonic serves.
//!
//! Handlers and response bodies are type-erased, so hyper's connection code is compiled only here
//! (ADR 37). Every connection ends with a lingering close.
//!
//! The server charges connections, request heads and responses to the listener's memory budget, and
//! ends those that are evicted. A handler only has to charge the data that it keeps itself.

mod body;

use std::{fmt, future::pending, io, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::TryFutureExt as _;
use http::{HeaderValue, Request, Response, StatusCode, header};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto::Builder,
};
use prometheus_client::metrics::gauge::Gauge;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};
use tonic::body::Body;

pub use self::body::RequestBody;
use self::body::ResponseBody;
use crate::{
    budget::Holder,
    connection::{Acceptor, Admission, PeerIdentity},
    linger::LingeringIo,
    meter::{READ_BUFFER_BYTES, WINDOW_BYTES},
    platform::{BoxFuture, BoxedIo},
    slot::Slot,
};

type BoxError = Box<dyn std::error::Error + Send + Sync>;
type ResponseFuture = BoxFuture<io::Result<Response<Body>>>;
type Handler = dyn Fn(Request<RequestBody>, PeerIdentity) -> ResponseFuture + Send + Sync;

/// The versions of HTTP that a server accepts.
#[derive(Clone, Copy, Debug)]
pub enum Versions {
    /// HTTP/1.1 and HTTP/1.0.
    Http1,
    /// HTTP/2 as well.
    Http1And2,
    /// Only HTTP/2.
    Http2,
}

/// A request handler and the settings of its connections.
pub struct Server {
    handler: Box<Handler>,
    /// The limits and timeouts of each version of HTTP. No timeout is set by default.
    pub protocols: Builder<TokioExecutor>,
    /// The lifetime of a connection that no request has [trusted](Slot::trust).
    pub unauthenticated_timeout: Option<Duration>,
    /// The time that requests in progress get to finish when their connection has to close.
    pub drain_timeout: Duration,
    /// Stops the server when it becomes true or its sender is dropped.
    pub stop: Option<watch::Receiver<bool>>,
    /// The number of open connections.
    pub connections: Gauge,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").finish_non_exhaustive()
    }
}

impl Server {
    /// Creates a server. If `handler` fails, the request is aborted without a response.
    pub fn new<H, F, B>(versions: Versions, handler: H) -> Self
    where
        H: Fn(Request<RequestBody>, PeerIdentity) -> F + Send + Sync + 'static,
        F: Future<Output = io::Result<Response<B>>> + Send + 'static,
        B: hyper::body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        Self {
            handler: Box::new(move |request, peer| {
                Box::pin(handler(request, peer).map_ok(|response| response.map(Body::new)))
            }),
            protocols: protocols(versions),
            unauthenticated_timeout: None,
            drain_timeout: Duration::MAX,
            stop: None,
            connections: Gauge::default(),
        }
    }

    /// Serves connections until the server stops. Then closes the socket, and waits for the
    /// requests in progress. Dropping the future closes all connections at once.
    pub fn serve(self, mut acceptor: Acceptor) -> BoxFuture<()> {
        Box::pin(async move {
            let (server, mut tasks) = (Arc::new(self), JoinSet::new());
            loop {
                let (io, admission) = tokio::select! {
                    biased;
                    () = server.stopping() => break,
                    accepted = acceptor.accept() => accepted,
                };
                while tasks.try_join_next().is_some() {}
                tasks.spawn(Arc::clone(&server).run_connection(io, admission));
            }
            drop(acceptor);
            while tasks.join_next().await.is_some() {}
        })
    }

    async fn stopping(&self) {
        let Some(mut stop) = self.stop.clone() else { return pending().await };
        let _ = stop.wait_for(|stop| *stop).await;
    }

    /// Completes if the client does not authenticate in time.
    async fn expired(&self, connection: &Holder) {
        let Some(lifetime) = self.unauthenticated_timeout else { return pending().await };
        sleep(lifetime).await;
        if connection.is_trusted() {
            pending::<()>().await;
        }
    }

    async fn run_connection(self: Arc<Self>, io: BoxedIo, admission: Admission) {
        let _open = OpenConnection::new(&self.connections);
        let established = tokio::select! {
            biased;
            established = admission.establish(io) => established,
            () = self.stopping() => None,
        };
        let Some((io, peer)) = established else { return };
        let requests = self.serve_requests(io, &peer, &admission);
        tokio::select! {
            biased;
            () = admission.holder.evicted() => {}
            result = requests => if let Err(error) = result {
                tracing::debug!(%error, "HTTP connection failed");
                if error.downcast_ref().is_some_and(hyper::Error::is_parse) {
                    admission.log_malformed_request();
                }
            },
        }
    }

    async fn serve_requests(
        &self,
        io: BoxedIo,
        peer: &PeerIdentity,
        admission: &Admission,
    ) -> Result<(), BoxError> {
        let service = service_fn(|request| self.respond(request, peer, admission));
        let (io, linger) = LingeringIo::new(io);
        let mut connection = pin!(self.protocols.serve_connection(TokioIo::new(io), service));
        tokio::select! {
            biased;
            () = self.stopping() => {}
            () = self.expired(&admission.holder) => {}
            result = connection.as_mut() => return result,
        }
        linger.disable();
        // Finishes in-flight requests and rejects new ones.
        connection.as_mut().graceful_shutdown();
        timeout(self.drain_timeout, connection).await?
    }

    /// Charges a request, and runs the handler until it responds or the request is evicted.
    fn respond(
        &self,
        request: Request<Incoming>,
        peer: &PeerIdentity,
        admission: &Admission,
    ) -> impl Future<Output = io::Result<Response<ResponseBody>>> + use<> {
        let slot = Arc::new(Slot::new(&admission.holder, &admission.memory, &request));
        let is_http1 = request.version() != http::Version::HTTP_2;
        let request = request.map(|body| RequestBody::new(body, Arc::clone(&admission.meter)));
        let peer = PeerIdentity { slot: Some(Arc::clone(&slot)), ..peer.clone() };
        let response = (self.handler)(request, peer);
        async move {
            let holder = slot.holder();
            let response = tokio::select! {
                biased;
                response = response => Some(response?),
                () = holder.evicted() => None,
            };
            holder.start_response();
            let response = match response {
                Some(response) if !holder.is_evicted() => response,
                _ => overloaded(is_http1),
            };
            Ok(response.map(|body| ResponseBody { body, slot }))
        }
    }
}

/// Returns the response to an evicted request. AWS and gRPC clients retry it. It has no body, which
/// a client could refuse to read.
fn overloaded(is_http1: bool) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    if is_http1 {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

fn protocols(versions: Versions) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(None);
    builder.http1().max_buf_size(READ_BUFFER_BYTES);
    builder.http2().timer(TokioTimer::new()).initial_connection_window_size(WINDOW_BYTES);
    match versions {
        Versions::Http1 => builder.http1_only(),
        Versions::Http1And2 => builder,
        Versions::Http2 => builder.http2_only(),
    }
}

/// Counts a connection until it is dropped, even if a handler panics.
struct OpenConnection<'a>(&'a Gauge);

impl<'a> OpenConnection<'a> {
    fn new(gauge: &'a Gauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for OpenConnection<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

#[cfg(test)]
pub(crate) mod tests;
