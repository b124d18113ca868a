//! The plain HTTP endpoint for `/metrics` and the health checks.

use std::{convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, Uri, header::CONTENT_TYPE};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::task::JoinSet;

use super::metrics::Metrics;
use crate::{
    connection_limiter::ConnectionLimiter,
    platform::{BoxFuture, BoxedIo, Listener},
};

/// Concurrent connections. Beyond this, the oldest one from the busiest address is closed.
const CONNECTIONS_MAX: usize = 256;
/// Bytes of a request line and its headers. hyper does not accept a smaller limit.
const HEAD_MAX: usize = 8 << 10;
/// Lifetime of a connection, which serves a single request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// A health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// `/livez`: the process is working.
    Live,
    /// `/readyz`: the node should receive client traffic.
    Ready,
    /// `/readyz?voter`: the node is ready, and a caught-up voter wherever it should be one.
    ReadyVoter,
    /// `/safe-to-stop`: every Raft group keeps its quorum without the node.
    SafeToStop,
}

/// Runs a check and returns the reasons why it fails, if any.
pub type HealthChecks = Arc<dyn Fn(Check) -> BoxFuture<Vec<String>> + Send + Sync>;

/// Serves requests until the task is aborted.
pub fn serve(
    mut listener: Box<dyn Listener>,
    metrics: Arc<Metrics>,
    checks: HealthChecks,
) -> BoxFuture<()> {
    Box::pin(async move {
        let slots = ConnectionLimiter::new(CONNECTIONS_MAX);
        let mut connections = JoinSet::new();
        loop {
            let (io, address) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a metrics connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
            };
            while connections.try_join_next().is_some() {}
            let Some(slot) = slots.try_acquire(address) else { continue };
            let connection = serve_connection(io, Arc::clone(&metrics), Arc::clone(&checks));
            connections.spawn(async move {
                tokio::select! {
                    () = connection => {}
                    () = slot.evicted() => {}
                    () = tokio::time::sleep(CONNECTION_TIMEOUT) => {}
                }
            });
        }
    })
}

async fn serve_connection(io: BoxedIo, metrics: Arc<Metrics>, checks: HealthChecks) {
    let service = service_fn(move |request: Request<Incoming>| {
        let (uri, metrics) = (request.uri().clone(), Arc::clone(&metrics));
        let checks = Arc::clone(&checks);
        async move { Ok::<_, Infallible>(respond(&uri, &metrics, &checks).await) }
    });
    let connection = http1::Builder::new()
        .keep_alive(false)
        // Probes such as `nc` close their sending side right after the request.
        .half_close(true)
        .max_buf_size(HEAD_MAX)
        .serve_connection(TokioIo::new(io), service);
    if let Err(error) = connection.await {
        tracing::debug!(%error, "metrics connection failed");
    }
}

async fn run_check(checks: &HealthChecks, check: Check, passed: &str) -> (StatusCode, String) {
    let reasons = checks(check).await;
    if reasons.is_empty() {
        return (StatusCode::OK, format!("{passed}\n"));
    }
    (StatusCode::SERVICE_UNAVAILABLE, format!("not {passed}\n{}\n", reasons.join("\n")))
}

