//! A node's metrics. Values use base units, and no label names a principal or an account.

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

fn decision_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.000_000_5, 2.0, 24))
}

/// All metrics of a node.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    /// Request counts and latencies.
    pub requests: RequestMetrics,
    /// The node's identity, clock, disk and leadership.
    pub status: StatusMetrics,
    /// The streams to followers.
    pub followers: FollowerMetrics,
    /// Authorization decisions, by effect.
    pub decision_histogram: Family<EffectLabel, Counter>,
    /// Time to evaluate a decision, excluding the network.
    pub decision_duration: Histogram,
    /// Staleness bounds reported with decisions.
    pub decision_lag: Histogram,
    /// Time from a commit until another node has published it.
    pub propagation: Family<RouteLabel, Histogram>,
    /// Time from a node-local write until another node has published it.
    pub region_ack: Family<RouteLabel, Histogram>,
    /// Position of the published view in each Raft group.
    pub applied: Family<GroupLabel, Gauge>,
    /// Tombstones that have not been collected.
    pub tombstones: Gauge,
    /// Staleness bound of each Raft group.
    pub staleness: Family<GroupLabel, Seconds>,
    /// Time since each peer's last message.
    pub peer_last_heard: Family<NodeLabel, Seconds>,
    /// How far each measured peer's clock is ahead of this node's.
    pub peer_clock_offset: Family<NodeLabel, Seconds>,
    /// 1 while this node should receive client traffic.
    pub ready: Gauge,
    /// 1 while this node's clock disagrees with the voters'.
    pub clock_skewed: Gauge,
    /// Users and access keys in their warning period, in the accounts that this node leads.
    pub inactivity_warned: Gauge,
    /// Users and access keys that cannot be warned or disabled until every node reports.
    pub inactivity_blocked: Gauge,
    /// Nodes whose last-used data is overdue.
    pub inactivity_missing_nodes: Gauge,
    /// How far the time of each Raft group that this node leads is ahead of its clock.
    pub group_time_ahead: Family<GroupLabel, Seconds>,
    /// Rejected requests, by reason.
    pub rejected_requests: Family<ReasonLabel, Counter>,
    /// Expiry of each certificate, in Unix seconds.
    pub certificate_expiration: Family<CertificateLabel, Gauge>,
    /// 1 while a changed certificate, key or CA file cannot be loaded.
    pub tls_reload_failing: Gauge,
    /// Time of the last complete backup, in Unix seconds; 0 if there was none.
    pub last_backup: Gauge,
    /// Conditions that need an operator's attention.
    pub alarms: Counter,
    /// State hashes that differed at equal positions.
    pub digest_mismatches: Counter,
    /// Records merged from gossip.
    pub merged_records: Counter,
    /// Records committed by this node's Raft groups.
    pub committed_records: Counter,
    /// Audit records written.
    pub audit_records: Counter,
    /// Audit records dropped.
    pub audit_dropped: Counter,
    /// 1 while the audit log cannot be written.
    pub audit_failing: Gauge,
    /// Size of this node's audit log.
    pub audit_log_bytes: Gauge,
    /// Size limit of this node's audit log.
    pub audit_log_limit_bytes: Gauge,
    /// The fraction in use of the audit log or of its largest share, whichever is higher.
    pub audit_log_used_ratio: Gauge<f64, AtomicU64>,
    /// Accounts that have used three quarters of their share of the audit log.
    pub audit_shares_low: Gauge,
    /// Audit alarms, by rule.
    pub audit_alarms: Family<RuleLabel, Counter>,
    /// 1 for each sink whose delivery is failing.
    pub audit_sink_failing: Family<SinkLabel, Gauge>,
    /// The Unix time of each controller's last successful pass, in seconds.
    pub controller_last_success: Family<ControllerLabel, Gauge>,
    /// Failed passes, by controller.
    pub controller_errors: Family<ControllerLabel, Counter>,
}

