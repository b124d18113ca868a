//! Keeps peer connections, gossip membership and running Raft groups in line with the directory.
//!
//! A node runs every log that it has. It creates one when the directory shows its claim, and
//! deletes one when the directory has retired its ID.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tidegate_base::Timeout;
use tidegate_cluster::{
    Cluster,
    forks::Forks,
    gossip::GossipInput,
    hubs,
    peers::{PeerAddress, Peers},
    recovery::phase,
    state_machine::GroupMachine,
};
use tidegate_consensus::{
    Group, GroupConfig, LogIdentity, RaftMessage, Timings, Transport, TransportError,
    applied_index, delete_log, initialize_log, is_log_blank,
};
use tidegate_model::{DirectoryState, record::Placement, version::SAFE_DEFAULTS_VERSION};
use tidegate_net::{
    fault_injection::Link,
    platform::{BoxFuture, InjectedBug},
};
use tidegate_replica::{GroupId, Member, Members, NodeId, Origin, RaftId, RegionName};
use tidegate_service::View;
use tidegate_store::{Batch, StoreError, Tree};
use tokio::sync::watch;

use crate::{
    error::ControllerError,
    membership::rejoin::has_discarded_entries,
    recovery::RecoveryLock,
    runner::{Controller, Requeue},
    store_status::{claim_key, read_claim},
};

/// The retry delay, and the poll interval while the node is still learning the directory.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Sends Raft messages over the peer streams.
struct PeerTransport {
    peers: Arc<Peers>,
    forks: Arc<Forks>,
}

impl Transport for PeerTransport {
    fn call(
        &self,
        to: NodeId,
        message: RaftMessage,
        timeout: Duration,
    ) -> BoxFuture<Result<bytes::Bytes, TransportError>> {
        if self
            .forks
            .fork_index(Origin::Group { group: message.group, generation: message.generation })
            .is_some()
        {
            let error = TransportError::Unreachable("the Raft group has forked".to_owned());
            return Box::pin(core::future::ready(Err(error)));
        }
        let peers = Arc::clone(&self.peers);
        Box::pin(async move { peers.raft(to, timeout, message).await })
    }
}

/// The inputs of a pass. The next pass is skipped if they are unchanged, unless it was requested.
#[derive(Debug)]
struct AppliedTopology {
    directory: DirectoryState,
    hubs: BTreeSet<NodeId>,
}

/// Starts and stops peer connections and Raft groups to match the directory.
#[derive(Debug)]
pub struct TopologyController {
    cluster: Arc<Cluster>,
    recovery_lock: Arc<RecoveryLock>,
    /// Subscribed before the first pass, so that no change of the directory is missed.
    changes: watch::Receiver<()>,
    /// True if the last pass failed, so that the retry does not wait for a trigger.
    is_retrying: bool,
    /// True if the last pass began while the node was learning the directory. That ends without an
    /// event, possibly during the pass.
    was_learning: bool,
    last_applied: Option<AppliedTopology>,
    /// The ends of each group's past generations, as last reported to the gossip driver.
    ended: BTreeMap<GroupId, Vec<u64>>,
    /// The members, as last reported to the gossip driver. Each report makes it query the voters.
    last_members: Members,
    /// The configured fault injection rules that are not applied yet.
    links: Vec<(RegionName, RegionName, Link)>,
}

/// Sets the peers of a node that is starting.
pub fn set_peers(cluster: &Cluster) {
    let view = cluster.views.load();
    cluster.peers().set(&peer_addresses(cluster, &view), &hubs::select(cluster, &view));
}

/// Returns the peers listed in the directory, plus the configured ones until it is known.
fn peer_addresses(cluster: &Cluster, view: &View) -> BTreeMap<NodeId, PeerAddress> {
    let mut addresses = BTreeMap::new();
    // Configured peers are only initial contacts: the directory defines the membership.
    let configured = cluster.config.peers.iter();
    let is_learning =
        view.directory.cluster().is_none() || cluster.attestation().is_learning_directory();
    for peer in configured.filter(|_| is_learning) {
        if let Ok(region) = RegionName::new(&peer.region) {
            addresses
                .insert(NodeId(peer.node), PeerAddress { region, address: peer.address.clone() });
        }
    }
    for node in view.directory.nodes() {
        if let Ok(region) = RegionName::new(&node.region) {
            addresses.insert(
                NodeId(node.id),
                PeerAddress { region, address: node.peer_address.clone() },
            );
        }
    }
    addresses.retain(|node, _| *node != cluster.me && !view.directory.is_revoked(node.0));
    addresses
}

impl Controller for TopologyController {
    const NAME: &'static str = "topology";
    const RETRY_DELAY: Duration = POLL_INTERVAL;

    async fn triggered(&mut self, cluster: &Cluster) {
        if self.is_retrying {
            return;
        }
        tokio::select! {
            biased;
            () = cluster.reconcile_requested() => self.last_applied = None,
            Ok(()) = self.changes.changed() => {}
            () = tokio::time::sleep(POLL_INTERVAL), if self.was_learning => {}
        }
    }

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let result = self.apply().await;
        self.is_retrying = result.is_err();
        if let Some(error) = result.as_ref().err().and_then(ControllerError::store_failure) {
            cluster.store().committer().fail(&error);
        }
        result.map(|()| Requeue::NOW)
    }
}

