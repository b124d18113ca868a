//! The [`Cluster`] type: the components of one node's replicated state.

mod operator_choice;
mod stall;

use std::{
    collections::BTreeMap,
    ops::Deref,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};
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
use tidegate_service::{NotServing, Reason, ServiceError, Token, View};
use tidegate_store::NodeStore;

pub use self::stall::YieldedGroups;
use crate::{
    clock::ClusterClock,
    config::NodeConfig,
    gossip::Gossip,
    histories::Forks,
    local_log::LocalLog,
    peer_activity::PeerAuthz,
    peers::Peers,
    propagation_delay::PropagationDelay,
    recovery::Recoveries,
    serving::{NodeStatus, ServingState},
    signing::Attestation,
    state_machine::{MachineContext, StateHashes},
    trust::{Trust, Untrusted, run_blocking},
    views::Views,
};

/// The parts of a [`Cluster`] that most code needs: the node's identity, settings, clocks and view.
///
/// A `&Cluster` coerces to it. Code that takes the handle cannot reach the store, the Raft groups,
/// the peers or the keys.
pub struct ClusterHandle {
    /// The node's configuration.
    pub config: NodeConfig,
    /// This node's id.
    pub me: NodeId,
    /// This node's region.
    pub region: RegionName,
    /// Sockets, clocks and randomness. Its wall clock is [`Cluster::clock`].
    pub platform: Arc<dyn Platform>,
    /// The published view, from which all reads are served.
    pub views: Arc<Views>,
    /// Prometheus metrics.
    pub metrics: Arc<Metrics>,
}

/// One node's replicated state, and its routes to the other nodes.
pub struct Cluster {
    pub(crate) handle: ClusterHandle,
    pub(crate) clock: Arc<ClusterClock>,
    pub(crate) link: Arc<LinkModel>,
    pub(crate) propagation_delay: Arc<PropagationDelay>,
    pub(crate) health: LocalHealth,
    pub(crate) digests: Arc<StateHashes>,
    pub(crate) gossip: Gossip,
    pub(crate) local_log: Arc<LocalLog>,
    pub(crate) attestation: Arc<Attestation>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) peer_authz: PeerAuthz,
    #[expect(clippy::struct_field_names, reason = "the name of the key")]
    pub(crate) cluster_key: ClusterKey,
    /// The Raft groups in which this node votes.
    pub(crate) groups: RwLock<BTreeMap<GroupId, Group>>,
    pub(crate) operator_choices: Mutex<BTreeMap<GroupId, operator_choice::OperatorChoice>>,
    pub(crate) group_changes: tokio::sync::watch::Sender<()>,
    /// The most recently encoded consistency token, and the positions that it covers.
    pub(crate) last_token: ArcSwap<Option<(Clock, String)>>,
    /// Wall-clock time at which the view was last known to be fresh before this start, if recorded.
    pub(crate) fresh_before_start: Option<UnixMillis>,
    pub(crate) leaders: RwLock<BTreeMap<GroupId, NodeId>>,
    pub(crate) serving: Arc<ServingState>,
    pub(crate) store: NodeStore,
    pub(crate) trust: Arc<Trust>,
    pub(crate) recoveries: Arc<Recoveries>,
    pub(crate) forks: Arc<Forks>,
    pub(crate) recovery_key: Option<[u8; PUBLIC_KEY_BYTES]>,
    pub(crate) reconcile_now: tokio::sync::Notify,
}

/// A node that fails to start never calls [`Cluster::close`].
impl Drop for Cluster {
    fn drop(&mut self) {
        self.peers.close();
    }
}

impl Deref for Cluster {
    type Target = ClusterHandle;

    fn deref(&self) -> &ClusterHandle {
        &self.handle
    }
}

/// Health information about the local node.
#[derive(Debug)]
pub struct LocalHealth {
    /// Monotonic time at which the node started.
    pub started: Duration,
    /// Watches the node's certificates, keys and CAs.
    pub certificates: Arc<Reloader>,
    /// The node's TLS identity, or `None` in the simulator.
    pub tls: Option<NodeTls>,
    /// Set once a graceful shutdown has begun.
    pub is_stopping: AtomicBool,
    /// The Raft groups that continue without this node while its disk has stalled.
    pub yielded: YieldedGroups,
}

