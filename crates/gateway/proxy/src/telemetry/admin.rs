//! The plain HTTP endpoint for `/healthz`, `/readyz` and `/metrics`.

use std::{convert::Infallible, sync::Arc, time::Duration};

use http::{HeaderValue, Request, StatusCode, header::CONTENT_TYPE};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tidegate_net::{
    connection_limiter::ConnectionLimiter, platform::Listener, rejection_log::RejectionLog,
};
use tokio::{task::JoinSet, time::timeout};

use super::Metrics;
use crate::{
    accept::accept,
    body::{self, Response},
};

const ADMIN_CONNECTIONS_MAX: usize = 64;
/// Lifetime of a connection, which serves a single request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves requests until the task is aborted.
pub(crate) async fn serve(mut socket: Box<dyn Listener>, metrics: Arc<Metrics>) {
    let limiter = ConnectionLimiter::new(ADMIN_CONNECTIONS_MAX);
    let mut connections = JoinSet::new();
    let rejections = RejectionLog::new(socket.local_address());
    loop {
        let (io, _, slot) = accept(&mut socket, &limiter, &rejections).await;
        while connections.try_join_next().is_some() {}
        let metrics = Arc::clone(&metrics);
        let service = service_fn(move |request: Request<Incoming>| {
            std::future::ready(Ok::<_, Infallible>(respond(request.uri().path(), &metrics)))
        });
        let connection = http1::Builder::new()
            .keep_alive(false)
            .half_close(true)
            .serve_connection(TokioIo::new(io), service);
        connections.spawn(async move {
            tokio::select! {
                _ = timeout(CONNECTION_TIMEOUT, connection) => {}
                () = slot.evicted() => {}
            }
        });
    }
}

fn respond(path: &str, metrics: &Metrics) -> Response {
    let (status, text) = match path {
        "/metrics" => (StatusCode::OK, metrics.encode()),
        // Nodes use the second name.
        "/healthz" | "/livez" => (StatusCode::OK, "alive\n".into()),
        "/readyz" if metrics.ready.get() == 1 => (StatusCode::OK, "ready\n".into()),
        "/readyz" => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n".into()),
        _ => (StatusCode::NOT_FOUND, "not found: try /metrics, /healthz or /readyz\n".into()),
    };
    let mut response = Response::new(body::full(text));
    *response.status_mut() = status;
    let content_type = HeaderValue::from_static("text/plain; version=0.0.4");
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}
