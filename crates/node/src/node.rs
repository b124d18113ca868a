//! One node: opens its store, starts its parts, founds or joins its cluster, and stops in order.

mod opening;
mod start_error;

use std::{
    collections::{BTreeMap, VecDeque},
    fs,
    path::Path,
    sync::Arc,
    time::Duration,
};

use parking_lot::{Mutex, RwLock};
use tidegate_authn::{ClusterKey, PUBLIC_KEY_BYTES, recovery_public_key};
use tidegate_consensus::Group;
use tidegate_model::region::check_writer;
use tidegate_policy::catalogue;
use tidegate_replica::{Clock, GroupId, NodeId, RegionName, Replica, ReplicaConfig};
use tidegate_service::{ServiceError, Token, View};
use tidegate_store::{Committer, NodeStore, StoreError};
use tokio::{sync::watch, task::JoinHandle};

use crate::{
    admission::{self, Admissions},
    attempts::Attempts,
    audit::{self, Trail, writer::Writer},
    aws, backup, certificates,
    clock::ClusterClock,
    collection::Collection,
    config::NodeConfig,
    console,
    core::{Core, OwnHealth, Standing},
    departure,
    dial::{Dialer, Greeting, incoming},
    distrust,
    divergence::{self, Fences},
    federation::Issuers,
    forks::Forks,
    founding,
    gate::Gate,
    gossip::{Confirm, Driver, Gossip},
    grpc,
    link::LinkModel,
    marks::{self, Marks},
    moves,
    operations::Moment,
    peer_door::{PeerDoor, Refill},
    peers::{Me, Peers},
    places::Places,
    planting::{self, Planted},
    platform::Platform,
    proxy::Proxies,
    recovery::Recoveries,
    region::{self, RegionLane, Uses},
    returning, sealing,
    shares::{Heavy, Shares},
    telemetry::{metrics::Metrics, server},
    tls::NodeTls,
    upgrade,
    views::Views,
    voters,
    vouching::{self, Beside, Vouching},
    warden::{self, Warden},
};

use opening::{claim, load, open_store};
pub use start_error::StartError;

/// An account has at most this part of the calls that may be under way.
const CALLS_PART: usize = 4;
/// Calls of health, reflection and workloads, which need no signature, that may be under way.
const OPEN_CALLS_MAX: usize = 1_024;
/// How long a node that stops waits for calls that were begun. Streams have no end of their own.
const FINISH_MAX: Duration = Duration::from_secs(3);

/// A running node.
#[derive(Debug)]
pub struct Node {
    core: Arc<Core>,
    committer: Committer,
    writer: Arc<Mutex<Writer>>,
    tasks: Vec<JoinHandle<()>>,
    /// Clients are served by these, until `close` says otherwise.
    doors: Vec<JoinHandle<()>>,
    close: watch::Sender<bool>,
    stop: watch::Sender<bool>,
}

/// How many tries a listener gets: a port may be in `TIME_WAIT` for a moment after a restart.
const BIND_TRIES: u32 = 400;
/// Pause between two of them.
const BIND_AGAIN: Duration = Duration::from_millis(5);

async fn bind(
    platform: &Arc<dyn Platform>,
    address: &str,
) -> Result<Box<dyn crate::platform::Listener>, StartError> {
    let mut tries = 0;
    loop {
        match platform.bind(address).await {
            Ok(listener) => return Ok(listener),
            Err(_) if tries < BIND_TRIES => {
                tries += 1;
                tokio::time::sleep(BIND_AGAIN).await;
            }
            Err(source) => return Err(StartError::Listen { address: address.to_owned(), source }),
        }
    }
}

/// How the gossip's driver asks the groups that this node leads how far they are.
fn confirm(core: &Arc<Core>) -> Confirm {
    let core = Arc::downgrade(core);
    Arc::new(move |groups| {
        let core = core.upgrade();
        Box::pin(async move {
            match core {
                Some(core) => core.read_index_here(groups).await,
                None => Vec::new(),
            }
        })
    })
}

