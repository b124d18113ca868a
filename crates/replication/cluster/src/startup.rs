//! Assembles a [`Cluster`] and its gossip driver from a node's [`Storage`].

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use parking_lot::RwLock;
use tidegate_authn::{ClusterKey, NodeKey};
use tidegate_model::node_local::check_writer;
use tidegate_net::{
    fault_injection::LinkModel,
    platform::{BoxFuture, Platform},
    telemetry::metrics::Metrics,
    tls::NodeTls,
};
use tidegate_replica::{Clock, GroupId, NodeId, Replica, ReplicaConfig};
use tidegate_service::NotServing;
use tidegate_store::{NodeStore, StoreError};
use tokio::sync::Notify;

use crate::{
    clock::ClusterClock,
    cluster::{Cluster, ClusterHandle, LocalHealth, YieldedGroups},
    config::NodeConfig,
    gossip::{Gossip, Queues},
    gossip_driver::{ConfirmFn, GossipDriver, PendingMerges, TombstoneGc, read_freshness},
    histories::Forks,
    local_log::LocalLog,
    peer_activity::{PeerAuthz, ResyncState},
    peers::{Peers, dial::Dialer},
    propagation_delay::PropagationDelay,
    recovery::Recoveries,
    replay,
    serving::{NodeStatus, ServingState},
    signing::{self, Attestation},
    storage::{OpenError, Storage},
    trust::{self, Trust},
    views::Views,
};

impl Cluster {
    /// Builds a node's cluster state. Starts no tasks, Raft groups or connections.
    pub async fn open(
        storage: Storage,
        platform: Arc<dyn Platform>,
        tls: Option<NodeTls>,
    ) -> Result<(Arc<Self>, GossipTask), OpenError> {
        let Storage { config, trust, store, mut view, region, digests, cluster_key, recovery_key } =
            storage;
        let recoveries = Arc::new(Recoveries::open(&store)?);
        replay::load(&store, &recoveries, &mut view)?;
        let (me, positions) = (NodeId(config.node), view.positions.clone());
        let pending = PendingMerges::resume(&store, &view)?;
        let is_new = view.directory.placement(GroupId::DIRECTORY).is_none();
        let clock = Arc::new(ClusterClock::new(platform, me));
        clock.follow(view.directory.cluster());
        let platform: Arc<dyn Platform> = Arc::<ClusterClock>::clone(&clock);
        let seed = new_seed(platform.as_ref());
        let (link, metrics) = (Arc::new(LinkModel::new(config.node)), Arc::new(Metrics::new()));
        let views = Arc::new(Views::new(view, Arc::clone(&platform)));
        crate::rosters::stored::restore(&store, &views, config.resync)?;
        let dialer = new_dialer(&config, &platform, tls.clone(), &views, &cluster_key);
        let peers = Arc::new(Peers::new(&config.cluster, me, &region, dialer, &clock, &link));
        let (gossip, queues) = Gossip::new();
        let local_log = LocalLog::open(
            me,
            store.clone(),
            Arc::clone(&views),
            gossip.clone(),
            Arc::clone(&platform),
            config.limits.local_log_bytes_max,
        );
        let mut local_log = local_log.await?;
        if trust.untrusted().is_some() {
            local_log.set_read_only();
        }
        let local_log = Arc::new(local_log);
        let node_key = Arc::new(signing::signing_key(&store, platform.as_ref()).await?);
        let cluster_key = cluster_key.with_issuer(config.node, Arc::clone(&node_key));
        let attestation =
            new_attestation(&config, is_new, node_key, &views, &platform, &gossip, &recoveries);
        local_log.set_signer(Arc::clone(&attestation));
        let cluster = Self {
            health: new_health(platform.monotonic(), tls),
            handle: ClusterHandle { config, me, region, platform, views, metrics },
            clock,
            link,
            propagation_delay: Arc::new(PropagationDelay::new(me)),
            digests: Arc::new(digests),
            gossip,
            local_log,
            attestation,
            peers,
            peer_authz: PeerAuthz::default(),
            cluster_key,
            groups: RwLock::default(),
            operator_choices: parking_lot::Mutex::default(),
            group_changes: tokio::sync::watch::Sender::new(()),
            last_token: arc_swap::ArcSwap::default(),
            fresh_before_start: read_freshness(&store)?,
            leaders: RwLock::default(),
            serving: Arc::new(new_serving_state(&trust, &store, is_new)?),
            trust,
            recoveries,
            forks: Arc::new(Forks::open(&store)?),
            store,
            recovery_key,
            reconcile_now: Notify::new(),
        };
        if is_new && trust::is_replacement(&cluster.store)? {
            *cluster.peer_authz.resync.lock() = Some(ResyncState::default());
        }
        Ok((Arc::new(cluster), GossipTask { queues, positions, pending, seed }))
    }
}

fn new_seed(platform: &dyn Platform) -> u64 {
    let mut seed = [0; 8];
    platform.entropy(&mut seed);
    u64::from_le_bytes(seed)
}

