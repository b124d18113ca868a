//! The simulated cluster on turmoil's network: hosts, disks and their response to faults.

mod device;
mod disk;
mod faults;
mod misconfiguration;
pub(crate) mod observer;
mod paths;
mod platform;
pub(crate) mod raft_rows;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use rand::{Rng, RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use tidegate_cluster::config::{
    BootstrapConfig, FederationConfig, GossipConfig, LimitsConfig, ListenConfig, NodeConfig,
    PeerConfig, ProxyConfig, RaftConfig, StoreConfig, TelemetryConfig, Tls,
};
use tidegate_net::platform::Platform;
use tidegate_node::{Node, NodeFailure, StartError};
use tidegate_store::StoreError;

use turmoil::Sim;

pub(crate) use self::{device::DiskImage, misconfiguration::Impostor};
use self::{
    disk::{Alerts, HostAlert, SimDisk},
    misconfiguration::Misconfiguration,
    paths::SharedPaths,
    platform::{SimPlatform, Skew},
};
use crate::{
    network::{KEY_ID, SECRET, address, host},
    operator::{ACCOUNT, GROUPS, SharedRoster},
};

/// Delay before a terminated node is restarted.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// The host that all clients run on.
pub const CLIENTS_HOST: &str = "clients";
/// The byte that is repeated to form the cluster key, in hex.
pub(crate) const CLUSTER_KEY: &str = "5a";
/// The public recovery key, from RFC 8410, section 10.1.
const RECOVERY_KEY: &str = "-----BEGIN PUBLIC KEY-----\n\
     MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n-----END PUBLIC KEY-----\n";
/// One-way latency between the regions, in milliseconds.
const LATENCY: [(&str, &str, u64); 3] = [
    ("eu-central-1", "us-east-1", 40),
    ("us-east-1", "ap-southeast-2", 80),
    ("eu-central-1", "ap-southeast-2", 120),
];

/// A bug injected into the `nodes` world, to verify that the checks detect it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum NodeBug {
    /// No bug.
    #[default]
    None,
    /// A sync returns without making anything durable.
    SkipSync,
    /// A wait for followers ends as soon as the nodes have the change.
    WaitSkipsFollowers,
    /// A node that has lost its log returns under the same Raft ID.
    ReuseRaftId,
    /// A leader promotes learners that have not caught up.
    PromoteEarly,
    /// A read replica publishes a part of a change set first.
    SplitChangeSets,
    /// A watch omits changes that its checkpoints cover.
    WatchSkipsChanges,
}

/// The key and secret files that nodes read at startup.
#[derive(Debug)]
pub struct KeyFiles {
    dir: tempfile::TempDir,
}

impl KeyFiles {
    /// Writes the files. Call this before seeding the process's random source, which names the
    /// temporary directory.
    pub fn write() -> io::Result<Self> {
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join("cluster.key"), CLUSTER_KEY.repeat(32))?;
        fs::write(dir.path().join("recovery.pem"), RECOVERY_KEY)?;
        fs::write(dir.path().join("wrong.key"), "a5".repeat(32))?;
        fs::write(dir.path().join("sealing.key"), "c3".repeat(32))?;
        fs::write(dir.path().join("operator.secret"), SECRET)?;
        Ok(Self { dir })
    }
}

pub(crate) fn peer_config(node: u64, region: &str) -> PeerConfig {
    let (address, grpc) = address(node);
    PeerConfig { node, region: region.to_owned(), address, grpc, untrusted: false }
}