impl core::fmt::Debug for ClusterHandle {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("ClusterHandle").field("me", &self.me).finish_non_exhaustive()
    }
}

impl core::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Cluster").field("me", &self.me).finish_non_exhaustive()
    }
}

impl Cluster {
    /// Rejects requests while this node is not ready to serve them.
    pub fn check_ready(&self) -> Result<(), ServiceError> {
        self.refusal_cause().map_or(Ok(()), |cause| Err(self.refusal(cause)))
    }

    /// Like [`Self::check_ready`], but accepts a node that has just started or needs an upgrade.
    pub fn check_serving(&self) -> Result<(), ServiceError> {
        match self.refusal_cause() {
            None | Some(NotServing::Starting | NotServing::UnsupportedVersion) => Ok(()),
            Some(cause) => Err(self.refusal(cause)),
        }
    }

    /// Returns the cause for which this node refuses all requests, if it does.
    pub(crate) fn refusal_cause(&self) -> Option<NotServing> {
        let view = self.views.load();
        let of_view = if view.directory.cluster().is_none() {
            // The node knows no access keys, so clients would conclude that theirs were revoked.
            Some(NotServing::NotJoined)
        } else {
            view.is_unsupported(GroupId::DIRECTORY).then_some(NotServing::UnsupportedVersion)
        };
        match self.serving.first().into_iter().chain(of_view).min()? {
            // Such a node rejects `DescribeNode` too, so this is all that `doctor` learns from it.
            NotServing::CatchingUp if self.serving.is_stuck() => Some(NotServing::StuckCatchingUp),
            cause => Some(cause),
        }
    }

    /// Returns the error for a result of [`Self::refusal_cause`].
    pub(crate) fn refusal(&self, cause: NotServing) -> ServiceError {
        let me = self.me;
        let message = match self.trust.describe(&self.config.data) {
            Some(evidence) => evidence,
            None if cause == NotServing::UnsupportedVersion => {
                format!("{me} {cause} of its cluster; upgrade it, or try another node")
            }
            None => format!("{me} {cause}; try another node"),
        };
        ServiceError::new(Reason::NotReady, message).with_detail("node", me).with_cause(cause)
    }

    /// Rejects a request that depends on a Raft group in which this node is
    /// [stuck](crate::progress), with [`Reason::AccountFenced`].
    pub fn check_not_stuck(&self, groups: &[GroupId]) -> Result<(), ServiceError> {
        let Some(group) = self.serving.first_stuck(groups) else { return Ok(()) };
        let (me, cause) = (self.me, NotServing::Stuck);
        let message = format!(
            "{me} {cause}: the voters have changes to {group} that do not reach it; try another \
             node"
        );
        let error = ServiceError::new(Reason::AccountFenced, message).with_cause(cause);
        Err(error.with_detail("node", me).with_detail("group", group))
    }

    /// Returns whether this node is serving, leaving or excluded.
    pub fn status(&self) -> NodeStatus {
        self.serving.status()
    }

    /// Changes the node's status. An excluded node cannot return to serving or leaving.
    pub fn set_status(&self, new_status: NodeStatus) {
        self.serving.set_status(new_status);
    }

    /// Returns the evidence against this node's store, if the node runs on an empty one instead.
    pub fn untrusted(&self) -> Option<&Untrusted> {
        self.trust.untrusted()
    }

    /// Stops serving, durably marks the store as untrusted, and requires a restart.
    pub async fn reject_store(&self, untrusted: Untrusted) {
        self.set_status(NodeStatus::Excluded(NotServing::ReplacingStore));
        tracing::error!("this node no longer trusts its store: {}", untrusted.detail);
        // Evidence against a store in memory says nothing about the one on the disk.
        if self.untrusted().is_none() {
            let disk = Arc::clone(self.trust.disk());
            let write = move || untrusted.write_mark(&*disk);
            if let Err(error) = run_blocking(self.platform.as_ref(), write).await {
                // The next run finds the same evidence.
                tracing::error!(%error, "failed to mark the store as untrusted");
            }
        }
        self.set_status(NodeStatus::RestartRequired(NotServing::ReplacingStore));
    }

