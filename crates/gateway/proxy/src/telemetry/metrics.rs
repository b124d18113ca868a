//! Prometheus metrics. Every label has a bounded number of values.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use prometheus_client::{
    encoding::{EncodeLabelSet, text::encode},
    metrics::{
        counter::Counter,
        family::Family,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
    },
    registry::{Metric, Registry},
};
use tidegate_gateway_protocol::access_log::{Outcome, Record};
use tidegate_mock_protocol::services::Services;
use tidegate_net::{
    telemetry::{metrics::CertificateLabel, stderr},
    tls::ReloadStatus,
};

/// The most accounts with their own series. Those that appear later share the label `other`.
const ACCOUNTS_MAX: usize = 1_000;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct AccountLabel {
    account: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct RequestLabels {
    service: &'static str,
    outcome: &'static str,
    status: u16,
}

/// The metrics of a gateway.
pub(crate) struct Metrics {
    registry: Registry,
    requests: Family<RequestLabels, Counter>,
    request_duration: Histogram,
    received_bytes: Family<AccountLabel, Counter>,
    sent_bytes: Family<AccountLabel, Counter>,
    /// The accounts that have their own series. `None` represents clients without a signer.
    accounts: Mutex<BTreeMap<Option<u64>, AccountLabel>>,
    pub(crate) decision_duration: Histogram,
    pub(crate) upstream_duration: Histogram,
    pub(crate) node_failures: Counter,
    pub(crate) failovers: Counter,
    pub(crate) upstream_failures: Counter,
    pub(crate) lost_records: Counter,
    pub(crate) connections: Gauge,
    pub(crate) client_memory: Gauge,
    pub(crate) evictions: Counter,
    pub(crate) ready: Gauge,
    pub(crate) audit_only: Gauge,
    certificate_expiration: Family<CertificateLabel, Gauge>,
    tls_reload_failing: Gauge,
}

fn add<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

fn add_duration(registry: &mut Registry, name: &str, help: &str) -> Histogram {
    let histogram = Histogram::new(exponential_buckets(0.000_125, 2.0, 18));
    registry.register(name, help, histogram.clone());
    histogram
}

impl Metrics {
    pub(crate) fn new() -> Self {
        let mut registry = Registry::with_prefix("tidegate_gateway");
        stderr::register_metric(&mut registry);
        let r = &mut registry;
        let metrics = Self {
            requests: add(r, "requests", "Requests by service, outcome and HTTP status"),
            request_duration: add_duration(r, "request_seconds", "Time until a response starts"),
            received_bytes: add(r, "received_bytes", "Request body bytes by signer's account"),
            sent_bytes: add(r, "sent_bytes", "Response body bytes by signer's account"),
            accounts: Mutex::default(),
            decision_duration: add_duration(r, "decision_seconds", "Time to obtain a decision"),
            upstream_duration: add_duration(r, "upstream_seconds", "Time the upstream takes"),
            node_failures: add(r, "node_failures", "Calls that a node could not answer"),
            failovers: add(r, "failovers", "Switches to another node"),
            upstream_failures: add(r, "upstream_failures", "Failed requests to the upstream"),
            lost_records: add(r, "access_log_lost", "Access log records that were not written"),
            connections: add(r, "connections", "Open client connections"),
            client_memory: add(r, "client_memory_bytes", "Memory that is charged to clients"),
            evictions: add(r, "client_evictions", "Connections and requests ended to make room"),
            ready: add(r, "ready", "1 if the gateway is ready"),
            audit_only: add(r, "audit_only", "1 if policy denials are not enforced"),
            certificate_expiration: add(
                r,
                "certificate_expiration_timestamp_seconds",
                "Expiration time of each certificate",
            ),
            tls_reload_failing: add(r, "tls_reload_failing", "1 while a TLS file cannot be loaded"),
            registry,
        };
        // Export a zero: Prometheus sees no increase in a counter that first appears at 1.
        let failed = RequestLabels { service: "s3", outcome: Outcome::Failed.name(), status: 503 };
        metrics.requests.get_or_create(&failed).inc_by(0);
        metrics
    }

    /// Exports the state of the certificates, keys and CAs.
    pub(crate) fn set_tls_status(&self, status: &ReloadStatus) {
        for &(certificate, expiry) in &status.expirations {
            let seconds = i64::try_from(expiry.0 / 1_000).unwrap_or(i64::MAX);
            let label = CertificateLabel { certificate };
            self.certificate_expiration.get_or_create(&label).set(seconds);
        }
        self.tls_reload_failing.set(i64::from(!status.errors.is_empty()));
    }

    /// Counts a request.
    pub(crate) fn observe(&self, record: &Record) {
        let mut known = ["s3", "iam", "sts"].into_iter().chain(Services::known());
        let service = known.find(|name| *name == record.service).unwrap_or("other");
        let labels =
            RequestLabels { service, outcome: record.outcome.name(), status: record.status };
        self.requests.get_or_create(&labels).inc();
        self.request_duration.observe(record.duration_ms / 1000.0);
    }

    /// Counts the bytes of a request for the `account` of its verified signer.
    pub(crate) fn count_bytes(&self, account: Option<u64>, record: &Record) {
        let mut accounts = self.accounts.lock();
        let is_named =
            account.is_none() || accounts.len() < ACCOUNTS_MAX || accounts.contains_key(&account);
        let other;
        let label = if is_named {
            &*accounts.entry(account).or_insert_with(|| AccountLabel {
                account: account.map_or("none".into(), |id| format!("{id:012}")),
            })
        } else {
            other = AccountLabel { account: "other".into() };
            &other
        };
        self.received_bytes.get_or_create(label).inc_by(record.bytes_in);
        self.sent_bytes.get_or_create(label).inc_by(record.bytes_out);
    }

    /// Returns all metrics in Prometheus's text format.
    pub(crate) fn encode(&self) -> String {
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = encode(&mut text, &self.registry);
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_accounts_share_a_series() {
        let (metrics, record) = (Metrics::new(), Record { bytes_out: 1, ..Record::default() });
        for account in (0..ACCOUNTS_MAX as u64 + 5).chain([0]) {
            metrics.count_bytes(Some(account), &record);
        }
        let text = metrics.encode();
        assert_eq!(text.matches("sent_bytes_total{").count(), ACCOUNTS_MAX + 1);
        assert!(text.contains("sent_bytes_total{account=\"other\"} 5\n"));
        assert!(text.contains("sent_bytes_total{account=\"000000000000\"} 2\n"));
    }
}