fn config(
    dir: &Path,
    initial_voters: &[u64],
    node: u64,
    region: &str,
    peers: &[(u64, String)],
) -> NodeConfig {
    let (peer, grpc) = address(node);
    let no_path = PathBuf::new;
    let bootstrap = initial_voters.contains(&node).then(|| BootstrapConfig {
        homes: Vec::new(),
        is_permitted: false,
        development: true,
        groups: GROUPS,
        voters: initial_voters.to_vec(),
        operator_account: ACCOUNT.to_owned(),
        operator_email: "operator@sim.tidegate".to_owned(),
        operator_access_key_id: KEY_ID.to_owned(),
        operator_secret_file: dir.join("operator.secret"),
    });
    let to_peer = |(node, region): &(u64, String)| peer_config(*node, region);
    NodeConfig {
        cluster: "sim".to_owned(),
        node,
        region: region.to_owned(),
        data: no_path(),
        listen: ListenConfig {
            proxies: Vec::new(),
            trusted_proxies: String::new(),
            grpc,
            peer,
            aws: String::new(),
            console: String::new(),
            metrics: String::new(),
            advertised_grpc: None,
            advertised_peer: None,
        },
        tls: Tls::default(),
        cluster_key: dir.join("cluster.key"),
        sealing_key: None,
        standby: false,
        allow_unknown_actions: false,
        console: tidegate_cluster::config::console::ConsoleConfig::default(),
        recovery_key: Some(dir.join("recovery.pem")),
        peers: peers.iter().filter(|(n, _)| *n != node).map(to_peer).collect(),
        bootstrap,
        store: StoreConfig::default(),
        // Low thresholds, so that short runs exercise snapshots, log purging and tombstone
        // collection.
        raft: RaftConfig { snapshot_every: 100, ..RaftConfig::default() },
        gossip: GossipConfig { tombstone_grace_ms: 5_000, ..GossipConfig::default() },
        limits: LimitsConfig { wait_ms_max: 5_000, ..LimitsConfig::default() },
        telemetry: TelemetryConfig::default(),
        federation: FederationConfig::default(),
        proxy: ProxyConfig::default(),
        links: Vec::new(),
        audit: tidegate_cluster::config::audit::AuditConfig::default(),
        serve: None,
        resync: false,
        revoke_node: None,
    }
}

/// A simulated host.
#[derive(Debug)]
struct Machine {
    disk: Arc<SimDisk>,
    /// Configuration for the next start.
    config: Arc<Mutex<NodeConfig>>,
    skew: Arc<Mutex<Skew>>,
    /// Operator error to apply at the next start.
    misconfiguration: Arc<Mutex<Option<Misconfiguration>>>,
}

/// Notable cluster events other than the faults themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterEvents {
    /// Nodes that terminated themselves and were restarted.
    pub restarts: u64,
    /// Damaged stores that their nodes set aside.
    pub stores_healed: u64,
    /// Batches lost to power failures.
    pub batches_lost: u64,
    /// Nodes that started with a disk or key that they should have rejected.
    pub bad_starts: BTreeSet<u64>,
    /// When each node lost its store while keeping its ID.
    pub stores_lost: Vec<(u64, Duration)>,
}

/// The cluster's hosts and active faults.
#[derive(Debug)]
pub struct SimCluster {
    dir: PathBuf,
    initial_voters: Vec<u64>,
    machines: BTreeMap<u64, Machine>,
    bug: NodeBug,
    alerts: Alerts,
    roster: SharedRoster,
    /// Scheduled restart times of terminated nodes.
    restarts: BTreeMap<u64, Duration>,
    /// The node with a faulty disk. There is at most one, so that a majority of disks stay healthy.
    faulty_disk: Option<u64>,
    /// The nodes targeted by each active fault, by index in the plan.
    fault_targets: BTreeMap<usize, Vec<u64>>,
    /// Disk copies and their creation times, by node.
    copies: BTreeMap<u64, (Duration, DiskImage)>,
    /// No new faults start before this time, so that peers can detect a restored or cloned disk.
    quiet_until: Duration,
    /// The last time a fault ended, a node started or the operator was busy.
    last_disruption: Duration,
    /// Nodes that are down until the faults end.
    offline: BTreeSet<u64>,
    random: ChaCha8Rng,
    next_node: u64,
    pub(crate) paths: SharedPaths,
    pub events: ClusterEvents,
}

