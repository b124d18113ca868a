//! The gossip driver: the only task that touches the `Replica` state machine.
//!
//! Inputs arrive through the bounded queues of [`Gossip`]. Outputs go to the peers, the store and
//! the view, in the order that `Replica` prescribes: a merge is durable before it is published,
//! and published before it is acknowledged.

mod catch_up;
mod merging;
mod own;
mod publishing;
mod self_check;
mod tombstone_gc;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use tidegate_net::{
    platform::Platform,
    telemetry::{
        metrics::{GroupLabel, Metrics, NodeLabel, RouteLabel},
        trace,
    },
};
use tidegate_policy::UnixMillis;
use tidegate_replica::{
    Alarm, Answer, Clock, Frame, GroupId, Member, Message, NodeId, Origin, Output,
    PropagationEvent, Replica,
};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};
use tokio::sync::oneshot;

pub(crate) use self::tombstone_gc::Collection;
use crate::{
    freshness::oldest,
    gossip::{Gossip, Input, PeerStatus, Queues, Status},
    local_log::LocalLog,
    peers::Peers,
    propagation_delay::PropagationDelay,
    signing::{Attestation, Refused, Vouched},
    state_machine::{Digests, joining},
    views::Views,
};

/// How often time alone is told to the machine.
const TICK: Duration = Duration::from_millis(10);
/// How often a full disk is tried again.
const ROOM_EVERY: Duration = Duration::from_millis(500);
/// How often a node writes down that its view is fresh, for the time after its next start.
const FRESH_NOTED_EVERY: Duration = Duration::from_secs(10);

fn freshness_key() -> Bytes {
    NodeStore::group_key(GroupId::DIRECTORY, b"fresh")
}

fn write_freshness(store: &NodeStore, at: UnixMillis) -> Result<(), StoreError> {
    let mut batch = Batch::default();
    batch.put(Tree::Meta, freshness_key(), at.0.to_be_bytes().to_vec());
    store.engine().apply(&batch)
}

/// When the view was known to be fresh last, as it was written down.
pub(crate) fn read_freshness(store: &NodeStore) -> Result<Option<UnixMillis>, StoreError> {
    if joining::any(store)? {
        return Ok(None);
    }
    let row = store.engine().get(Tree::Meta, &freshness_key())?;
    let bytes = row.and_then(|row| <[u8; 8]>::try_from(&*row).ok());
    Ok(bytes.map(|bytes| UnixMillis(u64::from_be_bytes(bytes))))
}

/// Asks groups for a `ReadIndex`, begun now, and gives the positions of those that this node leads.
pub(crate) type Confirm = Arc<
    dyn Fn(Vec<GroupId>) -> tidegate_net::platform::BoxFuture<Vec<(Origin, u64)>> + Send + Sync,
>;

/// Merges that are stored but not durable, and therefore not published.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    merges: Vec<tidegate_replica::MergeId>,
    records: Vec<tidegate_replica::Record>,
    positions: Clock,
    /// When the disk is tried again.
    again: Duration,
    /// Origins whose catch-up is not at its end: their records are in the store and not in the view.
    spilled: BTreeSet<Origin>,
    /// Groups of which the store has less than the view.
    hollow: BTreeSet<GroupId>,
    /// Groups that are to be fetched anew once no merge waits.
    wrong: BTreeSet<GroupId>,
    /// Groups that the next publication shows anew.
    anew: BTreeSet<GroupId>,
    /// Those who wait until no merge of this node's own groups is left.
    heirs: Vec<oneshot::Sender<()>>,
}

/// The task that drives the machine.
pub(crate) struct Driver {
    pub(crate) replica: Replica,
    pub(crate) gossip: Gossip,
    pub(crate) store: NodeStore,
    pub(crate) views: Arc<Views>,
    pub(crate) digests: Arc<Digests>,
    pub(crate) propagation_delay: Arc<PropagationDelay>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) platform: Arc<dyn Platform>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) confirm: Confirm,
    pub(crate) me: NodeId,
    pub(crate) home_region: String,
    /// What was merged and is not durable yet: the disk is full.
    pub(crate) waiting: Waiting,
    /// When the freshness was written down last.
    pub(crate) fresh_noted: Duration,
    /// Which tombstones may go.
    pub(crate) collection: Collection,
    /// Origins whose tombstones are being collected, and up to where.
    pub(crate) collecting: Clock,
    pub(crate) lane: Arc<LocalLog>,
    pub(crate) attestation: Arc<Attestation>,
    /// Whether peers have writes of this node that its store has lost.
    pub(crate) forgotten: bool,
    /// Answers to peers that are sent page by page, the one that waits longest first.
    pub(crate) answers: VecDeque<Answer>,
    /// When what is over was looked for last.
    pub(crate) swept: Duration,
    /// The time of the last look for displaced incarnations.
    pub(crate) tended: Duration,
    /// When the states of groups were last held against their signatures.
    pub(crate) examined: Duration,
}

