//! The plain HTTP endpoint for `/healthz`, `/readyz` and `/metrics`.

use std::sync::Arc;

use tidegate_net::{
    connection::Acceptor,
    platform::{BoxFuture, Listener},
    telemetry::server::{Endpoints, Health},
};

use super::Metrics;

const ADMIN_CONNECTIONS_MAX: usize = 64;

/// Serves requests until the task is aborted.
pub(crate) fn serve(socket: Box<dyn Listener>, metrics: Arc<Metrics>) -> BoxFuture<()> {
    let ready = metrics.ready.clone();
    let endpoints = Endpoints {
        metrics: Box::new(move || metrics.encode()),
        health: Health::Basic {
            is_ready: Box::new(move || ready.get() == 1),
            not_ready: "not ready",
        },
    };
    endpoints.serve(Acceptor::plain(socket, ADMIN_CONNECTIONS_MAX))
}
