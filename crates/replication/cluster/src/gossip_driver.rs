//! The gossip driver: the only task that touches the `Replica` state machine.
//!
//! Inputs arrive through the bounded queues of [`Gossip`]. Outputs go to the peers, the store and
//! the view, in the order that `Replica` prescribes: a merge is durable before it is published,
//! and published before it is acknowledged.

mod catch_up;
mod local_records;
mod merging;
mod publishing;
mod self_check;
mod tombstone_gc;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use tidegate_base::UnixMillis;
use tidegate_net::{
    platform::Platform,
    telemetry::{
        metrics::{Metrics, RouteLabel},
        trace,
    },
};
use tidegate_replica::{
    Alarm, Clock, Coverage, CoverageScope, Frame, GroupId, Member, Message, NodeId, Origin, Output,
    PropagationEvent, PullResponse, RegionName, Replica,
};
use tidegate_service::View;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};
use tokio::sync::oneshot;

pub(crate) use self::tombstone_gc::TombstoneGc;
use crate::{
    freshness::max_staleness,
    gossip::{Gossip, GossipInput, GossipStatus, Queues},
    histories::Forks,
    local_log::LocalLog,
    peers::Peers,
    propagation_delay::PropagationDelay,
    replay, resync,
    signing::{Attestation, RejectedFrame},
    state_machine::StateHashes,
    views::Views,
};

/// The shortest interval between timer ticks of the state machine.
const TICK: Duration = Duration::from_millis(10);
const FULL_DISK_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How often a node persists the time at which its view was fresh, for use after a restart.
const FRESHNESS_PERSIST_INTERVAL: Duration = Duration::from_secs(10);

fn freshness_key() -> Bytes {
    NodeStore::group_key(GroupId::DIRECTORY, b"fresh")
}

fn write_freshness(store: &NodeStore, at: UnixMillis) -> Result<(), StoreError> {
    store.engine().apply(&Batch::of(Tree::Meta, freshness_key(), at.0.to_be_bytes().to_vec()))
}

/// Reads the persisted time at which the view was last known to be fresh.
pub(crate) fn read_freshness(store: &NodeStore) -> Result<Option<UnixMillis>, StoreError> {
    if resync::any(store)? {
        return Ok(None);
    }
    let bytes = store.get_array(Tree::Meta, &freshness_key())?;
    Ok(bytes.map(|bytes| UnixMillis(u64::from_be_bytes(bytes))))
}

/// Starts a `ReadIndex` on the given Raft groups and returns the positions of those that this node
/// leads.
pub(crate) type ConfirmFn = Arc<
    dyn Fn(Vec<GroupId>) -> tidegate_net::platform::BoxFuture<Vec<(Origin, u64)>> + Send + Sync,
>;

/// Merges that are stored but not durable, and therefore not published.
#[derive(Debug, Default)]
pub(crate) struct PendingMerges {
    merges: Vec<tidegate_replica::MergeId>,
    records: Vec<tidegate_replica::Record>,
    positions: Clock,
    /// When to retry the sync after the disk was full.
    retry_at: Duration,
    /// Origins with an unfinished catch-up, whose records are in the store but not in the view.
    spilled: BTreeSet<Origin>,
    /// Groups for which the store is behind the view.
    incomplete: BTreeSet<GroupId>,
    /// The position to reach in each group whose resync was interrupted by a restart.
    interrupted: BTreeMap<GroupId, u64>,
    /// Groups to resync once no merge is pending.
    needs_resync: BTreeSet<GroupId>,
    /// Groups whose state the next publication replaces entirely.
    replaced_groups: BTreeSet<GroupId>,
    /// Callers waiting until no merge is pending for the groups in which this node votes.
    ownership_waiters: Vec<oneshot::Sender<()>>,
    /// Records that an injected bug keeps for the next publication. Empty outside the simulator.
    withheld: Vec<tidegate_replica::Record>,
}

impl PendingMerges {
    /// Resumes the resyncs that were in progress when the node stopped.
    pub(crate) fn resume(store: &NodeStore, view: &View) -> Result<Self, StoreError> {
        let is_retained = view.directory.cluster().is_some()
            && view.positions.latest_of_group(GroupId::DIRECTORY).is_none();
        let incomplete = is_retained.then_some(GroupId::DIRECTORY).into_iter().collect();
        Ok(Self { incomplete, interrupted: resync::all(store)?, ..Self::default() })
    }
}

