//! The [`Cluster`] type: the components of one node's replicated state.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use parking_lot::RwLock;
use tidegate_authn::{ClusterKey, PUBLIC_KEY_BYTES};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_consensus::Group;
use tidegate_model::AccountState;
use tidegate_net::{
    fault_injection::LinkModel,
    platform::Platform,
    telemetry::metrics::Metrics,
    tls::{NodeTls, Reloader},
};
use tidegate_replica::{Clock, GroupId, NodeId, Origin, RegionName};
use tidegate_service::{Reason, STORE_CATCHING_UP, ServiceError, Token, View};
use tidegate_store::{Engine, NodeStore};

use crate::{
    clock::ClusterClock, config::NodeConfig, gossip::Gossip, histories::Forks, local_log::LocalLog,
    peer_activity::PeerAuthz, peers::Peers, propagation_delay::PropagationDelay,
    recovery::Recoveries, signing::Attestation, state_machine::StateHashes, views::Views,
};

/// One node's replicated state, and its routes to the other nodes.
pub struct Cluster {
    /// The node's configuration.
    pub config: NodeConfig,
    /// This node's id.
    pub me: NodeId,
    /// This node's region.
    pub region: RegionName,
    /// Sockets, clocks and randomness. Its wall clock is [`Self::clock`].
    pub platform: Arc<dyn Platform>,
    /// The wall clock and its offsets to the peers' clocks. It can be set in development mode.
    pub clock: Arc<ClusterClock>,
    /// Network fault injection, in development mode.
    pub link: Arc<LinkModel>,
    /// Delays the visibility of replicated changes, in development mode.
    pub propagation_delay: Arc<PropagationDelay>,
    /// Health information about this node.
    pub health: LocalHealth,
    /// The published view, from which all reads are served.
    pub views: Arc<Views>,
    /// State hashes of the Raft groups.
    pub digests: Arc<StateHashes>,
    /// Handle to the gossip driver.
    pub gossip: Gossip,
    /// Records that this node writes without consensus.
    pub local_log: Arc<LocalLog>,
    /// Signs and verifies replicated data.
    pub attestation: Arc<Attestation>,
    /// Connections to the other nodes.
    pub peers: Arc<Peers>,
    /// Per-peer state of the peer authorization checks.
    pub peer_authz: PeerAuthz,
    /// Prometheus metrics.
    pub metrics: Arc<Metrics>,
    /// Seals secrets, session tokens and consistency tokens.
    pub cluster_key: ClusterKey,
    /// The Raft groups in which this node votes.
    pub groups: RwLock<BTreeMap<GroupId, Group>>,
    /// The most recently encoded consistency token, and the positions that it covers.
    pub(crate) last_token: ArcSwap<Option<(Clock, String)>>,
    /// Wall-clock time at which the view was last known to be fresh before this start, if recorded.
    pub fresh_before_start: Option<UnixMillis>,
    /// Last known leader of each Raft group.
    pub leaders: RwLock<BTreeMap<GroupId, NodeId>>,
    /// Whether this node is serving, leaving or evicted.
    pub status: tokio::sync::watch::Sender<NodeStatus>,
    /// The node's durable store.
    pub store: NodeStore,
    /// Whether the store is new or an old copy, and has not caught up. No requests are served while
    /// it is set. It starts as `true`; the voter admission controller maintains it.
    pub store_incomplete: Arc<AtomicBool>,
    /// Progress of the recovery of groups that lost their voters.
    pub recoveries: Arc<Recoveries>,
    /// Log histories signed by voters, for fork detection.
    pub forks: Arc<Forks>,
    /// The public recovery key, if one is configured.
    pub recovery_key: Option<[u8; PUBLIC_KEY_BYTES]>,
    /// Wakes the topology controller for changes that are not in the directory.
    pub reconcile_now: tokio::sync::Notify,
}

/// A node's participation in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeStatus {
    /// Normal operation.
    Serving,
    /// Being decommissioned; accepts no more requests.
    Leaving,
    /// Evicted; its state is too old to serve requests from.
    Evicted,
    /// The node must restart, usually because its store is about to be wiped.
    RestartRequired,
}

