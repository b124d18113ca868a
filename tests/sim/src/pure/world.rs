//! The event loop of the `pure` world.
//!
//! Events are ordered by time and then by insertion, and all randomness comes from streams derived
//! from the seed. Two runs of one seed are therefore identical, which [`PureWorld::fingerprint`]
//! verifies.

mod damage;
mod driver;
mod faults;
mod messaging;
mod migration;
mod quarantine;
mod serving;

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque},
    fmt::Write as _,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tidegate_replica::{Clock, ConfirmId, Dot, GroupId, Members, Message, NodeId, Origin, Record};

use self::migration::MigrationState;
use super::{
    base::{self, Base},
    bug::Bug,
    counts::PureCounts,
    disk::ModelDisk,
    group_log::{GroupLog, origin},
    invariants::{GroupLogs, InvariantChecker, InvariantMask, QuarantineHistory},
    layout::{self, MEMBERS},
    net::{Link, Net},
    node::ModelNode,
    plan::{Plan, PureFaultEvent as Planned},
    state::PAGE_RECORDS,
};
use crate::timeline::Timeline;

const TICK: Duration = Duration::from_millis(20);
/// Interval between leadership checks.
const GOVERN_INTERVAL: Duration = Duration::from_millis(100);

/// A message in flight.
#[derive(Clone, Debug)]
pub(crate) enum Packet {
    Decoded(Box<Message>),
    Encoded(Bytes),
}

impl Packet {
    /// Returns the message, for tracing.
    fn message(&self) -> Option<Message> {
        match self {
            Self::Decoded(message) => Some((**message).clone()),
            Self::Encoded(bytes) => Message::decode(bytes.clone()).ok(),
        }
    }
}

/// An event in the simulation.
#[derive(Clone, Debug)]
pub(crate) enum WorldEvent {
    Tick {
        node: NodeId,
        boot: u32,
    },
    Deliver {
        link: Link,
        packet: Packet,
    },
    Synced {
        node: NodeId,
        boot: u32,
    },
    Confirmed {
        node: NodeId,
        boot: u32,
        id: ConfirmId,
        positions: Vec<(Origin, u64)>,
    },
    FaultStart(usize),
    FaultEnd(usize),
    Write(GroupId),
    ClientStep(usize),
    Govern,
    /// Each leader advances the account migration, if there is one.
    MigrationStep,
    /// A client of the migrating account issues a request.
    AccountClientStep(usize),
}

impl WorldEvent {
    /// Returns `(kind, target)` for the fingerprint.
    fn code(&self) -> (u64, u64) {
        match self {
            Self::Tick { node, .. } => (1, node.0),
            Self::Deliver { link: (from, to), .. } => (2 + (from.0 << 8), to.0),
            Self::Synced { node, .. } => (3, node.0),
            Self::Confirmed { node, id, .. } => (4, node.0 ^ id.rotate_left(20)),
            Self::FaultStart(n) => (5, *n as u64),
            Self::FaultEnd(n) => (6, *n as u64),
            Self::Write(group) => (7, u64::from(group.0)),
            Self::ClientStep(n) => (8, *n as u64),
            Self::Govern => (9, 0),
            Self::MigrationStep => (10, 0),
            Self::AccountClientStep(n) => (11, *n as u64),
        }
    }
}

/// A queued event, ordered so that the heap pops the earliest first.
#[derive(Debug)]
struct ScheduledEvent {
    at: Duration,
    sequence: u64,
    event: WorldEvent,
}

impl PartialEq for ScheduledEvent {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for ScheduledEvent {}

impl PartialOrd for ScheduledEvent {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for ScheduledEvent {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.sequence).cmp(&(self.at, self.sequence))
    }
}

/// Options that are not part of the plan.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each bool is an independent option")]
pub(crate) struct WorldOptions {
    pub(crate) seed: u64,
    pub(crate) bug: Bug,
    pub(crate) mask: InvariantMask,
    /// Records every event.
    pub(crate) trace: bool,
    /// Records a timeline.
    pub(crate) timeline: bool,
    /// Checks invariants. Disabled in scale runs.
    pub(crate) checks: bool,
    /// Records per catch-up page.
    pub(crate) page_records: usize,
    /// Prepopulates all keys of the account Raft groups.
    pub(crate) filled: bool,
}

impl WorldOptions {
    pub(crate) fn new(seed: u64, bug: Bug, mask: InvariantMask) -> Self {
        let page_records = PAGE_RECORDS;
        Self {
            seed,
            bug,
            mask,
            trace: false,
            timeline: false,
            checks: true,
            page_records,
            filled: false,
        }
    }
}

/// A queued change to the directory.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MembershipChange {
    Join(NodeId, usize),
    Leave(NodeId),
}

/// Published positions and their times, by node and origin.
type PublishTimes = BTreeMap<(NodeId, Origin), Vec<(u64, Duration)>>;