/// Runs a node and reports when it exits. A failed task or a failed check of the disk is a bug
/// rather than an injected fault, so it is returned as an error, which fails the seed.
async fn run_node(
    config: NodeConfig,
    platform: SimPlatform,
    node: u64,
    alerts: Alerts,
) -> turmoil::Result {
    let observer = platform.disk.observer.get().cloned();
    let disk = Arc::clone(&platform.disk);
    let platform: Arc<dyn Platform> = Arc::new(platform);
    loop {
        disk.verify()?;
        let disk = Arc::clone(&disk);
        match Node::start_diskless(config.clone(), Arc::clone(&platform), disk).await {
            Ok(running) => {
                tokio::select! {
                    biased;
                    failure = running.failed() => match failure {
                        NodeFailure::Store(error) => tracing::info!(%error, "node terminated"),
                        NodeFailure::Task(error) => return Err(format!("n{node}: {error}").into()),
                    },
                    () = running.restart_required() => tracing::info!("node must restart"),
                    () = observer::watch(observer.as_ref(), &running) => {}
                }
                break;
            }
            // Space may free up later.
            Err(StartError::Store(StoreError::Full { .. })) => {}
            Err(error) => {
                tracing::info!(%error, "node failed to start");
                if let Some(observer) = &observer {
                    observer.lock().set_unready(node, format!("failed to start: {error}"));
                }
                break;
            }
        }
        tokio::time::sleep(RESTART_DELAY).await;
    }
    disk.verify()?;
    alerts.lock().push((node, HostAlert::Terminated));
    // Only the simulator can stop a host.
    std::future::pending().await
}

impl SimCluster {
    /// Starts the roster's nodes and sets the latencies between them.
    pub fn start(
        sim: &mut Sim<'_>,
        files: &KeyFiles,
        seed: u64,
        bug: NodeBug,
        roster: SharedRoster,
    ) -> Self {
        let nodes: Vec<u64> = roster.lock().regions.keys().copied().collect();
        let initial_voters = roster.lock().voters.iter().copied().collect();
        let mut cluster = Self {
            dir: files.dir.path().to_owned(),
            initial_voters,
            machines: BTreeMap::new(),
            bug,
            alerts: Alerts::default(),
            roster,
            restarts: BTreeMap::new(),
            faulty_disk: None,
            fault_targets: BTreeMap::new(),
            copies: BTreeMap::new(),
            quiet_until: Duration::ZERO,
            last_disruption: Duration::ZERO,
            offline: BTreeSet::new(),
            random: ChaCha8Rng::seed_from_u64(seed ^ 0x7469_6465),
            next_node: nodes.len() as u64 + 1,
            paths: SharedPaths::default(),
            events: ClusterEvents::default(),
        };
        for &node in &nodes {
            cluster.add_host(sim, node);
        }
        for &a in &nodes {
            for b in nodes.iter().filter(|b| **b > a) {
                cluster.set_latency(sim, a, *b);
            }
        }
        cluster
    }

    fn empty_disk(&self, node: u64) -> Arc<SimDisk> {
        let mut random = ChaCha8Rng::from_seed(self.random.get_seed());
        random.set_stream(node);
        Arc::new(SimDisk::new(node, self.bug, random))
    }

    /// Adds a host with an empty disk.
    fn add_host(&mut self, sim: &mut Sim<'_>, node: u64) {
        let disk = self.empty_disk(node);
        let (region, peers) = {
            let roster = self.roster.lock();
            let serving = roster.serving.iter();
            let peers: Vec<_> = serving.map(|n| (*n, roster.region(*n))).collect();
            (roster.region(node), peers)
        };
        let config =
            Arc::new(Mutex::new(config(&self.dir, &self.initial_voters, node, &region, &peers)));
        let wall = Duration::from_millis(self.random.random_range(0..2_000));
        let skew = Arc::new(Mutex::new(Skew::new(wall)));
        let misconfiguration = Arc::new(Mutex::new(None::<Misconfiguration>));
        let machine = Machine {
            misconfiguration: Arc::clone(&misconfiguration),
            disk: Arc::clone(&disk),
            config: Arc::clone(&config),
            skew: Arc::clone(&skew),
        };
        self.machines.insert(node, machine);
        let boot_seeds = Mutex::new(ChaCha8Rng::seed_from_u64(self.random.next_u64()));
        let alerts = Arc::clone(&self.alerts);
        let paths = Arc::clone(&self.paths);
        let has_permit = Arc::new(Mutex::new(true));
        sim.host(host(node), move || {
            let mut boot_rng = ChaCha8Rng::seed_from_u64(boot_seeds.lock().next_u64());
            let started = Duration::from_secs(boot_rng.random_range(0..1_000_000));
            let platform = SimPlatform {
                name: host(node),
                disk: Arc::clone(&disk),
                random: Mutex::new(boot_rng),
                started,
                paths: Arc::clone(&paths),
                skew: Arc::clone(&skew),
            };
            let (mut config, alerts) = (config.lock().clone(), Arc::clone(&alerts));
            let has_permit = Arc::clone(&has_permit);
            let misconfiguration = misconfiguration.lock().clone();
            async move {
                if let Some(bootstrap) = &mut config.bootstrap {
                    bootstrap.is_permitted = core::mem::take(&mut has_permit.lock());
                }
                match misconfiguration {
                    Some(misconfiguration) => {
                        misconfiguration.start_node(config, platform, alerts).await;
                    }
                    None => run_node(config, platform, node, alerts).await?,
                }
                Ok(())
            }
        });
    }