fn new_serving_state(
    trust: &Trust,
    store: &NodeStore,
    is_new: bool,
) -> Result<ServingState, StoreError> {
    let serving = ServingState::new();
    serving.set(NotServing::RestoringDenials, trust::has_salvaged_records(store)?);
    if trust.untrusted().is_some() {
        serving.set(NotServing::UntrustedStore, true);
        serving.set_status(NodeStatus::Excluded(NotServing::ReplacingStore));
    } else {
        serving.set(NotServing::Starting, !is_new);
    }
    Ok(serving)
}

fn new_health(started: Duration, tls: Option<NodeTls>) -> LocalHealth {
    LocalHealth {
        started,
        is_stopping: AtomicBool::new(false),
        yielded: YieldedGroups::default(),
        certificates: tls.as_ref().map_or_default(|tls| Arc::clone(&tls.reloader)),
        tls,
    }
}

fn new_dialer(
    config: &NodeConfig,
    platform: &Arc<dyn Platform>,
    tls: Option<NodeTls>,
    views: &Arc<Views>,
    cluster_key: &ClusterKey,
) -> Dialer {
    let (platform, views) = (Arc::clone(platform), Arc::clone(views));
    let configured = config.peers.iter().map(|peer| (NodeId(peer.node), peer.address.clone()));
    Dialer {
        platform,
        tls,
        configured: Arc::new(configured.collect()),
        views,
        key_ids: cluster_key.ids().collect(),
    }
}

fn new_attestation(
    config: &NodeConfig,
    is_new: bool,
    key: Arc<NodeKey>,
    views: &Arc<Views>,
    platform: &Arc<dyn Platform>,
    gossip: &Gossip,
    recoveries: &Arc<Recoveries>,
) -> Arc<Attestation> {
    let attestation = Attestation::new(
        NodeId(config.node),
        key,
        Arc::clone(views),
        Arc::clone(platform),
        Arc::clone(&gossip.freshness),
        Arc::clone(recoveries),
    );
    if config.resync {
        tracing::warn!("trusting the configured peers to send the directory");
    }
    // A node without a directory has no keys to verify it with, so it trusts its configured peers.
    if config.resync || is_new {
        let trusted = config.peers.iter().filter(|peer| !peer.untrusted);
        attestation.trust_bootstrap_peers(trusted.map(|peer| peer.node));
    }
    Arc::new(attestation)
}

/// The gossip driver of a [`Cluster`], not yet started.
#[derive(Debug)]
pub struct GossipTask {
    queues: Queues,
    /// The positions in the store when it was opened.
    positions: Clock,
    pending: PendingMerges,
    seed: u64,
}

impl GossipTask {
    /// Initializes the driver from the stored state, and returns its main loop for the caller to
    /// spawn. Must complete before any Raft group starts.
    pub async fn prepare(self, cluster: &Arc<Cluster>) -> BoxFuture<()> {
        Box::pin(driver(cluster, self.positions, self.pending, self.seed).await.run(self.queues))
    }
}

/// Returns the callback that runs a `ReadIndex` in the groups that this node leads.
fn confirm(cluster: &Arc<Cluster>) -> ConfirmFn {
    let cluster = Arc::downgrade(cluster);
    Arc::new(move |groups| {
        let cluster = cluster.upgrade();
        Box::pin(async move {
            match cluster {
                Some(cluster) => cluster.local_read_index(groups).await,
                None => Vec::new(),
            }
        })
    })
}

async fn driver(
    cluster: &Arc<Cluster>,
    clock: Clock,
    pending: PendingMerges,
    seed: u64,
) -> GossipDriver {
    let gossip = &cluster.config.gossip;
    let config = ReplicaConfig {
        me: cluster.me,
        region: cluster.region.clone(),
        digest_interval: Duration::from_millis(gossip.digest_ms),
        anti_entropy_interval: Duration::from_millis(gossip.anti_entropy_ms),
        probe_interval: Duration::from_millis(gossip.probe_ms),
    };
    let mut replica = Replica::new(config, clock, seed);
    replica.set_incarnation(cluster.local_log.incarnation().await);
    let groups = replica.published_clock().iter().filter_map(|(origin, _)| origin.group());
    let digests = cluster.digests.current(groups);
    replica.set_initial_digests(&digests);
    replica.set_validator(check_writer);
    replica.trust_only_writers_and_voters();
    GossipDriver {
        replica,
        gossip: cluster.gossip.clone(),
        store: cluster.store.clone(),
        views: Arc::clone(&cluster.views),
        digests: Arc::clone(&cluster.digests),
        forks: Arc::clone(&cluster.forks),
        propagation_delay: Arc::clone(&cluster.propagation_delay),
        peers: Arc::clone(&cluster.peers),
        platform: Arc::clone(&cluster.platform),
        metrics: Arc::clone(&cluster.metrics),
        confirm: confirm(cluster),
        me: cluster.me,
        started: cluster.health.started,
        home_region: cluster.config.region.clone(),
        pending,
        freshness_persisted_at: None,
        tombstone_gc: TombstoneGc::new(Duration::from_millis(gossip.tombstone_grace_ms)),
        collecting: Clock::default(),
        local_log: Arc::clone(&cluster.local_log),
        attestation: Arc::clone(&cluster.attestation),
        has_lost_writes: false,
        pull_responses: VecDeque::new(),
        last_maintenance: Duration::ZERO,
        last_self_check: Duration::ZERO,
        last_sweep: cluster.platform.monotonic(),
    }
}
