//! Checks the store and the gateway, for `tidegate doctor` and the console.

use std::{cell::RefCell, sync::Arc, time::Duration};

use tidegate_cli::BoxError;
use tidegate_gateway::{KeyCheck, Server, StartError, UpstreamCheck, UpstreamConfig};
use tidegate_node::{
    Node,
    serve_status::{Outcome, ServeStatus},
};
use tokio::time::sleep;

use super::KEY_WARNING_MARGIN;

/// The time between checks of the store that nobody asked for. A caller does not wait as long as a
/// store that hangs takes to fail, so it needs an earlier result.
const STORE_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone)]
enum GatewayState {
    Running(KeyCheck),
    Stopped(Outcome),
}

/// The source of the status that the node reports.
pub(super) struct Monitor {
    pub(super) status: Arc<ServeStatus>,
    gateway: RefCell<GatewayState>,
}

impl Monitor {
    /// Makes `node` report a status in which nothing is checked yet.
    pub(super) fn attach(node: &Node, backup_interval: Option<Duration>) -> Self {
        let status = Arc::new(ServeStatus { backup_interval, ..ServeStatus::default() });
        node.report_serve_status(Arc::clone(&status));
        Self { status, gateway: RefCell::new(GatewayState::Stopped(Outcome::Unknown)) }
    }

    pub(super) fn key_loaded(&self, id: Option<&str>) {
        id.unwrap_or_default().clone_into(&mut self.status.gateway_key_id.lock());
    }

    pub(super) fn gateway_started(&self, server: &Server) {
        self.gateway.replace(GatewayState::Running(server.key_check()));
    }

    /// Records that the gateway has failed to start, or is about to restart.
    pub(super) fn gateway_stopped(&self, error: Option<&BoxError>) {
        let outcome = error.map_or(Outcome::Unknown, |error| match error.downcast_ref() {
            Some(StartError::Upstream(reason)) => Outcome::Blocked(reason.clone()),
            Some(StartError::Credentials(reason)) => {
                Outcome::Failed(format!("its key cannot be used: {reason}"))
            }
            _ => Outcome::Failed(error.to_string()),
        });
        self.gateway.replace(GatewayState::Stopped(outcome));
    }

    /// Runs the checks that the node asks for.
    pub(super) async fn run(&self, node: &Node, upstream: UpstreamConfig) -> ! {
        let mut store = UpstreamCheck::new(upstream);
        let check_store = async || match store.run().await {
            Ok(()) => Outcome::Passed,
            Err(error) => Outcome::Failed(error.to_string()),
        };
        tokio::select! {
            never = self.status.store.respond(check_store) => never,
            never = self.status.gateway.respond(async || self.check_gateway(node).await) => never,
            never = self.keep_checking_store() => never,
        }
    }

    async fn keep_checking_store(&self) -> ! {
        loop {
            self.status.store.request();
            sleep(STORE_INTERVAL).await;
        }
    }

    async fn check_gateway(&self, node: &Node) -> Outcome {
        let key = self.status.gateway_key_id.lock().clone();
        let expires = node.key_expiring_within(&key, KEY_WARNING_MARGIN);
        *self.status.gateway_key_expires.lock() = expires;
        let state = self.gateway.borrow().clone();
        match state {
            GatewayState::Running(check) => {
                check.run().await.map_or_else(Outcome::Failed, |()| Outcome::Passed)
            }
            GatewayState::Stopped(outcome) => outcome,
        }
    }
}