/// The complete state of one `pure` run.
#[derive(Debug)]
pub(crate) struct PureWorld {
    pub(crate) now: Duration,
    pub(crate) plan: Plan,
    pub(crate) options: WorldOptions,
    heap: BinaryHeap<ScheduledEvent>,
    next_sequence: u64,
    pub(crate) nodes: BTreeMap<NodeId, ModelNode>,
    pub(crate) logs: GroupLogs,
    pub(crate) net: Net,
    held: BTreeMap<Link, Vec<Packet>>,
    /// The nodes and links affected by each started fault.
    fault_targets: BTreeMap<usize, (Vec<NodeId>, Vec<Link>)>,
    pub(super) changes: VecDeque<MembershipChange>,
    next_node: u64,
    sessions: Vec<Clock>,
    /// The real time at which a leader timestamped each change.
    commit_times: BTreeMap<(NodeId, Dot), Duration>,
    published: PublishTimes,
    poison: BTreeSet<Dot>,
    pub(crate) quarantines: QuarantineHistory,
    /// The migrating account, if the plan has migrations.
    migration: Option<MigrationState>,
    pub(crate) checker: InvariantChecker,
    pub(crate) counts: PureCounts,
    /// Counts one node's pulls and incoming messages, if set.
    pub(crate) metered: Option<(NodeId, PureCounts)>,
    pub(crate) timeline: Timeline,
    pub(crate) trace: String,
    pub(crate) fingerprint: u64,
    /// Set once faults and client writes have ended.
    healed: bool,
    random: RandomStreams,
    /// The encoded and decoded member list, shared by all nodes.
    members_cache: (Bytes, Arc<Members>),
}

/// Independent random streams, so that removing a fault does not change earlier messages.
#[derive(Debug)]
struct RandomStreams {
    net: ChaCha8Rng,
    work: ChaCha8Rng,
    restarts: ChaCha8Rng,
    account: ChaCha8Rng,
}

/// Returns `true` if nodes cannot decode the record.
pub(crate) fn is_poison(record: &Record) -> bool {
    record.value.as_ref().is_some_and(|v| v.starts_with(b"poison"))
}

impl PureWorld {
    pub(crate) fn new(plan: Plan, options: WorldOptions) -> Self {
        let stream = |n: u64| ChaCha8Rng::seed_from_u64(options.seed ^ n.rotate_left(40));
        let random = RandomStreams {
            net: stream(1),
            work: stream(2),
            restarts: stream(3),
            account: stream(4),
        };
        let layout = &plan.layout;
        let mut logs: GroupLogs = layout
            .groups
            .iter()
            .map(|(g, voters)| (*g, GroupLog::new(*g, voters.clone(), options.checks)))
            .collect();
        let members = layout::encode(&layout.members());
        if let Some(directory) = logs.get_mut(&GroupId::DIRECTORY) {
            directory.commit(Duration::ZERO, 0, vec![(MEMBERS.into(), Some(members))]);
        }
        let mut world = Self {
            now: Duration::ZERO,
            heap: BinaryHeap::new(),
            next_sequence: 0,
            nodes: BTreeMap::new(),
            net: Net::new(layout.latency.clone(), plan.conditions),
            held: BTreeMap::new(),
            fault_targets: BTreeMap::new(),
            changes: VecDeque::new(),
            next_node: layout.nodes.len() as u64,
            sessions: vec![Clock::default(); plan.clients as usize],
            commit_times: BTreeMap::new(),
            published: BTreeMap::new(),
            poison: BTreeSet::new(),
            quarantines: QuarantineHistory::default(),
            migration: None,
            checker: InvariantChecker::new(&options.mask),
            counts: PureCounts::default(),
            metered: None,
            timeline: Timeline::default(),
            trace: String::new(),
            fingerprint: 0,
            healed: false,
            random,
            members_cache: (Bytes::new(), Arc::default()),
            logs,
            plan,
            options,
        };
        world.bootstrap();
        world
    }

