//! Request counts and latencies. Every label value is a constant, so clients cannot add series.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{
        counter::Counter,
        family::Family,
        histogram::{Histogram, exponential_buckets},
    },
};

use super::declare::metric_set;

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

metric_set! {
    /// The metrics of the request pipeline.
    pub struct RequestMetrics {
        /// Requests, by operation and outcome.
        pub count: Family<RequestLabels, Counter> => "requests",
        /// Time until a response starts, including forwarding.
        pub duration: Family<KindLabel, Histogram> = latency_histograms()
            => "request_duration_seconds",
    }
}

/// Returns histograms from 0.25 ms to 33 s.
fn latency_histograms() -> Family<KindLabel, Histogram> {
    let histogram: fn() -> Histogram = || Histogram::new(exponential_buckets(0.000_25, 2.0, 18));
    Family::new_with_constructor(histogram)
}
