//! The replication state machine of one node.

mod acks;
mod config;
mod generations;
mod hubs;
mod incarnations;
mod merging;
mod output;
mod pull;
mod queries;
mod rewind;
mod timers;
mod trust;

use core::{fmt, time::Duration};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};

pub use config::ReplicaConfig;
pub use output::{
    Alarm, CaughtUp, Channel, ConfirmId, MergeBatch, MergeId, Output, PullResponse, Replacement,
    ReplicaCounters,
};

use crate::{
    Clock, Dot, Frame, GroupId, LocalHash, Member, Members, Message, NodeId, Origin, Record,
    Records, RegionName,
    catch_up::{Page, PullRequest, Pulls},
    confirmations::{Confirmations, QueuedProbe},
    liveness::Liveness,
    propagation::Propagation,
    push,
    reorder_buffer::ReorderBuffer,
    round_trips::RoundTrips,
    staleness::Staleness,
};

/// The limit on outstanding pings and unpersisted merges. Beyond it, the oldest ping is dropped,
/// and the oldest merge is coalesced with the next.
const IN_FLIGHT_MAX: usize = 4_096;

/// The maximum size of a pushed frame. Larger ones are announced with a digest and pulled in pages.
const PUSH_BYTES_MAX: usize = 1 << 20;

/// This node's view of a peer.
#[derive(Debug, Default)]
struct PeerState {
    /// Positions that the peer has merged but not published. They can already be pulled.
    ahead: Clock,
    /// Positions that the peer has published.
    published: Clock,
    /// Positions of the peer's own origins that this node lacked, and when that was seen.
    offered: Option<Box<(Duration, Clock)>>,
    round_trips: RoundTrips,
    last_seen: Option<Duration>,
    /// The position of each group at its last digest mismatch.
    last_mismatch: BTreeMap<GroupId, (Origin, u64)>,
    /// The hash of the node-local positions in the peer's last digest.
    local_hash: Option<LocalHash>,
    /// When this node last responded to a digest of the peer.
    replied_at: Option<Duration>,
}

/// The next deadline of each periodic task.
#[derive(Debug, Default)]
struct Timers {
    /// The time of the first tick. Intervals count from it, so their messages share packets.
    start: Option<Duration>,
    digest: Duration,
    antientropy: Duration,
    probe: Duration,
    ping: Duration,
}

impl PeerState {
    /// Returns the position up to which the peer has merged an origin.
    fn merged(&self, origin: Origin) -> u64 {
        self.ahead.get(origin).max(self.published.get(origin))
    }

    fn record_merged(&mut self, merged: &Clock) {
        self.ahead.join(merged);
        self.ahead.trim();
        self.ahead.retain_ahead_of(&self.published);
    }

    fn record_published(&mut self, published: &Clock) {
        self.published.join(published);
        self.published.trim();
        self.ahead.retain_ahead_of(&self.published);
    }
}

type ValidationResult = Result<(), String>;

/// Returns the reason why a record must not be published, if any.
struct Validator(Box<dyn Fn(&Record) -> ValidationResult + Send + Sync>);

impl fmt::Debug for Validator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Validator")
    }
}

