//! A deterministic simulation of replicas with delays, loss, duplication, reordering, partitions,
//! crashes and clock skew.
//!
//! Two Raft groups write: one in region `a` with two voters, and one in region `c` with one. Each
//! node also writes its local log. Stores become durable after a delay, and each node's clock
//! restarts when it does. Invariants are checked continuously against each group's log, and
//! failures are collected in `violations`.

use core::time::Duration;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap},
};

use rand::{RngExt, SeedableRng, rngs::StdRng};

mod local_log;

use super::memory::MemoryStore;
use crate::{
    Alarm, Clock, Continuation, CoverageScope, Dot, Frame, GroupId, Member, MergeBatch, Message,
    NodeId, Origin, Output, PropagationEvent, Record, RegionName, Replica, ReplicaConfig, Stamp,
    StateDigest,
};

/// Each node's ID, region and the group in which it votes. A group's first voter is its leader.
const LAYOUT: [(u64, &str, Option<u32>); 8] = [
    (1, "a", Some(1)),
    (2, "a", Some(1)),
    (3, "a", None),
    (4, "b", None),
    (5, "b", None),
    (6, "b", None),
    (7, "c", Some(2)),
    (8, "c", None),
];
const LEADERS: [(GroupId, NodeId); 2] = [(GroupId(1), NodeId(1)), (GroupId(2), NodeId(7))];
/// The simulation's time step.
const STEP: Duration = Duration::from_millis(5);
/// Keys per group. Few, so that they are constantly overwritten and deleted.
const KEYS: u8 = 12;

/// A bug injected into the state machine or its driver. The simulation must detect each one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bug {
    None,
    /// Frames are merged without checking for a gap.
    NoGapCheck,
    /// One page is treated as the whole catch-up.
    HalfCatchUp,
    /// A full state is merged into the stored one instead of replacing it.
    OldStateKept,
    /// The view is published before it is durable.
    PublishBeforeDurable,
    /// A leader responds to probes with a slightly old position, as a lease would.
    EchoByLease,
    /// Acknowledgments report merged positions instead of published ones.
    AcknowledgeMerged,
    /// A node sends its local writes before they are durable.
    AppendBeforeDurable,
    /// A node that lost its store keeps its old incarnation.
    SameIncarnation,
}

pub(super) fn origin(group: GroupId) -> Origin {
    Origin::Group { group, generation: 0 }
}

pub(super) struct Node {
    pub(super) replica: Replica,
    pub(super) store: MemoryStore,
    region: &'static str,
    votes: Option<GroupId>,
    /// The offset of this run's clock from the simulation's.
    clock_offset: Duration,
    run_id: u32,
    incarnation: u32,
    /// The sequence of the latest local write that was started.
    appending: u64,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Deliver { from: NodeId, to: NodeId, bytes: Vec<u8> },
    Durable { node: NodeId, run_id: u32, batch: u64 },
    Apply { node: NodeId },
    Appended { node: NodeId, run_id: u32, sequence: u64, key: u8 },
}

/// A group's committed log, which is the ground truth.
#[derive(Default)]
struct Log {
    frames: Vec<(Duration, Frame)>,
    /// The state at each position.
    digests: BTreeMap<u64, StateDigest>,
    truth: MemoryStore,
}

impl Log {
    fn end(&self) -> u64 {
        self.frames.last().map_or(0, |(_, f)| f.upto)
    }

    /// Returns the frames committed after a position.
    fn after(&self, position: u64) -> &[(Duration, Frame)] {
        let start = self.frames.partition_point(|(_, f)| f.upto <= position);
        self.frames.get(start..).unwrap_or_default()
    }

    fn committed_at(&self, sequence: u64) -> Duration {
        self.after(sequence - 1).first().unwrap().0
    }

    fn end_at(&self, time: Duration) -> u64 {
        let by_then = self.frames.partition_point(|(at, _)| *at <= time);
        by_then.checked_sub(1).map_or(0, |last| self.frames[last].1.upto)
    }
}

/// The probabilities of loss and duplication, and the maximum extra delay.
struct FaultMix {
    loss: f64,
    duplication: f64,
    jitter_max: u64,
}

impl FaultMix {
    fn new(rng: &mut StdRng) -> Self {
        let loss = [0.0, 0.01, 0.08, 0.2][rng.random_range(0..4)];
        let duplication = [0.0, 0.08, 0.3][rng.random_range(0..3)];
        let jitter_max = [1, 40, 200][rng.random_range(0..3)];
        Self { loss, duplication, jitter_max }
    }
}

