//! Production gossip replicas and stores, wrapped for use in a model state.
//!
//! A replica cannot be cloned, but it is deterministic. A model state therefore stores its inputs,
//! and each step rebuilds the replica by replaying them.
//!
//! Two states are equal if their stores, their views and all convergence state are equal: merged,
//! durable and published positions, peer state, pulls in flight and buffered frames. Random
//! numbers, counters, liveness and metrics are excluded because no step depends on them.

use core::hash::{Hash, Hasher};
use std::{collections::BTreeMap, hash::DefaultHasher, sync::Arc, time::Duration};

use bytes::Bytes;
use tidegate_replica::{
    Clock, Dot, Frame, GroupId, Header, Member, Message, NodeId, Origin, Output, RangePage, Record,
    Records, RegionName, Replica, ReplicaConfig, Stamp,
};
use tidegate_store::{Committer, Engine, MemoryEngine, NodeStore, RecordChange};

pub(crate) const GROUP: GroupId = GroupId(1);
pub(crate) const LOG: Origin = Origin::Group { group: GROUP, generation: 0 };

/// Returns the origin of a node's local writes.
pub(crate) fn node_origin(node: u64, incarnation: u32) -> Origin {
    Origin::Node { node: NodeId(node), incarnation }
}

/// One write in the Raft group's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Entry {
    pub(crate) index: u64,
    pub(crate) key: &'static str,
    pub(crate) value: Option<&'static str>,
}

impl Entry {
    fn frame(self) -> Frame {
        let dot = Dot { origin: LOG, sequence: self.index };
        let stamp = Stamp { epoch: 0, revision: self.index };
        let value = self.value.map(Bytes::from);
        let record = Record { key: self.key.into(), value, stamp, dot };
        let (after, upto) = (self.index - 1, self.index);
        Frame { origin: LOG, after, upto, records: vec![record], trace: None, proof: None }
    }
}

/// Returns the key-value state after applying `log` up to `upto`.
pub(crate) fn fold(log: &[Entry], upto: u64) -> BTreeMap<Bytes, Bytes> {
    let mut values = BTreeMap::new();
    for entry in log.iter().filter(|e| e.index <= upto) {
        match entry.value {
            Some(value) => values.insert(entry.key.into(), value.into()),
            None => values.remove(entry.key.as_bytes()),
        };
    }
    values
}

/// A clock as a sorted list of positions.
pub(crate) type Positions = Vec<(Origin, u64)>;

fn positions(clock: &Clock) -> Positions {
    clock.iter().collect()
}

fn position_of(positions: &Positions, origin: Origin) -> u64 {
    positions.iter().find(|(o, _)| *o == origin).map_or(0, |(_, n)| *n)
}

/// An event that a node handles.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Input {
    /// Sets the cluster members, each with a flag for whether it is a voter.
    Members(Vec<(u64, bool)>),
    /// Sets whether this node receives the group's records from the Raft log.
    SetVoter(bool),
    /// Sets the incarnation for local writes.
    WriteAs(u32),
    /// A message from a peer.
    Receive(u64, Bytes),
    /// Enough time passes for outstanding requests to time out.
    Timeout,
    /// The node, as leader, commits an entry.
    Lead(Entry),
    /// The node, as follower, applies an entry. If the flag is set, it also publishes the entry to
    /// its view.
    Follow(Entry, bool),
    /// The node discards its copy of the group's records, which the Raft log will restore.
    Forget,
    /// The node stops being a voter. The flag injects a bug: later records are published
    /// immediately.
    Leave(bool),
    /// The node writes a local record.
    Append(&'static str, u64),
    /// The node collects the group's tombstones up to this position.
    Collect(u64),
}

/// An injected bug: a store that does not report its garbage collection floors.
struct WithoutFloors<'a>(&'a NodeStore);

impl Records for WithoutFloors<'_> {
    fn header(&self, key: &[u8]) -> Option<Header> {
        self.0.header(key)
    }

    fn range(&self, origin: Origin, after: u64, limit_bytes: usize) -> RangePage {
        self.0.range(origin, after, limit_bytes)
    }

    fn floor(&self, _origin: Origin) -> u64 {
        0
    }
}

/// A running node.
struct Machine {
    id: u64,
    replica: Replica,
    store: NodeStore,
    view: BTreeMap<Bytes, Bytes>,
    /// The view contains more of the group's records than the store does.
    view_ahead_of_store: bool,
    publishes_all: bool,
    now: Duration,
    reports_floors: bool,
}