async fn respond(uri: &Uri, metrics: &Metrics, checks: &HealthChecks) -> Response<Full<Bytes>> {
    let (status, body) = match (uri.path(), uri.query().unwrap_or_default()) {
        ("/metrics", _) => (StatusCode::OK, metrics.encode_text()),
        ("/livez", _) => run_check(checks, Check::Live, "alive").await,
        ("/readyz", "") => run_check(checks, Check::Ready, "ready").await,
        // Some clients append `=` to a parameter without a value.
        ("/readyz", "voter" | "voter=") => run_check(checks, Check::ReadyVoter, "ready").await,
        ("/safe-to-stop", _) => run_check(checks, Check::SafeToStop, "safe to stop").await,
        _ => {
            let paths = "/metrics, /livez, /readyz, /readyz?voter or /safe-to-stop";
            (StatusCode::NOT_FOUND, format!("not found: try {paths}\n"))
        }
    };
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    let content_type = HeaderValue::from_static("text/plain; version=0.0.4");
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream},
        sync::mpsc,
        time::Instant,
    };

    use super::*;
    use crate::platform::AcceptFuture;

    struct MemoryListener(mpsc::UnboundedReceiver<DuplexStream>);

    impl Listener for MemoryListener {
        fn accept(&mut self) -> AcceptFuture<'_> {
            Box::pin(async {
                let Some(io) = self.0.recv().await else { return core::future::pending().await };
                Ok((Box::new(io) as BoxedIo, [127, 0, 0, 1].into()))
            })
        }

        fn local_address(&self) -> String {
            "memory".to_owned()
        }
    }

    /// Starts a server and returns a function that connects to it.
    fn start(ready: bool) -> impl Fn() -> DuplexStream {
        let (sender, receiver) = mpsc::unbounded_channel();
        let listener = Box::new(MemoryListener(receiver));
        let checks: HealthChecks = Arc::new(move |check| {
            let reasons = if ready { Vec::new() } else { vec![format!("{check:?}")] };
            Box::pin(core::future::ready(reasons))
        });
        tokio::spawn(serve(listener, Arc::new(Metrics::new()), checks));
        move || {
            let (client, server) = tokio::io::duplex(4 * HEAD_MAX);
            sender.send(server).unwrap();
            client
        }
    }

    async fn exchange(mut io: DuplexStream, request: &str) -> String {
        io.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        io.read_to_string(&mut response).await.unwrap();
        response
    }

    #[tokio::test(start_paused = true)]
    async fn serves_one_request_per_connection() {
        let started = Instant::now();
        for (ready, target, status, body) in [
            (false, "/metrics HTTP/1.1", "HTTP/1.1 200", "# EOF\n"),
            (false, "/metrics HTTP/1.0", "HTTP/1.0 200", "# EOF\n"),
            (true, "/livez HTTP/1.1", "HTTP/1.1 200", "\nalive\n"),
            (false, "/livez HTTP/1.1", "HTTP/1.1 503", "not alive\nLive\n"),
            (true, "/readyz HTTP/1.1", "HTTP/1.1 200", "\nready\n"),
            (false, "/readyz HTTP/1.1", "HTTP/1.1 503", "not ready\nReady\n"),
            (false, "/readyz?voter HTTP/1.1", "HTTP/1.1 503", "not ready\nReadyVoter\n"),
            (false, "/safe-to-stop HTTP/1.1", "HTTP/1.1 503", "not safe to stop\nSafeToStop\n"),
            (true, "/readyz?votre HTTP/1.1", "HTTP/1.1 404", "/safe-to-stop\n"),
            (true, "/other HTTP/1.1", "HTTP/1.1 404", "/safe-to-stop\n"),
        ] {
            let response = exchange(start(ready)(), &format!("GET {target}\r\n\r\n")).await;
            assert!(response.starts_with(status) && response.ends_with(body), "{response}");
        }
        assert_eq!(started.elapsed(), Duration::ZERO, "no connection waited for its timeout");
    }

    #[tokio::test(start_paused = true)]
    async fn rejects_oversized_headers() {
        let request = format!("GET /livez HTTP/1.1\r\nx: {}\r\n\r\n", "a".repeat(HEAD_MAX));
        let response = exchange(start(true)(), &request).await;
        assert!(response.starts_with("HTTP/1.1 431"), "{response}");
    }

    #[tokio::test(start_paused = true)]
    async fn idle_connections_are_evicted_or_time_out() {
        let (connect, started) = (start(true), Instant::now());
        let mut idle: Vec<_> = (0..CONNECTIONS_MAX).map(|_| connect()).collect();
        assert!(exchange(connect(), "GET /livez HTTP/1.1\r\n\r\n").await.ends_with("alive\n"));
        assert_eq!(idle[0].read(&mut [0]).await.unwrap(), 0);
        assert_eq!(started.elapsed(), Duration::ZERO);
        assert_eq!(exchange(idle.remove(1), "GET /livez").await, "");
        assert_eq!(started.elapsed(), CONNECTION_TIMEOUT);
    }
}