/// The replication state machine of one node.
///
/// # Driver contract
///
/// A single task owns the machine. It calls [`receive`](Self::receive),
/// [`committed`](Self::committed) and [`confirmed`](Self::confirmed) as events occur, and
/// [`tick`](Self::tick) at least every 20 ms, always with the same monotonic clock. After each call
/// it drains [`poll`](Self::poll) and handles each output:
///
/// - `Send`: send the message on the given channel. It may be lost, delayed, duplicated or
///   reordered.
/// - `Merge`: store the batch atomically, call [`persisted`](Self::persisted), publish the view,
///   then call [`published`](Self::published). Batches must not be skipped or reordered, because
///   the machine already counts them as merged. If the store fails, stop the node; it restarts from
///   the stored clock.
/// - `Check`: verify the state against its proof, then call [`checked`](Self::checked). Do this
///   after storing every `Merge` emitted so far, including later ones, and before the next input.
///   Otherwise the records would be merged into a different state than the one verified.
/// - `PullResponse`: call [`send_next_page`](Self::send_next_page) soon.
/// - `Confirm`: start a `ReadIndex`, then call [`confirmed`](Self::confirmed) with the positions of
///   the groups that this node leads. It is safe to never respond.
/// - `Propagated` and `Alarm`: report the event.
///
/// Several batches may share one durable commit and one publication; `persisted` for the last
/// covers all earlier ones. The driver may keep feeding the machine during a commit, and only
/// `published` has to wait. The outputs of one call are bounded by the message size and the number
/// of members.
///
/// Raft groups in which this node votes are fed only by `committed`. Gossip about them is ignored,
/// so their state follows their log. The node-local log is fed only by
/// [`appended`](Self::appended), under the incarnation given to
/// [`set_incarnation`](Self::set_incarnation).
///
/// # Errors
///
/// No method fails. Unusable input is counted in [`counters`](Self::counters), and raises an
/// [`Alarm`] if it needs an operator's attention.
#[derive(Debug)]
pub struct Replica {
    config: ReplicaConfig,
    members: Arc<Members>,
    own_groups: BTreeSet<GroupId>,
    /// The last position of each ended generation, by group.
    ended: BTreeMap<GroupId, Vec<u64>>,
    /// The origin under which this node writes.
    own_origin: Option<Origin>,
    validator: Option<Validator>,
    /// If set, only the writer and voters are trusted to declare a node-local log complete.
    strict: bool,
    /// How far untrusted peers have relayed a node-local log. Such records are merged without
    /// advancing the clock.
    relayed: BTreeMap<(Origin, NodeId), u64>,
    incarnations: BTreeMap<NodeId, incarnations::Incarnations>,
    /// The time of the last tick.
    now: Duration,
    /// Origins with a partly stored state that failed verification. They are blocked until a
    /// restart.
    stuck: BTreeSet<Origin>,
    /// Group origins for which a catch-up has stored records ahead of the clock. Pushes are
    /// buffered, because they would publish those records.
    spilled: BTreeSet<Origin>,
    /// When each source's response for an origin was last rejected.
    failed_sources: BTreeMap<(Origin, NodeId), Duration>,
    /// Everything merged, durable or not.
    merged: Clock,
    /// The part of `merged` that the driver has reported as durable.
    durable: Clock,
    unsaved: VecDeque<(MergeId, Clock)>,
    published: Clock,
    digests: BTreeMap<GroupId, [u8; 32]>,
    peers: BTreeMap<NodeId, PeerState>,
    /// Recent round trips to any node of each region.
    region_round_trips: BTreeMap<RegionName, RoundTrips>,
    hubs: hubs::HubState,
    pulls: Pulls,
    reorder_buffer: ReorderBuffer,
    liveness: Liveness,
    propagation: Propagation,
    staleness: Staleness,
    pings: BTreeMap<u64, (NodeId, Duration)>,
    confirmations: Confirmations,
    rng: StdRng,
    last_id: u64,
    timers: Timers,
    digest_cursor: usize,
    ping_cursor: usize,
    non_hub_ping_cursor: usize,
    counters: ReplicaCounters,
    outputs: VecDeque<Output>,
}

impl Replica {
    /// Creates a machine that starts from the stored clock.
    ///
    /// `seed` must differ on every start. Nonces derive from it, and a response to an earlier run
    /// must not match a request of this one.
    pub fn new(config: ReplicaConfig, mut clock: Clock, seed: u64) -> Self {
        clock.trim();
        let mut rng = StdRng::seed_from_u64(seed);
        let number = rng.random_range(0..u64::MAX / 2);
        Self {
            members: Arc::default(),
            own_groups: BTreeSet::new(),
            ended: BTreeMap::new(),
            own_origin: None,
            validator: None,
            strict: false,
            relayed: BTreeMap::new(),
            incarnations: incarnations::from_clock(&clock),
            now: Duration::ZERO,
            stuck: BTreeSet::new(),
            spilled: BTreeSet::new(),
            failed_sources: BTreeMap::new(),
            merged: clock.clone(),
            durable: clock.clone(),
            unsaved: VecDeque::new(),
            published: clock,
            digests: BTreeMap::new(),
            peers: BTreeMap::new(),
            region_round_trips: BTreeMap::new(),
            hubs: hubs::HubState::new(u16::try_from(number % 65_536).unwrap_or_default()),
            pulls: Pulls::new(number),
            reorder_buffer: ReorderBuffer::default(),
            liveness: Liveness::new(config.me, rng.random()),
            propagation: Propagation::default(),
            staleness: Staleness::default(),
            pings: BTreeMap::new(),
            confirmations: Confirmations::default(),
            last_id: number,
            rng,
            timers: Timers::default(),
            digest_cursor: 0,
            ping_cursor: 0,
            non_hub_ping_cursor: 0,
            counters: ReplicaCounters::default(),
            outputs: VecDeque::new(),
            config,
        }
    }

    /// Sets the cluster's members. Messages from other nodes are dropped.
    ///
    /// While the list is empty, every node that the transport admits is accepted, so that a new
    /// node can fetch the directory.
    pub fn set_members(&mut self, members: impl IntoIterator<Item = Member>) {
        self.share_members(Arc::new(members.into_iter().collect()));
    }