/// Gives each node its own region, so that pushes are not relayed and fewer messages are in flight.
fn region(node: u64) -> RegionName {
    RegionName::new(&format!("r{node}")).unwrap()
}

impl Machine {
    fn new(id: u64, seed: u64, reports_floors: bool) -> Self {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let store = NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap();
        let config = ReplicaConfig::new(NodeId(id), region(id));
        let replica = Replica::new(config, Clock::default(), 100 * seed + id);
        let (view, now) = (BTreeMap::new(), Duration::ZERO);
        Self {
            id,
            replica,
            store,
            view,
            view_ahead_of_store: false,
            publishes_all: false,
            now,
            reports_floors,
        }
    }

    fn publish(&mut self, changes: Vec<RecordChange>) {
        for RecordChange { new, .. } in changes {
            match new.value {
                Some(value) => self.view.insert(new.key, value),
                None => self.view.remove(&new.key),
            };
        }
    }

    /// Rebuilds the view from all stored records.
    fn rebuild_view(&mut self) {
        self.view.clear();
        let mut live = BTreeMap::new();
        let stored = self.store.for_each_record(|r| drop(r.value.map(|v| live.insert(r.key, v))));
        stored.unwrap();
        self.view = live;
    }

    fn store(&mut self, records: &[Record], clock: &Clock) -> Vec<RecordChange> {
        let (batch, changes) = self.store.merge(records, clock, None).unwrap();
        self.store.engine().apply(&batch).unwrap();
        changes
    }

    fn receive(&mut self, from: u64, message: Message) {
        let from = NodeId(from);
        if self.reports_floors {
            self.replica.receive(self.now, from, message, &self.store);
        } else {
            self.replica.receive(self.now, from, message, &WithoutFloors(&self.store));
        }
    }

    fn handle(&mut self, input: &Input) -> Vec<(u64, Message)> {
        match input {
            Input::Members(members) => {
                let member = |(node, is_voter): &(u64, bool)| Member {
                    node: NodeId(*node),
                    region: region(*node),
                    voter_of: is_voter.then_some(GROUP).into_iter().collect(),
                };
                // The model has no directory, whose voters would relay node-local records.
                let hubs = members.iter().map(|(node, _)| NodeId(*node)).collect();
                let members: tidegate_replica::Members = members.iter().map(member).collect();
                self.replica.share_members(members.with_hubs(hubs).into());
            }
            Input::SetVoter(is_voter) => self.replica.set_own_groups(is_voter.then_some(GROUP)),
            Input::WriteAs(incarnation) => self.replica.set_incarnation(*incarnation),
            Input::Receive(from, bytes) => {
                self.receive(*from, Message::decode(bytes.clone()).unwrap());
            }
            Input::Timeout => {
                self.now += Duration::from_secs(2);
                self.replica.tick(self.now);
            }
            Input::Lead(entry) | Input::Follow(entry, true) => {
                let frame = entry.frame();
                let reached = Clock::from_iter([(LOG, frame.upto)]);
                self.store(&frame.records, &reached);
                self.rebuild_view();
                self.replica.committed(self.now, frame, matches!(input, Input::Lead(_)));
                self.replica.published(&reached, &[]);
            }
            Input::Follow(entry, false) => {
                let frame = entry.frame();
                self.store(&frame.records, &Clock::from_iter([(LOG, frame.upto)]));
            }
            Input::Forget => {
                let batch = self.store.remove_origin(LOG).unwrap();
                self.store.engine().apply(&batch).unwrap();
            }
            Input::Leave(publishes_all) => {
                self.publishes_all = *publishes_all;
                self.replica.set_own_groups([]);
                let stored_position = self.store.position(LOG).unwrap();
                self.view_ahead_of_store =
                    stored_position < self.replica.published_clock().get(LOG);
                self.replica.rewind(LOG, stored_position);
            }
            Input::Append(key, sequence) => {
                let origin = node_origin(self.id, 1);
                let dot = Dot { origin, sequence: *sequence };
                let stamp = Stamp { epoch: 0, revision: *sequence };
                let record = Record { key: (*key).into(), value: Some("1".into()), stamp, dot };
                let reached = Clock::from_iter([(origin, *sequence)]);
                let changes = self.store(core::slice::from_ref(&record), &reached);
                self.publish(changes);
                let (after, upto) = (*sequence - 1, *sequence);
                let frame =
                    Frame { origin, after, upto, records: vec![record], trace: None, proof: None };
                self.replica.appended(self.now, &frame);
                self.replica.published(&reached, &[]);
            }
            Input::Collect(upto) => {
                let mut batch = tidegate_store::Batch::default();
                self.store.collect(LOG, *upto, 100, &[].into(), &mut batch).unwrap();
                self.store.engine().apply(&batch).unwrap();
            }
        }
        self.drain_outputs()
    }

