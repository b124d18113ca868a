//! The replication state machine of one node.

mod acks;
mod config;
mod digests;
mod generations;
mod incarnations;
mod merging;
mod output;
mod pull;
mod queries;
mod reports;
mod rewind;
mod timers;
mod trust;
mod visits;

use core::{fmt, time::Duration};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, OnceLock},
};

use rand::{RngExt, SeedableRng, rngs::StdRng};

pub use config::ReplicaConfig;
pub use output::{
    Alarm, CaughtUp, Channel, ConfirmId, MergeBatch, MergeId, Output, PullResponse, Replacement,
    ReplicaCounters,
};
pub use visits::search_interval;

use crate::{
    Clock, Dot, Frame, GroupId, LocalHash, Member, Members, Message, NodeId, Origin, Record,
    Records,
    catch_up::{Page, PullRequest, Pulls},
    confirmations::Confirmations,
    propagation::Propagation,
    reorder_buffer::ReorderBuffer,
    staleness::Staleness,
};

/// The limit on unpersisted merges. Beyond it, the oldest is coalesced with the next.
const IN_FLIGHT_MAX: usize = 4_096;

/// The maximum size of a pushed frame. Larger ones are announced with a digest and pulled in pages.
const PUSH_BYTES_MAX: usize = 1 << 20;

/// A peer is *heard* for this many anti-entropy intervals after its last message.
const SILENT_ROUNDS: u32 = 3;
/// The shortest time for which a peer is heard.
const SILENCE_MIN: Duration = Duration::from_secs(3);

/// This node's view of a peer.
#[derive(Debug, Default)]
struct PeerState {
    /// Positions that the peer has merged but not published. They can already be pulled.
    ahead: Clock,
    /// Positions that the peer has published.
    published: Clock,
    /// Positions of the peer's own origins that this node lacked, and when that was seen.
    offered: Option<Box<(Duration, Clock)>>,
    /// When the peer's last message arrived. It only serves to choose whom to ask.
    heard_at: Option<Duration>,
    /// The position of each group at its last digest mismatch.
    last_mismatch: BTreeMap<GroupId, (Origin, u64)>,
    /// The hash of the node-local positions in the peer's last digest.
    local_hash: Option<LocalHash>,
    /// The hash of the node-local positions that were last restored from an abbreviated digest.
    expanded_hash: Option<LocalHash>,
    /// When the peer last asked for a digest.
    requested_at: Option<Duration>,
    /// When this node last responded to the peer without an echo.
    replied_at: Option<Duration>,
    pending_reply: Option<digests::PendingReply>,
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

    /// Returns true if a position has advanced.
    fn record_published(&mut self, published: &Clock) -> bool {
        if self.published.covers_clock(published) {
            return false;
        }
        self.published.join(published);
        self.published.trim();
        self.ahead.retain_ahead_of(&self.published);
        true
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
/// [`tick`](Self::tick) at [`next_tick`](Self::next_tick), always with the same monotonic clock.
/// After each call it drains [`poll`](Self::poll) and handles each output:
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
    /// The hash of the node-local positions. It must be reset whenever one of them changes.
    local_hash: OnceLock<Option<LocalHash>>,
    reports: reports::Reports,
    visits: visits::Visits,
    takeovers: BTreeMap<Origin, trust::Takeover>,
    pulls: Pulls,
    reorder_buffer: ReorderBuffer,
    propagation: Propagation,
    staleness: Staleness,
    confirmations: Confirmations,
    rng: StdRng,
    last_id: u64,
    timers: timers::Timers,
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
            local_hash: OnceLock::new(),
            reports: reports::Reports::default(),
            takeovers: BTreeMap::new(),
            visits: visits::Visits::new(u16::try_from(number % 65_536).unwrap_or_default()),
            pulls: Pulls::new(number),
            reorder_buffer: ReorderBuffer::default(),
            propagation: Propagation::default(),
            staleness: Staleness::default(),
            confirmations: Confirmations::default(),
            last_id: number,
            rng,
            timers: timers::Timers::default(),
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
        if members.hubs() != self.members.hubs() || members.voters() != self.members.voters() {
            self.timers.probe = Duration::ZERO;
            self.timers.round = None;
        }
        self.members = members;
        self.reset_reports();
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
    #[expect(clippy::needless_pass_by_value, reason = "inputs are passed by value")]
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
        self.measure_early_acks(dot.origin);
        // Voters get the change from the Raft log.
        let votes = |node| dot.origin.group().is_some_and(|g| self.members.votes_in(node, g));
        let targets = self.peer_ids().into_iter().filter(|node| !votes(*node)).collect();
        self.push(&frame, targets, None);
    }

