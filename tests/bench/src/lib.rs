//! A harness that runs Tidegate nodes as child processes, for end-to-end benchmarks.
//!
//! [`Cluster`] generates the configuration with `tidegate dev`, starts and kills nodes, and
//! connects clients to them.

use std::{
    collections::BTreeMap,
    error::Error,
    fs,
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use tidegate_client::{Client, Credentials};
use tidegate_proto::{
    propagation::v1::{
        GetReplicationStatusRequest, GetReplicationStatusResponse,
        propagation_service_client::PropagationServiceClient,
    },
    sts::v1::{GetCallerIdentityRequest, sts_service_client::StsServiceClient},
};

/// Any error.
pub type BoxError = Box<dyn Error + Send + Sync>;

/// Number of voters in the generated configuration.
const VOTERS: u64 = 3;
/// Interval between checks of whether a node is ready, or has stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum number of those checks (five minutes).
const MAX_POLLS: u32 = 15_000;
/// Number of trailing bytes of a node's log to include in an error.
const LOG_BYTES: usize = 2_000;

#[derive(Clone, Debug, Deserialize)]
struct Endpoint {
    node: String,
    address: String,
    #[serde(default)]
    aws: String,
}

#[derive(Clone, Debug, Deserialize)]
struct Profile {
    access_key_id: String,
    secret_access_key: String,
    ca: PathBuf,
    endpoints: Vec<Endpoint>,
}

/// A cluster of child processes, which are killed on drop.
#[derive(Debug)]
pub struct Cluster {
    binary: PathBuf,
    dir: PathBuf,
    profile: Profile,
    processes: BTreeMap<u64, Child>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in self.processes.values_mut() {
            drop(child.kill());
            drop(child.wait());
        }
    }
}

impl Cluster {
    /// Writes keys, certificates and configuration for five nodes into `dir`, without starting
    /// them.
    pub fn create(binary: &Path, dir: &Path) -> Result<Self, BoxError> {
        let args = ["dev", "--base-port", "0", "--write-configs-only", "--data"];
        let status = Command::new(binary).args(args).arg(dir).stdout(Stdio::null()).status();
        let status = status.map_err(|e| {
            format!(
                "failed to run `{}` ({e}); build it with `cargo build --release`",
                binary.display()
            )
        })?;
        if !status.success() {
            return Err("failed to generate the cluster configuration".into());
        }
        let profile = toml::from_str(&fs::read_to_string(dir.join("profile.toml"))?)?;
        Ok(Self { binary: binary.into(), dir: dir.into(), profile, processes: BTreeMap::new() })
    }

    /// Returns the path of a node's configuration file.
    pub fn config_path(&self, node: u64) -> PathBuf {
        self.dir.join(format!("n{node}.toml"))
    }

    /// Returns the directory that contains the configuration and the operator's `profile.toml`.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns a node's data directory.
    pub fn data_dir(&self, node: u64) -> Result<PathBuf, BoxError> {
        let config: toml::Table = toml::from_str(&fs::read_to_string(self.config_path(node))?)?;
        let data = config.get("data").and_then(toml::Value::as_str);
        Ok(data.ok_or("the configuration has no data directory")?.into())
    }

    /// Returns a CLI command that runs in the cluster's directory and connects only to `node`.
    pub fn command(&self, profile: &str, node: u64) -> Command {
        let mut command = Command::new(&self.binary);
        command.current_dir(&self.dir).args(["--profile", profile, "--at", &format!("n{node}")]);
        command
    }

    /// Edits a node's configuration file.
    pub fn configure(
        &self,
        node: u64,
        edit: impl FnOnce(&mut toml::Table),
    ) -> Result<(), BoxError> {
        let path = self.config_path(node);
        let mut config = toml::from_str(&fs::read_to_string(&path)?)?;
        edit(&mut config);
        Ok(fs::write(&path, toml::to_string(&config)?)?)
    }

    /// Reconfigures the cluster to consist of only `nodes`. Nodes 1 to 3 are voters.
    pub fn retain_nodes(&self, nodes: &[u64]) -> Result<(), BoxError> {
        for node in nodes {
            self.configure(*node, |config| {
                if let Some(peers) = config.get_mut("peers").and_then(toml::Value::as_array_mut) {
                    let number = |p: &toml::Value| p.get("node").and_then(toml::Value::as_integer);
                    peers.retain(|p| {
                        number(p).is_some_and(|n| nodes.iter().any(|k| i64::try_from(*k) == Ok(n)))
                    });
                }
                if let Some(bootstrap) =
                    config.get_mut("bootstrap").and_then(toml::Value::as_table_mut)
                {
                    let voters = nodes.iter().filter(|n| **n <= VOTERS);
                    let voters =
                        voters.filter_map(|n| i64::try_from(*n).ok()).map(toml::Value::Integer);
                    bootstrap.insert("voters".to_owned(), toml::Value::Array(voters.collect()));
                }
            })?;
        }
        Ok(())
    }

    /// Configures a node to bootstrap its cluster as in production, without fault injection.
    pub fn disable_development_mode(&self, node: u64) -> Result<(), BoxError> {
        self.configure(node, |config| {
            if let Some(bootstrap) = config.get_mut("bootstrap").and_then(toml::Value::as_table_mut)
            {
                bootstrap.remove("development");
            }
        })
    }

