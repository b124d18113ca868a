//! A node's TOML configuration. Unknown keys are errors.

pub mod audit;
mod backup;
mod bootstrap;
pub mod console;
mod sink_target;
mod telemetry;

use std::{path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};
use tidegate_base::Timeout;
use tidegate_model::version::{APPLY_VERSION, TEST_VERSION};
use tidegate_replica::RegionName;
use tidegate_store::{SledOptions, SyncMode};

pub use self::{
    backup::{BackupSettings, ServeSettings},
    telemetry::TelemetryConfig,
};
pub use tidegate_net::{egress::ProxyConfig, tls::TlsFiles as Tls};
use tidegate_net::{
    fault_injection::{self, Delay},
    forwarded::HttpProxies,
    proxy_protocol::TrustedProxies,
};

/// The configuration of one node. See `docs/guides/operations.md` for guidance.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    /// The cluster's name; also the trust domain of its certificates.
    pub cluster: String,
    /// This node's ID. It must never be reused in the cluster: a node whose data was wiped returns
    /// with a new ID.
    pub node: u64,
    /// The region that this node runs in.
    pub region: String,
    /// The data directory. Created if it does not exist.
    pub data: PathBuf,
    /// Addresses to listen on.
    pub listen: ListenConfig,
    /// TLS certificate and key files.
    pub tls: Tls,
    /// Path to the cluster keys (32 bytes each, hex, one per line), which seal tokens and backups.
    /// The first is the active key.
    pub cluster_key: PathBuf,
    /// Path to a separate key, in the same format, that seals secrets such as secret access keys.
    ///
    /// Give it only to voters and standbys. A node without it cannot read secrets and relies on
    /// the voters. If no node has one, secrets are sealed with the cluster key.
    #[serde(default)]
    pub sealing_key: Option<PathBuf>,
    /// Marks a read replica that has the sealing key, so that it can take over from the voters.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,
    /// Path to the public recovery key (Ed25519, PEM), which must be the same on every node.
    ///
    /// If set, every recovery step requires a plan signed with the private key, which operators
    /// keep outside the cluster. If unset, any member can start a recovery.
    #[serde(default)]
    pub recovery_key: Option<PathBuf>,
    /// Lets analyses and resource policies name actions that are newer than the built-in catalog.
    /// A misspelled action is then accepted as written. Authorization is not affected.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_unknown_actions: bool,
    /// The initial peers to contact. The others are discovered through the directory.
    #[serde(default)]
    pub peers: Vec<PeerConfig>,
    /// Settings for bootstrapping a new cluster. Set only on the initial voters, and ignored once
    /// the directory exists.
    #[serde(default)]
    pub bootstrap: Option<BootstrapConfig>,
    /// Memory and disk settings of the store.
    #[serde(default)]
    pub store: StoreConfig,
    /// Raft timing.
    #[serde(default)]
    pub raft: RaftConfig,
    /// Gossip timing.
    #[serde(default)]
    pub gossip: GossipConfig,
    /// Request and resource limits.
    #[serde(default)]
    pub limits: LimitsConfig,
    /// Trace export.
    #[serde(default)]
    pub telemetry: TelemetryConfig,
    /// Settings for external identity providers and for acting as one.
    #[serde(default)]
    pub federation: FederationConfig,
    /// The HTTP proxy for identity providers and audit sinks. Peers never use it.
    #[serde(default, skip_serializing_if = "ProxyConfig::is_default")]
    pub proxy: ProxyConfig,
    /// The audit log.
    #[serde(default, skip_serializing_if = "audit::AuditConfig::is_default")]
    pub audit: audit::AuditConfig,
    /// The web console.
    #[serde(default, skip_serializing_if = "console::ConsoleConfig::is_default")]
    pub console: console::ConsoleConfig,
    /// Network faults to inject between regions from startup. Outside development mode, they are
    /// ignored and an error is logged.
    #[serde(default)]
    pub links: Vec<LinkConfig>,
    /// The settings of the `tidegate serve` that runs this node, for its backups.
    #[serde(skip)]
    pub serve: Option<ServeSettings>,
    /// Fetches the directory from the configured peers, as a new node does, until it is fresh.
    ///
    /// Set it for one start if the node cannot verify the rosters that lead to the current voters.
    #[serde(skip)]
    pub resync: bool,
    /// A node to revoke without an operator's key. Set it for one start of a directory voter.
    #[serde(skip)]
    pub revoke_node: Option<u64>,
}

