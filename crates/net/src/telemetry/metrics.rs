//! A node's metrics. Values use base units, and no label names a principal or an account.

use std::sync::atomic::AtomicU64;

use prometheus_client::{
    encoding::{EncodeLabelSet, text::encode},
    metrics::{
        counter::Counter,
        family::Family,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};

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
    /// The error's name.
    pub reason: String,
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
    /// Rejected requests, by reason.
    pub rejected_requests: Family<ReasonLabel, Counter>,
    /// Expiry of each certificate, in Unix seconds.
    pub certificate_expiration: Family<CertificateLabel, Gauge>,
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
        let mut metrics = Self {
            registry: Registry::default(),
            decision_histogram: Family::default(),
            decision_duration: decision_histogram(),
            decision_lag: latency_histogram(),
            propagation: Family::new_with_constructor(latency_histogram as fn() -> Histogram),
            region_ack: Family::new_with_constructor(latency_histogram as fn() -> Histogram),
            applied: Family::default(),
            tombstones: Gauge::default(),
            staleness: Family::default(),
            peer_last_heard: Family::default(),
            rejected_requests: Family::default(),
            certificate_expiration: Family::default(),
            last_backup: Gauge::default(),
            alarms: Counter::default(),
            digest_mismatches: Counter::default(),
            merged_records: Counter::default(),
            committed_records: Counter::default(),
            audit_records: Counter::default(),
            audit_dropped: Counter::default(),
            audit_failing: Gauge::default(),
            audit_alarms: Family::default(),
            audit_sink_failing: Family::default(),
            controller_last_success: Family::default(),
            controller_errors: Family::default(),
        };
        metrics.register();
        metrics.register_audit();
        metrics.register_controllers();
        metrics
    }

    fn register(&mut self) {
        let r = self.registry.sub_registry_with_prefix("tidegate");
        r.register("decisions", "Decisions made, by effect", self.decision_histogram.clone());
        r.register(
            "decision_duration_seconds",
            "Time to decide, without the wire",
            self.decision_duration.clone(),
        );
        r.register(
            "decision_lag_seconds",
            "Staleness bound that decisions stated",
            self.decision_lag.clone(),
        );
        r.register(
            "propagation_seconds",
            "Commit to published view, by the home's clock: upper bound and estimate",
            self.propagation.clone(),
        );
        r.register(
            "region_ack_seconds",
            "What this node wrote itself to another's published view: upper bound and estimate",
            self.region_ack.clone(),
        );
        r.register(
            "applied_revision",
            "Position of the published view in each group",
            self.applied.clone(),
        );
        r.register("tombstones", "Deletions that are still remembered", self.tombstones.clone());
        r.register("staleness_seconds", "Staleness bound of each group", self.staleness.clone());
        r.register(
            "peer_last_heard_seconds",
            "Time since each peer was heard",
            self.peer_last_heard.clone(),
        );
        r.register(
            "refused_requests",
            "Requests refused, by reason",
            self.rejected_requests.clone(),
        );
        r.register(
            "certificate_expiration_timestamp_seconds",
            "When the node's certificate and its authority end",
            self.certificate_expiration.clone(),
        );
        r.register(
            "last_backup_timestamp_seconds",
            "When this node last gave a backup all that was asked of it; 0: never",
            self.last_backup.clone(),
        );
        r.register("alarms", "Conditions that a person must look at", self.alarms.clone());
        r.register(
            "state_digest_mismatch",
            "Digests that differed at equal positions",
            self.digest_mismatches.clone(),
        );
        r.register("merged_records", "Records merged from gossip", self.merged_records.clone());
        r.register(
            "committed_records",
            "Records that this node's groups committed",
            self.committed_records.clone(),
        );
    }

    fn register_controllers(&mut self) {
        let r = self.registry.sub_registry_with_prefix("tidegate");
        r.register(
            "controller_last_success_timestamp_seconds",
            "When each controller last completed a pass; 0: never",
            self.controller_last_success.clone(),
        );
        r.register(
            "controller_errors",
            "Failed passes, by controller",
            self.controller_errors.clone(),
        );
    }

    fn register_audit(&mut self) {
        let r = self.registry.sub_registry_with_prefix("tidegate");
        r.register(
            "audit_records",
            "Audit records that this node has signed",
            self.audit_records.clone(),
        );
        r.register("audit_dropped", "Audit records that got no room", self.audit_dropped.clone());
        r.register(
            "audit_failing",
            "1 while the audit trail can't be written",
            self.audit_failing.clone(),
        );
        r.register("audit_alarms", "Alarms of the audit trail, by rule", self.audit_alarms.clone());
        r.register(
            "audit_sink_failing",
            "1 while a sink of the operator fails",
            self.audit_sink_failing.clone(),
        );
        // Export zeros: Prometheus sees no increase in a counter that first appears at 1.
        for rule in tidegate_audit::alarms::Rule::ALL {
            self.audit_alarms.get_or_create(&RuleLabel { rule: format!("{rule:?}") }).inc_by(0);
        }
    }

    /// Encodes the metrics in Prometheus text format.
    pub fn encode_text(&self) -> String {
        let mut encode_text = String::new();
        match encode(&mut encode_text, &self.registry) {
            Ok(()) => encode_text,
            Err(_) => String::new(),
        }
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}