impl TopologyController {
    /// Creates the controller and runs its first pass, which starts this node's Raft groups.
    /// `links` are the fault injection rules from the configuration.
    pub async fn start(
        cluster: Arc<Cluster>,
        recovery_lock: Arc<RecoveryLock>,
        links: Vec<(RegionName, RegionName, Link)>,
    ) -> Result<Self, ControllerError> {
        let changes = cluster.views.directory_changes();
        let mut controller = Self {
            cluster,
            recovery_lock,
            ended: BTreeMap::new(),
            last_members: Members::default(),
            changes,
            is_retrying: false,
            was_learning: false,
            last_applied: None,
            links,
        };
        controller.apply().await?;
        Ok(controller)
    }

    /// Returns the members and the Raft groups in which each votes. `own` are those of this node.
    fn members(
        &self,
        view: &View,
        addresses: &BTreeMap<NodeId, PeerAddress>,
        own: Vec<GroupId>,
    ) -> Members {
        let me =
            Member { node: self.cluster.me, region: self.cluster.region.clone(), voter_of: own };
        let peers = addresses.iter().map(|(node, address)| {
            let groups = view.directory.placements().filter(|p| p.members().any(|n| n == node.0));
            let voter_of = groups.map(|placement| GroupId(placement.group)).collect();
            Member { node: *node, region: address.region.clone(), voter_of }
        });
        [me].into_iter().chain(peers).collect()
    }

    /// Deletes this node's log of a group if its ID is retired, and creates one for a granted
    /// claim.
    async fn update_log(&self, placement: &Placement) -> Result<(), ControllerError> {
        let (cluster, store, group) =
            (&self.cluster, self.cluster.store(), GroupId(placement.group));
        if let Some(log) = LogIdentity::read(group, store)? {
            if !placement.has_retired(log.generation, log.id()) {
                return Ok(());
            }
            cluster.stop_group(group).await;
            delete_log(group, store).await?;
            tracing::info!(%group, id = %log.id(), "deleted the log of a retired Raft ID");
        }
        let Some(listed) = placement.log_of(cluster.me.0) else { return Ok(()) };
        if read_claim(store, group)? == Some(listed.claim)
            || listed.claim != 0 && cluster.platform.has_bug(InjectedBug::ReuseRaftId)
        {
            let id = RaftId(listed.id);
            assert!(is_log_blank(group, store)?, "{id} would inherit a vote in {group}");
            let mut batch = Batch::default();
            LogIdentity::new(id, placement.generation()).write(group, &mut batch);
            batch.delete(Tree::Meta, claim_key(group));
            store.committer().commit(&batch).await?;
            tracing::info!(%group, %id, "created a Raft log");
        }
        Ok(())
    }

    /// Abandons the logs that have lost an acknowledged entry. The other logs of the store are
    /// kept, because a leader has no authority outside its own group.
    async fn abandon_rolled_back_logs(&self) -> Result<(), ControllerError> {
        for handle in self.cluster.groups().into_iter().filter(Group::is_rolled_back) {
            let (group, mut batch) = (handle.id(), Batch::default());
            handle.identity().abandoned().write(group, &mut batch);
            self.cluster.store().committer().commit(&batch).await?;
            tracing::error!(
                %group,
                "this node's log was restored from an old copy: it lacks acknowledged entries"
            );
        }
        Ok(())
    }

    /// Applies the configured fault injection rules, once development mode is confirmed.
    fn set_links(&mut self, view: &View) {
        let Some(cluster) = view.directory.cluster() else { return };
        let links = &mut self.links;
        if !cluster.development && !links.is_empty() {
            tracing::error!(
                "ignoring `links` in the configuration: the cluster is not in development mode"
            );
            links.clear();
        }
        for (from, to, link) in links.drain(..) {
            tracing::warn!(%from, %to, ?link, "applying configured network fault injection");
            if let Err(error) = self.cluster.link().set(from, to, link) {
                tracing::error!(%error, "failed to apply network fault injection rule");
            }
        }
    }