    /// Like [`set_members`](Self::set_members), but lets many machines share one list, which
    /// dominates memory use in a large cluster.
    pub fn share_members(&mut self, members: Arc<Members>) {
        self.peers.retain(|node, _| members.contains(*node));
        self.liveness.set_members(Arc::clone(&members));
        self.members = members;
        self.retain_trusted_reports();
    }

    /// Sets the Raft groups in which this node votes, and abandons any pulls of them.
    pub fn set_own_groups(&mut self, groups: impl IntoIterator<Item = GroupId>) {
        self.own_groups = groups.into_iter().collect();
        self.drop_pending_for_own_origins();
    }

    /// Sets the incarnation under which this node writes. Use a new one if the store may have lost
    /// earlier writes.
    pub fn set_incarnation(&mut self, incarnation: u32) {
        self.own_origin = Some(Origin::Node { node: self.config.me, incarnation });
        self.drop_pending_for_own_origins();
    }

    fn drop_pending_for_own_origins(&mut self) {
        let (own, own_origin) = (&self.own_groups, self.own_origin);
        let is_foreign = |origin: &Origin| match origin.group() {
            Some(group) => !own.contains(&group),
            None => own_origin != Some(*origin),
        };
        self.pulls.retain(is_foreign);
        self.reorder_buffer.retain(is_foreign);
        self.spilled.retain(is_foreign);
    }

    /// Sets the digests of the stored state, so that peers can compare states from the start.
    pub fn set_initial_digests(&mut self, digests: &[(GroupId, [u8; 32])]) {
        self.digests.extend(digests.iter().copied());
    }

    /// Sets a check that runs on each record before it is merged. A rejected record is [set
    /// aside](MergeBatch::rejected), counted and raises an alarm.
    ///
    /// The result must depend only on the record, so that all nodes of one build agree.
    pub fn set_validator(
        &mut self,
        validator: impl Fn(&Record) -> Result<(), String> + Send + Sync + 'static,
    ) {
        self.validator = Some(Validator(Box::new(validator)));
    }

    /// Reports a durable frame from a Raft group in which this node votes. If `push` is set, this
    /// node is the leader: it sends the frame out and measures propagation from `started_at`.
    pub fn committed(&mut self, started_at: Duration, frame: Frame, push: bool) {
        let dot = Dot { origin: frame.origin, sequence: frame.upto };
        self.merged.advance(dot.origin, dot.sequence);
        self.durable.advance(dot.origin, dot.sequence);
        if !push {
            return;
        }
        let mut last = None;
        for change in frame.records.iter().map(|r| r.dot) {
            if last.replace(change) != Some(change) {
                self.propagation.record_commit(started_at, change);
            }
        }
        let targets = if self.members.has_hubs() {
            push::direct_targets(dot, self.members.by_node())
        } else {
            let alive = |node| self.liveness.is_alive(node);
            push::home_targets(dot, &self.config.region, self.members.by_node(), alive)
        };
        if frame.size() > PUSH_BYTES_MAX {
            for (to, _) in targets {
                self.send_digest(to, false);
            }
            return;
        }
        let to_relay = Message::Push { frame: frame.clone(), hops: 0 };
        let to_last = Message::Push { frame, hops: 1 };
        for (to, hops) in targets {
            let push = if hops == 0 { &to_relay } else { &to_last };
            self.send(to, Channel::Bulk, push.clone());
        }
    }

    /// Reports a durable frame of the node-local log. It is sent to every linked member on the
    /// urgent channel, and its propagation is measured from `started_at`. A voter of the directory
    /// relays it to the other members.
    pub fn appended(&mut self, started_at: Duration, frame: &Frame) {
        let dot = Dot { origin: frame.origin, sequence: frame.upto };
        // For an abandoned incarnation, peers may have a different write under the same dot.
        if self.own_origin != Some(dot.origin) {
            return;
        }
        self.merged.advance(dot.origin, dot.sequence);
        self.durable.advance(dot.origin, dot.sequence);
        self.track(dot.origin);
        self.propagation.record_commit(started_at, dot);
        let fits_in_push = frame.size() <= PUSH_BYTES_MAX;
        let relay = if self.is_hub() { None } else { self.live_directory_voters().pop() };
        for to in self.linked_ids() {
            if fits_in_push {
                let hops = u32::from(Some(to) != relay);
                self.send(to, Channel::Urgent, Message::Push { frame: frame.clone(), hops });
            } else {
                self.send_digest(to, false);
            }
        }
    }