pub(super) struct World {
    now: Duration,
    pub(super) nodes: BTreeMap<NodeId, Node>,
    events: BinaryHeap<Reverse<(Duration, u64, Event)>>,
    batches: BTreeMap<u64, MergeBatch>,
    logs: BTreeMap<GroupId, Log>,
    /// The durable local writes of each incarnation, which are the ground truth.
    pub(super) local_writes: BTreeMap<Origin, BTreeMap<u64, (Duration, Record)>>,
    rng: StdRng,
    count: u64,
    bug: Bug,
    pub(super) faults: bool,
    /// Each seed has its own mix of faults.
    fault_mix: FaultMix,
    /// Nodes that can only reach each other.
    pub(super) partition: BTreeSet<NodeId>,
    published_at: BTreeMap<(NodeId, Dot), Duration>,
    pub(super) propagation_events: Vec<PropagationEvent>,
    pub(super) violations: Vec<String>,
}

fn members() -> Vec<Member> {
    let member = |(node, region, group): (u64, &str, Option<u32>)| Member {
        node: NodeId(node),
        region: RegionName::new(region).unwrap(),
        // The directory has no writes here, but its voters relay and report.
        voter_of: group.map_or_default(|group| vec![GroupId::DIRECTORY, GroupId(group)]),
    };
    LAYOUT.map(member).to_vec()
}

fn start(
    node: NodeId,
    region: &str,
    votes: Option<GroupId>,
    incarnation: u32,
    clock: Clock,
    seed: u64,
) -> Replica {
    let config = ReplicaConfig::new(node, RegionName::new(region).unwrap());
    let mut replica = Replica::new(config, clock, seed);
    replica.set_members(members());
    replica.set_own_groups(votes);
    replica.set_incarnation(incarnation);
    replica
}

