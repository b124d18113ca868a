//! The admin endpoint of a development cluster: plain HTTP with JSON, for whoever may read the
//! profile.
//!
//! Test suites in any language reset the cluster here and make faults. `docs/guides/testing.md` lists the
//! orders; each is a `POST` with `authorization: Bearer TOKEN`, and `GET /` shows what is set.

mod orders;

use std::{io, sync::Arc, time::Instant};

use serde_json::json;
use tokio::{
    net::TcpListener,
    sync::{Mutex, watch},
};

use super::{DevCluster, DevError, faults::FaultError};
use crate::{
    http::{self, Answer, Asked},
    profile::{Admin, Profile},
};

/// The parts that all orders share.
pub(crate) struct Served {
    /// The cluster.
    pub(crate) cluster: Arc<Mutex<DevCluster>>,
    /// How its nodes are called.
    pub(crate) profile: Profile,
    /// Becomes true when the process is to end.
    pub(crate) stop: watch::Sender<bool>,
}

/// A refusal, with a code as the gRPC errors have it.
fn refused(status: u16, code: &str, message: &str) -> Answer {
    Answer::json(status, &json!({ "code": code, "message": message }))
}

async fn reset(cluster: &Mutex<DevCluster>) -> Answer {
    let mut cluster = cluster.lock().await;
    let start = Instant::now();
    match cluster.reset().await {
        Ok(id) => {
            let milliseconds = start.elapsed().as_secs_f64() * 1_000.0;
            tracing::warn!(id, milliseconds, "the development cluster begins anew");
            Answer::json(200, &json!({ "cluster_id": id, "milliseconds": milliseconds }))
        }
        Err(error @ DevError::NoReset(_)) => refused(403, "DEVELOPMENT_ONLY", &error.to_string()),
        Err(error) => {
            let error: &dyn std::error::Error = &error;
            tracing::error!(error, "the development cluster could not begin anew");
            refused(500, "INTERNAL", &error.to_string())
        }
    }
}

async fn answer(served: Arc<Served>, token: Arc<str>, asked: Asked) -> Answer {
    // A page in a browser could ask, too: it has no token.
    let given = asked.header("authorization").and_then(|a| a.strip_prefix("Bearer "));
    if given != Some(&*token) {
        let message = "the profile's admin token is needed, as `authorization: Bearer TOKEN`";
        return refused(401, "MISSING_AUTHENTICATION_TOKEN", message);
    }
    match (asked.method.as_str(), asked.path.as_str()) {
        ("POST", "/reset") => reset(&served.cluster).await,
        ("POST", "/stop") => {
            served.stop.send_replace(true);
            Answer::json(200, &json!({}))
        }
        (method, path) => match orders::read(method, path, &asked.body) {
            Ok(order) => match order.carry_out(&served).await {
                Ok(answer) => Answer::json(200, &answer),
                Err(FaultError::Asked(message)) => refused(400, "VALIDATION_ERROR", &message),
                Err(error) => refused(502, "INTERNAL", &error.to_string()),
            },
            Err(refusal) => refused(refusal.status, "VALIDATION_ERROR", &refusal.message),
        },
    }
}

/// Opens the endpoint's listener.
///
/// # Errors
/// The address can't be listened on.
pub(crate) async fn bind(admin: &Admin) -> io::Result<TcpListener> {
    match admin.listen {
        Some(address) => TcpListener::bind(address).await,
        None => TcpListener::bind(&admin.address).await,
    }
}

/// Serves until the future is dropped.
pub(crate) async fn serve(listener: TcpListener, served: Served, admin: &Admin) {
    let (served, token): (_, Arc<str>) = (Arc::new(served), admin.token.as_str().into());
    let handler = move |asked| answer(Arc::clone(&served), Arc::clone(&token), asked);
    http::serve(listener, None, handler).await;
}
