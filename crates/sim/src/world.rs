//! The cluster on turmoil's network: its hosts and disks, and what becomes of them when a fault begins and ends.

mod disk;
mod mistakes;
mod platform;
mod striking;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use rand::{Rng, RngCore, SeedableRng};
use rand_chacha::ChaCha8Rng;

use tidegate_cluster::config::{
    Federation, Founding, Gossip, Limits, Listen, NodeConfig, Peer, Raft, Store, Telemetry, Tls,
};
use tidegate_net::platform::Platform;
use tidegate_node::{Node, NodeFailure, StartError};
use tidegate_store::StoreError;

use turmoil::Sim;

pub(crate) use self::mistakes::Impostor;
use self::{
    disk::{Alert, Alerts, Copied, Disk},
    mistakes::Mistake,
    platform::{SimPlatform, Skew},
};
use crate::{
    network::{KEY_ID, SECRET, address, host},
    office::{ACCOUNT, GROUPS, SharedOffice},
    plan::{NODES, VOTERS},
};

/// When a node that has ended is started again.
const RESTART: Duration = Duration::from_secs(1);
/// Where all clients are.
pub const CLIENTS_HOST: &str = "clients";
/// Each byte of the cluster key, in hex.
pub(crate) const CLUSTER_KEY: &str = "5a";
/// The public half of the recovery key: RFC 8410, section 10.1.
const RECOVERY_KEY: &str = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n-----END PUBLIC KEY-----\n";
/// One-way latency between the regions, in milliseconds.
const LATENCY: [(&str, &str, u64); 3] = [
    ("eu-central-1", "us-east-1", 40),
    ("us-east-1", "ap-southeast-2", 80),
    ("eu-central-1", "ap-southeast-2", 120),
];

/// A deliberate fault of the system itself, to know that the checks would see it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Bug {
    /// There is none.
    #[default]
    None,
    /// A sync returns without having made anything durable.
    SkipSync,
}

/// The files that every node reads at its start.
#[derive(Debug)]
pub struct Files {
    folder: tempfile::TempDir,
}

impl Files {
    /// Writes them. To be called while the process still has its own random source: the folder's name comes from it.
    pub fn write() -> io::Result<Self> {
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("cluster.key"), CLUSTER_KEY.repeat(32))?;
        fs::write(folder.path().join("recovery.pem"), RECOVERY_KEY)?;
        fs::write(folder.path().join("wrong.key"), "a5".repeat(32))?;
        fs::write(folder.path().join("operator.secret"), SECRET)?;
        Ok(Self { folder })
    }
}

fn config(folder: &Path, node: u64, region: &str, peers: &[(u64, String)]) -> NodeConfig {
    let (peer, grpc) = address(node);
    let nothing = PathBuf::new;
    let founding = VOTERS.contains(&node).then(|| Founding {
        development: true,
        groups: GROUPS,
        voters: Vec::from(VOTERS),
        operator_account: ACCOUNT.to_owned(),
        operator_email: "operator@sim.tidegate".to_owned(),
        operator_access_key_id: KEY_ID.to_owned(),
        operator_secret_file: folder.join("operator.secret"),
    });
    let known = |(node, region): &(u64, String)| {
        let (address, grpc) = address(*node);
        Peer { node: *node, region: region.clone(), address, grpc }
    };
    NodeConfig {
        cluster: "sim".to_owned(),
        node,
        region: region.to_owned(),
        data: nothing(),
        listen: Listen {
            proxies: Vec::new(),
            grpc,
            peer,
            aws: String::new(),
            console: String::new(),
            metrics: String::new(),
            advertised_grpc: None,
            advertised_peer: None,
        },
        tls: Tls { ca: nothing(), certificate: nothing(), key: nothing() },
        cluster_key: folder.join("cluster.key"),
        sealing_key: None,
        console: tidegate_cluster::config::console::Console::default(),
        recovery_key: Some(folder.join("recovery.pem")),
        peers: peers.iter().filter(|(n, _)| *n != node).map(known).collect(),
        founding,
        store: Store::default(),
        // Snapshots and purged logs are to be met in a short run as well, and tombstones that are collected.
        raft: Raft { snapshot_every: 100, ..Raft::default() },
        gossip: Gossip { tombstone_grace_ms: 5_000, ..Gossip::default() },
        limits: Limits { wait_ms_max: 5_000, ..Limits::default() },
        telemetry: Telemetry::default(),
        federation: Federation::default(),
        links: Vec::new(),
        audit: tidegate_cluster::config::audit::Audit::default(),
        relearn: false,
        distrust: None,
    }
}

