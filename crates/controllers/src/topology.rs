//! Keeps peer connections, gossip membership and running Raft groups in line with the directory.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tidegate_cluster::{
    Cluster,
    forks::Forks,
    gossip::Input,
    peers::{CallError, Peers, Place},
    recovery::phase,
    state_machine::{GroupMachine, generations, joining},
};
use tidegate_consensus::{
    Group, GroupConfig, RaftMessage, Timings, Transport, TransportError, applied_index,
    forget_group, is_half_forgotten, is_remembered, remembered,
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
    recovery::steps::around,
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
        deadline: Duration,
    ) -> BoxFuture<Result<bytes::Bytes, TransportError>> {
        if self
            .forks
            .of(Origin::Group { group: message.group, generation: self.generation })
            .is_some()
        {
            let error = TransportError::Unreachable("the group has two histories".to_owned());
            return Box::pin(core::future::ready(Err(error)));
        }
        let peers = Arc::clone(&self.peers);
        let message = RaftMessage { generation: self.generation, ..message };
        Box::pin(async move {
            match peers.raft(to, deadline, message).await {
                Ok(body) => Ok(body),
                Err(CallError::Deadline) => Err(TransportError::Deadline),
                Err(CallError::Refused(why)) => Err(TransportError::Refused(why)),
                Err(e) => Err(TransportError::Unreachable(e.to_string())),
            }
        })
    }
}

/// The members, peer addresses and ended generations that were last applied.
type Known = (Vec<Member>, BTreeMap<NodeId, Place>, BTreeMap<GroupId, Vec<u64>>);

/// Starts and stops peer connections and Raft groups to match the directory.
#[derive(Debug)]
pub struct TopologyController {
    cluster: Arc<Cluster>,
    admissions: Arc<Admissions>,
    /// Subscribed before the first pass, so that no view is missed.
    changes: watch::Receiver<u64>,
    /// True if the last pass failed, so that the retry does not wait for a trigger.
    is_retrying: bool,
    known: Option<Known>,
    /// The configured fault injection rules that are not applied yet.
    links: Vec<(RegionName, RegionName, Link)>,
}