    /// Records whether the store has entries that a recovery discarded. While it has, the node
    /// rejects requests, even if it cannot reach a voter to confirm that it may resync.
    pub fn set_has_discarded_entries(&self, has_entries: bool) {
        self.serving.set(NotServing::DiscardedEntries, has_entries);
    }

    /// Returns true until a new or outdated store has caught up.
    pub fn is_store_incomplete(&self) -> bool {
        self.serving.has(NotServing::CatchingUp)
    }

    /// Returns true until a replacement store has confirmed the directory's generation.
    pub fn needs_resync_generation(&self) -> bool {
        self.peer_authz.resync.lock().as_ref().is_some_and(|resync| resync.generation.is_none())
    }

    /// Sets the generation of the directory that a replacement store may copy from.
    pub fn set_resync_generation(&self, generation: Option<u32>) {
        if let Some(resync) = self.peer_authz.resync.lock().as_mut() {
            resync.generation = generation;
        }
    }

    /// Returns the handle of a Raft group, if this node votes in it.
    pub fn group(&self, group: GroupId) -> Option<Group> {
        self.groups.read().get(&group).cloned()
    }

    /// Returns whether this node is the leader of a Raft group.
    pub fn leads(&self, group: GroupId) -> bool {
        self.group(group).is_some_and(|handle| handle.is_leading()) && !self.has_yielded(group)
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

    /// Returns the Raft groups in which this node votes.
    pub fn groups(&self) -> Vec<Group> {
        self.groups.read().values().cloned().collect()
    }

    /// Starts routing requests to a Raft group that this node has started.
    ///
    /// # Panics
    ///
    /// Panics if the group is already running.
    pub fn add_group(&self, group: Group) {
        let running = self.groups.write().insert(group.id(), group);
        assert!(running.is_none(), "two instances of {running:?} share one log");
        self.note_group_change();
    }

    /// Subscribes to the starts and stops of this node's Raft groups, and to changes of their
    /// leaders and members.
    pub fn group_changes(&self) -> tokio::sync::watch::Receiver<()> {
        self.group_changes.subscribe()
    }

    /// Wakes the subscribers of [`Self::group_changes`].
    pub fn note_group_change(&self) {
        self.group_changes.send_replace(());
    }

    /// Stops voting in a Raft group. Returns false if it was not running.
    pub async fn stop_group(&self, group: GroupId) -> bool {
        let handle = self.groups.write().remove(&group);
        if let Some(handle) = &handle {
            handle.shutdown_and_join().await;
            self.note_group_change();
        }
        self.attestation.clear_state_hashes(group);
        handle.is_some()
    }

    /// Drops the connections to the peers and the stopped Raft groups, at the end of a shutdown.
    pub fn close(&self) {
        self.peers.close();
        self.groups.write().clear();
    }

    /// Returns the last known leader of a Raft group.
    pub fn last_leader(&self, group: GroupId) -> Option<NodeId> {
        self.leaders.read().get(&group).copied()
    }

    /// Records that `leader` leads a Raft group.
    pub fn note_leader(&self, group: GroupId, leader: NodeId) {
        self.leaders.write().insert(group, leader);
    }

    /// Wakes the topology controller for a change that is not in the directory.
    pub fn request_reconcile(&self) {
        self.reconcile_now.notify_one();
    }

    /// Waits for [`Self::request_reconcile`].
    pub async fn reconcile_requested(&self) {
        self.reconcile_now.notified().await;
    }

    /// Returns the origin of a group's current generation.
    pub fn origin(&self, group: GroupId) -> Origin {
        self.recoveries.origin(&self.views.load(), group)
    }

    /// Returns the number of a group's current generation, as far as this node knows.
    pub fn generation(&self, view: &View, group: GroupId) -> u32 {
        u32::try_from(self.recoveries.ended(view, group).len()).unwrap_or(u32::MAX)
    }

    /// Returns the position and state hash of a group, as this node last published them.
    pub fn published_hash(&self, group: GroupId) -> Option<(u64, [u8; 32])> {
        self.digests.published(group)
    }

    /// Returns the dependencies of a state machine for a group with these ended generations.
    pub fn machine_context(&self, ended: Vec<u64>) -> MachineContext {
        MachineContext {
            store: self.store.clone(),
            views: Arc::clone(&self.views),
            digests: Arc::clone(&self.digests),
            gossip: self.gossip.clone(),
            metrics: Arc::clone(&self.metrics),
            platform: Arc::clone(&self.platform),
            attestation: Arc::clone(&self.attestation),
            ended,
            apply_version_max: self.config.raft.apply_version_max,
        }
    }

    /// Returns whether the cluster was created in development mode.
    pub fn is_development(view: &View) -> bool {
        view.directory.cluster().is_some_and(|c| c.development)
    }

    /// Encodes `positions` as a consistency token.
    pub fn token(&self, view: &View, positions: Clock) -> Result<String, ServiceError> {
        // All decisions on one view share a token, so it is cached.
        if let Some((cached, token)) = &*self.last_token.load_full()
            && *cached == positions
        {
            return Ok(token.clone());
        }
        let token = Token { cluster: view.cluster_id().to_owned(), positions: positions.clone() }
            .encode(&self.cluster_key)?;
        self.last_token.store(Arc::new(Some((positions, token.clone()))));
        Ok(token)
    }

    /// Returns whether this node votes in no Raft group. That includes a standby.
    pub fn is_read_replica(&self) -> bool {
        self.groups.read().is_empty()
    }
}

/// The components.
impl Cluster {
    /// Returns the wall clock and its offsets to the peers' clocks.
    pub fn clock(&self) -> &Arc<ClusterClock> {
        &self.clock
    }

