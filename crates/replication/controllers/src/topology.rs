//! Keeps peer connections, gossip membership and running Raft groups in line with the directory.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tidegate_cluster::{
    Cluster,
    forks::Forks,
    gossip::GossipInput,
    peers::{PeerAddress, PeerCallError, Peers},
    recovery::phase,
    state_machine::{GroupMachine, generations, joining},
};
use tidegate_consensus::{
    Group, GroupConfig, RaftMessage, Timings, Transport, TransportError, applied_index,
    delete_group_state, has_stored_state, is_partially_deleted, stored_groups,
};
use tidegate_net::{fault_injection::Link, platform::BoxFuture};
use tidegate_replica::{GroupId, Member, NodeId, Origin, RegionName};
use tidegate_service::View;
use tidegate_store::StoreError;
use tokio::sync::watch;

use crate::{
    admissions::Admissions,
    error::ControllerError,
    membership::rejoin::has_discarded_entries,
    runner::{Controller, Requeue},
};

/// The retry delay, and the poll interval while the node is still learning the directory.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Sends Raft messages over the peer streams.
struct PeerTransport {
    peers: Arc<Peers>,
    forks: Arc<Forks>,
    /// The group's generation.
    generation: u32,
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
            .fork_index(Origin::Group { group: message.group, generation: self.generation })
            .is_some()
        {
            let error = TransportError::Unreachable("the Raft group has forked".to_owned());
            return Box::pin(core::future::ready(Err(error)));
        }
        let peers = Arc::clone(&self.peers);
        let message = RaftMessage { generation: self.generation, ..message };
        Box::pin(async move {
            match peers.raft(to, timeout, message).await {
                Ok(body) => Ok(body),
                Err(PeerCallError::Timeout) => Err(TransportError::Timeout),
                Err(PeerCallError::Rejected(reason)) => Err(TransportError::Rejected(reason)),
                Err(e) => Err(TransportError::Unreachable(e.to_string())),
            }
        })
    }
}

/// The inputs of a pass. The next pass is skipped if they are unchanged.
#[derive(Debug, PartialEq)]
struct AppliedTopology {
    members: Vec<Member>,
    addresses: BTreeMap<NodeId, PeerAddress>,
    /// The ends of each group's past generations.
    ended: BTreeMap<GroupId, Vec<u64>>,
    /// These groups may not have started yet, and confirming them need not change the members.
    unconfirmed_groups: BTreeSet<GroupId>,
}

/// Starts and stops peer connections and Raft groups to match the directory.
#[derive(Debug)]
pub struct TopologyController {
    cluster: Arc<Cluster>,
    admissions: Arc<Admissions>,
    /// Subscribed before the first pass, so that no view is missed.
    changes: watch::Receiver<u64>,
    /// True if the last pass failed, so that the retry does not wait for a trigger.
    is_retrying: bool,
    last_applied: Option<AppliedTopology>,
    /// The configured fault injection rules that are not applied yet.
    links: Vec<(RegionName, RegionName, Link)>,
}

/// Returns the peers listed in the directory, plus the configured ones until it is known.
pub fn peer_addresses(cluster: &Cluster, view: &View) -> BTreeMap<NodeId, PeerAddress> {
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
            Ok(()) = self.changes.changed() => {}
            () = cluster.reconcile_requested() => {}
            () = tokio::time::sleep(POLL_INTERVAL),
                if cluster.attestation().is_learning_directory() => {}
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

    fn log_error(&self, error: &ControllerError) {
        tracing::error!(%error, "failed to apply the directory's topology");
    }
}

impl TopologyController {
    /// Creates the controller and runs its first pass, which starts this node's Raft groups.
    /// `links` are the fault injection rules from the configuration.
    pub async fn start(
        cluster: Arc<Cluster>,
        admissions: Arc<Admissions>,
        links: Vec<(RegionName, RegionName, Link)>,
    ) -> Result<Self, ControllerError> {
        let changes = cluster.views.changes();
        let mut controller =
            Self { cluster, admissions, changes, is_retrying: false, last_applied: None, links };
        controller.apply().await?;
        Ok(controller)
    }