    /// Handles the replica's outputs in the same order as the real driver: persist, publish, then
    /// notify.
    fn drain_outputs(&mut self) -> Vec<(u64, Message)> {
        let mut sent = Vec::new();
        while let Some(output) = self.replica.poll() {
            match output {
                Output::Send { to, message, .. } => sent.push((to.0, message)),
                Output::Merge(merge) => {
                    let (batch, changes) = self
                        .store
                        .merge(&merge.writes, &merge.clock, merge.replaced.as_ref())
                        .unwrap();
                    self.store.engine().apply(&batch).unwrap();
                    self.replica.persisted(merge.id);
                    if merge.publish && core::mem::take(&mut self.view_ahead_of_store) {
                        self.rebuild_view();
                    } else if merge.publish || self.publishes_all {
                        self.publish(changes);
                    }
                    self.replica.published(&merge.clock, &[]);
                }
                Output::ContinueResponse(response) => {
                    self.replica.send_next_page(response, &self.store);
                }
                Output::Check(state) => panic!("unexpected attestation check: {state:?}"),
                Output::Alarm(alarm) => panic!("n{}: {alarm}", self.id),
                Output::Confirm { .. } | Output::Propagated(_) => {}
            }
        }
        sent
    }

    fn observed(&self) -> ObservedState {
        let mut stored = Vec::new();
        self.store.for_each_record(|r| stored.push((r.key, r.value, r.dot))).unwrap();
        let mut hasher = DefaultHasher::new();
        let debug = format!("{:?}", self.replica);
        let (from, to) =
            (debug.find(", own_groups: ").unwrap(), debug.find(", propagation: ").unwrap());
        assert!(
            [", merged: ", ", peers: ", ", pulls: ", ", reorder_buffer: "]
                .iter()
                .all(|f| debug[from..to].contains(f))
        );
        debug[from..to].hash(&mut hasher);
        ObservedState {
            merged: positions(self.replica.merged_clock()),
            published: positions(self.replica.published_clock()),
            stable: positions(&self.replica.stable_clock()),
            view: self.view.clone(),
            stored,
            durable: positions(&self.store.clock().unwrap()),
            collected: self.store.collected(LOG).unwrap(),
            replica_hash: hasher.finish(),
        }
    }
}

/// The observable state of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ObservedState {
    merged: Positions,
    published: Positions,
    stable: Positions,
    /// The state that the node serves requests from.
    pub(crate) view: BTreeMap<Bytes, Bytes>,
    stored: Vec<(Bytes, Option<Bytes>, Dot)>,
    durable: Positions,
    /// Position up to which tombstones have been collected.
    pub(crate) collected: u64,
    /// A hash of the replica's convergence state.
    replica_hash: u64,
}

/// A node in a model state.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) id: u64,
    seed: u64,
    reports_floors: bool,
    inputs: Vec<Input>,
    pub(crate) observed: Arc<ObservedState>,
}

impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        (self.id, &self.observed) == (other.id, &other.observed)
    }
}

impl Hash for Node {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.id, &self.observed).hash(state);
    }
}

impl Node {
    /// Creates a node with an empty store. `seed` gives a restarted node different random numbers.
    /// If `reports_floors` is set, the node reports which tombstones it has collected.
    pub(crate) fn new(id: u64, seed: u64, reports_floors: bool) -> Self {
        let observed = Arc::new(Machine::new(id, seed, reports_floors).observed());
        Self { id, seed, reports_floors, inputs: Vec::new(), observed }
    }

    /// Handles an input and returns the messages to send.
    pub(crate) fn handle(&mut self, input: Input) -> Vec<(u64, Message)> {
        let mut machine = Machine::new(self.id, self.seed, self.reports_floors);
        for before in &self.inputs {
            let _already_sent = machine.handle(before);
        }
        let sent = machine.handle(&input);
        self.inputs.push(input);
        self.observed = Arc::new(machine.observed());
        sent
    }

    /// Returns the merged position of an origin.
    pub(crate) fn merged(&self, origin: Origin) -> u64 {
        position_of(&self.observed.merged, origin)
    }

