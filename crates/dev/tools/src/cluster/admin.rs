//! The development cluster's admin endpoint: JSON over plain HTTP, authenticated with the token in
//! the profile.
//!
//! Test suites in any language use it to reset the cluster, inject faults, and get findings and
//! credentials. `docs/guides/testing.md` lists the commands. Each needs
//! `authorization: Bearer TOKEN`.

mod commands;
mod credentials;
mod instances;

use std::{io, sync::Arc, time::Instant};

use serde_json::json;
use tokio::{
    net::TcpListener,
    sync::{Mutex, watch},
};

pub(crate) use self::instances::MetadataServices;
use super::{DevCluster, DevError, denials, gateway::DevGateways};
use tidegate_cli::{
    faults::FaultError,
    http::{self, HttpRequest, HttpResponse},
    profile::{AdminEndpoint, Profile},
};

/// State shared by all admin requests.
pub(crate) struct AdminState {
    pub(crate) cluster: Arc<Mutex<DevCluster>>,
    /// Endpoints and credentials for calling the nodes.
    pub(crate) profile: Profile,
    /// The body of `GET /status`.
    pub(crate) status: serde_json::Value,
    /// Set to `true` to shut the process down. `tidegate dev run` has none.
    pub(crate) stop: Option<watch::Sender<bool>>,
    pub(crate) metadata: MetadataServices,
}

/// Builds an error response. `code` uses the same reason names as gRPC errors.
fn error_response(status: u16, code: &str, message: &str) -> HttpResponse {
    HttpResponse::json(status, &json!({ "code": code, "message": message }))
}

async fn reset(cluster: &Mutex<DevCluster>) -> HttpResponse {
    let mut cluster = cluster.lock().await;
    let start = Instant::now();
    match cluster.reset().await {
        Ok(id) => {
            let milliseconds = start.elapsed().as_secs_f64() * 1_000.0;
            tracing::warn!(id, milliseconds, "reset the development cluster");
            let upstream_reset = cluster.gateways().map(DevGateways::resets_upstream);
            let body = json!({
                "cluster_id": id,
                "milliseconds": milliseconds,
                "upstream_reset": upstream_reset,
            });
            HttpResponse::json(200, &body)
        }
        Err(error @ DevError::ResetUnsupported(_)) => {
            error_response(403, "DEVELOPMENT_ONLY", &error.to_string())
        }
        Err(error) => {
            let error: &dyn std::error::Error = &error;
            tracing::error!(error, "failed to reset the development cluster");
            let causes = std::iter::successors(Some(error), |error| error.source());
            let causes: Vec<_> = causes.map(ToString::to_string).collect();
            error_response(500, "INTERNAL", &causes.join(": "))
        }
    }
}

async fn reset_mock(cluster: &Mutex<DevCluster>) -> HttpResponse {
    match cluster.lock().await.reset_mock().await {
        Ok(()) => HttpResponse::json(200, &json!({})),
        Err(error) if error.is::<DevError>() => {
            error_response(400, "VALIDATION_ERROR", &error.to_string())
        }
        Err(error) => error_response(500, "INTERNAL", &format!("failed to reset moto: {error}")),
    }
}

async fn list_denials(cluster: &Mutex<DevCluster>) -> HttpResponse {
    let cluster = cluster.lock().await;
    if cluster.gateways().is_none() {
        let message = "the cluster has no access log: start it with --mock or --upstream";
        return error_response(400, "VALIDATION_ERROR", message);
    }
    let path = cluster.layout().access_log_path();
    let read =
        tokio::task::spawn_blocking(move || std::fs::read(path).map(|log| denials::list(&log)));
    match read.await.unwrap_or_else(|error| Err(error.into())) {
        Ok(body) => HttpResponse::json(200, &body),
        Err(e) => error_response(500, "INTERNAL", &format!("failed to read the access log: {e}")),
    }
}

async fn handle(state: Arc<AdminState>, token: Arc<str>, request: HttpRequest) -> HttpResponse {
    // Require the token even on loopback, because any web page could send a request here.
    let presented = request.header("authorization").and_then(|a| a.strip_prefix("Bearer "));
    if presented != Some(&*token) {
        let message = "missing or invalid admin token: send the profile's token as \
             `authorization: Bearer TOKEN`";
        return error_response(401, "MISSING_AUTHENTICATION_TOKEN", message);
    }
    match (request.method.as_str(), request.path.as_str()) {
        ("POST", "/reset") => reset(&state.cluster).await,
        ("POST", "/reset-mock") => reset_mock(&state.cluster).await,
        ("POST", "/settle") => {
            if state.cluster.lock().await.settle().await {
                return HttpResponse::json(200, &json!({}));
            }
            let message = "a node has not received every write: is its region partitioned?";
            error_response(504, "NOT_YET_PROPAGATED", message)
        }
        ("POST", "/credentials") => credentials::issue(&state, &request.body).await,
        ("GET", "/findings") => {
            let (findings, not_checked) = state.cluster.lock().await.findings().await;
            HttpResponse::json(200, &json!({ "findings": findings, "not_checked": not_checked }))
        }
        ("GET", "/status") => HttpResponse::json(200, &state.status),
        ("GET", "/denials") => list_denials(&state.cluster).await,
        ("POST", "/stop") => {
            let Some(stop) = &state.stop else {
                let message = "the cluster of `tidegate dev run` stops when its command exits";
                return error_response(400, "VALIDATION_ERROR", message);
            };
            stop.send_replace(true);
            HttpResponse::json(200, &json!({}))
        }
        (method, path) => match commands::parse(method, path, &request.body) {
            Ok(command) => match command.execute(&state).await {
                Ok(body) => HttpResponse::json(200, &body),
                Err(FaultError::InvalidRequest(message)) => {
                    error_response(400, "VALIDATION_ERROR", &message)
                }
                Err(error) => error_response(502, "INTERNAL", &error.to_string()),
            },
            Err(error) => error_response(error.status, "VALIDATION_ERROR", &error.message),
        },
    }
}

/// Binds the admin listener.
///
/// # Errors
///
/// Fails if the address cannot be bound.
pub(crate) async fn bind(admin: &AdminEndpoint) -> io::Result<TcpListener> {
    let address = admin.listen.map_or_else(|| admin.address.clone(), |listen| listen.to_string());
    tidegate_net::held_ports::bind(&address).await
}

/// Serves until the future is dropped.
pub(crate) async fn serve(listener: TcpListener, state: AdminState, admin: &AdminEndpoint) {
    let (state, token): (_, Arc<str>) = (Arc::new(state), admin.token.as_str().into());
    let handler = move |request| handle(Arc::clone(&state), Arc::clone(&token), request);
    http::serve(listener, None, handler).await;
}