/// Opens the node's doors: to peers and to whoever reads metrics, and to clients, also those of AWS, where the settings ask for them.
async fn listen(
    core: &Arc<Core>,
    tls: Option<NodeTls>,
    console_greeting: Greeting,
    stopped: watch::Receiver<bool>,
    closed: watch::Receiver<bool>,
) -> Result<[Vec<JoinHandle<()>>; 2], StartError> {
    let at = &core.config.listen;
    let connections_max = core.config.limits.connections_max;
    let peer_greeting = tls
        .clone()
        .map_or_else(|| Greeting::KnownPeers(Arc::clone(&core.platform)), Greeting::Peers);
    let aws_greeting = tls.clone().map_or(Greeting::Plain, Greeting::Aws);
    let client_greeting = tls.map_or(Greeting::Plain, Greeting::Clients);
    let listener = bind(&core.platform, &at.peer).await?;
    let listener = incoming(listener, peer_greeting, Proxies::default(), connections_max);
    let peers = grpc::serve_peers(Arc::clone(core), listener, stopped);
    let mut tasks = vec![tokio::spawn(peers)];
    let proxies = Proxies::read(&at.proxies).unwrap_or_default();
    let listener = bind(&core.platform, &at.grpc).await?;
    let listener = incoming(listener, client_greeting, proxies.clone(), connections_max);
    let clients = grpc::serve_clients(Arc::clone(core), listener, closed.clone());
    let mut doors = vec![tokio::spawn(clients)];
    if !at.console.is_empty() {
        let listener = bind(&core.platform, &at.console).await?;
        let listener = incoming(listener, console_greeting, proxies.clone(), connections_max);
        doors.push(tokio::spawn(console::serve(Arc::clone(core), listener, closed.clone())));
    }
    if !at.aws.is_empty() {
        let listener = bind(&core.platform, &at.aws).await?;
        let listener = incoming(listener, aws_greeting, proxies, connections_max);
        doors.push(tokio::spawn(aws::serve(Arc::clone(core), listener, closed)));
    }
    if !at.metrics.is_empty() {
        let listener = bind(&core.platform, &at.metrics).await?;
        let asked = Arc::downgrade(core);
        let ready =
            Arc::new(move || asked.upgrade().is_some_and(|core| core.check_standing().is_ok()));
        tasks.push(tokio::spawn(server::serve(listener, Arc::clone(&core.metrics), ready)));
    }
    Ok([tasks, doors])
}

/// The driver of the gossip, which begins from the stored clock.
async fn driver(core: &Arc<Core>, store: &NodeStore, clock: Clock, seed: u64) -> Driver {
    let gossip = &core.config.gossip;
    let config = ReplicaConfig {
        me: core.me,
        region: core.region.clone(),
        digest_every: Duration::from_millis(gossip.digest_ms),
        antientropy_every: Duration::from_millis(gossip.anti_entropy_ms),
        probe_every: Duration::from_millis(gossip.probe_ms),
    };
    let mut replica = Replica::new(config, clock, seed);
    replica.write_as(core.region_lane.incarnation().await);
    let groups = replica.published_clock().iter().filter_map(|(origin, _)| origin.group());
    let digests = core.digests.of(groups);
    replica.begin_with(&digests);
    replica.set_validator(check_writer);
    replica.believe_writers_and_voters();
    Driver {
        replica,
        gossip: core.gossip.clone(),
        store: store.clone(),
        views: Arc::clone(&core.views),
        digests: Arc::clone(&core.digests),
        gate: Arc::clone(&core.gate),
        peers: Arc::clone(&core.peers),
        platform: Arc::clone(&core.platform),
        metrics: Arc::clone(&core.metrics),
        confirm: confirm(core),
        me: core.me,
        home_region: core.config.region.clone(),
        waiting: crate::gossip::Waiting::default(),
        fresh_noted: Duration::ZERO,
        collection: Collection::new(Duration::from_millis(gossip.tombstone_grace_ms)),
        collecting: Clock::default(),
        lane: Arc::clone(&core.region_lane),
        vouching: Arc::clone(&core.vouching),
        forgotten: false,
        answers: VecDeque::new(),
        tended: Duration::ZERO,
        examined: Duration::ZERO,
        swept: core.platform.monotonic(),
    }
}

