//! Measures how much a backlog of Raft group changes delays a quarantine.
//!
//! The state machines and the driver's scheduler are real. Every driver step takes simulated time
//! and every channel has limited bandwidth, so changes can block a quarantine in a driver's queue,
//! on a connection or in a store batch.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap, VecDeque},
    time::Duration,
};

use tidegate_replica::{
    BatchScheduler, Channel, Clock, Dot, Frame, GroupId, Member, Members, MergeBatch, Message,
    NodeId, Origin, Output, Record, Replica, ReplicaConfig, SchedulerStep, Stamp, Weight,
};

use super::{
    bug::Bug,
    group_log::origin,
    layout::region_name,
    state::{ModelStore, WriteBatch},
};

/// Each node and its region. The first three are voters, and the first is the leader.
const NODES: [(u64, usize); 5] = [(1, 0), (2, 0), (3, 0), (4, 1), (5, 2)];
/// One-way latency between regions, in milliseconds.
const LATENCY: [[u64; 3]; 3] = [[0, 40, 120], [40, 0, 80], [120, 80, 0]];
/// Bytes per second for each of a link's two channels (100 Mbit/s).
const BANDWIDTH: u64 = 12_500_000;
/// Costs per input, stored record and sync, all above those of an idle machine.
const INPUT_COST: Duration = Duration::from_micros(40);
const RECORD_COST: Duration = Duration::from_micros(100);
const SYNC_COST: Duration = Duration::from_millis(5);
/// Cost of passing one output to a connection.
const OUTPUT_COST: Duration = Duration::from_micros(4);
/// Log entries that one apply step passes to the driver.
const APPLY_BATCH: u64 = 64;
const TICK: Duration = Duration::from_millis(20);
const GROUP: GroupId = GroupId(1);
/// Time for nodes to discover each other.
const WARMUP: Duration = Duration::from_secs(3);
/// Delay between the burst of changes and the quarantine.
const QUARANTINE_DELAY: Duration = Duration::from_millis(100);

/// How node-local log writes are scheduled relative to other traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheduling {
    /// Production behavior: they go first, on a dedicated channel.
    Prioritized,
    /// Injected bug: everything is first in, first out on one channel.
    Fifo,
}

#[derive(Debug)]
enum Input {
    Received(NodeId, Message),
    Committed(Vec<Frame>),
    Appended(Frame),
}

#[derive(Debug)]
enum Event {
    Tick(NodeId),
    /// The driver is ready for its next input.
    Ready(NodeId),
    /// The effects of the last batch are durable.
    Synced(NodeId, Vec<MergeBatch>),
    Arrive(NodeId, Input),
}

#[derive(Debug)]
struct Node {
    replica: Replica,
    store: ModelStore,
    urgent: VecDeque<Input>,
    normal: VecDeque<Input>,
    scheduler: BatchScheduler,
    is_idle: bool,
}

impl Input {
    fn is_urgent(&self) -> bool {
        match self {
            Self::Appended(_) => true,
            Self::Committed(_) => false,
            Self::Received(_, message) => message.is_urgent(),
        }
    }

    fn weight(&self) -> Weight {
        match self {
            Self::Appended(frame) => frame.weight(),
            Self::Received(_, message) => message.weight(),
            Self::Committed(frames) => {
                let mut weight = Weight::default();
                for frame in frames {
                    weight += frame.weight();
                }
                weight
            }
        }
    }
}

#[derive(Debug)]
struct World {
    now: Duration,
    scheduling: Scheduling,
    nodes: BTreeMap<NodeId, Node>,
    events: BTreeMap<u64, Event>,
    due: BinaryHeap<Reverse<(Duration, u64)>>,
    next_event_id: u64,
    /// When each channel finishes sending its queue.
    busy_until: BTreeMap<(NodeId, NodeId, Channel), Duration>,
}

fn local_origin() -> Origin {
    Origin::Node { node: NodeId(1), incarnation: 1 }
}

