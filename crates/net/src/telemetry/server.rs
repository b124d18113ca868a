//! The plain HTTP endpoints for `/metrics` and the health checks of a node, a gateway or an agent.

use std::{sync::Arc, time::Duration};

use http::{HeaderValue, Response, StatusCode, Uri, header::CONTENT_TYPE};
use tidegate_base::Timeout;
use tonic::body::Body;

use crate::{
    connection::Acceptor,
    http_server::{Server, Versions},
    platform::BoxFuture,
};

/// Concurrent connections to a node's metrics port. Beyond this, the oldest one from the busiest
/// address is closed.
pub const CONNECTIONS_MAX: usize = 256;
/// Bytes of a request line and its headers. hyper does not accept a smaller limit.
const HEAD_MAX: usize = 8 << 10;
/// Lifetime of a connection, which serves a single request.
const CONNECTION_TIMEOUT: Timeout = Timeout::from_secs(10);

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

/// The source of a process's health.
#[expect(missing_debug_implementations, reason = "it holds functions")]
pub enum Health {
    /// A node, which has every [`Check`].
    Node(HealthChecks),
    /// A gateway or an agent, which is alive as long as it responds.
    Basic {
        /// Returns whether `/readyz` passes.
        is_ready: Box<dyn Fn() -> bool + Send + Sync>,
        /// The response body if it does not.
        not_ready: &'static str,
    },
}

/// The metrics and health checks of a process.
#[expect(missing_debug_implementations, reason = "it holds functions")]
pub struct Endpoints {
    /// Returns all metrics in Prometheus's text format.
    pub metrics: Box<dyn Fn() -> String + Send + Sync>,
    /// Answers the health checks.
    pub health: Health,
}

impl Endpoints {
    /// Serves one request per connection until the future is dropped.
    pub fn serve(self, acceptor: Acceptor) -> BoxFuture<()> {
        let endpoints = Arc::new(self);
        let mut server = Server::new(Versions::Http1, move |request, _| {
            let endpoints = Arc::clone(&endpoints);
            async move { Ok(endpoints.respond(request.uri()).await) }
        });
        // Probes such as `nc` close their sending side right after the request.
        server.protocols.http1().keep_alive(false).half_close(true).max_buf_size(HEAD_MAX);
        server.unauthenticated_timeout = Some(CONNECTION_TIMEOUT.get());
        server.drain_timeout = Duration::ZERO;
        server.serve(acceptor)
    }

    /// Responds to a request for the metrics or a health check.
    pub async fn respond(&self, uri: &Uri) -> Response<Body> {
        if uri.path() == "/metrics" {
            return text(StatusCode::OK, (self.metrics)());
        }
        let paths = match self.health {
            Health::Node(_) => "/metrics, /livez, /readyz, /readyz?voter or /safe-to-stop",
            Health::Basic { .. } => "/metrics, /healthz or /readyz",
        };
        let not_found = || text(StatusCode::NOT_FOUND, format!("not found: try {paths}\n"));
        self.probe(uri).await.unwrap_or_else(not_found)
    }

    /// Runs the health check at `uri`. Returns `None` if there is none.
    pub async fn probe(&self, uri: &Uri) -> Option<Response<Body>> {
        let result = match &self.health {
            Health::Node(checks) => {
                let (check, passed) = match (uri.path(), uri.query().unwrap_or_default()) {
                    ("/livez", _) => (Check::Live, "alive"),
                    ("/readyz", "") => (Check::Ready, "ready"),
                    // Some clients append `=` to a parameter without a value.
                    ("/readyz", "voter" | "voter=") => (Check::ReadyVoter, "ready"),
                    ("/safe-to-stop", _) => (Check::SafeToStop, "safe to stop"),
                    _ => return None,
                };
                match &checks(check).await[..] {
                    [] => Ok(passed),
                    reasons => Err(format!("not {passed}\n{}", reasons.join("\n"))),
                }
            }
            Health::Basic { is_ready, not_ready } => match uri.path() {
                "/healthz" | "/livez" => Ok("alive"),
                "/readyz" if is_ready() => Ok("ready"),
                "/readyz" => Err((*not_ready).to_owned()),
                _ => return None,
            },
        };
        Some(match result {
            Ok(passed) => text(StatusCode::OK, format!("{passed}\n")),
            Err(failed) => text(StatusCode::SERVICE_UNAVAILABLE, failed + "\n"),
        })
    }
}

fn text(status: StatusCode, body: String) -> Response<Body> {
    let mut response = Response::new(Body::new(body));
    *response.status_mut() = status;
    let content_type = HeaderValue::from_static("text/plain; version=0.0.4");
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt as _, DuplexStream},
        time::Instant,
    };

    use super::*;
    use crate::{
        http_server::tests::{SOCKET_BUFFER_BYTES, exchange, listen},
        telemetry::metrics::Metrics,
    };

    /// Starts a server and returns a function that connects to it.
    fn start_with(health: Health) -> impl Fn() -> DuplexStream {
        let (listener, connect) = listen();
        let endpoints = Endpoints { metrics: Box::new(|| Metrics::new().encode_text()), health };
        tokio::spawn(endpoints.serve(Acceptor::plain(listener, CONNECTIONS_MAX)));
        connect
    }

    /// Starts the server of a node.
    fn start(ready: bool) -> impl Fn() -> DuplexStream {
        start_with(Health::Node(Arc::new(move |check| {
            let reasons = if ready { Vec::new() } else { vec![format!("{check:?}")] };
            Box::pin(core::future::ready(reasons))
        })))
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
    async fn gateways_and_agents_have_only_the_basic_checks() {
        for (ready, path, status, body) in [
            (false, "/healthz", "HTTP/1.1 200", "\nalive\n"),
            (false, "/livez", "HTTP/1.1 200", "\nalive\n"),
            (true, "/readyz", "HTTP/1.1 200", "\nready\n"),
            (false, "/readyz", "HTTP/1.1 503", "\nnot yet\n"),
            (true, "/safe-to-stop", "HTTP/1.1 404", "/healthz or /readyz\n"),
        ] {
            let health = Health::Basic { is_ready: Box::new(move || ready), not_ready: "not yet" };
            let request = format!("GET {path} HTTP/1.1\r\n\r\n");
            let response = exchange(start_with(health)(), &request).await;
            assert!(response.starts_with(status) && response.ends_with(body), "{response}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_is_still_sending_gets_its_response() {
        let body = "a".repeat(8 * SOCKET_BUFFER_BYTES);
        let request = format!("POST / HTTP/1.1\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        let response = exchange(start(true)(), &request).await;
        assert!(response.starts_with("HTTP/1.1 404"), "{response}");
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
        assert_eq!(exchange(idle.pop().unwrap(), "GET /livez").await, "");
        assert_eq!(started.elapsed(), CONNECTION_TIMEOUT.get());
    }
}