/// What the node can say of itself from its start on.
fn own_health(platform: &dyn Platform, tls: Option<&NodeTls>, store: &NodeStore) -> OwnHealth {
    OwnHealth {
        started: platform.monotonic(),
        expires: tls.map(|t| t.expires).unwrap_or_default(),
        engine: Arc::clone(store.engine()),
    }
}

impl Node {
    /// Starts a node. It serves at once, from what its store has; [`Node::ready`] says when it decides.
    #[expect(clippy::too_many_lines, reason = "the one place that puts the parts together")]
    pub async fn start(
        mut config: NodeConfig,
        platform: Arc<dyn Platform>,
    ) -> Result<Self, StartError> {
        config.check()?;
        let region = RegionName::new(&config.region)?;
        let me = NodeId(config.node);
        let tls =
            if platform.tls() { Some(NodeTls::load(&config.tls, &config.cluster)?) } else { None };
        let console_greeting = console::greeting(&config.console, tls.clone())?;
        let console_ends = match &console_greeting {
            Greeting::Aws(own) if config.console.certificate.is_some() => own.expires.0,
            _ => None,
        };
        let cluster_key = read_keys(&config)?;
        let recovery_key = config.recovery_key.as_deref().map(read_recovery_key).transpose()?;
        let store = open_store(&config, platform.as_ref())?;
        claim(&config, &cluster_key, &store).await?;
        if store.began_anew()? {
            // It belongs to a cluster that knows it, and must never found another.
            config.founding = None;
        }
        let (view, digests) = load(&store, cluster_key.digest_key())?;
        let max =
            upgrade::supported_version(config.raft.apply_version_max, Core::development(&view));
        if let Some((group, version)) = upgrade::beyond(&view, max) {
            return Err(StartError::Version { group, version, max });
        }
        distrust::check(&config, &view).map_err(StartError::Distrust)?;
        crate::sign_in::check_console_name(&config, &view).map_err(StartError::ConsoleName)?;
        let clock = view.positions.clone();
        let admissions = Admissions::open(&store, &view).await?;
        let marks = Marks::open(&store, platform.as_ref())?;
        // Nothing that comes of the directory could be verified.
        let new = view.directory.placement(GroupId::DIRECTORY).is_none();
        let cluster_clock = Arc::new(ClusterClock::new(platform));
        cluster_clock.follow(view.directory.cluster());
        let platform: Arc<dyn Platform> = Arc::<ClusterClock>::clone(&cluster_clock);
        let mut fresh = [0; 8];
        platform.entropy(&mut fresh);
        let seed = u64::from_le_bytes(fresh);
        let link = Arc::new(LinkModel::new(config.node));
        let views = Arc::new(Views::new(view, Arc::clone(&platform)));
        let identity = Me {
            cluster: config.cluster.clone(),
            node: me,
            region: region.clone(),
            views: Arc::clone(&views),
            suspected: Arc::default(),
        };
        let dialer = Dialer {
            platform: Arc::clone(&platform),
            tls: tls.clone(),
            views: Arc::clone(&views),
            key_check: cluster_key.check_value(),
        };
        let peers = Arc::new(Peers::new(identity, dialer, Arc::clone(&link)));
        let (gossip, queues) = Gossip::new();
        let lane = RegionLane::open(
            me,
            store.clone(),
            Arc::clone(&views),
            gossip.clone(),
            Arc::clone(&platform),
            config.limits.written_bytes_max,
        );
        let region_lane = Arc::new(lane.await?);
        let node_key = Arc::new(vouching::signing_key(&store, platform.as_ref()).await?);
        let cluster_key = cluster_key.issuing_as(config.node, Arc::clone(&node_key));
        let trail = Trail::open(&config, &platform, Arc::clone(&node_key))?;
        let vouching = Arc::new(Vouching::new(
            me,
            node_key,
            Arc::clone(&views),
            Arc::clone(&platform),
            Arc::clone(&gossip.freshness),
        ));
        if config.relearn {
            tracing::warn!(
                "this node believes of the directory what the nodes of its settings say"
            );
        }
        if config.relearn || new {
            vouching.learn_from(config.peers.iter().map(|p| p.node));
        }
        region_lane.sign_with(Arc::clone(&vouching));
        let recoveries = Arc::new(Recoveries::open(&store)?);
        let empty = digests.empty();
        vouching.know(Beside { recoveries: Arc::clone(&recoveries), empty });
        let metrics = Arc::new(Metrics::new());
        let core = Arc::new(Core {
            me,
            region: region.clone(),
            platform: Arc::clone(&platform),
            clock: cluster_clock,
            link,
            gate: Arc::new(Gate::new(me)),
            own: own_health(platform.as_ref(), tls.as_ref(), &store),
            views,
            digests: Arc::new(digests),
            gossip,
            region_lane,
            uses: Uses::default(),
            trail,
            vouching,
            moment: Moment::default(),
            attempts: Attempts::default(),
            arrivals: Places::new(config.limits.calls_max),
            open_calls: Places::new(OPEN_CALLS_MAX),
            calls: Shares::new((config.limits.calls_max / CALLS_PART).max(1)),
            heavy: Heavy::default(),
            peer_door: PeerDoor::default(),
            peers: Arc::clone(&peers),
            metrics: Arc::clone(&metrics),
            cluster_key,
            signing_keys: tidegate_authn::SigningKeyCache::default(),
            issuers: Issuers::new(&config.federation, Arc::clone(&platform))?,
            groups: RwLock::new(BTreeMap::new()),
            last_token: arc_swap::ArcSwap::default(),
            fresh_before_start: crate::gossip::read_freshness(&store)?,
            leaders: RwLock::new(BTreeMap::new()),
            standing: watch::Sender::new(Standing::Serving),
            store: store.clone(),
            recoveries,
            admissions,
            marks,
            forks: Arc::new(Forks::open(&store)?),
            recovery_key,
            fences: Fences::default(),
            recovering: tokio::sync::Mutex::default(),
            look_again: tokio::sync::Notify::new(),
            config: config.clone(),
        });
        core.peers.set(&warden::places(&core, &core.views.load()));
        if new && store.began_anew()? {
            *core.peer_door.refill.lock() = Some(Refill::default());
        }
        admission::look(&core).await?;
        let (stop, stopped) = watch::channel(false);
        let (close, closed) = watch::channel(false);
        let mut tasks = Vec::new();
        let driver = driver(&core, &store, clock, seed).await;
        tasks.push(tokio::spawn(driver.run(queues)));
        let links = config.links.iter().map(crate::config::Link::read);
        let links = Mutex::new(links.collect::<Result<_, _>>()?);
        let committer = store.committer().clone();
        let warden = Warden {
            core: Arc::clone(&core),
            store: store.clone(),
            known: Mutex::default(),
            links,
        };
        let changes = core.views.changes();
        // Read at the first call it would hold up all others.
        let _services = catalogue::services();
        grpc::prepare();
        warden.look().await?;
        let [served, doors] = listen(&core, tls, console_greeting, stopped, closed).await?;
        tasks.extend(served);
        tasks.push(tokio::spawn(warden.watch(changes)));
        divergence::reopen(&core)?;
        backup::recall(&core)?;
        tasks.push(tokio::spawn(divergence::run(Arc::clone(&core))));
        tasks.push(tokio::spawn(admission::run(Arc::clone(&core))));
        tasks.push(tokio::spawn(marks::run(Arc::clone(&core))));
        tasks.push(tokio::spawn(certificates::run(Arc::clone(&core), console_ends)));
        tasks.push(tokio::spawn(founding::run(Arc::clone(&core))));
        tasks.push(tokio::spawn(voters::run(Arc::clone(&core))));
        tasks.push(tokio::spawn(upgrade::run(Arc::clone(&core))));
        tasks.push(tokio::spawn(distrust::run(Arc::clone(&core))));
        tasks.push(tokio::spawn(sealing::run(Arc::clone(&core))));
        tasks.push(tokio::spawn(departure::run(Arc::clone(&core))));
        tasks.push(tokio::spawn(moves::run(Arc::clone(&core), store.clone())));
        tasks.push(tokio::spawn(returning::run(Arc::clone(&core), store)));
        tasks.push(tokio::spawn(vouching::register(Arc::clone(&core))));
        tasks.push(tokio::spawn(region::import(Arc::clone(&core))));
        tasks.push(tokio::spawn(region::tell_uses(Arc::clone(&core))));
        let writer = Arc::default();
        tasks.push(tokio::spawn(audit::writer::run(Arc::clone(&core), Arc::clone(&writer))));
        tasks.push(tokio::spawn(audit::pull::run(Arc::clone(&core))));
        tasks.push(tokio::spawn(audit::sinks::run(Arc::clone(&core))));
        Ok(Self { core, committer, writer, tasks, doors, close, stop })
    }

