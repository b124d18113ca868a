//! The `[audit]` configuration section. See `docs/guides/audit.md`.

use std::{collections::BTreeSet, path::PathBuf};

use serde::{Deserialize, Serialize};

use super::ConfigError;
pub use super::sink_target::Target;

/// The section `[audit]`. The trail can't be switched off.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub struct Audit {
    /// The node keeps its copy in `nN` below this folder. Absent: in the folder of the store.
    pub folder: Option<PathBuf>,
    /// Days that records are kept.
    pub keep_days: u32,
    /// Days that they stay in the index. Older ones are found by reading through them.
    pub search_days: u32,
    /// Bytes of the folder's disk that only records of changes and of credentials may use.
    pub reserve_bytes: u64,
    /// Bytes a day that this node takes of one account's records, and from one read replica. Past it
    /// the account's calls are throttled.
    pub daily_bytes_max: u64,
    /// The fate of changes while this node can't write records.
    pub on_failure: OnFailure,
    /// Milliseconds between log files.
    pub files_every_ms: u64,
    /// Milliseconds between digests; at least `files_every_ms`.
    pub digests_every_ms: u64,
    /// Patterns of the hosts that accounts may send to, such as `*.example.com`.
    pub account_hosts: Vec<String>,
    /// True if those hosts may have private addresses.
    pub private_hosts: bool,
    /// PEM file of authorities that are trusted for sinks besides those of the system.
    pub ca: Option<PathBuf>,
    /// The decisions that this node records as data events.
    pub decisions: Vec<Decisions>,
    /// The operator's sinks. Each gets the records of all accounts and nodes.
    pub sinks: Vec<Sink>,
}

impl Audit {
    /// Returns the directory of a node's audit log, if it is not the data directory.
    pub fn directory_of(&self, node: u64) -> Option<PathBuf> {
        self.folder.as_ref().map(|folder| folder.join(format!("n{node}")))
    }
}

impl Default for Audit {
    fn default() -> Self {
        Self {
            folder: None,
            keep_days: 397,
            search_days: 100,
            reserve_bytes: 256 << 20,
            daily_bytes_max: 8 << 30,
            on_failure: OnFailure::Refuse,
            files_every_ms: 300_000,
            digests_every_ms: 3_600_000,
            account_hosts: Vec::new(),
            private_hosts: false,
            ca: None,
            decisions: Vec::new(),
            sinks: Vec::new(),
        }
    }
}

/// The fate of changes while a node can't write records.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum OnFailure {
    /// The node refuses them, and raises the alarm.
    Refuse,
    /// The node only raises the alarm.
    Alarm,
}

/// Chooses decisions.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct Decisions {
    /// A pattern of resources, with `*` and `?`.
    pub resource: String,
    /// Absent: both effects.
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

/// A place that gets records.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct Sink {
    /// Its name, which is also that of its trail.
    pub name: String,
    /// The node that delivers. Others pass over the sink, so all nodes can have the same settings.
    pub node: u64,
    /// `folder`, `s3`, `syslog` or `webhook`.
    pub kind: String,
    /// A path, `https://HOST/BUCKET/PREFIX`, `HOST:PORT`, or a URL.
    pub address: String,
    /// The region of a bucket. Empty: `us-east-1`.
    #[serde(default)]
    pub region: String,
    /// The key that writes into a bucket.
    #[serde(default)]
    pub access_key_id: String,
    /// File with that key's secret, or with a webhook's bearer token.
    pub secret_file: Option<PathBuf>,
    /// True if syslog or a webhook gets alarms alone.
    #[serde(default)]
    pub alarms_only: bool,
}

impl From<&Sink> for Target {
    fn from(sink: &Sink) -> Self {
        let Sink { name, kind, address, region, access_key_id, alarms_only, .. } = sink.clone();
        Self { name, kind, address, region, access_key_id, secret: String::new(), alarms_only }
    }
}

impl Audit {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let refuse = |key, why: &str| Err(ConfigError::Value { key, why: why.to_owned() });
        if self.search_days == 0 || self.search_days > self.keep_days {
            return refuse("audit.search_days", "it must lie between 1 and audit.keep_days");
        }
        if self.daily_bytes_max < 1 << 20 {
            return refuse("audit.daily_bytes_max", "at least 1048576 are needed");
        }
        if !(1_000..=self.digests_every_ms).contains(&self.files_every_ms) {
            return refuse(
                "audit.files_every_ms",
                "it must lie between 1000 and audit.digests_every_ms",
            );
        }
        let mut names = BTreeSet::new();
        for sink in &self.sinks {
            if let Err(why) = Target::from(sink).check(sink.secret_file.is_some()) {
                return refuse("audit.sinks", &format!("`{}`: {why}", sink.name));
            }
            if !names.insert(&sink.name) {
                return refuse("audit.sinks", &format!("two sinks have the name `{}`", sink.name));
            }
        }
        Ok(())
    }
}
