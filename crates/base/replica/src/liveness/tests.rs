//! Tests of nodes that join, fail and recover.

use super::*;
use crate::{Member, RegionName};

/// The packet latency.
const ONE_WAY: Duration = Duration::from_millis(20);

fn members(count: u64) -> Arc<Members> {
    let member =
        |n| Member { node: NodeId(n), region: RegionName::new("a").unwrap(), voter_of: vec![] };
    Arc::new((1..=count).map(member).collect())
}

fn new_node(node: u64, seed: u64, members: &Arc<Members>) -> Liveness {
    let mut liveness = Liveness::new(NodeId(node), seed);
    liveness.set_members(Arc::clone(members));
    liveness
}

/// A simulated network. The `partitioned` node neither sends nor receives.
struct TestNetwork {
    now: Duration,
    nodes: BTreeMap<NodeId, Liveness>,
    in_flight: Vec<(Duration, NodeId, NodeId, Bytes)>,
    partitioned: Option<NodeId>,
}

impl TestNetwork {
    fn new(count: u64) -> Self {
        let members = members(count);
        let node = |n| (NodeId(n), new_node(n, n, &members));
        let nodes = (1..=count).map(node).collect();
        Self { now: Duration::ZERO, nodes, in_flight: Vec::new(), partitioned: None }
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now += Duration::from_millis(10);
            let mut sent = Vec::new();
            let (due, later) = core::mem::take(&mut self.in_flight)
                .into_iter()
                .partition(|(at, ..)| *at <= self.now);
            self.in_flight = later;
            let due: Vec<(Duration, NodeId, NodeId, Bytes)> = due;
            for (_, from, to, packet) in due {
                let packets = self.nodes.get_mut(&to).unwrap().receive(self.now, from, &packet);
                sent.extend(packets.into_iter().map(|(other, p)| (to, other, p)));
            }
            for (me, node) in &mut self.nodes {
                let packets = node.tick(self.now);
                sent.extend(packets.into_iter().map(|(other, p)| (*me, other, p)));
            }
            for (from, to, packet) in sent {
                if self.partitioned != Some(from) && self.partitioned != Some(to) {
                    self.in_flight.push((self.now + ONE_WAY, from, to, packet));
                }
            }
        }
    }

    /// Returns the pairs `(a, b)` where `a` considers `b` dead.
    fn dead(&self) -> Vec<(u64, u64)> {
        let pairs = self.nodes.keys().flat_map(|a| self.nodes.keys().map(move |b| (*a, *b)));
        let dead = pairs.filter(|(a, b)| a != b && !self.nodes[a].is_alive(*b));
        dead.map(|(a, b)| (a.0, b.0)).collect()
    }
}

#[test]
fn detects_failure_and_recovery() {
    let mut network = TestNetwork::new(5);
    network.run(Duration::from_secs(3));
    assert_eq!(network.dead(), [], "all nodes are alive");
    network.partitioned = Some(NodeId(3));
    network.run(Duration::from_secs(15));
    let noticed: Vec<_> = network.dead().into_iter().filter(|(a, _)| *a != 3).collect();
    assert_eq!(noticed, [(1, 3), (2, 3), (4, 3), (5, 3)], "no other node is suspected");
    network.partitioned = None;
    network.run(Duration::from_secs(5));
    assert_eq!(network.dead(), []);
}

#[test]
fn restarted_node_rejoins() {
    let mut network = TestNetwork::new(4);
    network.run(Duration::from_secs(3));
    network.nodes.insert(NodeId(2), new_node(2, 77, &members(4)));
    network.run(Duration::from_secs(5));
    assert_eq!(network.dead(), []);
}

#[test]
fn ignores_malformed_packets() {
    let mut liveness = Liveness::new(NodeId(1), 1);
    for packet in [&b""[..], b"\xff\xff\xff\xff\xff", &[0; 1_400]] {
        liveness.receive(Duration::ZERO, NodeId(2), packet);
    }
    assert!(liveness.alive.is_empty());
}

#[test]
fn large_cluster_converges_with_few_announcements() {
    let mut network = TestNetwork::new(100);
    let first: usize =
        network.nodes.values_mut().map(|n| n.tick(Duration::from_millis(1)).len()).sum();
    assert!(first <= 100 * (ANNOUNCES_MAX + 2), "{first} packets");
    network.run(Duration::from_secs(8));
    assert_eq!(network.dead(), [], "all nodes are alive");
}

#[test]
fn ignores_non_members_and_spoofed_senders() {
    let id = |node| SwimIdentity { node, round: 0 };
    let header =
        Header { src: id(2), src_incarnation: 0, dst: id(1), message: foca::Message::Gossip };
    let mut packet = Vec::new();
    PostcardCodec.encode_header(&header, &mut packet).unwrap();
    packet.put_u16(2);
    for node in [3, 99] {
        PostcardCodec.encode_member(&foca::Member::alive(id(node)), &mut packet).unwrap();
    }
    let mut liveness = new_node(1, 1, &members(3));
    liveness.receive(Duration::ZERO, NodeId(3), &packet);
    assert!(liveness.alive.is_empty());
    liveness.receive(Duration::ZERO, NodeId(2), &packet);
    assert_eq!(liveness.alive, [NodeId(2), NodeId(3)].into());
}
