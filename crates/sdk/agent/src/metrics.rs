//! Prometheus metrics. A caller cannot choose the value of any label.

use std::sync::Arc;

use prometheus_client::{
    encoding::text::encode,
    metrics::{
        counter::{ConstCounter, Counter},
        gauge::{ConstGauge, Gauge},
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};
use tidegate_follower::Status;
use tidegate_net::{
    telemetry::{metrics::register_tls_status, stderr},
    tls::Reloader,
};

/// The measurements that the follower's status does not include.
#[derive(Clone)]
pub(crate) struct Metrics {
    pub(crate) request_duration: Histogram,
    pub(crate) unauthenticated: Counter,
    pub(crate) overloaded: Counter,
    pub(crate) connections: Gauge,
    certificates: Arc<Reloader>,
}

impl Metrics {
    pub(crate) fn new(certificates: Arc<Reloader>) -> Self {
        Self {
            request_duration: Histogram::new(exponential_buckets(0.000_016, 2.0, 20)),
            unauthenticated: Counter::default(),
            overloaded: Counter::default(),
            connections: Gauge::default(),
            certificates,
        }
    }

    /// Returns all metrics in Prometheus's text format.
    pub(crate) fn encode(&self, status: &Status) -> String {
        let mut registry = Registry::with_prefix("tidegate_agent");
        register_tls_status(&mut registry, &self.certificates.status());
        stderr::register_metric(&mut registry);
        for (name, help, is_set) in [
            ("ready", "1 if the agent can decide locally", status.is_ready),
            ("connected", "1 if the agent is receiving changes", status.is_connected),
        ] {
            registry.register(name, help, ConstGauge::new(i64::from(is_set)));
        }
        if let Some(staleness) = status.staleness {
            let gauge = ConstGauge::new(staleness.as_secs_f64());
            registry.register("staleness_seconds", "Upper bound on the state's age", gauge);
        }
        for (name, help, count) in [
            ("local_decisions", "Decisions that the agent made", status.local_decisions),
            ("forwarded_decisions", "Decisions sent to a node", status.forwarded_decisions),
            ("unauthenticated", "Requests from unknown callers", self.unauthenticated.get()),
            ("overloaded", "Requests and connections over a limit", self.overloaded.get()),
        ] {
            registry.register(name, help, ConstCounter::new(count));
        }
        let duration = self.request_duration.clone();
        registry.register("request_seconds", "Time until a response starts", duration);
        registry.register("connections", "Open client connections", self.connections.clone());
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = encode(&mut text, &registry);
        text
    }
}