    /// Returns the published position of an origin.
    pub(crate) fn published(&self, origin: Origin) -> u64 {
        position_of(&self.observed.published, origin)
    }

    /// Returns the durable position of an origin.
    pub(crate) fn durable(&self, origin: Origin) -> u64 {
        position_of(&self.observed.durable, origin)
    }

    /// Returns the group position that all members are known to have published.
    pub(crate) fn stable(&self) -> u64 {
        position_of(&self.observed.stable, LOG)
    }

    /// Returns the group's state as it would be after a restart.
    pub(crate) fn stored(&self) -> BTreeMap<Bytes, Bytes> {
        let log_records = self.observed.stored.iter().filter(|(_, _, dot)| dot.origin == LOG);
        log_records.filter_map(|(key, value, _)| Some((key.clone(), value.clone()?))).collect()
    }

    /// Returns the digest that the node sends to its peers.
    fn digest(&self) -> Message {
        let merged = self.observed.merged.iter().copied().collect();
        let published = self.observed.published.iter().copied().collect();
        Message::Digest { merged, published, digests: Vec::new(), exchange: Box::default() }
    }
}

/// A set of nodes and the records in flight between them, which can arrive at any time and in any
/// order.
#[derive(Clone, Debug, PartialEq, Hash)]
pub(crate) struct Nodes {
    pub(crate) all: Vec<Node>,
    pub(crate) net: std::collections::BTreeSet<(u64, u64, Bytes)>,
    /// Number of pulls per pair of nodes.
    pulls: BTreeMap<(u64, u64), u8>,
    /// The node that is partitioned from all others, if any.
    pub(crate) partitioned: Option<u64>,
}

impl Nodes {
    pub(crate) fn new(nodes: Vec<Node>) -> Self {
        Self { all: nodes, net: [].into(), pulls: BTreeMap::new(), partitioned: None }
    }

    pub(crate) fn node(&self, id: u64) -> &Node {
        self.all.iter().find(|n| n.id == id).unwrap()
    }

    pub(crate) fn is_connected(&self, a: u64, b: u64) -> bool {
        self.partitioned != Some(a) && self.partitioned != Some(b)
    }

    /// Passes an input to a node. Pulls and acknowledgments are delivered immediately, and records
    /// when the model chooses.
    pub(crate) fn send_input(&mut self, id: u64, input: Input) {
        let position = self.all.iter().position(|n| n.id == id).unwrap();
        let sent = self.all[position].handle(input);
        for (to, message) in sent {
            match message {
                Message::Push { .. } | Message::PullReply { .. } => {
                    self.net.insert((id, to, message.encode()));
                }
                Message::Pull { .. } | Message::Ack { .. } if self.is_connected(id, to) => {
                    self.send_input(to, Input::Receive(id, message.encode()));
                }
                _ => {}
            }
        }
    }

    /// Returns the messages that can be delivered now.
    pub(crate) fn deliverable(&self) -> impl Iterator<Item = &(u64, u64, Bytes)> {
        self.net.iter().filter(|(from, to, _)| self.is_connected(*from, *to))
    }

    pub(crate) fn deliver(&mut self, (from, to, bytes): &(u64, u64, Bytes)) {
        self.net.remove(&(*from, *to, bytes.clone()));
        self.send_input(*to, Input::Receive(*from, bytes.clone()));
    }

    /// Returns `true` if `puller` is behind `source` for an origin, can reach it, has pulls left
    /// and has no reply in flight.
    pub(crate) fn can_pull(&self, puller: u64, source: u64, origin: Origin, max_pulls: u8) -> bool {
        let is_behind = self.node(source).merged(origin) > self.node(puller).merged(origin);
        let has_reply_in_flight =
            self.net.iter().any(|(from, to, _)| (*from, *to) == (source, puller));
        let pulls = self.pulls.get(&(puller, source)).copied().unwrap_or(0);
        is_behind && !has_reply_in_flight && pulls < max_pulls && self.is_connected(puller, source)
    }

    /// Triggers a pull by timing out `puller` and then sending it the digest of `source`.
    pub(crate) fn pull(&mut self, puller: u64, source: u64) {
        let pulls = self.pulls.entry((puller, source)).or_default();
        *pulls = pulls.saturating_add(1);
        self.send_input(puller, Input::Timeout);
        let digest = self.node(source).digest().encode();
        self.send_input(puller, Input::Receive(source, digest));
    }
}