impl Driver {
    /// Runs until the queue closes or the store fails.
    pub(crate) async fn run(mut self, mut queues: Queues) {
        self.examine_at_start();
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while self.step(&mut queues, &mut ticks).await {}
    }

    /// Waits for something to happen, takes it with what else is there, and carries out what follows; `false`: the end.
    async fn step(&mut self, queues: &mut Queues, ticks: &mut tokio::time::Interval) -> bool {
        tokio::select! {
            biased;
            // First: where inputs never end, nodes must be told all the same that this one lives.
            _ = ticks.tick() => {
                self.look_at_own();
                let now = self.platform.monotonic();
                let records = Vouched { store: &self.store, attestation: &self.attestation };
                self.replica.tick(now, &records);
                self.let_through(now);
                if let Err(error) = self.collect(now) {
                    tracing::warn!(%error, "tombstones were not collected");
                    self.collecting = Clock::default();
                }
                self.examine_all(now);
                self.tend_own(now).await;
            }
            input = queues.wait(), if self.answers.is_empty() => match input {
                Some(input) => self.take(input),
                None => return false,
            },
            // What came meanwhile goes before the next page.
            () = tokio::task::yield_now(), if !self.answers.is_empty() => {}
        }
        while let Some(input) = queues.next() {
            self.take(input);
        }
        queues.turns.end();
        self.answer_on();
        if let Err(error) = self.carry_out().await {
            tracing::error!(%error, "the store failed; this node merges no more");
            self.metrics.alarms.inc();
            self.store.committer().fail(&error);
            return false;
        }
        self.end_hand_over();
        self.fetch_wrong_groups();
        true
    }

    /// Tells what this node's own groups have published and the queue had no room for.
    fn look_at_own(&mut self) {
        let view = self.views.load();
        let ahead = |(origin, n): &(Origin, u64)| {
            origin.group().is_some_and(|g| self.replica.votes_in(g))
                && self.replica.published_clock().get(*origin) < *n
        };
        let reached: Clock = view.positions.iter().filter(ahead).collect();
        if reached.is_empty() || !self.gossip.was_full() {
            return;
        }
        let now = self.platform.monotonic();
        for (origin, upto) in reached.iter() {
            let after = self.replica.published_clock().get(origin);
            let frame =
                Frame { origin, after, upto, records: Vec::new(), trace: None, proof: None };
            self.replica.committed(now, frame, false);
        }
        // The group may be applying its next step: only the digest of this very position is told.
        let digest = |(origin, upto): (Origin, u64)| {
            let (position, digest) = self.digests.published(origin.group()?)?;
            (position == upto).then_some((origin.group()?, digest))
        };
        let digests: Vec<_> = reached.iter().filter_map(digest).collect();
        self.replica.published(&reached, &digests);
    }

    fn take(&mut self, input: Input) {
        let now = self.platform.monotonic();
        match input {
            Input::Received { from, message } => match Message::decode(message) {
                Ok(message) => self.hear(now, from, message),
                Err(error) => {
                    tracing::warn!(%from, %error, "a message was set aside");
                    self.metrics.alarms.inc();
                }
            },
            Input::Said { from, message } => self.hear(now, from, message),
            Input::Refused { from, refused: Refused { dot, why } } => {
                self.replica.refused(now, from, dot, why);
            }
            Input::Appended { frame, at } => {
                let reached = Clock::from_iter([(frame.origin, frame.upto)]);
                self.replica.appended(at, &frame);
                self.replica.published(&reached, &[]);
            }
            Input::Committed { frames, at, push, digest } => {
                let reached: Clock = frames.iter().map(|f| (f.origin, f.upto)).collect();
                for frame in frames {
                    let span = tracing::info_span!("push", node = %self.me, origin = %frame.origin, upto = frame.upto);
                    trace::follow(&span, frame.trace.as_deref());
                    let _in_span = span.enter();
                    self.replica.committed(at, frame, push);
                }
                self.replica.published(&reached, &digest);
            }
            Input::HandedOver(frame) => self.replica.handed_over(frame, &self.store),
            Input::Members(members) => self.replica.set_members(members),
            Input::OwnGroups { groups, done } => {
                self.replica.set_own_groups(groups);
                self.waiting.heirs.push(done);
            }
            Input::LeftEarly { origin, stands } => {
                self.replica.lost(origin, stands);
                self.waiting.hollow.extend(origin.group());
            }
            Input::FetchAnew(group) => self.waiting.wrong.extend([group]),
            Input::Ended(ended) => self.replica.set_ended(ended),
            Input::Confirmed { id, positions } => self.replica.confirmed(now, id, positions),
            Input::Coverage { positions, scope, reply } => {
                drop(reply.send(self.replica.coverage(&positions, &scope)));
            }
            Input::Status(reply) => drop(reply.send(self.status())),
        }
    }

