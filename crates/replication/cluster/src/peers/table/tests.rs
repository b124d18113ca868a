//! Liveness, and the choice among several links to one peer.

use tidegate_base::UnixMillis;
use tidegate_net::fault_injection::{LinkModel, shaper::LinkEnds};

use super::*;
use crate::clock::Reading;

const VOTER: NodeId = NodeId(1);
const REPLICA: NodeId = NodeId(5);

fn at(seconds: u64) -> Now {
    let time = Duration::from_secs(seconds);
    Now { monotonic: time, running: time }
}

fn region() -> RegionName {
    RegionName::new("a").unwrap()
}

/// Returns the table of a read replica that knows one voter and one other replica.
fn table() -> Table {
    let address = PeerAddress { region: region(), address: "host:1".to_owned() };
    let mut table = Table::default();
    table.set(&[(VOTER, address.clone()), (REPLICA, address)].into(), |n| n == VOTER, at(0));
    table
}

fn open(id: u64, run: u64, is_preferred: bool) -> OpenLink {
    let ends = LinkEnds { from: region(), to: region() };
    OpenLink { id, run, is_preferred, link: Link::new(Arc::new(LinkModel::new(1)), ends).0 }
}

fn answer(table: &mut Table, node: NodeId, reach: &[NodeId], now: Now) {
    let reach = Some(Reach { nodes: reach.iter().map(|node| node.0).collect() });
    let heard = Heard {
        reading: Some(Reading { time: UnixMillis(0), sent: now.running, received: now.running }),
        is_deaf: false,
        announcement: Arc::new(Announcement { reach, ..Announcement::default() }),
    };
    table.row(node, now).record_heartbeat(heard, now);
    table.record_report(node, node == VOTER, now);
}

fn liveness(table: &Table, node: NodeId, seconds: u64) -> Liveness {
    table.contact(node, at(seconds)).unwrap().liveness
}

#[test]
fn a_peer_is_silent_only_after_it_had_time_to_answer() {
    let mut table = table();
    assert_eq!(liveness(&table, VOTER, 2), Liveness::Unknown);
    assert_eq!(liveness(&table, VOTER, 3), Liveness::Silent);
    table.row(VOTER, at(4)).add_link(open(1, 7, true));
    answer(&mut table, VOTER, &[], at(4));
    assert_eq!(liveness(&table, VOTER, 6), Liveness::Alive);
    assert_eq!(liveness(&table, VOTER, 7), Liveness::Silent);
    table.row(VOTER, at(5)).remove_link(1, at(5));
    assert_eq!(liveness(&table, VOTER, 5), Liveness::Unknown);
    assert_eq!(table.reach().nodes, [0; 0]);
}

#[test]
fn only_a_live_voter_reports_on_an_unlinked_peer() {
    let mut table = table();
    answer(&mut table, NodeId(9), &[REPLICA], at(10));
    assert_eq!(liveness(&table, REPLICA, 10), Liveness::Unknown);
    answer(&mut table, VOTER, &[REPLICA], at(10));
    assert_eq!(liveness(&table, REPLICA, 11), Liveness::Alive);
    assert!(!table.contact(REPLICA, at(11)).unwrap().is_answering);
    assert_eq!(liveness(&table, REPLICA, 20), Liveness::Unknown);
    answer(&mut table, VOTER, &[], at(20));
    assert_eq!(liveness(&table, REPLICA, 20), Liveness::Silent);
}

#[test]
fn a_pause_of_this_node_does_not_count_as_a_failure_of_its_peer() {
    let mut table = table();
    answer(&mut table, VOTER, &[], at(1));
    assert!(table.row(VOTER, at(600)).check_silence(at(600)));
    let contact = table.contact(VOTER, at(601)).unwrap();
    assert_eq!((contact.silence.as_secs(), contact.failing_for.unwrap().as_secs()), (600, 1));
}

#[test]
fn the_first_process_keeps_its_id_and_uses_the_newest_preferred_link() {
    let mut peer = Peer::default();
    for (link, expected) in [
        (open(1, 7, false), 1),
        (open(2, 8, true), 1),
        (open(3, 7, true), 3),
        (open(4, 7, false), 3),
        (open(5, 7, true), 5),
    ] {
        peer.add_link(link);
        assert_eq!(peer.current().unwrap().id, expected);
    }
    peer.remove_link(1, at(0));
    assert_eq!(peer.current().unwrap().id, 5);
    for id in [3, 4, 5] {
        peer.remove_link(id, at(0));
    }
    assert_eq!(peer.current().unwrap().id, 2);
}

#[test]
fn a_newly_linked_peer_has_time_to_answer() {
    let mut table = table();
    let address = PeerAddress { region: region(), address: "host:1".to_owned() };
    table.set(&[(REPLICA, address)].into(), |_| true, at(60));
    assert_eq!(liveness(&table, REPLICA, 62), Liveness::Unknown);
    assert_eq!(liveness(&table, REPLICA, 63), Liveness::Silent);
}

#[test]
fn the_first_heartbeat_of_a_second_link_does_not_end_the_answers() {
    let mut table = table();
    answer(&mut table, VOTER, &[], at(1));
    for (is_deaf, expected) in [(false, Liveness::Alive), (true, Liveness::Unknown)] {
        let heard = Heard { reading: None, is_deaf, announcement: Arc::default() };
        table.row(VOTER, at(2)).record_heartbeat(heard, at(2));
        assert_eq!(liveness(&table, VOTER, 2), expected);
    }
}

#[test]
fn only_the_links_of_read_replicas_in_a_large_cluster_get_more_time() {
    let mut table = Table { fellow_hubs: [VOTER].into(), ..Table::default() };
    for (peers, expected) in [(0, 1), (50, 1), (51, 2), (199, 4), (400, 4)] {
        for node in 1..=peers {
            table.row(NodeId(node), at(0));
        }
        assert_eq!(
            (table.timeout_factor(VOTER), table.timeout_factor(REPLICA)),
            (1, expected),
            "{peers}"
        );
    }
}