    /// Handles a peer's message. The transport must have authenticated `from`.
    pub fn receive(
        &mut self,
        now: Duration,
        from: NodeId,
        message: Message,
        records: &dyn Records,
    ) {
        if self.members.contains(from) {
            self.peers.entry(from).or_default().last_seen = Some(now);
        } else if !self.members.is_empty() {
            self.counters.from_non_members += 1;
            return;
        }
        match message {
            Message::Push { frame, hops } => self.handle_push(now, from, frame, hops, records),
            Message::Digest { mut merged, mut published, digests, exchange } => {
                if let Some(exchange) = &exchange {
                    self.expand(exchange, &mut merged, &mut published);
                }
                self.handle_ack(now, from, &published, &digests);
                self.handle_peer_clock(now, from, &merged);
                self.handle_exchange(now, from, exchange, published, !digests.is_empty());
            }
            Message::Pull { origin, after, base, nonce } => {
                let request = PullRequest { to: self.config.me, origin, after, base, nonce };
                self.handle_pull(from, request, records);
            }
            Message::PullReply { nonce, response_id, frame, cut, next, replaces } => {
                self.handle_page(
                    now,
                    from,
                    Page { nonce, response_id, frame, cut, next, replaces },
                    records,
                );
            }
            Message::Ack { published, digests } => {
                self.handle_ack(now, from, &published, &digests);
            }
            Message::Ping { nonce } => self.send(from, Channel::Urgent, Message::Pong { nonce }),
            Message::Pong { nonce } => self.handle_pong(now, from, nonce),
            Message::Probe { nonce, groups } => self.handle_probe(now, from, nonce, groups),
            Message::Echo { nonce, positions, queued } => {
                self.handle_echo(from, nonce, &positions, queued);
            }
            Message::Swim(_) if self.members.has_hubs() => {}
            Message::Swim(packet) => {
                let packets = self.liveness.receive(now, from, &packet);
                self.send_swim_packets(packets);
            }
        }
    }

    /// Completes a confirmation with the `ReadIndex` position of each group that this node leads.
    #[expect(clippy::needless_pass_by_value, reason = "inputs are passed by value")]
    pub fn confirmed(&mut self, _now: Duration, id: ConfirmId, positions: Vec<(Origin, u64)>) {
        let Some(round) = self.confirmations.finish(id) else { return };
        for (from, QueuedProbe { nonce, groups, arrived_at }) in round.probes {
            let queued = round.started_at.saturating_sub(arrived_at);
            let mut positions = positions.clone();
            positions.retain(|(origin, _)| origin.group().is_some_and(|g| groups.contains(&g)));
            if from == self.config.me {
                self.handle_echo(from, nonce, &positions, queued);
            } else {
                self.send(from, Channel::Urgent, Message::Echo { nonce, positions, queued });
            }
        }
    }

    /// Returns the next output for the driver.
    pub fn poll(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns a unique, increasing ID.
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn send(&mut self, to: NodeId, channel: Channel, message: Message) {
        if to != self.config.me {
            self.outputs.push_back(Output::Send { to, channel, message });
        }
    }

    fn send_swim_packets(&mut self, packets: Vec<(NodeId, bytes::Bytes)>) {
        for (to, packet) in packets {
            self.send(to, Channel::Urgent, Message::Swim(packet));
        }
    }

    fn alarm(&mut self, alarm: Alarm) {
        self.outputs.push_back(Output::Alarm(alarm));
    }

    fn handle_echo(
        &mut self,
        from: NodeId,
        nonce: u64,
        positions: &[(Origin, u64)],
        queued: Duration,
    ) {
        if let Some(due) = self.staleness.align(from, nonce, queued, self.config.probe_interval) {
            self.timers.probe = self.timers.probe.min(due);
        }
        self.staleness.record_echo(from, nonce, positions, &self.published);
    }

    fn handle_probe(&mut self, now: Duration, from: NodeId, nonce: u64, groups: Vec<GroupId>) {
        self.confirmations.enqueue(from, QueuedProbe { nonce, groups, arrived_at: now });
        self.confirm_if_due(now);
    }

    /// Requests the current positions from the driver, on behalf of all queued probes.
    fn confirm_if_due(&mut self, now: Duration) {
        if self.confirmations.is_due(now, self.config.probe_interval) {
            let id = self.next_id();
            let groups = self.confirmations.start(now, id);
            self.outputs.push_back(Output::Confirm { id, groups });
        }
    }

    fn is_own(&self, origin: Origin) -> bool {
        match origin.group() {
            Some(group) => self.own_groups.contains(&group),
            None => self.own_origin == Some(origin),
        }
    }

    fn peer_ids(&self) -> Vec<NodeId> {
        self.members.nodes().iter().copied().filter(|n| *n != self.config.me).collect()
    }

    /// Returns the members that this node keeps in contact with.
    fn linked_ids(&self) -> Vec<NodeId> {
        if self.is_hub() { self.peer_ids() } else { self.hub_ids() }
    }
}

#[cfg(test)]
mod tests;