    fn set_latency(&self, sim: &Sim<'_>, a: u64, b: u64) {
        let roster = self.roster.lock();
        let latency = region_latency(&roster.region(a), &roster.region(b));
        sim.set_link_latency(host(a), host(b), latency);
    }

    /// Updates the peer list of a node that was offline for a long time, as an operator would.
    fn refresh_config(&mut self, node: u64) {
        if !self.offline.remove(&node) {
            return;
        }
        let Some(machine) = self.machines.get(&node) else { return };
        let roster = self.roster.lock();
        let (region, serving) = (roster.region(node), roster.serving.iter());
        let peers: Vec<_> = serving.map(|n| (*n, roster.region(*n))).collect();
        *machine.config.lock() = config(&self.dir, &self.initial_voters, node, &region, &peers);
    }

    /// Restarts a node with or without a sealing key.
    pub(crate) fn set_sealing_key(&self, sim: &mut Sim<'_>, node: u64, has_key: bool) {
        if let Some(machine) = self.machines.get(&node) {
            machine.config.lock().sealing_key = has_key.then(|| self.dir.join("sealing.key"));
            sim.bounce(host(node));
        }
    }

    /// Sets a host's wall clock wrong by `error_ms`, or corrects it with 0.
    pub(crate) fn set_clock_error(&self, node: u64, error_ms: i64) {
        if let Some(machine) = self.machines.get(&node) {
            machine.skew.lock().error_ms = error_ms;
        }
    }

    /// Stops or restarts a host's monotonic clock at the real time `now`, as a suspension does.
    pub(crate) fn set_clock_stopped(&self, node: u64, is_stopped: bool, now: Duration) {
        if let Some(machine) = self.machines.get(&node) {
            machine.skew.lock().set_stopped(is_stopped, now);
        }
    }

    /// Makes a node's syncs wait, or lets them finish.
    pub(crate) fn set_disk_hung(&self, node: u64, is_hung: bool) {
        if let Some(machine) = self.machines.get(&node) {
            machine.disk.set_hung(is_hung);
        }
    }

    /// Cuts or repairs the links between those of `nodes` that are in different regions.
    pub(crate) fn set_regions_cut(&self, sim: &Sim<'_>, nodes: &[u64], is_cut: bool) {
        let roster = self.roster.lock();
        for &a in nodes {
            for &b in nodes.iter().filter(|b| roster.region(a) < roster.region(**b)) {
                if is_cut {
                    sim.partition(host(a), host(b));
                } else {
                    sim.repair(host(a), host(b));
                }
            }
        }
    }

    fn others(&self, node: u64) -> Vec<u64> {
        self.machines.keys().copied().filter(|n| *n != node).collect()
    }
}

fn region_latency(a: &str, b: &str) -> Duration {
    let found = LATENCY.iter().find(|(x, y, _)| (*x, *y) == (a, b) || (*x, *y) == (b, a));
    Duration::from_millis(found.map_or(1, |(.., ms)| *ms))
}