/// The task that drives the `Replica` state machine.
pub(crate) struct GossipDriver {
    pub(crate) replica: Replica,
    pub(crate) gossip: Gossip,
    pub(crate) store: NodeStore,
    pub(crate) views: Arc<Views>,
    pub(crate) digests: Arc<StateHashes>,
    pub(crate) forks: Arc<Forks>,
    pub(crate) propagation_delay: Arc<PropagationDelay>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) platform: Arc<dyn Platform>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) confirm: ConfirmFn,
    pub(crate) me: NodeId,
    /// Monotonic time at which the node started.
    pub(crate) started: Duration,
    pub(crate) home_region: String,
    /// Merges that are not durable yet, for example because the disk is full.
    pub(crate) pending: PendingMerges,
    pub(crate) freshness_persisted_at: Option<Duration>,
    /// Tracks which tombstones may be collected.
    pub(crate) tombstone_gc: TombstoneGc,
    /// The origins whose tombstones are being collected, and the position to collect up to.
    pub(crate) collecting: Clock,
    pub(crate) local_log: Arc<LocalLog>,
    pub(crate) attestation: Arc<Attestation>,
    /// Whether peers have writes of this node that its store has lost.
    pub(crate) has_lost_writes: bool,
    /// Pull responses that are being sent page by page, longest waiting first.
    pub(crate) pull_responses: VecDeque<PullResponse>,
    /// When expired records were last swept.
    pub(crate) last_sweep: Duration,
    /// When superseded incarnations were last looked for.
    pub(crate) last_maintenance: Duration,
    /// When group states were last checked against their signed hashes.
    pub(crate) last_self_check: Duration,
}

impl GossipDriver {
    /// Runs until the queue closes or the store fails.
    pub(crate) async fn run(mut self, mut queues: Queues) {
        self.self_check_at_startup();
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let (mut last_tick, mut scheduled) = (self.replica.last_tick(), Duration::ZERO);
        while self.step(&mut queues, &mut ticks).await {
            let due = self.next_tick();
            // Inputs never postpone a tick, so constant load cannot starve it.
            if self.replica.last_tick() != last_tick || due < scheduled {
                (last_tick, scheduled) = (self.replica.last_tick(), due);
                ticks.reset_after(due.saturating_sub(self.platform.monotonic()));
            }
        }
    }

    /// Returns the monotonic time of the next tick. Unless the driver has unfinished work, it
    /// sleeps until the state machine has some, which is once per probe on an idle node.
    fn next_tick(&self) -> Duration {
        let earliest = self.replica.last_tick() + TICK;
        let is_busy = self.has_lost_writes
            || !self.pending.merges.is_empty()
            || self.next_to_collect().is_some()
            || self.propagation_delay.has_queued()
            || !self.views.load().replaying.is_empty();
        if is_busy { earliest } else { earliest.max(self.replica.next_tick()) }
    }

    /// Waits for a tick or an input, handles one turn of inputs, and processes the outputs. Returns
    /// false when the driver must stop.
    async fn step(&mut self, queues: &mut Queues, ticks: &mut tokio::time::Interval) -> bool {
        tokio::select! {
            biased;
            // Ticks come first, so that peers get digests even under constant load.
            _ = ticks.tick() => {
                self.recover_dropped_commits();
                let now = self.platform.monotonic();
                self.replica.transferred(|node| self.peers.transferred_at(node));
                self.replica.transferred_bulk(|node| self.peers.bulk_transfer(node));
                self.replica.tick(now);
                self.publish_due(now);
                if let Err(error) = self.collect_tombstones(now) {
                    tracing::warn!(%error, "failed to collect tombstones");
                    self.collecting = Clock::default();
                }
                let fresh_since = |group| self.replica.fresh_since(group);
                if let Err(error) =
                    replay::finish(&self.store, &self.views, self.started, fresh_since)
                {
                    self.store.committer().fail(&error);
                }
                for (from, forgery) in self.attestation.take_confirmed_forgeries() {
                    self.replica.rejected(now, from, forgery.dot, forgery.reason);
                }
                self.self_check_all(now);
                self.maintain_local_log(now).await;
            }
            input = queues.recv(), if self.pull_responses.is_empty() => match input {
                Some(input) => self.handle_input(input),
                None => return false,
            },
            // Handle new inputs before sending the next page.
            () = tokio::task::yield_now(), if !self.pull_responses.is_empty() => {}
        }
        while let Some(input) = queues.next() {
            self.handle_input(input);
        }
        queues.turns.finish_batch();
        self.gossip.advanced.lock().extend(self.replica.advancing_groups());
        self.send_next_page();
        if let Err(error) = self.process_outputs().await {
            tracing::error!(%error, "store failed; stopping gossip");
            self.metrics.alarms.inc();
            self.store.committer().fail(&error);
            return false;
        }
        self.notify_ownership_waiters();
        self.start_pending_resyncs();
        true
    }

