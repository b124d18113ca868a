//! Scenario files, which set the cluster, workload, faults and duration of a run in TOML.
//!
//! Omitted values are generated from the seed.

mod steps;

use std::{collections::BTreeMap, fs, io, path::Path};

use serde::Deserialize;

pub use self::steps::{Plan, Step};

/// The simulated world that a run uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum WorldKind {
    /// Replication state machines only, for many nodes and many seeds
    Pure,
    /// Five full nodes with gRPC, Raft, gossip and clients
    #[default]
    Nodes,
}

/// A scripted run of the `nodes` world. The seed determines its details.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Script {
    /// A majority of voters lose acknowledged writes.
    MajorityStoreLoss,
    /// Voters lose power before they have synced the deletion of an access key.
    PowerLoss,
    /// An adversary controls a node and attacks the peer API.
    HostilePeer,
    /// Browsers guess a password on all nodes during power failures and partitions.
    PasswordGuessing,
    /// The wall clocks of random subsets of nodes jump by up to a year in either direction.
    WrongClocks,
    /// Days pass while nodes are isolated, and the cluster disables unused users.
    Inactivity,
    /// Accounts are created and moved in an organization during partitions and power failures.
    Organizations,
    /// An operator changes voters, replaces disks and runs recoveries at any time.
    Membership,
    /// Each of three distant regions is lost in turn, while the voters span them.
    RegionLoss,
    /// A voter dies, and the spare in its region replaces it.
    Spares,
    /// Each machine is suspended in turn, which stops its monotonic clock.
    Suspend,
    /// Each node in turn loses power during a deletion, and then restarts.
    MissedDeletion,
    /// A read replica and a voter catch up over a slow link.
    SlowLink,
    /// The link between two of three regions is cut.
    BrokenLink,
    /// A read replica can only connect outward.
    Nat,
    /// A read replica's disk hangs while an access key is deleted.
    HungDisk,
    /// Nodes restart after a revocation, and without peers.
    Restart,
    /// The leaders of many Raft groups spread over the voters.
    Balance,
}

/// A parsed scenario file.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Scenario {
    /// The purpose of the scenario.
    pub description: String,
    /// Can be overridden with `--world`.
    pub world: Option<WorldKind>,
    /// A script to run instead of random faults.
    pub script: Option<Script>,
    /// Fixed steps for the `membership` script.
    pub membership: Option<Plan>,
    /// Duration of fault injection, in simulated seconds.
    pub seconds: Option<u64>,
    /// Time allowed for convergence after faults end (`pure` world).
    pub converge_ms: Option<u64>,
    /// Simulation step (`nodes` world). Messages within a region take one to two steps.
    pub tick_ms: Option<u64>,
    pub cluster: ClusterSpec,
    pub workload: WorkloadSpec,
    pub faults: FaultSpec,
    pub messages: MessageSpec,
}

/// The `[cluster]` table: topology of the `pure` world.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterSpec {
    /// Number of nodes in each region.
    pub nodes: Option<Vec<u32>>,
    /// One-way latency between adjacent regions.
    pub latency_ms: Option<u64>,
    /// Number of Raft groups, excluding the directory.
    pub groups: Option<u32>,
    /// Voters per Raft group.
    pub voters: Option<u32>,
}

/// The `[workload]` table: client behavior.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct WorkloadSpec {
    /// Number of concurrent clients.
    pub clients: Option<u32>,
    /// Maximum pause between a client's requests (`nodes` world).
    pub pause_ms: Option<u64>,
    /// Write rate per Raft group (`pure` world).
    pub writes_per_second: Option<u32>,
    /// Keys per Raft group (`pure` world).
    pub keys: Option<u32>,
    /// Creates all keys up front (with `--costs`).
    pub prefill: Option<bool>,
    /// Fraction of writes that are deletes (`pure` world).
    pub deletes: Option<f64>,
}

/// The `[faults]` table: the fault schedule.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct FaultSpec {
    /// Mean interval between faults.
    pub interval_ms: Option<u64>,
    /// Maximum duration of a fault.
    pub max_duration_ms: Option<u64>,
    /// Relative frequency by fault name. Unlisted faults do not occur. If absent, the seed picks
    /// the weights.
    pub weights: Option<BTreeMap<String, u32>>,
}