/// Listen addresses, as `host:port`.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct ListenConfig {
    /// gRPC for clients, over TLS.
    pub grpc: String,
    /// gRPC for peers, over mutual TLS.
    pub peer: String,
    /// The AWS Query API for IAM and STS, over TLS. Disabled if empty.
    #[serde(default)]
    pub aws: String,
    /// The web console and sign-in pages. Requires `console.url`. Disabled if empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub console: String,
    /// Trusted load balancers in front of the client listeners, as IP addresses or CIDR blocks such
    /// as `10.0.0.0/8`. Their connections start with a PROXY protocol header that gives the
    /// client's address. The header is rejected from any other source.
    #[serde(default)]
    pub proxies: Vec<String>,
    /// Trusted HTTP proxies in front of the client listeners, and the headers in which they report
    /// a client's address and scheme, such as `x-forwarded=10.0.0.0/8`. See [`HttpProxies`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub trusted_proxies: String,
    /// Prometheus metrics and liveness over plain HTTP. Disabled if empty.
    #[serde(default)]
    pub metrics: String,
    /// The address that clients should connect to, if it differs from `grpc`.
    #[serde(default)]
    pub advertised_grpc: Option<String>,
    /// The address that peers should connect to, if it differs from `peer`.
    #[serde(default)]
    pub advertised_peer: Option<String>,
}

/// An initial peer.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct PeerConfig {
    /// The peer's node ID.
    pub node: u64,
    /// The peer's region.
    pub region: String,
    /// The peer API address, as `host:port`.
    pub address: String,
    /// The client gRPC address, as `host:port`. Empty if unknown.
    #[serde(default)]
    pub grpc: String,
    /// Whether a node with an empty store refuses to take the directory from this peer. Set it for
    /// read replicas, which the initial voters list only to register them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub untrusted: bool,
}

/// The `[bootstrap]` section: properties of a new cluster that cannot be changed later.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct BootstrapConfig {
    /// Enables development mode, which allows fault injection. Never use it in production.
    #[serde(default)]
    pub development: bool,
    /// The number of Raft groups for accounts, in each home region. Must be a power of two.
    #[serde(default = "default_groups")]
    pub groups: u32,
    /// The initial voters of the directory, in any regions. The one with the lowest ID bootstraps
    /// the cluster, and its region is the home region.
    pub voters: Vec<u64>,
    /// The voters of the account groups of each home region, which is that of the first voter
    /// listed. If empty, the account groups have the directory's voters and home region.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub homes: Vec<Vec<u64>>,
    /// The operator's 12-digit account ID.
    pub operator_account: String,
    /// The email address of the operator's root user.
    pub operator_email: String,
    /// The access key ID of the operator's root user.
    pub operator_access_key_id: String,
    /// Path to the secret of that access key.
    pub operator_secret_file: PathBuf,
    /// Bootstraps without a [`BOOTSTRAP_PERMIT`]. Only for `tidegate dev` and the simulator.
    #[serde(skip)]
    pub is_permitted: bool,
}

/// The name of the file in the data directory that allows the first voter to bootstrap once.
pub const BOOTSTRAP_PERMIT: &str = "bootstrap-permit";

fn default_groups() -> u32 {
    4
}

/// The `[store]` section: memory and disk settings.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub struct StoreConfig {
    /// Cache size in bytes. There is no benefit beyond the size of the working set.
    pub cache_bytes: u64,
    /// Disk space to keep free, in bytes. New writes are rejected while less is available.
    pub reserve_bytes: u64,
    /// Whether syncs wait for the device. If disabled, a power failure loses acknowledged writes.
    /// Only for tests: release builds reject `false`.
    pub fsync: bool,
}

impl Default for StoreConfig {
    fn default() -> Self {
        let options = SledOptions::default();
        Self { cache_bytes: options.cache_bytes, reserve_bytes: options.reserve_bytes, fsync: true }
    }
}

impl StoreConfig {
    /// Converts the settings to storage engine options.
    pub fn options(&self) -> SledOptions {
        SledOptions {
            cache_bytes: self.cache_bytes,
            reserve_bytes: self.reserve_bytes,
            sync: if self.fsync { SyncMode::Fsync } else { SyncMode::FlushOnly },
        }
    }
}