    /// Returns the network fault injection rules, for development mode.
    pub fn link(&self) -> &Arc<LinkModel> {
        &self.link
    }

    /// Returns the artificial delay of replicated changes, for development mode.
    pub fn propagation_delay(&self) -> &Arc<PropagationDelay> {
        &self.propagation_delay
    }

    /// Returns health information about this node.
    pub fn health(&self) -> &LocalHealth {
        &self.health
    }

    /// Returns the handle to the gossip driver.
    pub fn gossip(&self) -> &Gossip {
        &self.gossip
    }

    /// Returns the log of records that this node writes without consensus.
    pub fn local_log(&self) -> &Arc<LocalLog> {
        &self.local_log
    }

    /// Returns the signer and verifier of replicated data.
    pub fn attestation(&self) -> &Attestation {
        &self.attestation
    }

    /// Returns the connections to the other nodes.
    pub fn peers(&self) -> &Arc<Peers> {
        &self.peers
    }

    /// Returns the key that seals secrets, session tokens and consistency tokens.
    pub fn cluster_key(&self) -> &ClusterKey {
        &self.cluster_key
    }

    /// Returns the node's durable store.
    pub fn store(&self) -> &NodeStore {
        &self.store
    }

    /// Returns the node's disk, and the verdict on its store.
    pub fn trust(&self) -> &Arc<Trust> {
        &self.trust
    }

    /// Returns the progress of the recovery of groups that lost their voters.
    pub fn recoveries(&self) -> &Recoveries {
        &self.recoveries
    }

    /// Returns the log histories that voters have signed, for fork detection.
    pub fn forks(&self) -> &Arc<Forks> {
        &self.forks
    }

    /// Returns the state that says whether this node serves requests.
    pub fn serving(&self) -> &Arc<ServingState> {
        &self.serving
    }

    /// Returns the public recovery key, if one is configured.
    pub fn recovery_key(&self) -> Option<[u8; PUBLIC_KEY_BYTES]> {
        self.recovery_key
    }
}