fn record(origin: Origin, sequence: u64, key: [u8; 5], bytes: usize) -> Record {
    Record {
        key: key.to_vec().into(),
        value: Some(vec![7; bytes].into()),
        stamp: Stamp { epoch: 0, revision: sequence },
        dot: Dot { origin, sequence },
    }
}

fn frame(record: Record) -> Frame {
    let Dot { origin, sequence } = record.dot;
    Frame {
        origin,
        after: sequence - 1,
        upto: sequence,
        records: vec![record],
        trace: None,
        proof: None,
    }
}

impl World {
    fn new(scheduling: Scheduling) -> Self {
        let member = |(node, region): (u64, usize)| Member {
            node: NodeId(node),
            region: region_name(region),
            voter_of: if region == 0 { vec![GROUP] } else { Vec::new() },
        };
        let mut world = Self {
            now: Duration::ZERO,
            scheduling,
            nodes: BTreeMap::new(),
            events: BTreeMap::new(),
            due: BinaryHeap::new(),
            next_event_id: 0,
            busy_until: BTreeMap::new(),
        };
        for (id, region) in NODES {
            let id = NodeId(id);
            let config = ReplicaConfig::new(id, region_name(region));
            let mut replica = Replica::new(config, Clock::default(), id.0);
            // There is no directory, whose voters would relay node-local records.
            let hubs = NODES.iter().map(|(node, _)| NodeId(*node)).collect();
            replica.share_members(Members::from_iter(NODES.map(member)).with_hubs(hubs).into());
            replica.set_own_groups((region == 0).then_some(GROUP));
            replica.set_incarnation(1);
            let store = ModelStore::new(Bug::None, 2_000);
            let (urgent, normal) = (VecDeque::new(), VecDeque::new());
            let (scheduler, is_idle) = (BatchScheduler::default(), true);
            world.nodes.insert(id, Node { replica, store, urgent, normal, scheduler, is_idle });
            world.schedule(Duration::from_micros(700 * id.0), Event::Tick(id));
        }
        world
    }

    fn schedule(&mut self, time: Duration, event: Event) {
        self.next_event_id += 1;
        self.events.insert(self.next_event_id, event);
        self.due.push(Reverse((time, self.next_event_id)));
    }

    fn run_until(&mut self, end: Duration) {
        while let Some(Reverse((time, number))) = self.due.peek().copied()
            && time <= end
        {
            self.due.pop();
            self.now = time;
            match self.events.remove(&number) {
                Some(Event::Tick(id)) => {
                    let now = self.now;
                    if let Some(node) = self.nodes.get_mut(&id) {
                        node.replica.tick(now);
                    }
                    self.wake(id);
                    self.schedule(now + TICK, Event::Tick(id));
                }
                Some(Event::Ready(id)) => self.take_input(id),
                Some(Event::Synced(id, merges)) => self.publish_merges(id, merges),
                Some(Event::Arrive(id, input)) => {
                    let is_priority =
                        self.scheduling == Scheduling::Prioritized && input.is_urgent();
                    if let Some(node) = self.nodes.get_mut(&id) {
                        if is_priority { &mut node.urgent } else { &mut node.normal }
                            .push_back(input);
                    }
                    self.wake(id);
                }
                None => {}
            }
        }
        self.now = end;
    }

    fn wake(&mut self, id: NodeId) {
        let now = self.now;
        if let Some(node) = self.nodes.get_mut(&id).filter(|n| n.is_idle) {
            node.is_idle = false;
            self.schedule(now, Event::Ready(id));
        }
    }