    fn status(&self) -> Status {
        let peer = |m: &Member| PeerStatus {
            node: m.node,
            alive: self.replica.is_alive(m.node),
            rtt: self.replica.rtt(m.node),
            published: self.replica.peer_clock(m.node).cloned().unwrap_or_default(),
        };
        Status {
            published: self.replica.published_clock().clone(),
            peers: self.replica.members().map(peer).collect(),
        }
    }

    async fn carry_out(&mut self) -> Result<(), StoreError> {
        loop {
            let (mut merges, mut checks, mut stored) = (Vec::new(), VecDeque::new(), false);
            loop {
                while let Some(output) = self.replica.poll() {
                    match output {
                        Output::Send { to, lane, message } => {
                            self.peers.send(to, lane, message.encode());
                        }
                        Output::Merge(batch) => merges.push(batch),
                        Output::Check(state) => checks.push_back(state),
                        Output::Answer(answer) => self.answer_later(answer),
                        Output::Confirm { id, groups } => self.confirm(id, groups),
                        Output::Propagated(event) => self.propagated(event),
                        Output::Alarm(alarm) => self.alarm(&alarm),
                    }
                }
                let Some(state) = checks.pop_front() else { break };
                // Its records will join all that the machine has merged, also what came behind them in this turn.
                stored |= !merges.is_empty();
                self.merge(core::mem::take(&mut merges))?;
                self.check(state)?;
            }
            self.refresh();
            let waits =
                !self.waiting.merges.is_empty() && self.platform.monotonic() >= self.waiting.again;
            if merges.is_empty() && !stored && !waits {
                return Ok(());
            }
            self.merge_in_steps(merges).await?;
            self.settle().await?;
        }
    }

    fn confirm(&self, id: tidegate_replica::ConfirmId, groups: Vec<GroupId>) {
        let positions = (self.confirm)(groups);
        let gossip = self.gossip.clone();
        tokio::spawn(async move {
            let positions = positions.await;
            gossip.tell(Input::Confirmed { id, positions }).await;
        });
    }

    fn propagated(&self, event: PropagationEvent) {
        for (bound, duration) in [("upper", event.upper), ("estimate", event.estimate)] {
            let route = RouteLabel {
                from_region: self.home_region.clone(),
                to_region: event.region.to_string(),
                bound,
            };
            let own = event.dot.origin.group().is_none();
            let family = if own { &self.metrics.region_ack } else { &self.metrics.propagation };
            family.get_or_create(&route).observe(duration.as_secs_f64());
        }
        // Nobody listening is no failure.
        self.gossip.happened(event);
    }

    fn alarm(&mut self, alarm: &Alarm) {
        self.metrics.alarms.inc();
        self.forgotten |= matches!(alarm, Alarm::Forgotten { .. });
        if let Alarm::DigestMismatch { with, group } = alarm {
            self.metrics.digest_mismatches.inc();
            self.suspect(*with, *group);
        }
        tracing::error!(%alarm, "something is wrong that a person must look at");
    }

    /// Lets the decision path know how fresh each group is, without asking this task.
    fn refresh(&mut self) {
        let now = self.platform.monotonic();
        let groups = self.replica.members().flat_map(|m| m.voter_of.iter().copied());
        let fresh: BTreeMap<GroupId, Duration> =
            groups.filter_map(|g| self.replica.fresh_since(g).map(|t| (g, t))).collect();
        for (group, since) in &fresh {
            let age = now.saturating_sub(*since).as_secs_f64();
            self.metrics.staleness.get_or_create(&GroupLabel { group: group.0 }).set(age);
        }
        for member in self.replica.members() {
            if let Some(heard) = self.replica.heard(member.node) {
                let label = NodeLabel { node: member.node.to_string() };
                self.metrics
                    .peer_last_heard
                    .get_or_create(&label)
                    .set(now.saturating_sub(heard).as_secs_f64());
            }
        }
        self.note_freshness(now, &fresh);
        if **self.gossip.freshness.load() != fresh {
            self.gossip.freshness.store(Arc::new(fresh));
        }
    }

    /// Writes down now and then when the whole view was fresh, on this node's own wall clock. It becomes durable with the next sync.
    fn note_freshness(&mut self, now: Duration, fresh: &BTreeMap<GroupId, Duration>) {
        if now.saturating_sub(self.fresh_noted) < FRESH_NOTED_EVERY {
            return;
        }
        let groups: Vec<GroupId> =
            self.replica.members().flat_map(|m| m.voter_of.iter().copied()).collect();
        let Some(age) = oldest(fresh, now, &groups).filter(|_| !groups.is_empty()) else { return };
        let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        let at = UnixMillis(self.platform.real_wall().0.saturating_sub(age));
        match write_freshness(&self.store, at) {
            Ok(()) => self.fresh_noted = now,
            Err(error) => tracing::warn!(%error, "the freshness was not written down"),
        }
    }
}

#[cfg(test)]
mod tests;
