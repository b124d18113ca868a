//! Request, error and latency metrics.

use std::time::Duration;

use tidegate_cluster::Cluster;
use tidegate_net::telemetry::metrics::{KindLabel, Metrics, ReasonLabel, RequestLabels};
use tidegate_service::Reason;

use super::{Outcome, Response};
use crate::{
    error::ApiError,
    operation::{Kind, Operation},
    request::{Protocol, RequestHead},
    state::Api,
};

const KINDS: [&str; 5] = ["read", "write", "session", "decision", "expensive"];

/// Exports zeros: Prometheus sees no increase in a counter that first appears at 1.
pub fn initialize_metrics(metrics: &Metrics) {
    for reason in Reason::ALL {
        drop(metrics.rejected_requests.get_or_create(&ReasonLabel { reason: reason.row().0 }));
    }
    for kind in KINDS {
        drop(metrics.requests.duration.get_or_create(&KindLabel { kind }));
    }
}

/// Counts an error under its [`Reason`], which is the same for all protocols.
pub fn count_error(api: &Api, error: &ApiError) {
    let reason = error.service().reason.row().0;
    api.cluster.metrics.rejected_requests.get_or_create(&ReasonLabel { reason }).inc();
}

/// A request in progress. It is counted when dropped, so that disconnects are counted too.
pub(super) struct Measurement<'a> {
    cluster: &'a Cluster,
    head: &'a RequestHead,
    started: Duration,
    /// `None` if the request was redirected to other voters, which count it.
    outcome: Option<&'static str>,
}

impl<'a> Measurement<'a> {
    pub(super) fn new(cluster: &'a Cluster, head: &'a RequestHead, started: Duration) -> Self {
        Self { cluster, head, started, outcome: Some("canceled") }
    }

    pub(super) fn finish<T>(mut self, response: &Response<T>) {
        self.outcome = response.redirect.is_none().then(|| match &response.outcome {
            Outcome::Success(_) => "success",
            Outcome::Error(error) if error.is_node_failure() => "server_error",
            Outcome::Error(error) if error.service().reason == Reason::Overloaded => "throttled",
            Outcome::Error(_) => "client_error",
            Outcome::Forwarded(_) => "forwarded",
        });
    }
}

impl Drop for Measurement<'_> {
    fn drop(&mut self) {
        let Some(outcome) = self.outcome else { return };
        let (metrics, operation) = (&self.cluster.metrics.requests, &self.head.operation);
        let labels = RequestLabels {
            protocol: match self.head.protocol {
                Protocol::Aws => "aws",
                Protocol::Grpc => "grpc",
                Protocol::Browser => "browser",
            },
            service: operation.service.name(),
            operation: operation.name,
            outcome,
        };
        metrics.count.get_or_create(&labels).inc();
        // The forwarding node measures the latency that the client sees.
        if !self.head.is_forwarded() {
            let elapsed = self.cluster.platform.monotonic().saturating_sub(self.started);
            let label = KindLabel { kind: kind(operation) };
            metrics.duration.get_or_create(&label).observe(elapsed.as_secs_f64());
        }
    }
}

fn kind(operation: &Operation) -> &'static str {
    match operation.kind {
        Kind::Decision => "decision",
        _ if operation.queue().is_some() => "expensive",
        Kind::Read => "read",
        Kind::Write => "write",
        Kind::Session => "session",
    }
}
