//! Serves HTTP/1.1 and HTTP/2 for the AWS and console front ends.

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _};
use http::{Request, Response};
use http_body_util::Full;
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto::Builder,
};
use tidegate_net::{
    connection::{Connections, PeerIdentity},
    linger::LingeringIo,
    platform::BoxFuture,
};
use tokio::{sync::watch, task::JoinSet};
use tonic::transport::server::Connected;

/// Bytes of a request's headers. A session token with session policies takes several thousand.
const HEADERS_BYTES_MAX: u32 = 64 << 10;
/// Bytes that HTTP/1.1 buffers of one connection.
const BUFFER_BYTES_MAX: usize = 128 << 10;
/// How long a request's headers may take to arrive, which also limits idle connections.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Concurrent requests on one HTTP/2 connection.
const STREAMS_MAX: u32 = 128;

type Body = Full<bytes::Bytes>;

fn builder() -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_READ_TIMEOUT)
        .max_buf_size(BUFFER_BYTES_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_header_list_size(HEADERS_BYTES_MAX)
        .max_concurrent_streams(STREAMS_MAX)
        .keep_alive_interval(Some(Duration::from_secs(30)))
        .keep_alive_timeout(Duration::from_secs(20));
    builder
}

/// Handles one request.
pub(crate) type Handler =
    Arc<dyn Fn(Request<Incoming>, Arc<PeerIdentity>) -> BoxFuture<Response<Body>> + Send + Sync>;

/// Serves connections until the node stops.
pub(crate) async fn serve(
    handler: Handler,
    mut incoming: Connections,
    mut stop: watch::Receiver<bool>,
) {
    let builder = Arc::new(builder());
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            _ = stop.wait_for(|stop| *stop) => break,
            Some(_ended) = connections.join_next() => continue,
            accepted = incoming.next() => accepted,
        };
        let Some(accepted) = accepted else { break };
        let Ok(accepted) = accepted else { continue };
        let (handler, builder) = (Arc::clone(&handler), Arc::clone(&builder));
        let mut stopped = stop.clone();
        connections.spawn(async move {
            let peer = Arc::new(accepted.connect_info());
            let service = service_fn(move |request| {
                handler(request, Arc::clone(&peer)).map(Ok::<_, Infallible>)
            });
            let (io, linger) = LingeringIo::new(accepted);
            let connection = builder.serve_connection(TokioIo::new(io), service);
            let mut connection = core::pin::pin!(connection);
            let stopping = async {
                let _sender_gone = stopped.wait_for(|stop| *stop).await.is_err();
            };
            let result = tokio::select! {
                result = connection.as_mut() => result,
                () = stopping => {
                    linger.disable();
                    // Finishes in-flight requests and rejects new ones.
                    connection.as_mut().graceful_shutdown();
                    connection.await
                }
            };
            if let Err(error) = result {
                tracing::debug!(%error, "HTTP connection failed");
            }
        });
    }
    while connections.join_next().await.is_some() {}
}