/// Health information about the local node.
pub struct LocalHealth {
    /// Monotonic time at which the node started.
    pub started: Duration,
    /// Watches the node's certificates, keys and CAs.
    pub certificates: Arc<Reloader>,
    /// The node's TLS identity, or `None` in the simulator.
    pub tls: Option<NodeTls>,
    /// Set once a graceful shutdown has begun.
    pub is_stopping: AtomicBool,
    /// The storage engine.
    pub engine: Arc<dyn Engine>,
}

impl core::fmt::Debug for LocalHealth {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("OwnHealth").field("started", &self.started).finish_non_exhaustive()
    }
}

impl core::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Cluster").field("me", &self.me).finish_non_exhaustive()
    }
}

impl Cluster {
    /// Returns the longest time that any request may wait.
    pub fn wait_max(&self) -> Duration {
        self.config.wait_max()
    }

    /// Rejects requests while this node is not ready to serve them.
    pub fn check_ready(&self) -> Result<(), ServiceError> {
        let reason = match *self.status.borrow() {
            // The node knows no access keys yet, so clients would conclude that theirs were
            // revoked.
            NodeStatus::Serving if self.views.load().directory.cluster().is_none() => {
                "has not joined its cluster yet"
            }
            NodeStatus::Serving if self.store_incomplete.load(Ordering::Acquire) => {
                STORE_CATCHING_UP
            }
            NodeStatus::Serving => return Ok(()),
            NodeStatus::Leaving => "is leaving the cluster",
            NodeStatus::Evicted | NodeStatus::RestartRequired => {
                "was evicted while offline and must resync"
            }
        };
        let message = format!("{} {reason}; try another node", self.me);
        Err(ServiceError::new(Reason::NotReady, message).with_detail("node", self.me))
    }

    /// Returns the handle of a Raft group, if this node votes in it.
    pub fn group(&self, group: GroupId) -> Option<Group> {
        self.groups.read().get(&group).cloned()
    }

    /// Returns whether this node is the leader of a Raft group.
    pub fn leads(&self, group: GroupId) -> bool {
        self.group(group).is_some_and(|handle| handle.is_leading())
    }

    /// Returns an account's Raft group and state, if this node leads that group.
    pub fn led_account<'v>(
        &self,
        view: &'v View,
        account: u64,
    ) -> Option<(GroupId, &'v Arc<AccountState>)> {
        let id = AccountId::from_u64(account).ok()?;
        let group = view.group_of(id).ok().filter(|group| self.leads(*group))?;
        Some((group, view.account(id).ok()?))
    }

    /// Returns the origin of a group's current generation.
    pub fn origin(&self, group: GroupId) -> Origin {
        self.recoveries.origin(&self.views.load(), group)
    }

    /// Returns the number of a group's current generation, as far as this node knows.
    pub fn generation(&self, view: &View, group: GroupId) -> u32 {
        u32::try_from(self.recoveries.ended(view, group).len()).unwrap_or(u32::MAX)
    }

    /// Returns whether the cluster was created in development mode.
    pub fn is_development(view: &View) -> bool {
        view.directory.cluster().is_some_and(|c| c.development)
    }

    /// Returns the cluster's id, which is empty before bootstrap.
    pub fn cluster_id(view: &View) -> String {
        view.cluster_id().to_owned()
    }

    /// Encodes `positions` as a consistency token.
    pub fn token(&self, view: &View, positions: Clock) -> Result<String, ServiceError> {
        // All decisions on one view share a token, so it is cached.
        if let Some((cached, token)) = &*self.last_token.load_full()
            && *cached == positions
        {
            return Ok(token.clone());
        }
        let token = Token { cluster: Self::cluster_id(view), positions: positions.clone() }
            .encode(&self.cluster_key)?;
        self.last_token.store(Arc::new(Some((positions, token.clone()))));
        Ok(token)
    }

    /// Returns whether this node votes in no Raft group. That includes a standby.
    pub fn is_read_replica(&self) -> bool {
        self.groups.read().is_empty()
    }
}