    /// Runs one pass.
    async fn apply(&mut self) -> Result<(), ControllerError> {
        let view = self.cluster.views.load();
        self.cluster.clock().follow(view.directory.cluster());
        // From this version on, no node can be rolled back to a build that needs the old files.
        if view.directory.version() >= SAFE_DEFAULTS_VERSION {
            self.cluster.store().engine().start_reclaiming();
        }
        self.set_links(&view);
        self.was_learning = self.cluster.attestation().is_learning_directory();
        let hubs = hubs::select(&self.cluster, &view);
        // Until the directory is known, the peers also depend on the configuration.
        let is_known = !self.was_learning && view.directory.cluster().is_some();
        let applied = is_known
            .then(|| AppliedTopology { directory: view.directory.clone(), hubs: hubs.clone() });
        if let Some(last) = self.last_applied.take()
            && is_known
            && last.hubs == hubs
            && last.directory.shares_members_with(&view.directory)
        {
            self.last_applied = applied;
            return Ok(());
        }
        let addresses = peer_addresses(&self.cluster, &view);
        let cluster = &*self.cluster;
        cluster.peers().set(&addresses, &hubs);
        // A recovery step stops groups and rewrites their logs too.
        let _guard = self.recovery_lock.0.lock().await;
        let ended = cluster.recoveries().all_ended(&view);
        if self.ended != ended {
            self.ended.clone_from(&ended);
            cluster.gossip().send(GossipInput::GenerationsEnded(ended)).await;
        }
        self.abandon_rolled_back_logs().await?;
        for placement in view.directory.placements() {
            self.update_log(placement).await?;
        }
        let (mut runnable, mut own) = (Vec::new(), Vec::new());
        for (group, log) in LogIdentity::read_all(cluster.store())? {
            let recovery = cluster.recoveries().in_progress(&view, group).map(|row| row.phase);
            let may_run = !log.is_abandoned
                && log.generation == cluster.generation(&view, group)
                && recovery.is_none_or(|reached| reached == phase::OPEN);
            // A group whose log was committed by a recovery keeps the resulting state.
            if may_run || recovery == Some(phase::HARVESTED) {
                own.push(group);
            } else if cluster.group(group).is_some() {
                cluster.stop_group(group).await;
            }
            runnable.extend((may_run && cluster.group(group).is_none()).then_some((group, log)));
        }
        cluster.gossip().set_own_groups(own.clone()).await;
        // After the handover: the driver has stored everything it accepted before the end was
        // known.
        if has_discarded_entries(cluster, cluster.store())? {
            cluster.set_has_discarded_entries(true);
            cluster.peers().report_eviction();
        }
        let members = self.members(&view, &addresses, own).with_hubs(hubs);
        if self.last_members != members {
            self.last_members.clone_from(&members);
            cluster.gossip().send(GossipInput::Members(members)).await;
        }
        for (group, log) in runnable {
            let handle = self.start_group(&view, group, log).await?;
            self.supervise(&handle);
            cluster.add_group(handle);
        }
        self.last_applied = applied;
        Ok(())
    }

    /// Wakes the controllers when the group's leader or members change. Fails the node if the group
    /// stops with an error, because its view would become stale. Requests a pass if it stops
    /// because of a rollback.
    fn supervise(&self, group: &Group) {
        let (group, committer) = (group.clone(), self.cluster.store().committer().clone());
        let cluster = Arc::downgrade(&self.cluster);
        tokio::spawn(async move {
            let notify = || {
                if let Some(cluster) = cluster.upgrade() {
                    cluster.note_group_change();
                }
            };
            group.watch_roles(notify).await;
            if let Some(reason) = group.stopped().await {
                tracing::error!(group = %group.id(), reason, "Raft group stopped");
                committer
                    .fail(&StoreError::Io(format!("Raft group {} stopped: {reason}", group.id())));
            } else if let Some(cluster) = cluster.upgrade().filter(|_| group.is_rolled_back()) {
                cluster.request_reconcile();
            }
        });
    }

    async fn start_group(
        &self,
        view: &View,
        group: GroupId,
        log: LogIdentity,
    ) -> Result<Group, ControllerError> {
        let (cluster, store) = (&self.cluster, self.cluster.store());
        // The first voters of a new group all start from the same entry. One that knows the group
        // to be running waits for a snapshot instead.
        if let Some(placement) = view.directory.placement(group)
            && (log.generation, log.id().incarnation(), placement.settled) == (0, 0, 0)
            && is_log_blank(group, store)?
            && store.group_clock(group)?.is_empty()
            && cluster.views.load().positions.latest_of_group(group).is_none()
        {
            let voters = placement.settled_voters.iter().map(|node| RaftId::new(NodeId(*node), 0));
            initialize_log(group, store, log, &voters.collect::<Vec<_>>(), (0, 0)).await?;
        }
        let applied = applied_index(group, store)?;
        let ended = cluster.recoveries().ended(view, group);
        let context = cluster.machine_context(ended);
        let machine = GroupMachine::open(group, applied, context)?;
        let raft = &cluster.config.raft;
        let timings = Timings {
            heartbeat: Timeout::from_millis(raft.heartbeat_ms).get(),
            election_min: Timeout::from_millis(raft.election_min_ms).get(),
            election_max: Timeout::from_millis(raft.election_max_ms).get(),
            snapshot_every: raft.snapshot_every,
        };
        let clock = Arc::clone(cluster.clock());
        let config = GroupConfig {
            group,
            timings,
            now: Arc::new(move |voters| clock.confirmed_wall(voters).map(|time| time.0)),
        };
        let transport = Arc::new(PeerTransport {
            peers: Arc::clone(cluster.peers()),
            forks: Arc::clone(cluster.forks()),
        });
        let handle =
            Group::start(config, self.cluster.store().clone(), transport, Arc::new(machine))
                .await?;
        handle.campaign();
        Ok(handle)
    }
}
