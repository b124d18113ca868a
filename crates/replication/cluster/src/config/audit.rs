//! The `[audit]` configuration section. See `docs/guides/audit.md`.

use std::{collections::BTreeSet, path::PathBuf};

use serde::{Deserialize, Serialize};

use super::ConfigError;
pub use super::sink_target::SinkTarget;

/// The `[audit]` section. The audit log cannot be disabled.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub struct AuditConfig {
    /// The parent directory of the audit log, which is stored in `nN` for node N. Defaults to the
    /// data directory.
    pub directory: Option<PathBuf>,
    /// How long records are kept, in days.
    pub retention_days: u32,
    /// Whether this node keeps the full retention period or only recent records.
    pub keep: Keep,
    /// The size limit of this node's audit log, in bytes. The default depends on `keep`.
    pub bytes_max: Option<u64>,
    /// How long records stay in the search index, in days. Older ones are found by scanning.
    pub search_days: u32,
    /// Disk space reserved for records of changes and issued credentials, in bytes.
    pub reserve_bytes: u64,
    /// The daily limit in bytes on records from one account, and from one read replica. An account
    /// that exceeds it is throttled.
    pub daily_bytes_max: u64,
    /// How to handle changes while this node cannot write audit records.
    pub on_failure: OnFailure,
    /// Milliseconds between log files.
    pub file_interval_ms: u64,
    /// Milliseconds between digests. Must be at least `file_interval_ms`.
    pub digest_interval_ms: u64,
    /// Patterns of the hosts that accounts may deliver records to, such as `*.example.com`.
    pub account_hosts: Vec<String>,
    /// Whether those hosts may have private addresses.
    pub private_hosts: bool,
    /// Path to a PEM file of CAs to trust for sinks, in addition to the system roots.
    pub ca: Option<PathBuf>,
    /// The decisions that this node records as data events.
    pub decisions: Vec<DecisionSelector>,
    /// The operator's sinks. Each receives the records of all accounts and nodes.
    pub sinks: Vec<SinkConfig>,
}

impl AuditConfig {
    /// Returns the size limit of the audit log, in bytes.
    pub fn limit_bytes(&self) -> u64 {
        self.bytes_max.unwrap_or(match self.keep {
            Keep::Full => 100 << 30,
            Keep::Window => 4 << 30,
        })
    }

    /// Returns the directory of a node's audit log, if it is not the data directory.
    pub fn directory_of(&self, node: u64) -> Option<PathBuf> {
        self.directory.as_ref().map(|directory| directory.join(format!("n{node}")))
    }
}

impl Default for AuditConfig {
    fn default() -> Self {
        Self {
            directory: None,
            retention_days: 397,
            keep: Keep::Full,
            bytes_max: None,
            search_days: 100,
            reserve_bytes: 256 << 20,
            daily_bytes_max: 8 << 30,
            on_failure: OnFailure::Reject,
            file_interval_ms: 300_000,
            digest_interval_ms: 3_600_000,
            account_hosts: Vec::new(),
            private_hosts: false,
            ca: None,
            decisions: Vec::new(),
            sinks: Vec::new(),
        }
    }
}

/// How much of the audit log a node keeps.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Keep {
    /// The full retention period. At the size limit, the node applies [`OnFailure`].
    Full,
    /// The newest records that fit in the size limit.
    Window,
}

/// How a node handles changes while it cannot write audit records.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum OnFailure {
    /// Reject them and raise an alarm.
    Reject,
    /// Accept them and raise an alarm.
    Alarm,
}

/// Selects the authorization decisions to record.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct DecisionSelector {
    /// A resource pattern, with the wildcards `*` and `?`.
    pub resource: String,
    /// The effect to match. Matches both if unset.
    pub effect: Option<Effect>,
}

/// The effect of a decision.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Effect {
    /// An allow.
    Allow,
    /// An explicit or implicit deny.
    Deny,
}

/// A destination for audit records.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct SinkConfig {
    /// The name of the sink and of its `CloudTrail` trail.
    pub name: String,
    /// The node that delivers the records. Other nodes ignore the sink, so all can share one
    /// configuration.
    pub node: u64,
    /// `folder`, `s3`, `syslog` or `webhook`.
    pub kind: String,
    /// A path, `https://HOST/BUCKET/PREFIX`, `HOST:PORT`, or a URL.
    pub address: String,
    /// The bucket's region. Defaults to `us-east-1`.
    #[serde(default)]
    pub region: String,
    /// The access key ID for writing to the bucket.
    #[serde(default)]
    pub access_key_id: String,
    /// Path to the secret of that access key, or to a webhook's bearer token.
    pub secret_file: Option<PathBuf>,
    /// Whether a syslog or webhook sink receives only alarms.
    #[serde(default)]
    pub alarms_only: bool,
}

impl From<&SinkConfig> for SinkTarget {
    fn from(sink: &SinkConfig) -> Self {
        let SinkConfig { name, kind, address, region, access_key_id, alarms_only, .. } =
            sink.clone();
        Self { name, kind, address, region, access_key_id, secret: String::new(), alarms_only }
    }
}

impl AuditConfig {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn check(&self, node: u64) -> Result<(), ConfigError> {
        let invalid =
            |key, reason: &str| Err(ConfigError::Value { key, reason: reason.to_owned() });
        if self.search_days == 0 || self.search_days > self.retention_days {
            return invalid("audit.search_days", "must be between 1 and audit.retention_days");
        }
        if self.limit_bytes() < 1 << 20 {
            return invalid("audit.bytes_max", "must be at least 1048576");
        }
        if self.keep == Keep::Window && self.sinks.iter().any(|sink| sink.node == node) {
            return invalid("audit.keep", "must be `full` on a node that delivers to a sink");
        }
        if self.daily_bytes_max < 1 << 20 {
            return invalid("audit.daily_bytes_max", "must be at least 1048576");
        }
        if !(1_000..=self.digest_interval_ms).contains(&self.file_interval_ms) {
            return invalid(
                "audit.file_interval_ms",
                "must be between 1000 and audit.digest_interval_ms",
            );
        }
        let mut names = BTreeSet::new();
        for sink in &self.sinks {
            if let Err(reason) = SinkTarget::from(sink).check(sink.secret_file.is_some()) {
                return invalid("audit.sinks", &format!("`{}`: {reason}", sink.name));
            }
            if !names.insert(&sink.name) {
                return invalid("audit.sinks", &format!("duplicate sink name `{}`", sink.name));
            }
        }
        Ok(())
    }
}