    /// Processes one input, or ends the batch.
    fn take_input(&mut self, id: NodeId) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let step = node.scheduler.next(!node.urgent.is_empty(), !node.normal.is_empty());
        let input = match step {
            SchedulerStep::Urgent => node.urgent.pop_front(),
            SchedulerStep::Normal => node.normal.pop_front(),
            SchedulerStep::Flush => None,
        };
        if let Some(input) = &input {
            node.scheduler.record_input(step == SchedulerStep::Urgent, input.weight());
        }
        let mut cost = INPUT_COST;
        match input {
            Some(Input::Received(from, message)) => {
                node.replica.receive(now, from, message, &node.store);
            }
            Some(Input::Committed(frames)) => {
                cost *= u32::try_from(frames.len()).unwrap_or(u32::MAX);
                let reached = frames.iter().map(|f| (f.origin, f.upto)).collect();
                for frame in frames {
                    let rows =
                        WriteBatch { records: frame.records.clone(), ..WriteBatch::default() };
                    node.store.apply(&rows);
                    node.replica.committed(now, frame, id == NodeId(1));
                }
                node.store
                    .apply(&WriteBatch { clock: Clock::clone(&reached), ..WriteBatch::default() });
                node.replica.published(&reached, &[]);
            }
            Some(Input::Appended(frame)) => {
                node.replica.appended(now, &frame);
                node.replica.published(&Clock::from_iter([(frame.origin, frame.upto)]), &[]);
            }
            None => return self.flush(id),
        }
        self.schedule(now + cost, Event::Ready(id));
    }

    /// Ends the batch: sends its messages, then stores and syncs its records.
    fn flush(&mut self, id: NodeId) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id) else { return };
        node.scheduler.finish_batch();
        let mut outputs: VecDeque<Output> = std::iter::from_fn(|| node.replica.poll()).collect();
        let (mut merges, mut cost, mut sync) = (Vec::new(), Duration::ZERO, Duration::ZERO);
        let no_outputs = outputs.is_empty();
        while let Some(output) = outputs.pop_front() {
            cost += OUTPUT_COST;
            match output {
                Output::Send { to, channel, message } => {
                    self.send(now + cost, id, to, channel, message);
                }
                Output::Merge(merge) => {
                    cost += RECORD_COST * u32::try_from(merge.writes.len()).unwrap_or(u32::MAX);
                    sync = SYNC_COST;
                    merges.push(merge);
                }
                Output::Confirm { id: confirm, .. } => {
                    if let Some(node) = self.nodes.get_mut(&id) {
                        node.replica.confirmed(now, confirm, Vec::new());
                    }
                }
                Output::ContinueResponse(reply) => {
                    if let Some(node) = self.nodes.get_mut(&id) {
                        node.replica.send_next_page(reply, &node.store);
                        outputs.extend(std::iter::from_fn(|| node.replica.poll()));
                    }
                }
                Output::Check(_) | Output::Propagated(_) | Output::Alarm(_) => {}
            }
        }
        match self.nodes.get_mut(&id) {
            Some(node) if no_outputs && node.urgent.is_empty() && node.normal.is_empty() => {
                node.is_idle = true;
            }
            _ => self.schedule(now + cost + sync, Event::Synced(id, merges)),
        }
    }

    /// Publishes the synced merges and starts the next batch.
    fn publish_merges(&mut self, id: NodeId, merges: Vec<MergeBatch>) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id) else { return };
        for MergeBatch { id: batch, writes, clock, replaced, .. } in merges {
            let rows = WriteBatch { records: writes, clock, replaced, ..WriteBatch::default() };
            node.store.apply(&rows);
            node.replica.persisted(batch);
            node.replica.published(&rows.clock, &[]);
        }
        self.schedule(now, Event::Ready(id));
    }

    fn send(&mut self, at: Duration, from: NodeId, to: NodeId, channel: Channel, message: Message) {
        let region = |id| NODES.iter().find(|(n, _)| NodeId(*n) == id).map_or(0, |(_, r)| *r);
        let one_way = LATENCY.get(region(from)).and_then(|l| l.get(region(to)));
        let one_way = Duration::from_millis(one_way.copied().unwrap_or(0)).max(INPUT_COST);
        let channel =
            if self.scheduling == Scheduling::Prioritized { channel } else { Channel::Bulk };
        let bytes = message.encode().len() as u64;
        let busy_until = self.busy_until.entry((from, to, channel)).or_default();
        *busy_until = at.max(*busy_until) + Duration::from_nanos(bytes * 1_000_000_000 / BANDWIDTH);
        let arrives = *busy_until + one_way;
        self.schedule(arrives, Event::Arrive(to, Input::Received(from, message)));
    }

    fn published_position(&self, id: NodeId, origin: Origin) -> u64 {
        self.nodes.get(&id).map_or(0, |n| n.replica.published_clock().get(origin))
    }
}

