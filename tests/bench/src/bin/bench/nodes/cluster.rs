//! A production cluster of any size on loopback, as laid out by `tidegate init`.

use std::{
    fs, io, iter,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use futures::future::join_all;
use serde::Deserialize;
use tempfile::TempDir;
use tidegate_bench::BoxError;
use tidegate_client::{Client, Credentials};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::{sleep, timeout},
};

use crate::{process::Process, propagation::REGIONS};

const VOTERS: usize = 3;
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// A node's role in the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Voter,
    Standby,
    Replica,
}

impl Role {
    fn init_flag(self) -> &'static str {
        match self {
            Self::Voter => "--voter",
            Self::Standby => "--standby",
            Self::Replica => "--replica",
        }
    }
}

/// A node's listeners, as `host:port`.
#[derive(Deserialize)]
pub(super) struct Listen {
    pub(super) peer: String,
    grpc: String,
    metrics: String,
}

#[derive(Deserialize)]
struct NodeConfig {
    listen: Listen,
}

#[derive(Deserialize)]
struct Profile {
    access_key_id: String,
    secret_access_key: String,
}

/// A running node.
pub(super) struct Node {
    pub(super) role: Role,
    pub(super) listen: Listen,
    pub(super) process: Process,
}

/// A cluster whose nodes are killed and whose files are deleted on drop, in that order.
pub(super) struct LocalCluster {
    pub(super) nodes: Vec<Node>,
    dir: TempDir,
}

/// Returns the role and region of each node, in the order in which `init` numbers them.
fn layout(nodes: usize) -> Vec<(Role, &'static str)> {
    let [home, standby_region, _] = REGIONS;
    let voters = iter::repeat_n((Role::Voter, home), VOTERS);
    // Start outside the home region, where most read replicas of a large cluster are.
    let replicas = REGIONS.into_iter().cycle().skip(1).map(|region| (Role::Replica, region));
    voters.chain([(Role::Standby, standby_region)]).chain(replicas).take(nodes).collect()
}

/// Returns the HTTP response of `/readyz`.
async fn get_readyz(address: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    let request = format!("GET /readyz HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

async fn is_ready(node: &Node) -> bool {
    let response = timeout(PROBE_TIMEOUT, get_readyz(&node.listen.metrics)).await;
    matches!(response, Ok(Ok(response)) if response.starts_with("HTTP/1.1 200"))
}

impl LocalCluster {
    /// Creates a cluster with default settings in a new directory under `parent`, and starts it.
    pub(super) fn start(binary: &Path, parent: &Path, nodes: usize) -> Result<Self, BoxError> {
        let dir = tempfile::tempdir_in(parent.canonicalize()?)?;
        let layout = layout(nodes);
        let mut init = Command::new(binary);
        init.arg("init").arg(dir.path()).args(["--cluster", "bench", "--base-port", "0"]);
        for &(role, region) in &layout {
            init.args([role.init_flag(), region]);
        }
        let output =
            init.output().map_err(|e| format!("failed to run `{}`: {e}", binary.display()))?;
        if !output.status.success() {
            let message = String::from_utf8_lossy(&output.stderr);
            return Err(format!("`tidegate init` failed: {message}").into());
        }

        let mut cluster = Self { nodes: Vec::new(), dir };
        for (number, (role, _)) in (1..=nodes).zip(layout) {
            let config_path = cluster.dir.path().join(format!("n{number}/node.toml"));
            let log_path = cluster.dir.path().join(format!("n{number}.log"));
            let config: NodeConfig = toml::from_str(&fs::read_to_string(&config_path)?)?;
            let mut command = Command::new(binary);
            command.args(["node", "--config"]).arg(config_path);
            let process = Process::start(&mut command, &log_path)?;
            cluster.nodes.push(Node { role, listen: config.listen, process });
        }
        Ok(cluster)
    }

    /// Fails if a node has exited.
    pub(super) fn check_running(&mut self) -> Result<(), BoxError> {
        for (index, node) in self.nodes.iter_mut().enumerate() {
            node.process.check_running().map_err(|e| format!("n{}: {e}", index + 1))?;
        }
        Ok(())
    }

    /// Waits until `/readyz` passes on all nodes at the same time.
    pub(super) async fn wait_until_ready(&mut self, limit: Duration) -> Result<(), BoxError> {
        let start = Instant::now();
        let total = self.nodes.len();
        loop {
            self.check_running()?;
            let probes = join_all(self.nodes.iter().map(is_ready)).await;
            let ready = probes.into_iter().filter(|passed| *passed).count();
            if ready == total {
                return Ok(());
            }
            if start.elapsed() >= limit {
                let seconds = limit.as_secs();
                return Err(format!("{ready} of {total} nodes were ready after {seconds} s").into());
            }
            sleep(PROBE_INTERVAL).await;
        }
    }

    /// Connects to the first voter as the operator's root user.
    pub(super) async fn connect_to_voter(&self) -> Result<Client, BoxError> {
        let admin = self.dir.path().join("admin");
        let profile: Profile = toml::from_str(&fs::read_to_string(admin.join("profile.toml"))?)?;
        let ca_pem = fs::read_to_string(admin.join("ca.pem"))?;
        let credentials = Credentials {
            access_key_id: profile.access_key_id,
            secret_access_key: profile.secret_access_key,
            session_token: None,
        };
        let voter = self.nodes.first().ok_or("the cluster has no voter")?;
        let addresses = [format!("https://{}", voter.listen.grpc)];
        Ok(Client::connect(&addresses, &ca_pem, credentials).await?)
    }
}
