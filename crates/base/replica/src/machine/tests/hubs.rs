//! Hubs and read replicas, in strict mode, on a network without delays.

use core::time::Duration;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{SECOND, memory::MemoryStore, rules::frame};
use crate::{
    Clock, CoverageScope, Exchange, GroupId, Member, Members, Message, NodeId, Origin, Output,
    PeerReport, PropagationEvent, RegionName, Replica, ReplicaConfig,
};

const VOTERS: u64 = 3;
const STEP: Duration = Duration::from_millis(10);
const PROBE_INTERVAL: Duration = Duration::from_millis(200);
const DIRECTORY: Origin = Origin::Group { group: GroupId::DIRECTORY, generation: 0 };

fn log_of(node: u64) -> Origin {
    Origin::Node { node: NodeId(node), incarnation: 1 }
}

/// Nodes 1 to 3 are the directory's voters and the only hubs.
struct Network {
    nodes: BTreeMap<u64, (Replica, MemoryStore)>,
    now: Duration,
    /// Returns true if the two nodes can reach each other.
    is_connected: fn(u64, u64) -> bool,
    /// The sender, the receiver and the size of each message.
    sent: Vec<(u64, u64, usize)>,
    leader: u64,
    /// The node of each tick.
    ticks: Vec<u64>,
    /// The measurements of all nodes.
    events: Vec<PropagationEvent>,
}

impl Network {
    fn new(count: u64) -> Self {
        let region = RegionName::new("a").unwrap();
        let member = |node| Member {
            node: NodeId(node),
            region: region.clone(),
            voter_of: if node <= VOTERS { vec![GroupId::DIRECTORY] } else { Vec::new() },
        };
        let members: Members = (1..=count).map(member).collect();
        let members = Arc::new(members);
        let start = |node| {
            let defaults = ReplicaConfig::new(NodeId(node), region.clone());
            let config = ReplicaConfig { probe_interval: PROBE_INTERVAL, ..defaults };
            let mut replica = Replica::new(config, Clock::default(), node);
            replica.share_members(Arc::clone(&members));
            replica.set_incarnation(1);
            replica.trust_only_writers_and_voters();
            (node, (replica, MemoryStore::default()))
        };
        let nodes = (1..=count).map(start).collect();
        let mut network = Self {
            nodes,
            now: SECOND,
            is_connected: |_, _| true,
            sent: Vec::new(),
            leader: 2,
            ticks: Vec::new(),
            events: Vec::new(),
        };
        network.run(SECOND);
        network
    }

    fn replica(&mut self, node: u64) -> &mut Replica {
        &mut self.nodes.get_mut(&node).unwrap().0
    }

    /// Writes the first record of a node's log, and returns its position.
    fn append(&mut self, node: u64) -> Clock {
        let mut frame = frame(log_of(node), 0, 1);
        frame.records[0].key = node.to_string().into();
        let position = Clock::from_iter([(frame.origin, 1)]);
        let (replica, store) = self.nodes.get_mut(&node).unwrap();
        store.write(&frame.records[0]);
        store.clock.join(&position);
        replica.appended(self.now, &frame);
        replica.published(&position, &[]);
        position
    }

    /// Returns the nodes that have the record of `writer`.
    fn holders(&self, writer: u64) -> Vec<u64> {
        let key = writer.to_string();
        let holders =
            self.nodes.iter().filter(|(_, (_, s))| s.records.contains_key(key.as_bytes()));
        holders.map(|(node, _)| *node).collect()
    }

    /// Handles outputs until there are none.
    fn deliver(&mut self) {
        let mut pending: Vec<u64> = self.nodes.keys().copied().collect();
        while let Some(node) = pending.pop() {
            while let Some(output) = self.replica(node).poll() {
                let (replica, store) = self.nodes.get_mut(&node).unwrap();
                match output {
                    Output::Merge(batch) => {
                        store.merge(&batch);
                        replica.persisted(batch.id);
                        replica.published(&batch.clock, &[]);
                    }
                    Output::Send { to: NodeId(to), message, .. } => {
                        let bytes = message.encode();
                        self.sent.push((node, to, bytes.len()));
                        if (self.is_connected)(node.min(to), node.max(to)) {
                            let (replica, store) = self.nodes.get_mut(&to).unwrap();
                            let message = Message::decode(bytes).unwrap();
                            replica.receive(self.now, NodeId(node), message, store);
                            pending.push(to);
                        }
                    }
                    Output::Confirm { id, .. } => {
                        let led = if node == self.leader { vec![(DIRECTORY, 0)] } else { vec![] };
                        replica.confirmed(self.now, id, led);
                    }
                    Output::Propagated(event) => self.events.push(event),
                    _ => {}
                }
            }
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now += STEP;
            for (node, (replica, _)) in &mut self.nodes {
                if self.now >= replica.next_tick() {
                    replica.tick(self.now);
                    self.ticks.push(*node);
                }
            }
            self.deliver();
        }
    }

