//! Checks the gateway's permissions at startup, and then whether a node can decide requests.

use std::{fmt, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidegate_base::Timeout;
use tidegate_client::CallError;
use tidegate_net::log_throttle::LogThrottle;
use tidegate_proto::{
    common::v1::ErrorReason,
    decision::v1::{AuthorizationRequest, AuthorizeRequest, Effect},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use crate::{authorize, config::required_permissions, state::Gateway};

const STARTUP_INTERVAL: Duration = Duration::from_millis(200);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Time for a new key or policy to reach the node, before its absence is an error.
const PROPAGATION_GRACE: Timeout = Timeout::from_secs(3);

/// The result of the startup check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Startup {
    Waiting,
    Ready,
    Rejected(String),
}

/// Checks that the cluster still accepts the key of a running gateway.
#[derive(Clone)]
pub struct KeyCheck(pub(super) Arc<Gateway>);

impl fmt::Debug for KeyCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyCheck").finish_non_exhaustive()
    }
}

impl KeyCheck {
    /// Repeats the startup check. Returns the reason if the gateway cannot serve requests.
    pub fn run(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            match missing_actions(&self.0).await {
                Ok(missing) if missing.is_empty() => Ok(()),
                Ok(missing) => Err(format!("its user is not allowed {}", missing.join(", "))),
                Err(error) if is_rejection(&error) => Err(format!("its key is rejected: {error}")),
                Err(error) => Err(format!("no node decides its requests: {error}")),
            }
        })
    }
}

/// Keeps the readiness up to date. A probe also fails over before a client has to wait for that.
pub(super) async fn monitor(gateway: Arc<Gateway>, startup: watch::Sender<Startup>) {
    if let Some(reason) = wait_for_cluster(&gateway).await {
        startup.send_replace(Startup::Rejected(reason));
        return;
    }
    gateway.metrics.ready.set(1);
    startup.send_replace(Startup::Ready);
    loop {
        sleep(PROBE_INTERVAL).await;
        let result = probe(&gateway).await;
        match (gateway.metrics.ready.set(result.is_ok().into()), result) {
            (1, Err(error)) => tracing::error!(%error, "not ready: no node can decide requests"),
            (0, Ok(())) => tracing::warn!("ready again"),
            _ => {}
        }
    }
}

/// Waits until a node answers. Returns the reason if the gateway's key cannot be used.
async fn wait_for_cluster(gateway: &Gateway) -> Option<String> {
    let (log, mut first_rejection) = (LogThrottle::default(), None);
    loop {
        let reason = match missing_actions(gateway).await {
            Ok(missing) if missing.is_empty() => return None,
            Ok(missing) => Some(format!("it is not allowed {}", missing.join(", "))),
            Err(error) if is_rejection(&error) => Some(error.to_string()),
            Err(error) => {
                if log.is_due() {
                    tracing::warn!(%error, "not ready: waiting for a node");
                }
                None
            }
        };
        if reason.is_some()
            && first_rejection.get_or_insert_with(Instant::now).elapsed() >= PROPAGATION_GRACE.get()
        {
            return reason;
        }
        sleep(STARTUP_INTERVAL).await;
    }
}

fn is_rejection(error: &CallError) -> bool {
    matches!(
        error.kind(),
        ErrorReason::AccessDenied
            | ErrorReason::AccountNotFound
            | ErrorReason::ExpiredToken
            | ErrorReason::InvalidClientTokenId
            | ErrorReason::Quarantined
            | ErrorReason::SessionRevoked
            | ErrorReason::SignatureDoesNotMatch
    )
}

async fn missing_actions(gateway: &Gateway) -> Result<Vec<&'static str>, CallError> {
    probe(gateway).await?;
    let mut missing = Vec::new();
    let required = required_permissions(&gateway.config.domains, gateway.config.audit_only);
    let mut permissions = Vec::new();
    for (actions, resource) in &required {
        permissions.extend(actions.iter().map(|action| (*action, resource.clone())));
    }
    for (action, resource) in permissions {
        let request = Some(AuthorizationRequest {
            as_caller: true,
            action: action.to_owned(),
            resource,
            ..AuthorizationRequest::default()
        });
        let request = AuthorizeRequest { request, ..AuthorizeRequest::default() };
        let decision = gateway.nodes.read(&request).await?.decision;
        if decision.is_none_or(|decision| decision.effect() != Effect::Allow) {
            missing.push(action);
        }
    }
    Ok(missing)
}

/// Makes the call that a signed request needs, which a read replica has to forward. The node
/// authenticates the call with the same key, so a rejection in the response means only throttling.
async fn probe(gateway: &Gateway) -> Result<(), CallError> {
    let request = authorize::probe_request(gateway);
    gateway.nodes.decide(&request, request.credential.as_ref()).await.map(drop)
}