/// The `[raft]` section, which applies to every Raft group on the node.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub struct RaftConfig {
    /// The leader's heartbeat interval in milliseconds. Keep it well below the election timeout.
    pub heartbeat_ms: u64,
    /// The minimum election timeout in milliseconds. Must be at least four heartbeats.
    pub election_min_ms: u64,
    /// The maximum election timeout in milliseconds. Must exceed the minimum.
    pub election_max_ms: u64,
    /// The number of log entries between snapshots. The log is purged after each snapshot.
    pub snapshot_every: u64,
    /// The highest apply version that this node announces and applies. Defaults to the highest
    /// that the build supports; a lower value blocks version upgrades. In development mode, the
    /// next higher value enables the test-only version.
    pub apply_version_max: u32,
}

impl Default for RaftConfig {
    /// The defaults suit round trips of up to 300 ms between voters.
    fn default() -> Self {
        Self {
            heartbeat_ms: 250,
            election_min_ms: 1_000,
            election_max_ms: 2_000,
            snapshot_every: 20_000,
            apply_version_max: APPLY_VERSION,
        }
    }
}

/// The `[gossip]` section.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub struct GossipConfig {
    /// Milliseconds between clock exchanges with a visited read replica, and with the hubs while
    /// none responds.
    pub digest_ms: u64,
    /// Milliseconds between comparisons of clocks and state hashes with each hub.
    pub anti_entropy_ms: u64,
    /// Milliseconds between probes of a Raft group's home region. The staleness bound cannot be
    /// lower than this.
    pub probe_ms: u64,
    /// How long to keep tombstones after every member has them, in milliseconds. A busy Raft group
    /// drops them sooner.
    pub tombstone_grace_ms: u64,
}

impl Default for GossipConfig {
    fn default() -> Self {
        Self { digest_ms: 250, anti_entropy_ms: 1_000, probe_ms: 200, tombstone_grace_ms: 600_000 }
    }
}

/// The `[limits]` section. Exceeding a limit returns a typed error.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub struct LimitsConfig {
    /// The maximum size of a request message, in bytes.
    pub message_bytes_max: usize,
    /// The maximum time that a request may wait for a fresh enough view, in milliseconds.
    pub wait_ms_max: u64,
    /// The staleness above which the `freshness` health check is `NOT_SERVING`, in milliseconds.
    pub staleness_soft_ms: u64,
    /// The staleness above which the node stops serving decisions, in milliseconds.
    pub staleness_hard_ms: u64,
    /// The maximum concurrent connections per listener. Keep it well below the file descriptor
    /// limit, which the store shares. Authenticated nodes do not count; each has its own limit.
    pub connections_max: usize,
    /// The maximum concurrent AWS API requests. Further requests fail with `Throttling`.
    pub requests_max: usize,
    /// The maximum bytes kept per node for each of quarantines, session revocations and last-used
    /// records. Must be the same on every node.
    pub local_log_bytes_max: usize,
}

impl LimitsConfig {
    fn check(&self) -> Result<(), ConfigError> {
        let invalid =
            |key, reason: &str| Err(ConfigError::Value { key, reason: reason.to_owned() });
        if self.connections_max == 0 {
            return invalid("limits.connections_max", "must be at least 1");
        }
        if self.local_log_bytes_max < 1 << 16 {
            return invalid("limits.local_log_bytes_max", "must be at least 65536");
        }
        if self.requests_max == 0 {
            return invalid("limits.requests_max", "must be at least 1");
        }
        Ok(())
    }
}

impl Default for LimitsConfig {
    fn default() -> Self {
        Self {
            message_bytes_max: 1 << 20,
            wait_ms_max: 30_000,
            staleness_soft_ms: 30_000,
            staleness_hard_ms: 6 * 3_600_000,
            connections_max: 4_096,
            requests_max: 1_024,
            local_log_bytes_max: 256 << 20,
        }
    }
}

/// Network faults for messages from one region to another. See
/// [`tidegate_net::fault_injection::Link`].
#[derive(Clone, Debug, Default, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub struct LinkConfig {
    /// The sending region.
    pub from_region: String,
    /// The receiving region.
    pub to_region: String,
    /// One-way delay in milliseconds: the fixed value, the uniform minimum or the log-normal
    /// median.
    pub delay_ms: u64,
    /// The maximum of a uniformly distributed delay, in milliseconds. Conflicts with `sigma`.
    pub delay_max_ms: Option<u64>,
    /// The standard deviation of the logarithm of a log-normally distributed delay.
    pub sigma: Option<f64>,
    /// Probability that a message is lost, 0 to 1.
    pub loss: f64,
    /// Probability that a message arrives twice, 0 to 1.
    pub duplication: f64,
    /// Probability that a message may be overtaken by later ones, 0 to 1.
    pub reordering: f64,
    /// Holds messages back until the link is unfrozen.
    pub frozen: bool,
    /// Drops messages until the partition is healed.
    pub partitioned: bool,
}

