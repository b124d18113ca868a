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

use crate::seed::{self, Planted};
use tidegate_api::{context::Moment, jwks_cache::JwksCache, limits::attempts::Attempts};
use tidegate_audit_log::{
    log::{self, Trail},
    writer::Writer,
};
use tidegate_cluster::{
    attestation::{self, Attestation, Beside},
    clock::ClusterClock,
    cluster::{Cluster, NodeStatus, OwnHealth},
    config::NodeConfig,
    forks::Forks,
    gossip::{Confirm, Driver, Gossip, tombstone_gc::Collection},
    local_log::{self, LocalLog, Usage},
    peer_authz::{PeerAuthz, Refill},
    peers::{Me, Peers},
    propagation_delay::PropagationDelay,
    recovery::Recoveries,
    views::Views,
};
use tidegate_controllers::{
    account_migration, backup, bootstrap, cert_expiry,
    consistency_check::{self, Fences},
    key_rotation,
    membership::{
        decommission, node_revocation, rejoin,
        voter_admission::{self, Admissions},
        voters,
    },
    rollback_detection::{self, Marks},
    topology::{self, TopologyController},
    upgrade,
};
use tidegate_frontend::{aws, console, grpc};
use tidegate_net::{
    connection::{Dialer, Greeting, incoming},
    connection_limiter::ConnectionLimiter,
    fair_limiter::{FairLimiter, Heavy},
    fault_injection::LinkModel,
    platform::Platform,
    proxy_protocol::Proxies,
    telemetry::{metrics::Metrics, server},
    tls::NodeTls,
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
    cluster: Arc<Cluster>,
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
) -> Result<Box<dyn tidegate_net::platform::Listener>, StartError> {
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
fn confirm(cluster: &Arc<Cluster>) -> Confirm {
    let cluster = Arc::downgrade(cluster);
    Arc::new(move |groups| {
        let cluster = cluster.upgrade();
        Box::pin(async move {
            match cluster {
                Some(cluster) => cluster.read_index_here(groups).await,
                None => Vec::new(),
            }
        })
    })
}

/// Opens the node's doors: to peers and to whoever reads metrics, and to clients, also those of AWS, where the settings ask for them.
async fn listen(
    cluster: &Arc<Cluster>,
    tls: Option<NodeTls>,
    console_greeting: Greeting,
    stopped: watch::Receiver<bool>,
    closed: watch::Receiver<bool>,
) -> Result<[Vec<JoinHandle<()>>; 2], StartError> {
    let at = &cluster.config.listen;
    let connections_max = cluster.config.limits.connections_max;
    let peer_greeting = tls
        .clone()
        .map_or_else(|| Greeting::KnownPeers(Arc::clone(&cluster.platform)), Greeting::Peers);
    let aws_greeting = tls.clone().map_or(Greeting::Plain, Greeting::Aws);
    let client_greeting = tls.map_or(Greeting::Plain, Greeting::Clients);
    let listener = bind(&cluster.platform, &at.peer).await?;
    let listener = incoming(listener, peer_greeting, Proxies::default(), connections_max);
    let peers = grpc::serve_peers(Arc::clone(cluster), listener, stopped);
    let mut tasks = vec![tokio::spawn(peers)];
    let proxies = Proxies::read(&at.proxies).unwrap_or_default();
    let listener = bind(&cluster.platform, &at.grpc).await?;
    let listener = incoming(listener, client_greeting, proxies.clone(), connections_max);
    let clients = grpc::serve_clients(Arc::clone(cluster), listener, closed.clone());
    let mut doors = vec![tokio::spawn(clients)];
    if !at.console.is_empty() {
        let listener = bind(&cluster.platform, &at.console).await?;
        let listener = incoming(listener, console_greeting, proxies.clone(), connections_max);
        doors.push(tokio::spawn(console::serve(Arc::clone(cluster), listener, closed.clone())));
    }
    if !at.aws.is_empty() {
        let listener = bind(&cluster.platform, &at.aws).await?;
        let listener = incoming(listener, aws_greeting, proxies, connections_max);
        doors.push(tokio::spawn(aws::serve(Arc::clone(cluster), listener, closed)));
    }
    if !at.metrics.is_empty() {
        let listener = bind(&cluster.platform, &at.metrics).await?;
        let asked = Arc::downgrade(cluster);
        let ready =
            Arc::new(move || asked.upgrade().is_some_and(|cluster| cluster.check_ready().is_ok()));
        tasks.push(tokio::spawn(server::serve(listener, Arc::clone(&cluster.metrics), ready)));
    }
    Ok([tasks, doors])
}

/// The driver of the gossip, which begins from the stored clock.
async fn driver(cluster: &Arc<Cluster>, store: &NodeStore, clock: Clock, seed: u64) -> Driver {
    let gossip = &cluster.config.gossip;
    let config = ReplicaConfig {
        me: cluster.me,
        region: cluster.region.clone(),
        digest_every: Duration::from_millis(gossip.digest_ms),
        antientropy_every: Duration::from_millis(gossip.anti_entropy_ms),
        probe_every: Duration::from_millis(gossip.probe_ms),
    };
    let mut replica = Replica::new(config, clock, seed);
    replica.write_as(cluster.local_log.incarnation().await);
    let groups = replica.published_clock().iter().filter_map(|(origin, _)| origin.group());
    let digests = cluster.digests.of(groups);
    replica.begin_with(&digests);
    replica.set_validator(check_writer);
    replica.believe_writers_and_voters();
    Driver {
        replica,
        gossip: cluster.gossip.clone(),
        store: store.clone(),
        views: Arc::clone(&cluster.views),
        digests: Arc::clone(&cluster.digests),
        gate: Arc::clone(&cluster.propagation_delay),
        peers: Arc::clone(&cluster.peers),
        platform: Arc::clone(&cluster.platform),
        metrics: Arc::clone(&cluster.metrics),
        confirm: confirm(cluster),
        me: cluster.me,
        home_region: cluster.config.region.clone(),
        waiting: tidegate_cluster::gossip::Waiting::default(),
        fresh_noted: Duration::ZERO,
        collection: Collection::new(Duration::from_millis(gossip.tombstone_grace_ms)),
        collecting: Clock::default(),
        lane: Arc::clone(&cluster.local_log),
        vouching: Arc::clone(&cluster.attestation),
        forgotten: false,
        answers: VecDeque::new(),
        tended: Duration::ZERO,
        examined: Duration::ZERO,
        swept: cluster.platform.monotonic(),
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
            upgrade::supported_version(config.raft.apply_version_max, Cluster::development(&view));
        if let Some((group, version)) = upgrade::beyond(&view, max) {
            return Err(StartError::Version { group, version, max });
        }
        node_revocation::check(&config, &view).map_err(StartError::Distrust)?;
        tidegate_frontend::sign_in::check_console_name(&config, &view)
            .map_err(StartError::ConsoleName)?;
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
        let lane = LocalLog::open(
            me,
            store.clone(),
            Arc::clone(&views),
            gossip.clone(),
            Arc::clone(&platform),
            config.limits.written_bytes_max,
        );
        let local_log = Arc::new(lane.await?);
        let node_key = Arc::new(attestation::signing_key(&store, platform.as_ref()).await?);
        let cluster_key = cluster_key.issuing_as(config.node, Arc::clone(&node_key));
        let trail = Trail::open(&config, &platform, Arc::clone(&node_key))?;
        let vouching = Arc::new(Attestation::new(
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
        local_log.sign_with(Arc::clone(&vouching));
        let recoveries = Arc::new(Recoveries::open(&store)?);
        let empty = digests.empty();
        vouching.know(Beside { recoveries: Arc::clone(&recoveries), empty });
        let metrics = Arc::new(Metrics::new());
        let cluster = Arc::new(Cluster {
            me,
            region: region.clone(),
            platform: Arc::clone(&platform),
            clock: cluster_clock,
            link,
            gate: Arc::new(PropagationDelay::new(me)),
            own: own_health(platform.as_ref(), tls.as_ref(), &store),
            views,
            digests: Arc::new(digests),
            gossip,
            local_log,
            uses: Usage::default(),
            trail,
            vouching,
            moment: Moment::default(),
            attempts: Attempts::default(),
            arrivals: ConnectionLimiter::new(config.limits.calls_max),
            open_calls: ConnectionLimiter::new(OPEN_CALLS_MAX),
            calls: FairLimiter::new((config.limits.calls_max / CALLS_PART).max(1)),
            heavy: Heavy::default(),
            peer_door: PeerAuthz::default(),
            peers: Arc::clone(&peers),
            metrics: Arc::clone(&metrics),
            cluster_key,
            signing_keys: tidegate_authn::SigningKeyCache::default(),
            issuers: JwksCache::new(&config.federation, Arc::clone(&platform))?,
            groups: RwLock::new(BTreeMap::new()),
            last_token: arc_swap::ArcSwap::default(),
            fresh_before_start: tidegate_cluster::gossip::read_freshness(&store)?,
            leaders: RwLock::new(BTreeMap::new()),
            standing: watch::Sender::new(NodeStatus::Serving),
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
        cluster.peers.set(&topology::places(&cluster, &cluster.views.load()));
        if new && store.began_anew()? {
            *cluster.peer_authz.refill.lock() = Some(Refill::default());
        }
        voter_admission::look(&cluster).await?;
        let (stop, stopped) = watch::channel(false);
        let (close, closed) = watch::channel(false);
        let mut tasks = Vec::new();
        let driver = driver(&cluster, &store, clock, seed).await;
        tasks.push(tokio::spawn(driver.run(queues)));
        let links = config.links.iter().map(tidegate_cluster::config::Link::read);
        let links = Mutex::new(links.collect::<Result<_, _>>()?);
        let committer = store.committer().clone();
        let warden = TopologyController {
            cluster: Arc::clone(&cluster),
            store: store.clone(),
            known: Mutex::default(),
            links,
        };
        let changes = cluster.views.changes();
        // Read at the first call it would hold up all others.
        let _services = catalogue::services();
        grpc::prepare();
        warden.look().await?;
        let [served, doors] = listen(&cluster, tls, console_greeting, stopped, closed).await?;
        tasks.extend(served);
        tasks.push(tokio::spawn(warden.watch(changes)));
        consistency_check::reopen(&cluster)?;
        backup::recall(&cluster)?;
        tasks.push(tokio::spawn(consistency_check::run(Arc::clone(&cluster))));
        tasks.push(tokio::spawn(voter_admission::run(Arc::clone(&cluster))));
        tasks.push(tokio::spawn(rollback_detection::run(Arc::clone(&cluster))));
        tasks.push(tokio::spawn(cert_expiry::run(Arc::clone(&cluster), console_ends)));
        tasks.push(tokio::spawn(bootstrap::run(Arc::clone(&cluster))));
        tasks.push(tokio::spawn(voters::run(Arc::clone(&cluster))));
        tasks.push(tokio::spawn(upgrade::run(Arc::clone(&cluster))));
        tasks.push(tokio::spawn(node_revocation::run(Arc::clone(&cluster))));
        tasks.push(tokio::spawn(key_rotation::run(Arc::clone(&cluster))));
        tasks.push(tokio::spawn(decommission::run(Arc::clone(&cluster))));
        tasks.push(tokio::spawn(account_migration::run(Arc::clone(&cluster), store.clone())));
        tasks.push(tokio::spawn(rejoin::run(Arc::clone(&cluster), store)));
        tasks.push(tokio::spawn(attestation::register(Arc::clone(&cluster))));
        tasks.push(tokio::spawn(local_log::import(Arc::clone(&cluster))));
        tasks.push(tokio::spawn(local_log::tell_uses(Arc::clone(&cluster))));
        let writer = Arc::default();
        tasks.push(tokio::spawn(log::writer::run(Arc::clone(&cluster), Arc::clone(&writer))));
        tasks.push(tokio::spawn(log::pull::run(Arc::clone(&cluster))));
        tasks.push(tokio::spawn(log::sinks::run(Arc::clone(&cluster))));
        Ok(Self { cluster, committer, writer, tasks, doors, close, stop })
    }

    /// Returns once the node knows its cluster and the operator's account: from then on it decides.
    pub async fn ready(&self) {
        let mut changes = self.cluster.views.changes();
        loop {
            let view = self.cluster.views.load();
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
        let mut changes = self.cluster.views.changes();
        while !is_done(&self.cluster.views.load()) && changes.changed().await.is_ok() {}
    }

    /// Returns once the node was evicted, has handed over what it alone had, and its store is to be emptied: it must be shut down, and
    /// begins anew with its next start.
    pub async fn evicted(&self) {
        let mut standing = self.cluster.status.subscribe();
        if standing.wait_for(|s| *s == NodeStatus::Void).await.is_err() {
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
        let view = self.cluster.views.load();
        let token = Token::read_in(&self.cluster.cluster_key, &view, token)?;
        let covering = self.cluster.views.covering(&token.positions, patience).await;
        Ok(covering.map(|view| view.published_at))
    }

    /// Its number.
    pub fn id(&self) -> NodeId {
        self.cluster.me
    }

    /// The cluster's id and whether it was created in development mode; `None` before it was founded.
    pub fn cluster(&self) -> Option<(String, bool)> {
        let view = self.cluster.views.load();
        view.directory.cluster().map(|c| (c.id.clone(), c.development))
    }

    /// Makes accounts with chosen ids and keys, in development mode. Gives a token that covers them.
    ///
    /// # Errors
    /// See [`Planted`]: the cluster is not in development mode, or refuses a command.
    pub async fn plant(&self, accounts: &[Planted]) -> Result<String, ServiceError> {
        seed::plant(&self.cluster, accounts).await
    }

    /// Gives the operator's root user a first password, in development mode. One that it has stays.
    pub async fn plant_root_password(&self, password: &str) -> Result<(), ServiceError> {
        seed::root_password(&self.cluster, password).await
    }

    /// Its links, for whoever runs it in development mode.
    pub fn links(&self) -> &Arc<LinkModel> {
        &self.cluster.link
    }

    /// What holds back changes that have arrived, for whoever runs it in development mode.
    pub fn gate(&self) -> &Arc<PropagationDelay> {
        &self.cluster.propagation_delay
    }

    /// Its metrics, as Prometheus reads them.
    pub fn metrics(&self) -> String {
        self.cluster.metrics.text()
    }

    /// Stops the node while its cluster goes on: other voters take over what it leads, calls that were begun are answered, and
    /// then it ends as by [`Node::shutdown`].
    pub async fn retire(mut self) {
        decommission::before_stop(&self.cluster).await;
        self.close.send_replace(true);
        let finished = futures::future::join_all(&mut self.doors);
        if tokio::time::timeout(FINISH_MAX, finished).await.is_err() {
            tracing::info!("calls that are still under way are broken off");
        }
        log::before_stop(&self.cluster).await;
        self.shutdown().await;
    }

    /// Stops the node: no new calls, groups down, tasks ended. What was acknowledged is durable already.
    pub async fn shutdown(self) {
        self.close.send_replace(true);
        self.stop.send_replace(true);
        let groups: Vec<Group> = self.cluster.groups.read().values().cloned().collect();
        for group in groups {
            group.shutdown().await;
        }
        for task in self.tasks.into_iter().chain(self.doors).filter(|task| !task.is_finished()) {
            task.abort();
            // Its listener is free once it has ended.
            let _aborted = task.await.is_err();
        }
        log::writer::end(&self.cluster, self.writer).await;
        rollback_detection::end(&self.cluster).await;
        self.cluster.peers.set(&BTreeMap::new());
        self.cluster.groups.write().clear();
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
