//! A node's metrics. Values use base units, and no label names a principal or an account.

mod declare;
mod followers;
mod requests;
mod status;

use std::sync::atomic::AtomicU64;

use prometheus_client::{
    encoding::{EncodeLabelSet, text::encode},
    metrics::{
        counter::Counter,
        family::Family,
        gauge::{ConstGauge, Gauge},
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};

use self::declare::metric_set;
pub use self::{
    followers::FollowerMetrics,
    requests::{KindLabel, RequestLabels, RequestMetrics},
    status::{InfoLabels, StatusMetrics},
};
use crate::tls::ReloadStatus;

/// A real-valued gauge.
pub(crate) type Seconds = Gauge<f64, AtomicU64>;

/// The effect of a decision.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct EffectLabel {
    /// The effect's name.
    pub effect: &'static str,
}

/// One of the node's own certificates.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct CertificateLabel {
    /// `node`, `authority` or `console`.
    pub certificate: &'static str,
}

/// A Raft group.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct GroupLabel {
    /// The Raft group's ID.
    pub group: u32,
}

/// Another node.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct NodeLabel {
    /// The node's ID.
    pub node: String,
}

/// The source and destination regions of a change.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct RouteLabel {
    /// The region in which the change was made.
    pub from_region: String,
    /// The region in which it became visible.
    pub to_region: String,
    /// `upper` or `estimate`.
    pub bound: &'static str,
}

/// The reason a request was rejected.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct ReasonLabel {
    /// The name of the error's reason, such as `NO_QUORUM`.
    pub reason: &'static str,
}

/// An audit alarm rule.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct RuleLabel {
    /// The rule's name.
    pub rule: String,
}

/// One of the operator's sinks.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct SinkLabel {
    /// The sink's name.
    pub sink: String,
}

/// A background controller.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct ControllerLabel {
    /// The controller's name.
    pub controller: &'static str,
}

/// Adds the state of the TLS files to the metrics of one scrape.
pub fn register_tls_status(registry: &mut Registry, status: &ReloadStatus) {
    let expirations = Family::<CertificateLabel, Gauge>::default();
    for &(certificate, expiry) in &status.expirations {
        let seconds = i64::try_from(expiry.0 / 1_000).unwrap_or(i64::MAX);
        expirations.get_or_create(&CertificateLabel { certificate }).set(seconds);
    }
    let help = "Expiration time of each certificate";
    registry.register("certificate_expiration_timestamp_seconds", help, expirations);
    let failing = ConstGauge::new(i64::from(!status.errors.is_empty()));
    registry.register("tls_reload_failing", "1 while a TLS file cannot be loaded", failing);
}

fn latency_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 1.6, 24))
}

fn route_histograms() -> Family<RouteLabel, Histogram> {
    Family::new_with_constructor(latency_histogram as fn() -> Histogram)
}

fn decision_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.000_000_5, 2.0, 24))
}