/// One machine.
#[derive(Debug)]
struct Machine {
    disk: Arc<Disk>,
    /// What its next life starts with.
    config: Arc<Mutex<NodeConfig>>,
    skew: Arc<Mutex<Skew>>,
    /// The mistake that its next life starts with.
    mistake: Arc<Mutex<Option<Mistake>>>,
}

/// What has happened to the cluster beside the faults themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Events {
    /// Nodes that ended by themselves and were started again.
    pub restarts: u64,
    /// Rows that rotted and were read.
    pub rot_found: u64,
    /// Batches that power cuts took.
    pub batches_lost: u64,
    /// Nodes that started with a disk or a key that they had to refuse.
    pub misled: BTreeSet<u64>,
    /// The times at which nodes lost their stores and kept their numbers.
    pub stores_lost: Vec<(u64, Duration)>,
}

/// The cluster's machines, and what is under way.
#[derive(Debug)]
pub struct Cluster {
    folder: PathBuf,
    machines: BTreeMap<u64, Machine>,
    bug: Bug,
    alerts: Alerts,
    office: SharedOffice,
    /// Nodes that have ended, and when each is started again.
    restarts: BTreeMap<u64, Duration>,
    /// The node whose disk is not what it should be: at most one at a time, as a majority of disks must be well.
    ailing: Option<u64>,
    /// Nodes that a fault that has begun struck, by its place in the plan.
    struck: BTreeMap<usize, Vec<u64>>,
    /// Copies of disks, by their node, and when each was made.
    copies: BTreeMap<u64, (Duration, Copied)>,
    /// Nothing more goes wrong until then: others must be able to say that a disk is an older copy.
    calm_until: Duration,
    /// The last time at which a fault ended, a node was started or the operator was at work.
    mended: Duration,
    /// Voters of the directory that a node knew when it went away for long.
    knew: BTreeMap<u64, BTreeSet<u64>>,
    /// When a row that rots counts as one that nothing depends on.
    well_again: Option<Duration>,
    random: ChaCha8Rng,
    next_node: u64,
    /// What has happened.
    pub events: Events,
}

/// Runs a node until it ends, and reports that. A failed task is a bug rather than an injected
/// fault, so it is returned as an error, which fails the seed.
async fn live(
    config: NodeConfig,
    platform: SimPlatform,
    node: u64,
    alerts: Alerts,
) -> turmoil::Result {
    let platform: Arc<dyn Platform> = Arc::new(platform);
    loop {
        match Box::pin(Node::start(config.clone(), Arc::clone(&platform))).await {
            Ok(running) => {
                tokio::select! {
                    biased;
                    failure = running.failed() => match failure {
                        NodeFailure::Store(why) => tracing::info!(%why, "a node ended"),
                        NodeFailure::Task(why) => return Err(format!("n{node}: {why}").into()),
                    },
                    () = running.evicted() => tracing::info!("a node begins anew"),
                }
                break;
            }
            // There may be room later.
            Err(StartError::Store(StoreError::Full { .. })) => {}
            Err(error) => {
                tracing::info!(%error, "a node could not start");
                break;
            }
        }
        tokio::time::sleep(RESTART).await;
    }
    alerts.lock().push((node, Alert::Ended));
    // Nobody but the world can end a process.
    std::future::pending().await
}