    /// Returns the members and the Raft groups in which each votes.
    fn members(
        &self,
        view: &View,
        addresses: &BTreeMap<NodeId, PeerAddress>,
        unconfirmed_groups: &BTreeSet<GroupId>,
    ) -> Vec<Member> {
        let bootstrap = self.cluster.config.bootstrap.as_ref();
        let votes = |node: NodeId| -> Vec<GroupId> {
            if view.directory.cluster().is_none() {
                // Initial voters vote in all groups from the start, and must not take any from
                // gossip.
                let groups = bootstrap.filter(|f| f.voters.contains(&node.0)).map(|f| 0..=f.groups);
                return groups.into_iter().flatten().map(GroupId).collect();
            }
            let placements =
                view.directory.placements().filter(|p| p.members().any(|n| n == node.0));
            placements.map(|p| GroupId(p.group)).collect()
        };
        let may_vote = |group: &GroupId| self.admissions.may_vote(&self.cluster, view, *group);
        let votes_in = votes(self.cluster.me).into_iter().filter(may_vote).collect();
        let mut local = self.local_groups(view, votes_in);
        local.extend(unconfirmed_groups);
        local.sort_unstable();
        local.dedup();
        let mut members = vec![Member {
            node: self.cluster.me,
            region: self.cluster.region.clone(),
            voter_of: local,
        }];
        members.extend(addresses.iter().map(|(node, address)| Member {
            node: *node,
            region: address.region.clone(),
            voter_of: votes(*node),
        }));
        members
    }

    /// Returns the groups with a local log while the directory is older than before the restart,
    /// and so may not list this node as their voter yet. Gossip must not overwrite them, and their
    /// logs are kept.
    fn unconfirmed_groups(&self, view: &View) -> Result<BTreeSet<GroupId>, ControllerError> {
        let position = view.positions.get(self.cluster.origin(GroupId::DIRECTORY));
        let is_behind = joining::read(self.cluster.store(), GroupId::DIRECTORY)? > position;
        let is_empty = view.directory.cluster().is_none();
        Ok(if is_behind || is_empty {
            stored_groups(self.cluster.store())?
        } else {
            BTreeSet::new()
        })
    }

    /// Returns the groups that this node votes in, adjusted for recoveries in progress.
    fn local_groups(&self, view: &View, votes: Vec<GroupId>) -> Vec<GroupId> {
        let recoveries = self.cluster.recoveries();
        let mut local: BTreeSet<GroupId> = votes.into_iter().collect();
        for placement in view.directory.placements() {
            let group = GroupId(placement.group);
            let Some(row) = recoveries.in_progress(view, group) else { continue };
            let is_seed = row.phase >= phase::OPEN && row.seed == self.cluster.me.0;
            // A group whose log was committed by a recovery keeps the resulting state.
            if is_seed || row.phase == phase::HARVESTED {
                local.insert(group);
            } else {
                local.remove(&group);
            }
        }
        local.into_iter().collect()
    }

    /// Returns true unless a recovery has halted the group on this node.
    fn may_run(&self, view: &View, group: GroupId) -> bool {
        let row = self.cluster.recoveries().in_progress(view, group);
        row.is_none_or(|row| row.phase >= phase::OPEN && row.seed == self.cluster.me.0)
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
        self.set_links(&view);
        let addresses = peer_addresses(&self.cluster, &view);
        let unconfirmed_groups = self.unconfirmed_groups(&view)?;
        let members = self.members(&view, &addresses, &unconfirmed_groups);
        let ended = self.cluster.recoveries().all_ended(&view);
        let current = Some(AppliedTopology {
            members: members.clone(),
            addresses: addresses.clone(),
            ended: ended.clone(),
            unconfirmed_groups: unconfirmed_groups.clone(),
        });
        if self.last_applied == current {
            return Ok(());
        }
        self.cluster.peers().set(&addresses);
        let local = members.first().map(|m| m.voter_of.clone()).unwrap_or_default();
        let before = self.last_applied.as_ref().map(|applied| applied.ended.clone());
        let has_ended = before.unwrap_or_default() != ended;
        if has_ended {
            self.cluster.gossip().send(GossipInput::GenerationsEnded(ended)).await;
        }
        // Before the handover: a later push must see the gap, or it would be stored across it.
        for (origin, position) in self.stop_left_groups(&view, &local).await? {
            tracing::warn!(
                %origin,
                position,
                "left Raft group before its log caught up with gossip; resyncing"
            );
            self.cluster.gossip().send(GossipInput::LeftEarly { origin, position }).await;
        }
        self.cluster.gossip().set_own_groups(local.clone()).await;
        // After the handover: the driver has stored everything it accepted before the end was
        // known.
        if has_ended && has_discarded_entries(&self.cluster, self.cluster.store())? {
            self.cluster.peers().report_eviction();
        }
        self.cluster.gossip().send(GossipInput::Members(members.clone())).await;
        for group in local {
            let is_running = self.cluster.group(group).is_some();
            let is_waiting = unconfirmed_groups.contains(&group)
                && group != GroupId::DIRECTORY
                && !view
                    .directory
                    .placement(group)
                    .is_some_and(|p| p.members().any(|n| n == self.cluster.me.0));
            if !is_running && !is_waiting && self.may_run(&view, group) {
                let initial_voters: Vec<NodeId> = members
                    .iter()
                    .filter(|m| m.voter_of.contains(&group))
                    .map(|m| m.node)
                    .collect();
                // Only a new cluster's groups initialize themselves; later voters wait for the
                // leader.
                let changed = view.directory.placement(group).is_some_and(|p| p.changes > 0)
                    || self.cluster.recoveries().row(group).is_some()
                    || self.admissions.predates_store(group)
                    || unconfirmed_groups.contains(&group);
                let initial_voters = if changed { &[][..] } else { &initial_voters };
                let handle = self.start_group(group, initial_voters).await?;
                self.fail_node_if_stopped(&handle);
                self.cluster.add_group(handle);
            }
        }
        self.last_applied = current;
        Ok(())
    }