impl LinkConfig {
    /// Validates the settings and returns the sending region, the receiving region and the faults.
    pub fn to_rule(&self) -> Result<(RegionName, RegionName, fault_injection::Link), ConfigError> {
        let invalid = |reason: String| ConfigError::Value { key: "links", reason };
        let region = |name: &str| RegionName::new(name).map_err(|e| invalid(e.to_string()));
        let delay = Duration::from_millis(self.delay_ms);
        let delay = match (self.delay_max_ms, self.sigma) {
            (None, None) => Delay::Fixed(delay),
            (Some(max), None) => Delay::Uniform(delay, Duration::from_millis(max)),
            (None, Some(sigma)) => Delay::LogNormal { median: delay, sigma },
            (Some(_), Some(_)) => {
                return Err(invalid("set either delay_max_ms or sigma, not both".to_owned()));
            }
        };
        let link = fault_injection::Link {
            delay,
            loss: self.loss,
            duplication: self.duplication,
            reordering: self.reordering,
            frozen: self.frozen,
            partitioned: self.partitioned,
            bits_per_second: None,
        };
        link.validate().map_err(|e| invalid(e.to_string()))?;
        Ok((region(&self.from_region)?, region(&self.to_region)?, link))
    }
}

/// The `[federation]` section: external identity providers, and the cluster as an issuer.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub struct FederationConfig {
    /// The public URL of the AWS listeners, without a trailing slash. Each account's issuer URL is
    /// below it. Must be the same on every node. Defaults to `https://` plus this node's AWS
    /// address, which suits a single machine.
    pub issuer_url: String,
    /// The accepted recipients and audiences of SAML responses. If empty, that is `/saml` below
    /// `issuer_url`. A development cluster then also accepts those of AWS.
    pub saml_recipients: Vec<String>,
    /// Whether providers may have private or loopback addresses. If so, anyone who can register a
    /// provider can make nodes send requests to those addresses.
    pub private_providers: bool,
    /// Path to a PEM file of CAs to trust for providers, in addition to the system roots.
    pub ca: Option<PathBuf>,
    /// How long a provider's keys are cached before they are refreshed, in milliseconds.
    pub keys_fresh_ms: u64,
    /// The maximum age of a provider's keys in milliseconds, even if the provider is unreachable.
    /// Bounds how long a partitioned cluster accepts its tokens. Must exceed `keys_fresh_ms`.
    pub keys_age_ms_max: u64,
    /// The minimum interval between requests to one provider, in milliseconds.
    pub keys_retry_ms: u64,
}

impl Default for FederationConfig {
    fn default() -> Self {
        Self {
            issuer_url: String::new(),
            saml_recipients: Vec::new(),
            private_providers: false,
            ca: None,
            keys_fresh_ms: 900_000,
            keys_age_ms_max: 86_400_000,
            keys_retry_ms: 10_000,
        }
    }
}

impl FederationConfig {
    fn check(&self) -> Result<(), ConfigError> {
        let invalid =
            |key, reason: &str| Err(ConfigError::Value { key, reason: reason.to_owned() });
        if !self.issuer_url.is_empty() {
            let host = self.issuer_url.strip_prefix("https://").unwrap_or_default();
            if host.is_empty() || host.ends_with('/') || host.contains(['?', '#', '@']) {
                return invalid(
                    "federation.issuer_url",
                    "must be an https URL without a trailing slash",
                );
            }
        }
        if self.saml_recipients.iter().any(String::is_empty) {
            return invalid("federation.saml_recipients", "recipients must not be empty");
        }
        if self.keys_age_ms_max <= self.keys_fresh_ms {
            return invalid("federation.keys_age_ms_max", "must be greater than keys_fresh_ms");
        }
        if self.keys_retry_ms < 100 {
            return invalid("federation.keys_retry_ms", "must be at least 100");
        }
        Ok(())
    }
}

fn check_proxy(proxy: &ProxyConfig) -> Result<(), ConfigError> {
    if proxy.url.is_none() && !proxy.hosts.is_empty() {
        let reason = "requires `proxy.url`".to_owned();
        return Err(ConfigError::Value { key: "proxy.hosts", reason });
    }
    Ok(())
}