    /// Starts a node, logging to a file in the cluster's directory.
    pub fn start(&mut self, node: u64) -> Result<(), BoxError> {
        let log = fs::File::options()
            .create(true)
            .append(true)
            .open(self.dir.join(format!("n{node}.log")))?;
        let mut command = Command::new(&self.binary);
        command.args(["node", "--config"]).arg(self.config_path(node));
        let child = command.stderr(log).stdout(Stdio::null()).spawn()?;
        self.processes.insert(node, child);
        Ok(())
    }

    /// Stops a node with SIGTERM, and fails unless it exits successfully.
    pub async fn stop(&mut self, node: u64) -> Result<(), BoxError> {
        let child = self.processes.get_mut(&node).ok_or("the node is not running")?;
        kill_process(Pid::from_child(child), Signal::TERM)?;
        for _ in 0..MAX_POLLS {
            if let Some(status) = child.try_wait()? {
                self.processes.remove(&node);
                if status.success() {
                    return Ok(());
                }
                return Err(format!("n{node} stopped with {status}").into());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(format!("n{node} did not stop").into())
    }

    /// Kills a node.
    pub fn kill(&mut self, node: u64) -> Result<(), BoxError> {
        if let Some(mut child) = self.processes.remove(&node) {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Returns a node's process ID.
    pub fn pid(&self, node: u64) -> Result<u32, BoxError> {
        Ok(self.processes.get(&node).ok_or("the node is not running")?.id())
    }

    /// Returns true if a node's process has ended and is waiting to be reaped.
    fn has_exited(&self, node: u64) -> bool {
        let status = self.pid(node).map(|pid| fs::read_to_string(format!("/proc/{pid}/status")));
        matches!(status, Ok(Ok(status)) if status.contains("State:\tZ"))
    }

    /// Returns a node's resident set size in bytes.
    pub fn resident_bytes(&self, node: u64) -> Result<u64, BoxError> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid(node)?))?;
        let line = status.lines().find_map(|l| l.strip_prefix("VmRSS:")).ok_or("no VmRSS")?;
        let kilobytes: u64 = line.trim().trim_end_matches("kB").trim().parse()?;
        Ok(kilobytes * 1024)
    }

    /// Returns a node's gRPC address, `https://host:port`.
    pub fn address(&self, node: u64) -> Result<String, BoxError> {
        let name = format!("n{node}");
        let found = self.profile.endpoints.iter().find(|e| e.node == name);
        Ok(found.ok_or("no such node")?.address.clone())
    }

    /// Returns the address of a node's AWS endpoint, `host:port`.
    pub fn aws_address(&self, node: u64) -> Result<String, BoxError> {
        let name = format!("n{node}");
        let found = self.profile.endpoints.iter().find(|e| e.node == name).ok_or("no such node")?;
        Ok(found.aws.trim_start_matches("https://").to_owned())
    }

    /// Returns the CA certificate as PEM.
    pub fn ca_pem(&self) -> Result<String, BoxError> {
        Ok(fs::read_to_string(&self.profile.ca)?)
    }

    /// Returns the credentials of the operator's root user.
    pub fn operator(&self) -> Credentials {
        Credentials {
            access_key_id: self.profile.access_key_id.clone(),
            secret_access_key: self.profile.secret_access_key.clone(),
            session_token: None,
        }
    }

    /// Writes a CLI profile for this cluster with an access key.
    pub fn write_profile(&self, path: &Path, credentials: &Credentials) -> Result<(), BoxError> {
        let mut profile: toml::Table =
            toml::from_str(&fs::read_to_string(self.dir.join("profile.toml"))?)?;
        profile.insert("access_key_id".into(), credentials.access_key_id.as_str().into());
        profile.insert("secret_access_key".into(), credentials.secret_access_key.as_str().into());
        let mut file = fs::File::options().write(true).create_new(true).mode(0o600).open(path)?;
        Ok(file.write_all(toml::to_string(&profile)?.as_bytes())?)
    }

    /// Switches to the credentials of `other`, for a cluster restored from its backup.
    pub fn use_credentials_of(&mut self, other: &Self) {
        self.profile.access_key_id.clone_from(&other.profile.access_key_id);
        self.profile.secret_access_key.clone_from(&other.profile.secret_access_key);
    }

    /// Waits until a node is ready and returns a new operator connection to it.
    pub async fn client(&self, node: u64) -> Result<Client, BoxError> {
        let (address, ca_pem) = (self.address(node)?, self.ca_pem()?);
        for _ in 0..MAX_POLLS {
            if let Ok(client) =
                Client::connect(std::slice::from_ref(&address), &ca_pem, self.operator()).await
            {
                let request = client.sign(
                    "/tidegate.sts.v1.StsService/GetCallerIdentity",
                    GetCallerIdentityRequest {},
                )?;
                if StsServiceClient::new(client.channel())
                    .get_caller_identity(request)
                    .await
                    .is_ok()
                {
                    return Ok(client);
                }
            }
            if self.has_exited(node) {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        // Include the log in the error, because the temporary directory is about to be deleted.
        let log = fs::read_to_string(self.dir.join(format!("n{node}.log"))).unwrap_or_default();
        let tail = log.get(log.floor_char_boundary(log.len().saturating_sub(LOG_BYTES))..);
        Err(format!("n{node} did not become ready; end of its log:\n{}", tail.unwrap_or_default())
            .into())
    }
}

/// Returns a node's replication status.
pub async fn status(client: &Client) -> Result<GetReplicationStatusResponse, BoxError> {
    let path = "/tidegate.propagation.v1.PropagationService/GetReplicationStatus";
    let request = client.sign(path, GetReplicationStatusRequest {})?;
    let response =
        PropagationServiceClient::new(client.channel()).get_replication_status(request).await?;
    Ok(response.into_inner())
}