    /// Waits at `node` for up to `timeout`, and returns the members that are still missing.
    fn wait(&mut self, node: u64, positions: &Clock, timeout: Duration) -> Vec<u64> {
        let end = self.now + timeout;
        loop {
            let now = self.now;
            let missing = self.replica(node).coverage(positions, &CoverageScope::All).missing;
            if missing.is_empty() || now >= end {
                return missing.into_iter().map(|node| node.0).collect();
            }
            self.replica(node).await_members(now, &missing);
            self.run(STEP);
        }
    }
}

/// Returns the peers, messages and bytes of an idle read replica in ten seconds.
fn idle_cost(count: u64) -> (usize, usize, usize) {
    let mut network = Network::new(count);
    for node in 1..=count {
        network.append(node);
    }
    network.run(5 * SECOND);
    network.sent.clear();
    network.run(10 * SECOND);
    network.sent.retain(|(from, to, _)| *from == count || *to == count);
    let peers: BTreeSet<u64> = network.sent.iter().map(|(from, to, _)| *from.min(to)).collect();
    (peers.len(), network.sent.len(), network.sent.iter().map(|(.., bytes)| bytes).sum())
}

#[test]
fn an_idle_replica_has_the_same_peers_and_messages_in_a_large_cluster() {
    let (small, large) = (idle_cost(6), idle_cost(35));
    assert_eq!((small.0, large.0), (3, 3));
    assert!(large.1 <= small.1 && large.2 <= small.2 + 100, "{small:?} {large:?}");
}

#[test]
fn an_idle_replica_wakes_only_to_probe() {
    let mut network = Network::new(5);
    network.run(5 * SECOND);
    network.sent.clear();
    network.ticks.clear();
    network.run(10 * SECOND);
    let count = |link| network.sent.iter().filter(|(from, to, _)| (*from, *to) == link).count();
    assert_eq!([1, 2, 3, 4].map(|to| count((5, to))), [10, 50, 10, 0]);
    assert_eq!([1, 2, 3, 4].map(|from| count((from, 5))), [10, 50, 10, 0]);
    assert_eq!(network.ticks.iter().filter(|node| **node == 5).count(), 50);
}

#[test]
fn the_staleness_bound_stays_low_when_the_leader_changes() {
    let mut network = Network::new(5);
    network.run(5 * SECOND);
    for (leader, intervals) in [(2, 1), (1, 2), (3, 2), (3, 1)] {
        network.leader = leader;
        for _ in 0..200 {
            network.run(STEP);
            let now = network.now;
            let bound = network.replica(5).staleness(now, &[GroupId::DIRECTORY]).unwrap();
            assert!(bound <= intervals * PROBE_INTERVAL + 5 * STEP, "{bound:?} with n{leader}");
        }
    }
}

#[test]
fn a_record_reaches_the_other_replica_soon_after_the_voters_are_lost() {
    for (outage, delay) in [(Duration::ZERO, SECOND / 2), (SECOND, STEP), (9 * SECOND, STEP)] {
        let mut network = Network::new(5);
        network.is_connected = |low, _| low > VOTERS;
        network.run(outage);
        let position = network.append(5);
        assert_eq!(network.wait(5, &position, delay), [1, 2, 3], "after {outage:?}");
    }
}

#[test]
fn a_voter_relays_a_replicas_record_at_once() {
    let mut network = Network::new(10);
    network.append(10);
    network.deliver();
    assert_eq!(network.holders(10).len(), 10);
}

#[test]
fn a_voter_does_not_relay_a_frame_that_it_cannot_merge() {
    let mut network = Network::new(10);
    let push = Message::Push { frame: frame(log_of(10), 5, 6), hops: 0 };
    let (voter, store) = network.nodes.get_mut(&1).unwrap();
    voter.receive(network.now, NodeId(10), push, store);
    while let Some(output) = voter.poll() {
        assert!(!matches!(output, Output::Send { message: Message::Push { .. }, .. }));
    }
}

#[test]
fn a_record_crosses_a_partition_over_a_link_between_two_replicas() {
    let mut network = Network::new(6);
    network.is_connected =
        |low, high| [1, 5].contains(&low) == [1, 5].contains(&high) || (low, high) == (5, 6);
    network.append(2);
    network.append(5);
    network.run(30 * SECOND);
    assert_eq!(network.holders(5).len(), 6);
    // n5 does not offer a record that it has only from another read replica.
    assert_eq!(network.holders(2), [2, 3, 4, 5, 6]);
}