/// Per-node results of one latency measurement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuarantineLatency {
    /// Time from accepting the quarantine until it took effect on each node.
    pub latency: BTreeMap<NodeId, Duration>,
    /// Changes that each node was still missing at that time.
    pub backlog: BTreeMap<NodeId, u64>,
}

/// Commits a burst of `changes` in the home region, then accepts a quarantine there and measures
/// when it takes effect on each node.
pub fn measure_latency(changes: u64, scheduling: Scheduling) -> QuarantineLatency {
    let mut world = World::new(scheduling);
    world.run_until(WARMUP);
    let mut sequence = 0;
    while sequence < changes {
        let upto = changes.min(sequence + APPLY_BATCH);
        let frames: Vec<Frame> = (sequence + 1..=upto)
            .map(|n| {
                let number = u32::try_from(n).unwrap_or(u32::MAX).to_be_bytes();
                let key = [1, number[0], number[1], number[2], number[3]];
                frame(record(origin(GROUP), n, key, 300))
            })
            .collect();
        for (voter, _) in NODES.into_iter().filter(|(_, region)| *region == 0) {
            let input = Input::Committed(frames.clone());
            world.schedule(WARMUP, Event::Arrive(NodeId(voter), input));
        }
        sequence = upto;
    }
    let started = WARMUP + QUARANTINE_DELAY;
    world.run_until(started);
    let write = record(local_origin(), 1, [0, 0, 0, 0, 1], 300);
    if let Some(node) = world.nodes.get_mut(&NodeId(1)) {
        let clock = Clock::from_iter([(local_origin(), 1)]);
        let rows = WriteBatch { records: vec![write.clone()], clock, ..WriteBatch::default() };
        node.store.apply(&rows);
    }
    world.schedule(started + SYNC_COST, Event::Arrive(NodeId(1), Input::Appended(frame(write))));
    let mut result = QuarantineLatency { latency: BTreeMap::new(), backlog: BTreeMap::new() };
    while result.latency.len() < NODES.len() && world.now < started + Duration::from_secs(60) {
        world.run_until(world.now + Duration::from_millis(1));
        for (id, _) in NODES {
            let id = NodeId(id);
            if world.published_position(id, local_origin()) == 1
                && !result.latency.contains_key(&id)
            {
                result.latency.insert(id, world.now.saturating_sub(started));
                let position = world.published_position(id, origin(GROUP));
                result.backlog.insert(id, changes.saturating_sub(position));
            }
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHANGES: u64 = 10_000;
    const BOUND: Duration = Duration::from_millis(100);

    /// Returns each node's extra delay compared with an idle cluster.
    fn delays(scheduling: Scheduling) -> (Vec<Duration>, QuarantineLatency) {
        let (unloaded, loaded) =
            (measure_latency(0, scheduling), measure_latency(CHANGES, scheduling));
        assert_eq!(unloaded.latency.len(), NODES.len(), "{unloaded:?}");
        let extra_delay = |id: &NodeId| {
            let at = loaded.latency.get(id).copied().unwrap_or(Duration::MAX);
            at.saturating_sub(unloaded.latency[id])
        };
        (unloaded.latency.keys().map(extra_delay).collect(), loaded)
    }

    #[test]
    fn backlog_delays_quarantine_under_100_ms() {
        let (delays, loaded) = delays(Scheduling::Prioritized);
        println!("extra delay: {delays:?}; backlog: {:?}", loaded.backlog);
        assert!(delays.iter().all(|d| *d < BOUND), "{delays:?}");
        // The quarantine overtook the backlog: remote nodes were still missing most changes.
        assert!([4, 5].iter().all(|n| loaded.backlog[&NodeId(*n)] > CHANGES / 2), "{loaded:?}");
    }

    #[test]
    fn fifo_scheduling_exceeds_bound() {
        let (delays, _) = delays(Scheduling::Fifo);
        assert!(delays.iter().any(|d| *d > BOUND), "{delays:?}");
    }
}