metric_set! {
    /// All metrics of a node.
    pub struct Metrics {
        /// Request counts and latencies.
        pub requests: RequestMetrics,
        /// The node's identity, clock, disk and leadership.
        pub status: StatusMetrics,
        /// The streams to followers.
        pub followers: FollowerMetrics,
        /// Authorization decisions, by effect.
        pub decision_histogram: Family<EffectLabel, Counter> => "decisions",
        /// Time to evaluate a decision, excluding the network.
        pub decision_duration: Histogram = decision_histogram() => "decision_duration_seconds",
        /// Staleness bounds reported with decisions.
        pub decision_lag: Histogram = latency_histogram() => "decision_lag_seconds",
        /// Time from a commit until a node publishes it, by the home region's clock.
        pub propagation: Family<RouteLabel, Histogram> = route_histograms()
            => "propagation_seconds",
        /// Time from a node-local write until another node publishes it.
        pub region_ack: Family<RouteLabel, Histogram> = route_histograms() => "region_ack_seconds",
        /// Position of the published view in each Raft group.
        pub applied: Family<GroupLabel, Gauge> => "applied_revision",
        /// Tombstones awaiting garbage collection.
        pub tombstones: Gauge => "tombstones",
        /// Staleness bound of each Raft group.
        pub staleness: Family<GroupLabel, Seconds> => "staleness_seconds",
        /// Time since the last message from each peer.
        pub peer_last_heard: Family<NodeLabel, Seconds> => "peer_last_heard_seconds",
        /// How far each measured voter's clock is ahead of this node's.
        pub peer_clock_offset: Family<NodeLabel, Seconds> => "peer_clock_offset_seconds",
        /// 1 while this node passes /readyz.
        pub ready: Gauge => "ready",
        /// 1 while this node's clock disagrees with the voters'.
        pub clock_skewed: Gauge => "clock_skewed",
        /// Users and access keys in their warning period, in the accounts that this node leads.
        pub inactivity_warned: Gauge => "inactivity_warned",
        /// Users and access keys that cannot be warned or disabled until every node reports.
        pub inactivity_blocked: Gauge => "inactivity_blocked",
        /// Nodes whose last-used data is overdue.
        pub inactivity_missing_nodes: Gauge => "inactivity_missing_nodes",
        /// How far the time of each Raft group that this node leads is ahead of its clock.
        pub group_time_ahead: Family<GroupLabel, Seconds> => "group_time_ahead_seconds",
        /// Rejected requests, by reason.
        pub rejected_requests: Family<ReasonLabel, Counter> => "rejected_requests",
        /// Memory that is charged to the connections and requests of clients.
        pub client_memory_bytes: Gauge => "client_memory_bytes",
        /// Connections and requests that were ended because that memory or a port was full.
        pub client_evictions: Counter => "client_evictions",
        /// Expiration time of each certificate.
        pub certificate_expiration: Family<CertificateLabel, Gauge>
            => "certificate_expiration_timestamp_seconds",
        /// 1 while a changed certificate, key or CA file cannot be loaded.
        pub tls_reload_failing: Gauge => "tls_reload_failing",
        /// Time of the cluster's last complete, stored backup; 0 if there was none.
        pub last_backup: Gauge => "last_backup_timestamp_seconds",
        /// Conditions that need an operator's attention.
        pub alarms: Counter => "alarms",
        /// Alarms about a clock or a Raft group's time, whose causes can end without an operator.
        pub clock_alarms: Counter => "clock_alarms",
        /// State hashes that differed at equal positions.
        pub digest_mismatches: Counter => "state_digest_mismatch",
        /// Records merged from gossip.
        pub merged_records: Counter => "merged_records",
        /// Records committed by this node's Raft groups.
        pub committed_records: Counter => "committed_records",
        /// Audit records signed by this node.
        pub audit_records: Counter => "audit_records",
        /// Audit records dropped for lack of capacity.
        pub audit_dropped: Counter => "audit_dropped",
        /// 1 while the audit log cannot be written.
        pub audit_failing: Gauge => "audit_failing",
        /// Size of the audit log.
        pub audit_log_bytes: Gauge => "audit_log_bytes",
        /// Size at which the audit log is full; a window stays near 75% of it.
        pub audit_log_limit_bytes: Gauge => "audit_log_limit_bytes",
        /// Fraction in use of the audit log or of its largest share, whichever is higher.
        pub audit_log_used_ratio: Gauge<f64, AtomicU64> => "audit_log_used_ratio",
        /// Accounts that have used three quarters of their share of the audit log.
        pub audit_shares_low: Gauge => "audit_shares_low",
        /// Audit alarms, by rule.
        pub audit_alarms: Family<RuleLabel, Counter> => "audit_alarms",
        /// 1 while delivery to an operator sink is failing.
        pub audit_sink_failing: Family<SinkLabel, Gauge> => "audit_sink_failing",
        /// When each controller last completed a pass; 0: never.
        pub controller_last_success: Family<ControllerLabel, Gauge>
            => "controller_last_success_timestamp_seconds",
        /// Failed passes, by controller.
        pub controller_errors: Family<ControllerLabel, Counter> => "controller_errors",
    }
}

impl Metrics {
    /// Creates all metrics with their initial values.
    pub fn new() -> Self {
        Self::default()
    }

    /// Encodes the metrics in Prometheus text format.
    pub fn encode_text(&self) -> String {
        let mut registry = Registry::with_prefix("tidegate");
        self.requests.register(&mut registry);
        self.status.register(&mut registry);
        self.followers.register(&mut registry);
        self.register(&mut registry);
        super::stderr::register_metric(&mut registry);
        let mut text = String::new();
        match encode(&mut text, &registry) {
            Ok(()) => text,
            Err(_) => String::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exports_the_declared_names_and_help_texts() {
        let metrics = Metrics::new();
        metrics.followers.connected.set(3);
        metrics.alarms.inc();
        let text = metrics.encode_text();
        for expected in [
            "# HELP tidegate_followers Connected followers.",
            "tidegate_followers 3",
            "tidegate_alarms_total 1",
        ] {
            assert!(text.lines().any(|line| line == expected), "no `{expected}` in:\n{text}");
        }
    }
}