#[test]
fn a_wait_at_a_replica_names_exactly_the_missing_members() {
    let mut network = Network::new(10);
    network.is_connected = |_, high| high != 10;
    let position = network.append(5);
    assert_eq!(network.wait(6, &position, 5 * SECOND), [10]);
    network.is_connected = |_, _| true;
    assert_eq!(network.wait(6, &position, SECOND), [0; 0]);
}

#[test]
fn a_replica_measures_the_arrival_at_every_other_member() {
    for delay in [Duration::ZERO, 5 * SECOND] {
        let mut network = Network::new(6);
        // The voters acknowledge the record long before n6 has it.
        network.is_connected = |_, high| high != 6;
        let position = network.append(4);
        network.run(delay);
        network.is_connected = |_, _| true;
        assert_eq!(network.wait(4, &position, 10 * SECOND), [0; 0]);
        network.events.sort_by_key(|event| event.node);
        let nodes: Vec<u64> = network.events.iter().map(|event| event.node.0).collect();
        assert_eq!(nodes, [1, 2, 3, 5, 6], "after {delay:?}");
        assert!(network.events[4].upper >= delay);
    }
}

#[test]
fn a_leader_measures_an_acknowledgment_that_overtakes_its_commit() {
    let mut network = Network::new(3);
    let started_at = network.now;
    let (leader, store) = network.nodes.get_mut(&2).unwrap();
    let ack = Message::Ack { published: Clock::from_iter([(DIRECTORY, 2)]), digests: Vec::new() };
    leader.receive(started_at + STEP, NodeId(1), ack, store);
    for after in [0, 1] {
        leader.committed(started_at, frame(DIRECTORY, after, after + 1), true);
    }
    let measured = core::iter::from_fn(|| leader.poll()).filter_map(|output| match output {
        Output::Propagated(event) => Some((event.node.0, event.dot.sequence, event.upper)),
        _ => None,
    });
    assert_eq!(measured.collect::<Vec<_>>(), [(1, 1, STEP), (1, 2, STEP)]);
}

#[test]
fn only_a_voter_of_the_directory_can_report_on_others() {
    let mut network = Network::new(6);
    let published = Clock::from_iter([(log_of(5), 1)]);
    let report =
        PeerReport { node: NodeId(5), is_heard: true, behind: Vec::new(), omits_local: false };
    let exchange = Box::new(Exchange {
        reports: vec![report],
        reports_version: Some(1),
        ..Exchange::default()
    });
    let (merged, digests) = (Clock::default(), Vec::new());
    let digest = Message::Digest { merged, published: published.clone(), digests, exchange };
    let (replica, store) = network.nodes.get_mut(&6).unwrap();
    for (sender, is_believed) in [(4, false), (1, true)] {
        replica.receive(network.now, NodeId(sender), digest.clone(), store);
        let scope = CoverageScope::Nodes(vec![NodeId(5)]);
        assert_eq!(replica.coverage(&published, &scope).covered, is_believed);
    }
}

#[test]
fn a_record_reaches_every_replica_without_any_hub() {
    for is_awaited in [false, true] {
        let mut network = Network::new(30);
        network.is_connected = |low, _| low > VOTERS;
        let position = network.append(10);
        if is_awaited {
            assert_eq!(network.wait(10, &position, 10 * SECOND), [1, 2, 3]);
        } else {
            network.run(40 * SECOND);
        }
        assert_eq!(network.holders(10).len(), 27);
    }
}

#[test]
fn a_record_reaches_everyone_from_a_writer_that_reaches_one_replica() {
    let mut network = Network::new(8);
    network.is_connected = |low, high| high != 8 || low == 4;
    network.append(8);
    network.run(30 * SECOND);
    assert_eq!(network.holders(8).len(), 8);
}

#[test]
fn visits_without_news_do_not_grow_with_the_cluster() {
    let mut network = Network::new(100);
    network.is_connected = |lower, _| lower > VOTERS;
    network.run(6 * SECOND);
    network.sent.clear();
    network.run(10 * SECOND);
    let between_replicas = network.sent.iter().filter(|(from, to, _)| *from.min(to) > VOTERS);
    let pairs: BTreeSet<_> = between_replicas.map(|(a, b, _)| (a.min(b), a.max(b))).collect();
    assert!((50..=200).contains(&pairs.len()), "{} links in 10 s", pairs.len());
}