impl Cluster {
    /// Puts five nodes on the network and sets the distances between them.
    pub fn start(
        sim: &mut Sim<'_>,
        files: &Files,
        seed: u64,
        bug: Bug,
        office: SharedOffice,
    ) -> Self {
        let mut cluster = Self {
            folder: files.folder.path().to_owned(),
            machines: BTreeMap::new(),
            bug,
            alerts: Alerts::default(),
            office,
            restarts: BTreeMap::new(),
            ailing: None,
            struck: BTreeMap::new(),
            copies: BTreeMap::new(),
            calm_until: Duration::ZERO,
            mended: Duration::ZERO,
            knew: BTreeMap::new(),
            well_again: None,
            random: ChaCha8Rng::seed_from_u64(seed ^ 0x7469_6465),
            next_node: NODES.len() as u64 + 1,
            events: Events::default(),
        };
        for (node, _) in NODES {
            cluster.host(sim, node);
        }
        for (a, _) in NODES {
            for (b, _) in NODES.iter().filter(|(b, _)| *b > a) {
                cluster.set_distance(sim, a, *b);
            }
        }
        cluster
    }

    /// Puts a machine with an empty disk on the network.
    fn host(&mut self, sim: &mut Sim<'_>, node: u64) {
        let disk = Arc::new(Disk::new(node, self.bug, Arc::clone(&self.alerts)));
        let (region, peers) = {
            let office = self.office.lock();
            let serving = office.serving.iter();
            let peers: Vec<_> = serving.map(|n| (*n, office.region(*n))).collect();
            (office.region(node), peers)
        };
        let config = Arc::new(Mutex::new(config(&self.folder, node, &region, &peers)));
        let wall = Duration::from_millis(self.random.random_range(0..2_000));
        let skew = Arc::new(Mutex::new(Skew::new(wall)));
        let mistake = Arc::new(Mutex::new(None::<Mistake>));
        let machine = Machine {
            mistake: Arc::clone(&mistake),
            disk: Arc::clone(&disk),
            config: Arc::clone(&config),
            skew: Arc::clone(&skew),
        };
        self.machines.insert(node, machine);
        let lives = Mutex::new(ChaCha8Rng::seed_from_u64(self.random.next_u64()));
        let alerts = Arc::clone(&self.alerts);
        sim.host(host(node), move || {
            let mut life = ChaCha8Rng::seed_from_u64(lives.lock().next_u64());
            let started = Duration::from_secs(life.random_range(0..1_000_000));
            let platform = SimPlatform {
                name: host(node),
                disk: Arc::clone(&disk),
                random: Mutex::new(life),
                started,
                skew: Arc::clone(&skew),
            };
            let (config, alerts) = (config.lock().clone(), Arc::clone(&alerts));
            let mistake = mistake.lock().clone();
            async move {
                match mistake {
                    Some(mistake) => mistake.make(config, platform, alerts).await,
                    None => live(config, platform, node, alerts).await?,
                }
                Ok(())
            }
        });
    }

    fn set_distance(&self, sim: &Sim<'_>, a: u64, b: u64) {
        let office = self.office.lock();
        let distance = distance(&office.region(a), &office.region(b));
        sim.set_link_latency(host(a), host(b), distance);
    }

    /// The operator writes down who is there now in the settings of a node that comes back after long. Where at most one voter of the directory
    /// is left that it knew, which may have lost its disk meanwhile, the node is told to learn the directory anew.
    fn settle_again(&mut self, node: u64) {
        let Some(knew) = self.knew.remove(&node) else { return };
        let Some(machine) = self.machines.get(&node) else { return };
        let office = self.office.lock();
        let known = knew.intersection(&office.voters).count();
        let (region, serving) = (office.region(node), office.serving.iter());
        let peers: Vec<_> = serving.map(|n| (*n, office.region(*n))).collect();
        *machine.config.lock() =
            NodeConfig { relearn: known < 2, ..config(&self.folder, node, &region, &peers) };
    }

    fn others(&self, node: u64) -> Vec<u64> {
        self.machines.keys().copied().filter(|n| *n != node).collect()
    }
}

fn distance(a: &str, b: &str) -> Duration {
    let found = LATENCY.iter().find(|(x, y, _)| (*x, *y) == (a, b) || (*x, *y) == (b, a));
    Duration::from_millis(found.map_or(1, |(.., ms)| *ms))
}