impl Metrics {
    /// Creates and registers all metrics.
    pub fn new() -> Self {
        let mut registry = Registry::default();
        let mut metrics = Self {
            requests: RequestMetrics::new(&mut registry),
            status: StatusMetrics::new(&mut registry),
            followers: FollowerMetrics::new(&mut registry),
            registry,
            decision_histogram: Family::default(),
            decision_duration: decision_histogram(),
            decision_lag: latency_histogram(),
            propagation: Family::new_with_constructor(latency_histogram as fn() -> Histogram),
            region_ack: Family::new_with_constructor(latency_histogram as fn() -> Histogram),
            applied: Family::default(),
            tombstones: Gauge::default(),
            staleness: Family::default(),
            peer_last_heard: Family::default(),
            peer_clock_offset: Family::default(),
            ready: Gauge::default(),
            clock_skewed: Gauge::default(),
            inactivity_warned: Gauge::default(),
            inactivity_blocked: Gauge::default(),
            inactivity_missing_nodes: Gauge::default(),
            group_time_ahead: Family::default(),
            rejected_requests: Family::default(),
            certificate_expiration: Family::default(),
            tls_reload_failing: Gauge::default(),
            last_backup: Gauge::default(),
            alarms: Counter::default(),
            digest_mismatches: Counter::default(),
            merged_records: Counter::default(),
            committed_records: Counter::default(),
            audit_records: Counter::default(),
            audit_dropped: Counter::default(),
            audit_failing: Gauge::default(),
            audit_log_bytes: Gauge::default(),
            audit_log_limit_bytes: Gauge::default(),
            audit_log_used_ratio: Gauge::default(),
            audit_shares_low: Gauge::default(),
            audit_alarms: Family::default(),
            audit_sink_failing: Family::default(),
            controller_last_success: Family::default(),
            controller_errors: Family::default(),
        };
        metrics.register();
        metrics.register_audit();
        metrics.register_controllers();
        metrics.register_clocks();
        metrics.register_inactivity();
        metrics
    }

    fn register(&mut self) {
        let registry = self.registry.sub_registry_with_prefix("tidegate");
        registry.register(
            "decisions",
            "Authorization decisions, by effect",
            self.decision_histogram.clone(),
        );
        registry.register(
            "decision_duration_seconds",
            "Time to evaluate a decision, excluding the network",
            self.decision_duration.clone(),
        );
        registry.register(
            "decision_lag_seconds",
            "Staleness bounds reported with decisions",
            self.decision_lag.clone(),
        );
        registry.register(
            "propagation_seconds",
            "Time from a commit until a node publishes it, by the home region's clock",
            self.propagation.clone(),
        );
        registry.register(
            "region_ack_seconds",
            "Time from a node-local write until another node publishes it",
            self.region_ack.clone(),
        );
        registry.register(
            "applied_revision",
            "Position of the published view in each Raft group",
            self.applied.clone(),
        );
        registry.register(
            "tombstones",
            "Tombstones awaiting garbage collection",
            self.tombstones.clone(),
        );
        registry.register(
            "staleness_seconds",
            "Staleness bound of each Raft group",
            self.staleness.clone(),
        );
        registry.register(
            "peer_last_heard_seconds",
            "Time since the last message from each peer",
            self.peer_last_heard.clone(),
        );
        self.register_health();
    }