    /// Returns once the node knows its cluster and the operator's account: from then on it decides.
    pub async fn ready(&self) {
        let mut changes = self.core.views.changes();
        loop {
            let view = self.core.views.load();
            let operator = view
                .directory
                .cluster()
                .and_then(|c| tidegate_policy::AccountId::from_u64(c.operator).ok());
            if operator.is_some_and(|o| view.account(o).is_ok()) {
                return;
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Waits until this node has heard from every Raft group and knows the signing keys of `nodes`.
    /// In a new cluster that happens shortly after [`Node::ready`].
    pub async fn bootstrapped(&self, nodes: &[u64]) {
        let is_done = |view: &View| {
            let has_started = |group| {
                let mut positions = view.positions.iter();
                positions.any(|(origin, _)| origin.group() == Some(GroupId(group)))
            };
            view.directory.placements().all(|placement| has_started(placement.group))
                && nodes.iter().all(|node| view.directory.signing_keys_of(*node).next().is_some())
        };
        let mut changes = self.core.views.changes();
        while !is_done(&self.core.views.load()) && changes.changed().await.is_ok() {}
    }

    /// Returns once the node was evicted, has handed over what it alone had, and its store is to be emptied: it must be shut down, and
    /// begins anew with its next start.
    pub async fn evicted(&self) {
        let mut standing = self.core.standing.subscribe();
        if standing.wait_for(|s| *s == Standing::Void).await.is_err() {
            core::future::pending::<()>().await;
        }
    }

    /// Returns once the node can't go on, with the reason: a disk that failed, or a row that is not what was written. Whoever runs it must
    /// end it then, and start it again: a start reads what is really there, and refuses what is damaged. Until it is ended it answers from
    /// what it has, which grows old.
    pub async fn failed(&self) -> StoreError {
        self.committer.failed().await
    }

    /// Waits until the published view covers a token: from then on the node decides on what the token's holder has seen. Gives when
    /// that view was published, in the monotonic time of the platform; `None` when `patience` ran out first.
    ///
    /// # Errors
    /// The token is none of this cluster's.
    pub async fn covers(
        &self,
        token: &str,
        patience: Duration,
    ) -> Result<Option<Duration>, ServiceError> {
        let view = self.core.views.load();
        let token = Token::read_in(&self.core.cluster_key, &view, token)?;
        let covering = self.core.views.covering(&token.positions, patience).await;
        Ok(covering.map(|view| view.published_at))
    }

    /// Its number.
    pub fn id(&self) -> NodeId {
        self.core.me
    }

    /// The cluster's id and whether it was created in development mode; `None` before it was founded.
    pub fn cluster(&self) -> Option<(String, bool)> {
        let view = self.core.views.load();
        view.directory.cluster().map(|c| (c.id.clone(), c.development))
    }

    /// Makes accounts with chosen ids and keys, in development mode. Gives a token that covers them.
    ///
    /// # Errors
    /// See [`Planted`]: the cluster is not in development mode, or refuses a command.
    pub async fn plant(&self, accounts: &[Planted]) -> Result<String, ServiceError> {
        planting::plant(&self.core, accounts).await
    }

    /// Gives the operator's root user a first password, in development mode. One that it has stays.
    pub async fn plant_root_password(&self, password: &str) -> Result<(), ServiceError> {
        planting::root_password(&self.core, password).await
    }

    /// Its links, for whoever runs it in development mode.
    pub fn links(&self) -> &Arc<LinkModel> {
        &self.core.link
    }

    /// What holds back changes that have arrived, for whoever runs it in development mode.
    pub fn gate(&self) -> &Arc<Gate> {
        &self.core.gate
    }

    /// Its metrics, as Prometheus reads them.
    pub fn metrics(&self) -> String {
        self.core.metrics.text()
    }

    /// Stops the node while its cluster goes on: other voters take over what it leads, calls that were begun are answered, and
    /// then it ends as by [`Node::shutdown`].
    pub async fn retire(mut self) {
        departure::before_stop(&self.core).await;
        self.close.send_replace(true);
        let finished = futures::future::join_all(&mut self.doors);
        if tokio::time::timeout(FINISH_MAX, finished).await.is_err() {
            tracing::info!("calls that are still under way are broken off");
        }
        audit::before_stop(&self.core).await;
        self.shutdown().await;
    }

    /// Stops the node: no new calls, groups down, tasks ended. What was acknowledged is durable already.
    pub async fn shutdown(self) {
        self.close.send_replace(true);
        self.stop.send_replace(true);
        let groups: Vec<Group> = self.core.groups.read().values().cloned().collect();
        for group in groups {
            group.shutdown().await;
        }
        for task in self.tasks.into_iter().chain(self.doors).filter(|task| !task.is_finished()) {
            task.abort();
            // Its listener is free once it has ended.
            let _aborted = task.await.is_err();
        }
        audit::writer::end(&self.core, self.writer).await;
        marks::end(&self.core).await;
        self.core.peers.set(&BTreeMap::new());
        self.core.groups.write().clear();
    }
}

pub(crate) fn read_keys(config: &NodeConfig) -> Result<ClusterKey, StartError> {
    let refused =
        |path: &Path, why: String| StartError::ClusterKey { path: path.to_path_buf(), why };
    let read = |path: &Path| fs::read_to_string(path).map_err(|e| refused(path, e.to_string()));
    let path = &config.cluster_key;
    let key = ClusterKey::from_hex(&read(path)?).map_err(|e| refused(path, e.to_string()))?;
    match &config.sealing_key {
        Some(path) => key.with_secrets(&read(path)?).map_err(|e| refused(path, e.to_string())),
        None => Ok(key),
    }
}

fn read_recovery_key(path: &Path) -> Result<[u8; PUBLIC_KEY_BYTES], StartError> {
    let refused = |why: String| StartError::RecoveryKey { path: path.to_path_buf(), why };
    let text = fs::read_to_string(path).map_err(|e| refused(e.to_string()))?;
    recovery_public_key(&text).map_err(|e| refused(e.to_string()))
}