/// An invalid configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// Malformed TOML or an unknown key.
    #[error("failed to parse the configuration: {0}")]
    Syntax(#[from] toml::de::Error),
    /// A value that is out of range or conflicts with another setting.
    #[error("invalid `{key}`: {reason}")]
    Value {
        /// The setting.
        key: &'static str,
        /// The reason why it is invalid.
        reason: String,
    },
}

impl NodeConfig {
    /// Returns the public URL of the AWS listeners.
    pub fn issuer_url(&self) -> String {
        match self.federation.issuer_url.as_str() {
            "" => format!("https://{}", self.listen.aws),
            url => url.to_owned(),
        }
    }

    /// Returns the path of this node's [`BOOTSTRAP_PERMIT`].
    pub fn bootstrap_permit(&self) -> PathBuf {
        self.data.join(BOOTSTRAP_PERMIT)
    }

    /// Parses and validates a configuration.
    pub fn from_toml(text: &str) -> Result<Self, ConfigError> {
        let config: Self = toml::from_str(text)?;
        config.check()?;
        Ok(config)
    }

    /// Serializes the configuration as TOML.
    pub fn to_toml(&self) -> Result<String, toml::ser::Error> {
        toml::to_string(self)
    }

    /// Validates value ranges and the consistency of related settings.
    pub fn check(&self) -> Result<(), ConfigError> {
        let invalid =
            |key, reason: &str| Err(ConfigError::Value { key, reason: reason.to_owned() });
        self.telemetry.check()?;
        let version = self.raft.apply_version_max;
        if !(1..=TEST_VERSION).contains(&version) {
            let reason = format!(
                "this build does not support apply version {version}: remove the setting to use \
                 version {APPLY_VERSION}"
            );
            return invalid("raft.apply_version_max", &reason);
        }
        if self.standby && self.sealing_key.is_none() {
            return invalid("standby", "requires `sealing_key`");
        }
        if self.node == 0 || u32::try_from(self.node).is_err() {
            return invalid("node", "must be between 1 and 4294967295");
        }
        if self.cluster.is_empty()
            || !self.cluster.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
        {
            return invalid("cluster", "must consist of letters, digits and hyphens");
        }
        if self.peers.iter().any(|p| p.node == self.node) {
            return invalid("peers", "must not include this node");
        }
        if self.raft.election_min_ms < 4 * self.raft.heartbeat_ms {
            return invalid(
                "raft.election_min_ms",
                "must be at least four times raft.heartbeat_ms",
            );
        }
        if self.raft.election_max_ms <= self.raft.election_min_ms {
            return invalid("raft.election_max_ms", "must be greater than raft.election_min_ms");
        }
        for link in &self.links {
            link.to_rule()?;
        }
        self.limits.check()?;
        if let Err(reason) = TrustedProxies::parse(&self.listen.proxies) {
            return invalid("listen.proxies", &reason);
        }
        if let Err(reason) = self.listen.trusted_proxies.parse::<HttpProxies>() {
            return invalid("listen.trusted_proxies", &reason);
        }
        check_proxy(&self.proxy)?;
        self.federation.check()?;
        self.audit.check(self.node)?;
        self.console.check(&self.listen.console)?;
        if !self.links.is_empty() && self.bootstrap.as_ref().is_some_and(|f| !f.development) {
            return invalid("links", "requires development mode");
        }
        if let Some(bootstrap) = &self.bootstrap {
            if version == TEST_VERSION && !bootstrap.development {
                let reason = "the test-only version requires development mode: remove the setting";
                return invalid("raft.apply_version_max", reason);
            }
            if !bootstrap.groups.is_power_of_two() || bootstrap.groups > 1_024 {
                return invalid("bootstrap.groups", "must be a power of two up to 1024");
            }
            bootstrap::check_operator_key(bootstrap)?;
            bootstrap::check_homes(self, bootstrap)?;
            if !bootstrap.voters.contains(&self.node) {
                return invalid(
                    "bootstrap.voters",
                    "must include this node; only initial voters may have a [bootstrap] section",
                );
            }
        }
        Ok(())
    }

    /// Returns the maximum time that a request may wait.
    pub fn wait_max(&self) -> Duration {
        Timeout::from_millis(self.limits.wait_ms_max).get()
    }
}

#[cfg(test)]
mod tests;