    fn register_health(&mut self) {
        let registry = self.registry.sub_registry_with_prefix("tidegate");
        registry.register(
            "rejected_requests",
            "Rejected requests, by reason",
            self.rejected_requests.clone(),
        );
        registry.register(
            "certificate_expiration_timestamp_seconds",
            "Expiration time of each certificate",
            self.certificate_expiration.clone(),
        );
        registry.register(
            "tls_reload_failing",
            "1 while a changed certificate, key or CA file cannot be loaded",
            self.tls_reload_failing.clone(),
        );
        registry.register(
            "last_backup_timestamp_seconds",
            "Time of the cluster's last complete, stored backup; 0 if there was none",
            self.last_backup.clone(),
        );
        registry.register(
            "alarms",
            "Conditions that need an operator's attention",
            self.alarms.clone(),
        );
        registry.register(
            "state_digest_mismatch",
            "State hashes that differed at equal positions",
            self.digest_mismatches.clone(),
        );
        registry.register(
            "merged_records",
            "Records merged from gossip",
            self.merged_records.clone(),
        );
        registry.register(
            "committed_records",
            "Records committed by this node's Raft groups",
            self.committed_records.clone(),
        );
    }

    fn register_inactivity(&mut self) {
        let registry = self.registry.sub_registry_with_prefix("tidegate");
        registry.register(
            "inactivity_warned",
            "Users and access keys in their warning period, in the accounts that this node leads",
            self.inactivity_warned.clone(),
        );
        registry.register(
            "inactivity_blocked",
            "Users and access keys that cannot be warned or disabled until every node reports",
            self.inactivity_blocked.clone(),
        );
        registry.register(
            "inactivity_missing_nodes",
            "Nodes whose last-used data is overdue",
            self.inactivity_missing_nodes.clone(),
        );
    }

    fn register_clocks(&mut self) {
        let registry = self.registry.sub_registry_with_prefix("tidegate");
        registry.register(
            "peer_clock_offset_seconds",
            "How far each measured voter's clock is ahead of this node's",
            self.peer_clock_offset.clone(),
        );
        registry.register("ready", "1 while this node passes /readyz", self.ready.clone());
        registry.register(
            "clock_skewed",
            "1 while this node's clock disagrees with the voters'",
            self.clock_skewed.clone(),
        );
        registry.register(
            "group_time_ahead_seconds",
            "How far the time of each Raft group that this node leads is ahead of its clock",
            self.group_time_ahead.clone(),
        );
    }

    fn register_controllers(&mut self) {
        let registry = self.registry.sub_registry_with_prefix("tidegate");
        registry.register(
            "controller_last_success_timestamp_seconds",
            "When each controller last completed a pass; 0: never",
            self.controller_last_success.clone(),
        );
        registry.register(
            "controller_errors",
            "Failed passes, by controller",
            self.controller_errors.clone(),
        );
    }

    fn register_audit(&mut self) {
        let registry = self.registry.sub_registry_with_prefix("tidegate");
        registry.register(
            "audit_records",
            "Audit records signed by this node",
            self.audit_records.clone(),
        );
        registry.register(
            "audit_dropped",
            "Audit records dropped for lack of capacity",
            self.audit_dropped.clone(),
        );
        registry.register(
            "audit_failing",
            "1 while the audit log cannot be written",
            self.audit_failing.clone(),
        );
        registry.register("audit_log_bytes", "Size of the audit log", self.audit_log_bytes.clone());
        registry.register(
            "audit_log_limit_bytes",
            "Size at which the audit log is full; a window stays near 75% of it",
            self.audit_log_limit_bytes.clone(),
        );
        registry.register(
            "audit_log_used_ratio",
            "Fraction in use of the audit log or of its largest share, whichever is higher",
            self.audit_log_used_ratio.clone(),
        );
        registry.register(
            "audit_shares_low",
            "Accounts that have used three quarters of their share of the audit log",
            self.audit_shares_low.clone(),
        );
        registry.register("audit_alarms", "Audit alarms, by rule", self.audit_alarms.clone());
        registry.register(
            "audit_sink_failing",
            "1 while delivery to an operator sink is failing",
            self.audit_sink_failing.clone(),
        );
    }

    /// Encodes the metrics in Prometheus text format.
    pub fn encode_text(&self) -> String {
        let mut text = String::new();
        match encode(&mut text, &self.registry) {
            Ok(()) => text,
            Err(_) => String::new(),
        }
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}