    /// Sends a new frame to `targets`, or announces it if it is large. `relay` passes it on.
    fn push(&mut self, frame: &Frame, targets: BTreeSet<NodeId>, relay: Option<NodeId>) {
        let fits_in_push = frame.size() <= PUSH_BYTES_MAX;
        for to in targets {
            if fits_in_push {
                let push =
                    Message::Push { frame: frame.clone(), hops: u32::from(Some(to) != relay) };
                self.send(to, pull::channel_for(frame.origin), push);
            } else {
                self.send_digest(to);
            }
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
        self.local_hash.take();
        let relay = if self.is_hub() { None } else { self.choose_relay(started_at, dot) };
        let targets = self.linked_ids().into_iter().chain(self.visits.nodes()).collect();
        self.push(frame, targets, relay);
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
            self.peers.entry(from).or_default().heard_at = Some(now);
            self.record_response(from);
        } else if !self.members.is_empty() {
            self.counters.from_non_members += 1;
            return;
        }
        match message {
            Message::Push { frame, hops } => self.handle_push(now, from, frame, hops, records),
            Message::Digest { merged, published, digests, exchange } => {
                self.handle_digest(now, from, merged, published, &digests, *exchange);
            }
            Message::Pull { origin, after, base, nonce, page_bytes } => {
                let request = PullRequest { to: self.config.me, origin, after, base, nonce };
                self.handle_pull(from, request, page_bytes, records);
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

    fn alarm(&mut self, alarm: Alarm) {
        self.outputs.push_back(Output::Alarm(alarm));
    }

    fn is_own(&self, origin: Origin) -> bool {
        match origin.group() {
            Some(group) => self.own_groups.contains(&group),
            None => self.own_origin == Some(origin),
        }
    }

    fn peer_ids(&self) -> Vec<NodeId> {
        self.members.nodes().filter(|n| *n != self.config.me).collect()
    }

    /// Returns the members that this node keeps in contact with.
    fn linked_ids(&self) -> Vec<NodeId> {
        if self.is_hub() { self.peer_ids() } else { self.hub_ids().collect() }
    }

    /// Returns the other hubs.
    fn hub_ids(&self) -> impl Iterator<Item = NodeId> {
        self.members.hubs().iter().copied().filter(|node| *node != self.config.me)
    }

    /// Returns the other members that are not hubs.
    fn replica_ids(&self) -> Vec<NodeId> {
        let mut replicas = self.peer_ids();
        replicas.retain(|node| !self.members.is_hub(*node));
        replicas
    }

    fn is_hub(&self) -> bool {
        self.members.is_hub(self.config.me) || !self.own_groups.is_empty()
    }

    fn is_directory_voter(&self) -> bool {
        self.members.votes_in(self.config.me, GroupId::DIRECTORY)
    }

    fn last_heard(&self, node: NodeId) -> Option<Duration> {
        self.peers.get(&node)?.heard_at
    }

    fn silence_max(&self) -> Duration {
        SILENCE_MIN.max(self.config.anti_entropy_interval * SILENT_ROUNDS)
    }

    /// Returns true if a message from `node` has arrived recently.
    fn is_heard(&self, node: NodeId) -> bool {
        self.last_heard(node).is_some_and(|at| self.now < at + self.silence_max())
    }

    fn heard_directory_voters(&self) -> Vec<NodeId> {
        let voters = self.members.voters().get(&GroupId::DIRECTORY).into_iter().flatten();
        voters.copied().filter(|node| self.is_heard(*node)).collect()
    }
}

#[cfg(test)]
mod tests;