impl World {
    pub(super) fn new(seed: u64, bug: Bug) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let nodes = LAYOUT.map(|(n, region, votes)| {
            let (node, votes) = (NodeId(n), votes.map(GroupId));
            let replica = start(node, region, votes, 1, Clock::default(), rng.random());
            let clock_offset = Duration::from_secs(rng.random_range(0..1_000_000));
            let store = MemoryStore::default();
            let (run_id, incarnation, appending) = (0, 1, 0);
            (
                node,
                Node {
                    replica,
                    store,
                    region,
                    votes,
                    clock_offset,
                    run_id,
                    incarnation,
                    appending,
                },
            )
        });
        Self {
            now: Duration::ZERO,
            nodes: nodes.into_iter().collect(),
            events: BinaryHeap::new(),
            batches: BTreeMap::new(),
            local_writes: BTreeMap::new(),
            logs: LEADERS.map(|(group, _)| (group, Log::default())).into_iter().collect(),
            count: 0,
            bug,
            faults: true,
            fault_mix: FaultMix::new(&mut rng),
            rng,
            partition: BTreeSet::new(),
            published_at: BTreeMap::new(),
            propagation_events: Vec::new(),
            violations: Vec::new(),
        }
    }

    fn node(&mut self, node: NodeId) -> &mut Node {
        self.nodes.get_mut(&node).unwrap()
    }

    fn local_time(&self, node: NodeId) -> Duration {
        self.now + self.nodes[&node].clock_offset
    }

    fn record_violation(&mut self, message: impl core::fmt::Display) {
        self.violations.push(format!("{:?}: {message}", self.now));
    }

    fn schedule(&mut self, after: Duration, event: Event) {
        self.count += 1;
        self.events.push(Reverse((self.now + after, self.count, event)));
    }

    /// Commits a change or an empty entry on a group's leader, sometimes skipping an index.
    pub(super) fn write(&mut self, group: GroupId) {
        let leader = LEADERS.iter().find(|(g, _)| *g == group).unwrap().1;
        let key = vec![u8::try_from(group.0).unwrap(), self.rng.random_range(0..KEYS)];
        let live = self.rng.random_bool(0.7);
        let hole = self.rng.random_range(0..3) / 2;
        let empty = self.rng.random_bool(0.1);
        let log = self.logs.get_mut(&group).unwrap();
        let after = log.end();
        let upto = after + 1 + hole;
        let record = Record {
            key: key.into(),
            value: live.then(|| upto.to_be_bytes().to_vec().into()),
            stamp: Stamp { epoch: 0, revision: upto },
            dot: Dot { origin: origin(group), sequence: upto },
        };
        let records = if empty { Vec::new() } else { vec![record] };
        let frame = Frame { origin: origin(group), after, upto, records, trace: None, proof: None };
        frame.records.iter().for_each(|r| log.truth.write(r));
        log.digests.insert(upto, log.truth.digest(group));
        log.frames.push((self.now, frame));
        self.apply(leader);
        for (n, _, votes) in LAYOUT {
            if votes == Some(group.0) && NodeId(n) != leader {
                self.schedule(Duration::from_millis(20), Event::Apply { node: NodeId(n) });
            }
        }
    }

    /// Applies a voter's unapplied log entries.
    fn apply(&mut self, node: NodeId) {
        let Some(group) = self.nodes[&node].votes else { return };
        let position = self.nodes[&node].store.clock.get(origin(group));
        let missing = self.logs[&group].after(position);
        let frames: Vec<Frame> = missing.iter().map(|(_, f)| f.clone()).collect();
        let is_leader = LEADERS.contains(&(group, node));
        let now = self.local_time(node);
        for frame in frames {
            let n = self.node(node);
            frame.records.iter().for_each(|r| n.store.write(r));
            n.store.clock.advance(frame.origin, frame.upto);
            n.replica.committed(now, frame, is_leader);
        }
        self.publish(node);
        self.drain(node);
    }

    /// Processes a node's outputs.
    fn drain(&mut self, node: NodeId) {
        while let Some(output) = self.node(node).replica.poll() {
            match output {
                Output::Send { to, message, .. } => self.transmit(node, to, message),
                Output::Merge(batch) => self.merge(node, batch),
                Output::ContinueResponse(response) => {
                    let n = self.node(node);
                    n.replica.send_next_page(response, &n.store);
                }
                Output::Check(state) => panic!("the simulation has no proofs to check: {state:?}"),
                Output::Confirm { id, groups } => {
                    let is_leader = |g: &GroupId| LEADERS.contains(&(*g, node));
                    let lease =
                        u32::from(self.bug == Bug::EchoByLease) * Duration::from_millis(200);
                    let started_at = self.now.saturating_sub(lease);
                    let end = |g: GroupId| self.logs[&g].end_at(started_at);
                    let led = groups.iter().filter(|g| is_leader(g));
                    let positions = led.map(|g| (origin(*g), end(*g))).collect();
                    let now = self.local_time(node);
                    self.node(node).replica.confirmed(now, id, positions);
                }
                Output::Propagated(event) => self.on_propagated(node, event),
                Output::Alarm(alarm) => self.on_alarm(node, &alarm),
            }
        }
    }

    fn on_alarm(&mut self, node: NodeId, alarm: &Alarm) {
        self.record_violation(format_args!("{node} raised an alarm: {alarm:?}"));
    }

    fn merge(&mut self, node: NodeId, mut batch: MergeBatch) {
        if self.bug == Bug::OldStateKept {
            batch.replaced = None;
        }
        let run_id = self.nodes[&node].run_id;
        let id = batch.id;
        let premature = (self.bug == Bug::PublishBeforeDurable).then(|| batch.clone());
        self.batches.insert(id, batch);
        // All batches of a node take equally long, so they stay in order.
        self.schedule(Duration::from_millis(7), Event::Durable { node, run_id, batch: id });
        if let Some(batch) = premature {
            self.node(node).store.merge(&batch);
            self.publish(node);
        }
    }

    fn durable(&mut self, node: NodeId, run_id: u32, batch: u64) {
        let Some(batch) = self.batches.remove(&batch) else { return };
        if self.nodes[&node].run_id != run_id {
            return;
        }
        let n = self.node(node);
        n.store.merge(&batch);
        n.replica.persisted(batch.id);
        if batch.publish {
            self.publish(node);
        }
        self.drain(node);
    }

    /// Publishes the stored state, which must equal each group's log applied up to its position.
    fn publish(&mut self, node: NodeId) {
        let n = &self.nodes[&node];
        let (clock, before) = (n.store.clock.clone(), n.replica.published_clock().clone());
        let mut digests = Vec::new();
        for (origin, position) in clock.iter() {
            let Some(group) = origin.group() else {
                self.check_local_writes(node, origin, before.get(origin), position);
                continue;
            };
            let digest = self.nodes[&node].store.digest(group);
            if self.logs[&group].digests.get(&position) != Some(&digest) {
                self.record_violation(format_args!(
                    "the state of {node} at {origin}:{position} does not match the log"
                ));
            }
            digests.push((group, digest.to_bytes()));
            let missing = self.logs[&group].after(before.get(origin)).iter();
            let new: Vec<u64> =
                missing.map(|(_, f)| f.upto).take_while(|upto| *upto <= position).collect();
            for dot in new.into_iter().map(|sequence| Dot { origin, sequence }) {
                self.published_at.entry((node, dot)).or_insert(self.now);
            }
        }
        if !clock.covers_clock(&before) {
            self.record_violation(format_args!("{node} went back from {before:?} to {clock:?}"));
        }
        self.node(node).replica.published(&clock, &digests);
    }

    /// Checks that the reported upper bound is at least the true propagation time.
    fn on_propagated(&mut self, home: NodeId, event: PropagationEvent) {
        let committed = self.written_at(event.dot);
        match self.published_at.get(&(event.node, event.dot)) {
            Some(at) if event.upper >= at.saturating_sub(committed) => {}
            at => {
                let truth = format!("published at {at:?}, committed at {committed:?}");
                self.record_violation(format_args!("{home} reported {event:?}; {truth}"));
            }
        }
        let is_cross_region = self.nodes[&home].region != self.nodes[&event.node].region;
        let round_trip = Duration::from_millis(if is_cross_region { 80 } else { 2 });
        self.propagation_events.push(event.with_round_trip(round_trip));
    }

    /// Checks that the staleness bound is at least the age of the oldest unpublished commit.
    fn check_staleness(&mut self, node: NodeId) {
        let replica = &self.nodes[&node].replica;
        for group in [GroupId(1), GroupId(2)] {
            let Some(bound) = replica.staleness(self.local_time(node), &[group]) else { continue };
            let published = replica.published_clock().get(origin(group));
            let missing = self.logs[&group].after(published).first();
            let truth = missing.map_or(Duration::ZERO, |(at, _)| self.now.saturating_sub(*at));
            if bound < truth {
                self.violations
                    .push(format!("{node}: bound {bound:?} is below the true staleness {truth:?}"));
                return;
            }
        }
    }

    fn transmit(&mut self, from: NodeId, to: NodeId, mut message: Message) {
        if self.partition.contains(&from) != self.partition.contains(&to)
            || (self.faults && self.rng.random_bool(self.fault_mix.loss))
        {
            return;
        }
        self.inject_bug(from, &mut message);
        let copies =
            1 + usize::from(self.faults && self.rng.random_bool(self.fault_mix.duplication));
        let is_cross_region = self.nodes[&from].region != self.nodes[&to].region;
        for _ in 0..copies {
            let jitter =
                if self.faults { self.rng.random_range(0..self.fault_mix.jitter_max) } else { 0 };
            let delay = Duration::from_millis(if is_cross_region { 40 } else { 1 } + jitter);
            let bytes = message.encode().to_vec();
            self.schedule(delay, Event::Deliver { from, to, bytes });
        }
    }

    fn inject_bug(&self, from: NodeId, message: &mut Message) {
        match (self.bug, message) {
            (Bug::NoGapCheck, Message::Push { frame, .. }) => frame.after = 0,
            (Bug::HalfCatchUp, Message::PullReply { next, .. }) => *next = Continuation::Done,
            (
                Bug::AcknowledgeMerged,
                Message::Digest { published, .. } | Message::Ack { published, .. },
            ) => {
                published.clone_from(self.nodes[&from].replica.merged_clock());
            }
            _ => {}
        }
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Deliver { from, to, bytes } => {
                let message = Message::decode(bytes.into()).unwrap();
                let now = self.local_time(to);
                let Node { replica, store, .. } = self.node(to);
                replica.receive(now, from, message, store);
                self.drain(to);
            }
            Event::Durable { node, run_id, batch } => self.durable(node, run_id, batch),
            Event::Apply { node } => self.apply(node),
            Event::Appended { node, run_id, sequence, key } => {
                self.appended(node, run_id, sequence, key);
            }
        }
    }

    /// Runs the simulation. In each step, each group writes with `write_probability`.
    pub(super) fn run(&mut self, time: Duration, write_probability: f64) {
        let end = self.now + time;
        while self.now < end && self.violations.is_empty() {
            self.now += STEP;
            for (group, _) in LEADERS {
                if self.rng.random_bool(write_probability) {
                    self.write(group);
                }
            }
            if self.rng.random_bool(write_probability / 4.0) {
                let writer = self.rng.random_range(0..LAYOUT.len());
                self.append(NodeId(LAYOUT[writer].0));
            }
            while self.events.peek().is_some_and(|Reverse((due, ..))| *due <= self.now) {
                let Some(Reverse((.., event))) = self.events.pop() else { break };
                self.handle_event(event);
            }
            for node in LAYOUT.map(|(n, ..)| NodeId(n)) {
                let now = self.local_time(node);
                self.node(node).replica.tick(now);
                self.drain(node);
                self.check_staleness(node);
            }
        }
    }

    /// Restarts a node, which loses unsynced data and gets a new clock.
    pub(super) fn crash(&mut self, node: NodeId) {
        // Crash in the middle of a local write.
        self.append(node);
        let seed = self.rng.random();
        let clock_offset = Duration::from_secs(self.rng.random_range(0..1_000_000));
        let n = self.node(node);
        let clock = n.store.clock.clone();
        n.replica = start(node, n.region, n.votes, n.incarnation, clock, seed);
        n.clock_offset = clock_offset;
        n.run_id += 1;
        n.appending = n.store.clock.get(Origin::Node { node, incarnation: n.incarnation });
        self.apply(node);
    }

    /// Collects tombstones on the connected nodes, so that the partitioned ones need a full state.
    pub(super) fn collect_tombstones(&mut self) {
        let connected: Vec<NodeId> =
            self.nodes.keys().copied().filter(|n| !self.partition.contains(n)).collect();
        for (group, _) in LEADERS {
            let position = |n: &NodeId| self.nodes[n].replica.published_clock().get(origin(group));
            let Some(floor) = connected.iter().map(position).min() else { continue };
            for node in &connected {
                self.node(*node).store.collect(origin(group), floor);
            }
        }
    }

    /// Checks that every node has converged once faults are off.
    pub(super) fn check_states(&mut self) {
        let mut problems = Vec::new();
        self.drop_lost_writes();
        let mut truth: Clock = self.logs.iter().map(|(g, log)| (origin(*g), log.end())).collect();
        let mut live = self.logs.values().flat_map(|l| l.truth.live()).collect::<BTreeMap<_, _>>();
        for writes in self.local_writes.values() {
            for (_, record) in writes.values() {
                truth.advance(record.dot.origin, record.dot.sequence);
                live.insert(&record.key, record);
            }
        }
        for (id, node) in &self.nodes {
            if *node.replica.published_clock() != truth || node.store.clock != truth {
                problems.push(format!("{id} is at {:?}, expected {truth:?}", node.store.clock));
            }
            if node.store.live() != live {
                problems.push(format!("{id} has different records"));
            }
        }
        self.violations.extend(problems);
    }

    /// Checks that views are fresh, and that leaders know of full propagation.
    pub(super) fn check_peer_state(&mut self) {
        let mut problems = Vec::new();
        for (id, node) in &self.nodes {
            let local = self.now + node.clock_offset;
            let bound = node.replica.staleness(local, &[GroupId(1), GroupId(2)]);
            if bound.is_none_or(|b| b > Duration::from_millis(300)) {
                problems.push(format!("{id} is {bound:?} stale on a healthy network"));
            }
        }
        for (group, leader) in LEADERS {
            let end = Clock::from_iter([(origin(group), self.logs[&group].end())]);
            if !self.nodes[&leader].replica.coverage(&end, &CoverageScope::All).covered {
                problems.push(format!("{leader} does not know that {group} has fully propagated"));
            }
        }
        self.violations.extend(problems);
    }

    /// Returns the time from commit to publication for each change and node.
    pub(super) fn delays(&self) -> Vec<Duration> {
        let committed = |dot: &Dot| self.written_at(*dot);
        self.published_at.iter().map(|((_, dot), at)| at.saturating_sub(committed(dot))).collect()
    }

    /// Returns the observable history, for comparing two runs.
    pub(super) fn trace(&self) -> (u64, BTreeMap<(NodeId, Dot), Duration>, Vec<PropagationEvent>) {
        (self.count, self.published_at.clone(), self.propagation_events.clone())
    }

    /// Returns a random node that is not a leader.
    pub(super) fn random_non_leader(&mut self) -> NodeId {
        NodeId([2, 3, 4, 5, 6, 8][self.rng.random_range(0..6)])
    }
}
