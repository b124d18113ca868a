//! Request counts and latencies. Every label value is a constant, so clients cannot add series.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{
        counter::Counter,
        family::Family,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};

/// An operation, and how a request for it ended.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct RequestLabels {
    /// `aws`, `grpc` or `browser`.
    pub protocol: &'static str,
    /// The prefix of the service's actions, such as `iam`.
    pub service: &'static str,
    /// The operation's name in the registry.
    pub operation: &'static str,
    /// `success`, `client_error`, `throttled`, `server_error`, `forwarded` or `canceled`.
    pub outcome: &'static str,
}

/// A class of requests with similar latency.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct KindLabel {
    /// `read`, `write`, `session`, `decision` or `expensive`.
    pub kind: &'static str,
}

/// The metrics of the request pipeline.
#[derive(Debug)]
pub struct RequestMetrics {
    /// Finished requests.
    pub count: Family<RequestLabels, Counter>,
    /// Latency at the node that the client called, including forwarding.
    pub duration: Family<KindLabel, Histogram>,
}

/// Returns a histogram from 0.25 ms to 33 s.
fn histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.000_25, 2.0, 18))
}

impl RequestMetrics {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let metrics = Self {
            count: Family::default(),
            duration: Family::new_with_constructor(histogram as fn() -> Histogram),
        };
        let registry = registry.sub_registry_with_prefix("tidegate");
        registry.register("requests", "Requests, by operation and outcome", metrics.count.clone());
        registry.register(
            "request_duration_seconds",
            "Time until a response starts, including forwarding",
            metrics.duration.clone(),
        );
        metrics
    }
}