    /// Reports local commits whose notification was dropped because the queue was full.
    fn recover_dropped_commits(&mut self) {
        if !self.gossip.has_overflowed() {
            return;
        }
        let view = self.views.load();
        let is_ahead = |(origin, n): &(Origin, u64)| {
            origin.group().is_some_and(|g| self.replica.votes_in(g))
                && self.replica.published_clock().get(*origin) < *n
        };
        let reached: Clock = view.positions.iter().filter(is_ahead).collect();
        if reached.is_empty() || !self.gossip.take_overflow() {
            return;
        }
        let now = self.platform.monotonic();
        for (origin, upto) in reached.iter() {
            let after = self.replica.published_clock().get(origin);
            let frame =
                Frame { origin, after, upto, records: Vec::new(), trace: None, proof: None };
            self.replica.committed(now, frame, false);
        }
        // The group may already be applying more, so only report a digest of exactly this position.
        let digest = |(origin, upto): (Origin, u64)| {
            let (position, digest) = self.digests.published(origin.group()?)?;
            (position == upto).then_some((origin.group()?, digest))
        };
        let digests: Vec<_> = reached.iter().filter_map(digest).collect();
        self.replica.published(&reached, &digests);
    }

    fn handle_input(&mut self, input: GossipInput) {
        let now = self.platform.monotonic();
        match input {
            GossipInput::Verified { from, message } => self.handle_message(now, from, message),
            GossipInput::Rejected { from, rejection: RejectedFrame { dot, reason } } => {
                self.replica.rejected(now, from, dot, reason);
            }
            GossipInput::Appended { frame, started_at: at } => {
                let reached = Clock::from_iter([(frame.origin, frame.upto)]);
                self.replica.appended(at, &frame);
                self.replica.published(&reached, &[]);
            }
            GossipInput::Committed { frames, started_at: at, push, digest } => {
                let reached: Clock = frames.iter().map(|f| (f.origin, f.upto)).collect();
                // A snapshot ends a resync.
                self.pending.incomplete.retain(|group| reached.latest_of_group(*group).is_none());
                for frame in frames {
                    let span = tracing::info_span!(
                        "push",
                        node = %self.me,
                        origin = %frame.origin,
                        upto = frame.upto
                    );
                    trace::set_remote_parent(&span, frame.trace.as_deref());
                    let _in_span = span.enter();
                    self.replica.committed(at, frame, push);
                }
                self.replica.published(&reached, &digest);
            }
            GossipInput::Transferred(frame) => self.replica.merge_transferred(frame, &self.store),
            GossipInput::Members(members) => self.replica.share_members(Arc::new(members)),
            GossipInput::OwnGroups { groups, done } => {
                self.replica.set_own_groups(groups);
                self.pending.ownership_waiters.push(done);
            }
            GossipInput::Resync(group) => self.pending.needs_resync.extend([group]),
            GossipInput::GenerationsEnded(ended) => self.replica.set_ended(ended),
            GossipInput::Confirmed { id, positions } => self.replica.confirmed(now, id, positions),
            GossipInput::Coverage { positions, scope, reply } => {
                drop(reply.send(self.coverage(now, &positions, &scope)));
            }
            GossipInput::GossipStatus(reply) => drop(reply.send(self.status())),
        }
    }

    /// Returns the nodes that have published `positions`, and asks the others for their progress.
    fn coverage(&mut self, now: Duration, positions: &Clock, scope: &CoverageScope) -> Coverage {
        let view = self.views.load();
        let unaccounted = view
            .directory
            .unaccounted_nodes()
            .filter_map(|node| Some((NodeId(node.id), RegionName::new(&node.region).ok()?)));
        let coverage = self.replica.coverage_including(unaccounted, positions, scope);
        if !coverage.covered {
            let mut members = coverage.missing.clone();
            members.retain(|node| view.directory.departed(node.0).is_none());
            self.replica.await_members(now, &members);
        }
        coverage
    }

    fn status(&self) -> GossipStatus {
        let peer = |m: &Member| (m.node, self.replica.peer_clock(m.node).unwrap_or_default());
        GossipStatus {
            published: self.replica.published_clock().clone(),
            peers: self.replica.members().map(peer).collect(),
        }
    }