    /// Stops the groups that this node no longer votes in; gossip replicates them from now on.
    /// Returns those whose stored position is behind the view, with that position.
    async fn stop_left_groups(
        &self,
        view: &View,
        local: &[GroupId],
    ) -> Result<Vec<(Origin, u64)>, ControllerError> {
        let mut left_early = Vec::new();
        let placements = view.directory.placements().map(|p| GroupId(p.group));
        // A group in recovery keeps its log until every node has its contents.
        let is_recovering =
            |group: &GroupId| self.cluster.recoveries().in_progress(view, *group).is_some();
        for group in placements.filter(|g| !local.contains(g) && !is_recovering(g)) {
            if self.cluster.stop_group(group).await {
                tracing::info!(%group, "stopped voting in Raft group");
                let view_position = joining::read(self.cluster.store(), group)?;
                let (past, current) =
                    generations(group, &self.cluster.recoveries().ended(view, group));
                let origins = past.into_iter().chain([(current, view_position)]);
                for (origin, view_position) in origins.filter(|_| view_position > 0) {
                    let position = self.cluster.store().position(origin)?;
                    left_early.extend((position < view_position).then_some((origin, position)));
                }
            }
            // An old copy of a log is kept until the group no longer needs it.
            if !self.admissions.must_keep_log(group)
                && has_stored_state(group, self.cluster.store())?
            {
                delete_group_state(group, self.cluster.store()).await?;
            }
        }
        Ok(left_early)
    }

    /// Fails the node if the group stops with an error, because its view would become stale.
    fn fail_node_if_stopped(&self, group: &Group) {
        let (group, committer) = (group.clone(), self.cluster.store().committer().clone());
        tokio::spawn(async move {
            if let Some(reason) = group.stopped().await {
                tracing::error!(group = %group.id(), reason, "Raft group stopped");
                committer
                    .fail(&StoreError::Io(format!("Raft group {} stopped: {reason}", group.id())));
            }
        });
    }

    async fn start_group(
        &self,
        group: GroupId,
        initial_voters: &[NodeId],
    ) -> Result<Group, ControllerError> {
        let cluster = &self.cluster;
        if is_partially_deleted(group, self.cluster.store())? {
            delete_group_state(group, self.cluster.store()).await?;
        }
        let applied = applied_index(group, self.cluster.store())?;
        let ended = cluster.recoveries().ended(&cluster.views.load(), group);
        let generation = u32::try_from(ended.len()).unwrap_or(u32::MAX);
        let context = cluster.machine_context(ended);
        let machine = GroupMachine::open(group, applied, context)?;
        let raft = &cluster.config.raft;
        let timings = Timings {
            heartbeat: Duration::from_millis(raft.heartbeat_ms),
            election_min: Duration::from_millis(raft.election_min_ms),
            election_max: Duration::from_millis(raft.election_max_ms),
            snapshot_every: raft.snapshot_every,
        };
        let clock = Arc::clone(cluster.clock());
        let config = GroupConfig {
            me: cluster.me,
            group,
            timings,
            now: Arc::new(move |voters| clock.confirmed_wall(voters).map(|time| time.0)),
        };
        let transport = Arc::new(PeerTransport {
            peers: Arc::clone(cluster.peers()),
            forks: Arc::clone(cluster.forks()),
            generation,
        });
        let handle =
            Group::start(config, self.cluster.store().clone(), transport, Arc::new(machine))
                .await?;
        // One voter initializes the group, and the others learn of it.
        if initial_voters.iter().min() == Some(&cluster.me) {
            handle.initialize(initial_voters).await?;
        }
        Ok(handle)
    }
}
