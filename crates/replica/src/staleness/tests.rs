//! Tests for staleness bounds and probe target selection.

use super::*;

const GROUP: GroupId = GroupId(1);
const ORIGIN: Origin = Origin::Group { group: GROUP, generation: 0 };
const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn at(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn clock(sequence: u64) -> Clock {
    Clock::from_iter([(ORIGIN, sequence)])
}

#[test]
fn bound_starts_at_probe_and_waits_for_view() {
    let mut staleness = Staleness::default();
    staleness.sent(at(100), 1, NodeId(1), vec![GROUP]);
    staleness.sent(at(200), 2, NodeId(1), vec![GROUP]);
    staleness.record_echo(NodeId(1), 2, &[(ORIGIN, 8)], &clock(5));
    assert_eq!(staleness.fresh_since(GROUP), None, "the view has not reached the echoed position");
    staleness.record_echo(NodeId(1), 1, &[(ORIGIN, 5)], &clock(5));
    assert_eq!(staleness.fresh_since(GROUP), Some(at(100)));
    staleness.record_publish(&clock(8));
    assert_eq!(staleness.fresh_since(GROUP), Some(at(200)));
}

#[test]
fn accepts_echo_once_and_only_from_probed_node() {
    let mut staleness = Staleness::default();
    staleness.sent(at(100), 1, NodeId(1), vec![GROUP]);
    staleness.record_echo(NodeId(2), 1, &[(ORIGIN, 5)], &clock(5));
    staleness.record_echo(NodeId(1), 9, &[(ORIGIN, 5)], &clock(5));
    assert_eq!(staleness.fresh_since(GROUP), None);
    staleness.record_echo(NodeId(1), 1, &[(ORIGIN, 5)], &clock(5));
    assert_eq!(staleness.fresh_since(GROUP), Some(at(100)));
    assert!(staleness.sent.is_empty());
}

#[test]
fn ignores_position_from_other_generation() {
    let mut staleness = Staleness::default();
    staleness.sent(at(100), 1, NodeId(1), vec![GROUP]);
    let recovered = Origin::Group { group: GROUP, generation: 1 };
    staleness.record_echo(NodeId(1), 1, &[(recovered, 2)], &clock(900));
    assert_eq!(staleness.fresh_since(GROUP), None);
}

#[test]
fn rotates_until_leader_is_found() {
    let mut staleness = Staleness::default();
    for nonce in 1..=3 {
        assert_eq!(staleness.source(at(0), GROUP, &VOTERS), Some(NodeId(1)));
        staleness.sent(at(0), nonce, NodeId(1), vec![GROUP]);
    }
    for nonce in 1..=3 {
        staleness.record_echo(NodeId(1), nonce, &[], &clock(0));
    }
    assert_eq!(
        staleness.source(at(10), GROUP, &VOTERS),
        Some(NodeId(2)),
        "three rejections advance only once"
    );
    staleness.sent(at(10), 4, NodeId(2), vec![GROUP]);
    staleness.record_echo(NodeId(2), 4, &[(ORIGIN, 1)], &clock(1));
    assert_eq!(staleness.source(at(5_000), GROUP, &VOTERS), Some(NodeId(2)));
    assert_eq!(staleness.source(at(5_900), GROUP, &VOTERS), Some(NodeId(2)), "within the timeout");
    assert_eq!(staleness.source(at(6_100), GROUP, &VOTERS), Some(NodeId(3)), "timed out");
    assert_eq!(staleness.source(at(0), GroupId(2), &[]), None);
}

#[test]
fn pending_echoes_are_bounded() {
    let mut staleness = Staleness::default();
    for nonce in 0..2 * PROBES_MAX as u64 {
        staleness.sent(at(nonce), nonce, NodeId(1), vec![GROUP]);
        staleness.record_echo(NodeId(1), nonce, &[(ORIGIN, 10 + nonce)], &clock(0));
    }
    assert_eq!(staleness.waiting.len(), WAITING_MAX);
}