    async fn process_outputs(&mut self) -> Result<(), StoreError> {
        loop {
            let (mut merges, mut checks, mut stored) = (Vec::new(), VecDeque::new(), false);
            loop {
                while let Some(output) = self.replica.poll() {
                    match output {
                        Output::Send { to, message: digest @ Message::Digest { .. }, .. } => {
                            self.peers.send_digest(to, digest.encode());
                        }
                        Output::Send { to, channel, message } => {
                            self.peers.send(to, channel, message.encode());
                        }
                        Output::Merge(batch) => merges.push(batch),
                        Output::Check(state) => checks.push_back(state),
                        Output::ContinueResponse(response) => self.enqueue_response(response),
                        Output::Confirm { id, groups } => self.confirm(id, groups),
                        Output::Propagated(event) => self.record_propagation(event),
                        Output::Alarm(alarm) => self.raise_alarm(&alarm),
                    }
                }
                let Some(state) = checks.pop_front() else { break };
                // The check must see everything merged so far, including later merges of this turn.
                stored |= !merges.is_empty();
                self.merge(core::mem::take(&mut merges))?;
                self.verify_catch_up(state)?;
            }
            self.refresh_freshness();
            let is_retry_due = !self.pending.merges.is_empty()
                && self.platform.monotonic() >= self.pending.retry_at;
            if merges.is_empty() && !stored && !is_retry_due {
                return Ok(());
            }
            self.merge_in_steps(merges).await?;
            self.sync_and_publish().await?;
        }
    }

    fn confirm(&self, id: tidegate_replica::ConfirmId, groups: Vec<GroupId>) {
        let positions = (self.confirm)(groups);
        let gossip = self.gossip.clone();
        tokio::spawn(async move {
            let positions = positions.await;
            gossip.send(GossipInput::Confirmed { id, positions }).await;
        });
    }

    fn record_propagation(&self, event: PropagationEvent) {
        let round_trip = self.peers.contact(event.node).round_trip.unwrap_or_default();
        let event = event.with_round_trip(round_trip);
        if event.is_reported {
            // The histograms would show how often this node asks for reports.
            return self.gossip.publish_event(event);
        }
        for (bound, duration) in [("upper", event.upper), ("estimate", event.estimate)] {
            let route = RouteLabel {
                from_region: self.home_region.clone(),
                to_region: event.region.to_string(),
                bound,
            };
            let is_node_local = event.dot.origin.group().is_none();
            let family =
                if is_node_local { &self.metrics.region_ack } else { &self.metrics.propagation };
            family.get_or_create(&route).observe(duration.as_secs_f64());
        }
        self.gossip.publish_event(event);
    }

    fn raise_alarm(&mut self, alarm: &Alarm) {
        // The sides of a fork differ by definition. The fork has its own alarm, and unlike a
        // mismatch, it stops failing `tidegate doctor` once it is resolved.
        if let Alarm::DigestMismatch { group, .. } = alarm
            && let Some((origin, _)) = self.replica.published_clock().latest_of_group(*group)
            && self.forks.fork_index(origin).is_some()
        {
            return;
        }
        self.metrics.alarms.inc();
        self.has_lost_writes |= matches!(alarm, Alarm::LostWrite { .. });
        if let Alarm::DigestMismatch { peer, group } = alarm {
            self.metrics.digest_mismatches.inc();
            self.suspect(*peer, *group);
        }
        tracing::error!(%alarm, "replication alarm requires operator attention");
    }

    /// Publishes each group's freshness, so that requests can read it without querying this task.
    fn refresh_freshness(&mut self) {
        let now = self.platform.monotonic();
        let fresh_since = |group| Some((group, self.replica.fresh_since(group)?));
        let fresh: BTreeMap<_, _> = self.replica.groups().filter_map(fresh_since).collect();
        self.persist_freshness(now, &fresh);
        if **self.gossip.freshness.load() != fresh {
            self.gossip.freshness.store(Arc::new(fresh));
        }
    }

    /// Periodically stores the wall-clock time at which the whole view was fresh. The write becomes
    /// durable with the next sync.
    fn persist_freshness(&mut self, now: Duration, fresh: &BTreeMap<GroupId, Duration>) {
        if self.freshness_persisted_at.is_some_and(|at| now < at + FRESHNESS_PERSIST_INTERVAL) {
            return;
        }
        let groups: Vec<GroupId> = self.replica.groups().collect();
        let Some(age) = max_staleness(fresh, now, &groups).filter(|_| !groups.is_empty()) else {
            return;
        };
        let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        let at = UnixMillis(self.platform.real_wall().0.saturating_sub(age));
        match write_freshness(&self.store, at) {
            Ok(()) => self.freshness_persisted_at = Some(now),
            Err(error) => tracing::warn!(%error, "failed to persist freshness"),
        }
    }
}

#[cfg(test)]
mod tests;