/// The `[messages]` table: network conditions in the `pure` world.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MessageSpec {
    /// Fraction of messages that are lost.
    pub loss: Option<f64>,
    /// Fraction of messages that are duplicated.
    pub duplication: Option<f64>,
    /// Maximum extra delay per message.
    pub jitter_ms: Option<u64>,
}

/// An error in loading or validating a scenario.
#[derive(Debug, thiserror::Error)]
pub enum ScenarioError {
    #[error("failed to read scenario `{path}`")]
    Read { path: String, source: io::Error },
    #[error("failed to parse scenario `{path}`")]
    Parse { path: String, source: Box<toml::de::Error> },
    /// The fault does not exist in the selected world.
    #[error("unknown fault `{kind}` for this world; expected one of: {known}")]
    UnknownFault { kind: String, known: String },
    #[error("`{field}` must be between {min} and {max}")]
    OutOfRange { field: &'static str, min: u64, max: u64 },
}

fn check_range(
    field: &'static str,
    value: Option<u64>,
    min: u64,
    max: u64,
) -> Result<(), ScenarioError> {
    match value {
        Some(value) if !(min..=max).contains(&value) => {
            Err(ScenarioError::OutOfRange { field, min, max })
        }
        _ => Ok(()),
    }
}

impl Scenario {
    /// Reads and validates a scenario file.
    pub fn read(path: &Path) -> Result<Self, ScenarioError> {
        let display_path = || path.display().to_string();
        let text = fs::read_to_string(path)
            .map_err(|source| ScenarioError::Read { path: display_path(), source })?;
        let scenario: Self = toml::from_str(&text).map_err(|source| ScenarioError::Parse {
            path: display_path(),
            source: Box::new(source),
        })?;
        scenario.validate()?;
        Ok(scenario)
    }

    /// Rejects out-of-range values.
    fn validate(&self) -> Result<(), ScenarioError> {
        check_range("seconds", self.seconds, 1, 86_400)?;
        check_range("converge_ms", self.converge_ms, 1, 3_600_000)?;
        check_range("tick_ms", self.tick_ms, 1, 50)?;
        let nodes = self.cluster.nodes.as_deref();
        check_range("cluster.nodes", nodes.map(|n| n.len() as u64), 1, 64)?;
        for region_size in nodes.unwrap_or_default() {
            check_range("cluster.nodes", Some(u64::from(*region_size)), 1, 10_000)?;
        }
        check_range("cluster.latency_ms", self.cluster.latency_ms, 0, 10_000)?;
        check_range("cluster.groups", self.cluster.groups.map(u64::from), 1, 200)?;
        check_range("cluster.voters", self.cluster.voters.map(u64::from), 1, 9)?;
        check_range("workload.pause_ms", self.workload.pause_ms, 1, 60_000)?;
        check_range("workload.clients", self.workload.clients.map(u64::from), 0, 1_000)?;
        let writes = self.workload.writes_per_second.map(u64::from);
        check_range("workload.writes_per_second", writes, 0, 10_000)?;
        check_range("workload.keys", self.workload.keys.map(u64::from), 1, 1_000_000)?;
        check_range("faults.interval_ms", self.faults.interval_ms, 1, 86_400_000)?;
        check_range("faults.max_duration_ms", self.faults.max_duration_ms, 50, 86_400_000)?;
        for (field, fraction) in [
            ("messages.loss", self.messages.loss),
            ("messages.duplication", self.messages.duplication),
            ("workload.deletes", self.workload.deletes),
        ] {
            if fraction.is_some_and(|s| !(0.0..=1.0).contains(&s)) {
                return Err(ScenarioError::OutOfRange { field, min: 0, max: 1 });
            }
        }
        check_range("messages.jitter_ms", self.messages.jitter_ms, 0, 60_000)
    }

    /// Returns the weight of each of `kinds`, or `None` if the scenario has no weights.
    pub fn weights(&self, kinds: &[&str]) -> Result<Option<Vec<u32>>, ScenarioError> {
        let Some(table) = &self.faults.weights else { return Ok(None) };
        if let Some(kind) = table.keys().find(|k| !kinds.contains(&k.as_str())) {
            return Err(ScenarioError::UnknownFault {
                kind: kind.clone(),
                known: kinds.join(", "),
            });
        }
        Ok(Some(kinds.iter().map(|kind| table.get(*kind).copied().unwrap_or(0)).collect()))
    }
}

#[cfg(test)]
mod tests;