    /// Creates the initial nodes, each with the directory on its disk as after a bootstrap.
    fn bootstrap(&mut self) {
        let first = self.logs.get(&GroupId::DIRECTORY).and_then(|d| d.entries.first());
        let frame = first.map(|e| e.frame.clone());
        let groups = self.logs.keys().copied().filter(|g| *g != GroupId::DIRECTORY);
        let base =
            if self.options.filled { base::fill(groups, self.plan.keys) } else { Base::new() };
        for log in self.logs.values_mut().filter(|h| base.contains_key(&h.group)) {
            log.start_at(base::POSITION);
        }
        for (id, region) in self.plan.layout.nodes.clone() {
            let mut disk = ModelDisk::new(self.options.bug, self.options.page_records);
            disk.written.load_base(&base);
            disk.durable.load_base(&base);
            if let Some(frame) = &frame {
                let mut rows = super::state::WriteBatch {
                    records: frame.records.clone(),
                    ..Default::default()
                };
                rows.clock.advance(frame.origin, frame.upto);
                disk.written.apply(&rows);
                disk.durable.apply(&rows);
            }
            self.nodes.insert(id, ModelNode::new(region, disk));
            self.start(id);
        }
        for log in self.logs.values() {
            if let Some(leader) = self.nodes.get_mut(&log.leader) {
                leader.assumed_leader_of.insert(log.group);
            }
        }
        for n in 0..self.plan.events.len() {
            if let Some(Planned { start, end, .. }) = self.plan.events.get(n).copied() {
                self.schedule_at(start, WorldEvent::FaultStart(n));
                self.schedule_at(end, WorldEvent::FaultEnd(n));
            }
        }
        for group in self.logs.keys().copied().collect::<Vec<_>>() {
            self.schedule(Duration::from_millis(100), WorldEvent::Write(group));
        }
        for session in 0..self.sessions.len() {
            self.schedule(Duration::from_millis(100), WorldEvent::ClientStep(session));
        }
        self.schedule(GOVERN_INTERVAL, WorldEvent::Govern);
        self.create_account();
    }

    pub(crate) fn schedule_at(&mut self, at: Duration, event: WorldEvent) {
        self.next_sequence += 1;
        self.heap.push(ScheduledEvent { at, sequence: self.next_sequence, event });
    }

    pub(crate) fn schedule(&mut self, after: Duration, event: WorldEvent) {
        self.schedule_at(self.now + after, event);
    }

    /// Processes events until `end` or the first violation.
    pub(crate) fn run_until(&mut self, end: Duration) {
        while self.checker.violations.is_empty()
            && let Some(due) = self.heap.peek().map(|d| d.at)
            && due <= end
            && let Some(ScheduledEvent { at, sequence: number, event }) = self.heap.pop()
        {
            self.now = at;
            let (kind, target) = event.code();
            let code = u64::try_from(at.as_nanos()).unwrap_or(0) ^ kind.rotate_left(24) ^ target;
            self.fingerprint = (self.fingerprint ^ code ^ number.rotate_left(48))
                .wrapping_mul(0x9e37_79b9_7f4a_7c15)
                .rotate_left(29);
            if self.options.trace {
                self.trace_event(&event);
            }
            self.counts.events += 1;
            self.dispatch(event);
        }
        self.now = self.now.max(end);
    }

    fn trace_event(&mut self, event: &WorldEvent) {
        let now = self.now;
        let written = match event {
            WorldEvent::Deliver { link: (from, to), packet } => {
                writeln!(self.trace, "{now:?} {from} to {to}: {:?}", packet.message())
            }
            other => writeln!(self.trace, "{now:?} {other:?}"),
        };
        debug_assert!(written.is_ok(), "writing to a String cannot fail");
    }

    /// Adds an entry to the timeline.
    pub(crate) fn mark(
        &mut self,
        node: NodeId,
        kind: &'static str,
        label: impl FnOnce() -> String,
    ) {
        if self.options.timeline {
            self.timeline.mark(&node.to_string(), self.now, kind, label());
        }
    }

    fn dispatch(&mut self, event: WorldEvent) {
        match event {
            WorldEvent::Tick { node, boot } => self.tick(node, boot),
            WorldEvent::Deliver { link, packet } => self.deliver(link, packet),
            WorldEvent::Synced { node, boot } => self.on_synced(node, boot),
            WorldEvent::Confirmed { node, boot, id, positions } => {
                self.on_confirmed(node, boot, id, positions);
            }
            WorldEvent::FaultStart(n) => self.start_fault(n),
            WorldEvent::FaultEnd(n) => self.end_fault(n),
            WorldEvent::Write(group) => self.write(group),
            WorldEvent::ClientStep(session) => self.client_step(session),
            WorldEvent::Govern => self.govern(),
            WorldEvent::MigrationStep => self.drive_migrations(),
            WorldEvent::AccountClientStep(session) => self.account_client_step(session),
        }
    }

    /// Returns `true` if the node is up and not paused.
    pub(crate) fn is_running(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(ModelNode::is_running)
    }

    /// Returns a random number in `0..n`.
    pub(crate) fn random_below(&mut self, n: u64) -> u64 {
        self.random.work.random_range(0..n.max(1))
    }

    /// Returns a node's published position in a Raft group.
    pub(crate) fn published_position(&self, node: NodeId, group: GroupId) -> u64 {
        self.nodes.get(&node).map_or(0, |n| n.disk.view().clock.get(origin(group)))
    }

    /// Returns the current members according to the directory.
    pub(crate) fn members(&self) -> Vec<tidegate_replica::Member> {
        let directory = self.logs.get(&GroupId::DIRECTORY);
        let record = directory.and_then(|d| d.latest(MEMBERS));
        record.and_then(|r| r.value.as_deref()).map_or_default(layout::decode)
    }
}