/// Returns the peers listed in the directory, plus the configured ones until it is known.
pub fn peer_addresses(cluster: &Cluster, view: &View) -> BTreeMap<NodeId, Place> {
    let mut places = BTreeMap::new();
    // Configured peers are only initial contacts: the directory defines the membership.
    let first = cluster.config.peers.iter();
    let learns = view.directory.cluster().is_none() || cluster.attestation.learns();
    for peer in first.filter(|_| learns) {
        if let Ok(region) = RegionName::new(&peer.region) {
            places.insert(NodeId(peer.node), Place { region, address: peer.address.clone() });
        }
    }
    for node in view.directory.nodes() {
        if let Ok(region) = RegionName::new(&node.region) {
            places.insert(NodeId(node.id), Place { region, address: node.peer_address.clone() });
        }
    }
    places.retain(|node, _| *node != cluster.me && !view.directory.is_distrusted(node.0));
    places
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
            () = cluster.reconcile_now.notified() => {}
            () = tokio::time::sleep(POLL_INTERVAL), if cluster.attestation.learns() => {}
        }
    }

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let result = self.apply().await;
        self.is_retrying = result.is_err();
        if let Some(error) = result.as_ref().err().and_then(ControllerError::store_failure) {
            cluster.store.committer().fail(&error);
        }
        result.map(|()| Requeue::NOW)
    }

    fn log_error(&self, error: &ControllerError) {
        tracing::error!(%error, "the directory's word could not be followed");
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
            Self { cluster, admissions, changes, is_retrying: false, known: None, links };
        controller.apply().await?;
        Ok(controller)
    }

    /// The members with the groups that each votes in.
    fn members(
        &self,
        view: &View,
        places: &BTreeMap<NodeId, Place>,
        unconfirmed: &BTreeSet<GroupId>,
    ) -> Vec<Member> {
        let founding = self.cluster.config.founding.as_ref();
        let votes = |node: NodeId| -> Vec<GroupId> {
            if view.directory.cluster().is_none() {
                // Initial voters vote in all groups from the start, and must not take any from
                // gossip.
                let groups = founding.filter(|f| f.voters.contains(&node.0)).map(|f| 0..=f.groups);
                return groups.into_iter().flatten().map(GroupId).collect();
            }
            let of = view.directory.placements().filter(|p| p.speakers().any(|n| n == node.0));
            of.map(|p| GroupId(p.group)).collect()
        };
        let counts = |group: &GroupId| self.admissions.may_vote(&self.cluster, view, *group);
        let votes_in = votes(self.cluster.me).into_iter().filter(counts).collect();
        let mut mine = self.own(view, votes_in);
        mine.extend(unconfirmed);
        mine.sort_unstable();
        mine.dedup();
        let mut members = vec![Member {
            node: self.cluster.me,
            region: self.cluster.region.clone(),
            voter_of: mine,
        }];
        members.extend(places.iter().map(|(node, place)| Member {
            node: *node,
            region: place.region.clone(),
            voter_of: votes(*node),
        }));
        members
    }

    /// Returns the groups with a local log while the directory is older than before the restart,
    /// and so may not list this node as their voter yet. Gossip must not overwrite them, and their
    /// logs are kept.
    fn unconfirmed(&self, view: &View) -> Result<BTreeSet<GroupId>, ControllerError> {
        let known = view.positions.get(self.cluster.origin(GroupId::DIRECTORY));
        let less = joining::read(&self.cluster.store, GroupId::DIRECTORY)? > known;
        let nothing = view.directory.cluster().is_none();
        Ok(if less || nothing { remembered(&self.cluster.store)? } else { BTreeSet::new() })
    }

    /// Returns the groups that this node votes in, adjusted for recoveries in progress.
    fn own(&self, view: &View, votes: Vec<GroupId>) -> Vec<GroupId> {
        let recoveries = &self.cluster.recoveries;
        let mut own: BTreeSet<GroupId> = votes.into_iter().collect();
        for placement in view.directory.placements() {
            let group = GroupId(placement.group);
            let Some(row) = recoveries.under_way(view, group) else { continue };
            let begins = row.phase >= phase::OPEN && row.seed == self.cluster.me.0;
            // A harvested group keeps the state that its log produced.
            if begins || row.phase == phase::HARVESTED {
                own.insert(group);
            } else {
                own.remove(&group);
            }
        }
        own.into_iter().collect()
    }

    /// Returns true unless a recovery has halted the group on this node.
    fn runs(&self, view: &View, group: GroupId) -> bool {
        let row = self.cluster.recoveries.under_way(view, group);
        row.is_none_or(|row| row.phase >= phase::OPEN && row.seed == self.cluster.me.0)
    }

    /// Applies the configured fault injection rules, once development mode is confirmed.
    fn set_links(&mut self, view: &View) {
        let Some(cluster) = view.directory.cluster() else { return };
        let links = &mut self.links;
        if !cluster.development && !links.is_empty() {
            tracing::error!(
                "the links of the settings are ignored: the cluster is not in development mode"
            );
            links.clear();
        }
        for (from, to, link) in links.drain(..) {
            tracing::warn!(%from, %to, ?link, "a link of this development cluster is as the settings say");
            if let Err(error) = self.cluster.link.set(from, to, link) {
                tracing::error!(%error, "a link can't be set");
            }
        }
    }

    /// Runs one pass.
    async fn apply(&mut self) -> Result<(), ControllerError> {
        let view = self.cluster.views.load();
        self.cluster.clock.follow(view.directory.cluster());
        self.set_links(&view);
        let places = peer_addresses(&self.cluster, &view);
        let unconfirmed = self.unconfirmed(&view)?;
        let members = self.members(&view, &places, &unconfirmed);
        let ended = self.cluster.recoveries.all_ended(&view);
        let now = Some((members.clone(), places.clone(), ended.clone()));
        if self.known == now {
            return Ok(());
        }
        self.cluster.peers.set(&places);
        let own = members.first().map(|m| m.voter_of.clone()).unwrap_or_default();
        let before = self.known.as_ref().map(|(_, _, ended)| ended.clone());
        let has_ended = before.unwrap_or_default() != ended;
        if has_ended {
            self.cluster.gossip.tell(Input::Ended(ended)).await;
        }
        // Before the handover: a later push must see the gap, or it would be stored across it.
        for (origin, stands) in self.leave(&view, &own).await? {
            tracing::warn!(%origin, stands, "a group was left before its log had brought what gossip had; it is fetched anew");
            self.cluster.gossip.tell(Input::LeftEarly { origin, stands }).await;
        }
        self.cluster.gossip.hand_over(own.clone()).await;
        // After the handover: the driver has stored everything it accepted before the end was
        // known.
        if has_ended && has_discarded_entries(&self.cluster, &self.cluster.store)? {
            self.cluster.peers.suspect();
        }
        self.cluster.gossip.tell(Input::Members(members.clone())).await;
        for group in own {
            let there = self.cluster.groups.read().contains_key(&group);
            let waits = unconfirmed.contains(&group)
                && group != GroupId::DIRECTORY
                && !view
                    .directory
                    .placement(group)
                    .is_some_and(|p| p.speakers().any(|n| n == self.cluster.me.0));
            if !there && !waits && self.runs(&view, group) {
                let initial_voters: Vec<NodeId> = members
                    .iter()
                    .filter(|m| m.voter_of.contains(&group))
                    .map(|m| m.node)
                    .collect();
                // Only a new cluster's groups initialize themselves; later voters wait for the
                // leader.
                let changed = view.directory.placement(group).is_some_and(|p| p.changes > 0)
                    || self.cluster.recoveries.row(group).is_some()
                    || self.admissions.is_older(group)
                    || unconfirmed.contains(&group);
                let initial_voters = if changed { &[][..] } else { &initial_voters };
                let handle = self.start_group(group, initial_voters).await?;
                self.fail_node_if_stopped(&handle);
                self.cluster.groups.write().insert(group, handle);
            }
        }
        self.known = now;
        Ok(())
    }

    /// Stops the groups that this node no longer votes in; gossip replicates them from now on.
    /// Returns those whose stored position is behind the view, with that position.
    async fn leave(
        &self,
        view: &View,
        own: &[GroupId],
    ) -> Result<Vec<(Origin, u64)>, ControllerError> {
        let mut left_early = Vec::new();
        let placements = view.directory.placements().map(|p| GroupId(p.group));
        // A group in recovery keeps its log until every node has its contents.
        let keeps = |group: &GroupId| self.cluster.recoveries.under_way(view, *group).is_some();
        for group in placements.filter(|g| !own.contains(g) && !keeps(g)) {
            let handle = self.cluster.groups.write().remove(&group);
            if let Some(handle) = handle {
                tracing::info!(%group, "this node votes in a group no more");
                handle.shutdown().await;
                self.cluster.attestation.forget(group);
                let known = joining::read(&self.cluster.store, group)?;
                let (past, present) =
                    generations(group, &self.cluster.recoveries.ended(view, group));
                let origins = past.into_iter().chain([(present, known)]);
                for (origin, known) in origins.filter(|_| known > 0) {
                    let stands = self.cluster.store.position(origin)?;
                    left_early.extend((stands < known).then_some((origin, stands)));
                }
            }
            // An old copy of a log is kept until the group no longer needs it.
            if !self.admissions.keeps(group) && is_remembered(group, &self.cluster.store)? {
                forget_group(group, &self.cluster.store).await?;
            }
        }
        Ok(left_early)
    }

    /// Fails the node if the group stops with an error, because its view would become stale.
    fn fail_node_if_stopped(&self, group: &Group) {
        let (group, committer) = (group.clone(), self.cluster.store.committer().clone());
        tokio::spawn(async move {
            if let Some(why) = group.stopped().await {
                committer.fail(&StoreError::Io(format!("group {} has stopped: {why}", group.id())));
            }
        });
    }

    async fn start_group(
        &self,
        group: GroupId,
        initial_voters: &[NodeId],
    ) -> Result<Group, ControllerError> {
        let cluster = &self.cluster;
        if is_half_forgotten(group, &self.cluster.store)? {
            forget_group(group, &self.cluster.store).await?;
        }
        let applied = applied_index(group, &self.cluster.store)?;
        let ended = cluster.recoveries.ended(&cluster.views.load(), group);
        let generation = u32::try_from(ended.len()).unwrap_or(u32::MAX);
        let around = around(cluster, &self.cluster.store, ended);
        let machine = GroupMachine::open(group, applied, around)?;
        let raft = &cluster.config.raft;
        let timings = Timings {
            heartbeat: Duration::from_millis(raft.heartbeat_ms),
            election_min: Duration::from_millis(raft.election_min_ms),
            election_max: Duration::from_millis(raft.election_max_ms),
            snapshot_every: raft.snapshot_every,
        };
        let platform = Arc::clone(&cluster.platform);
        let config = GroupConfig {
            me: cluster.me,
            group,
            timings,
            now: Arc::new(move || platform.wall().0),
        };
        let transport = Arc::new(PeerTransport {
            peers: Arc::clone(&cluster.peers),
            forks: Arc::clone(&cluster.forks),
            generation,
        });
        let handle =
            Group::start(config, self.cluster.store.clone(), transport, Arc::new(machine)).await?;
        // One voter initializes the group, and the others learn of it.
        if initial_voters.iter().min() == Some(&cluster.me) {
            handle.initialize(initial_voters).await?;
        }
        Ok(handle)
    }
}
