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
fn queueing_at_the_voter_shifts_the_next_probe_but_not_the_bound() {
    // The number of probes sent before the first is answered, its queueing time, the next probe.
    for (sent, queued, next) in [(1, 0, 200), (1, 80, 280), (1, u64::MAX, 400), (2, 50, 450)] {
        let mut staleness = Staleness::default();
        for nonce in 0..sent {
            for (now, expected) in [(at(200 * nonce), 1), (at(200 * nonce + 10), 0)] {
                let mut probes = BTreeMap::from([(NodeId(1), vec![GROUP])]);
                assert_eq!(staleness.retain_due(now, at(200), &mut probes), at(200 * nonce + 200));
                assert_eq!(probes.len(), expected);
            }
            staleness.sent(at(200 * nonce), nonce, NodeId(1), vec![GROUP]);
        }
        assert_eq!(staleness.align(NodeId(2), 0, at(queued), at(200)), None);
        assert_eq!(staleness.align(NodeId(1), 0, at(queued), at(200)), Some(at(next)));
        staleness.record_echo(NodeId(1), 0, &[(ORIGIN, 5)], &clock(5));
        assert_eq!(staleness.fresh_since(GROUP), Some(at(0)));
    }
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
        assert_eq!(staleness.source(at(0), GROUP, &VOTERS, &VOTERS), Some(NodeId(1)));
        staleness.sent(at(0), nonce, NodeId(1), vec![GROUP]);
    }
    for nonce in 1..=3 {
        staleness.record_echo(NodeId(1), nonce, &[], &clock(0));
    }
    assert_eq!(
        staleness.source(at(10), GROUP, &VOTERS, &VOTERS),
        Some(NodeId(2)),
        "three rejections advance only once"
    );
    staleness.sent(at(10), 4, NodeId(2), vec![GROUP]);
    staleness.record_echo(NodeId(2), 4, &[(ORIGIN, 1)], &clock(1));
    assert_eq!(staleness.source(at(5_000), GROUP, &VOTERS, &VOTERS), Some(NodeId(2)));
    staleness.sent(at(5_000), 5, NodeId(2), vec![GROUP]);
    assert_eq!(
        staleness.source(at(6_400), GROUP, &VOTERS, &VOTERS),
        Some(NodeId(2)),
        "within the timeout"
    );
    assert_eq!(staleness.source(at(6_600), GROUP, &VOTERS, &VOTERS), Some(NodeId(3)), "timed out");
    assert_eq!(staleness.source(at(0), GroupId(2), &[], &[]), None);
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

#[test]
fn skips_silent_voters_and_retries_only_the_first_refusals_at_once() {
    let mut staleness = Staleness::default();
    let heard = [NodeId(2), NodeId(3)];
    for nonce in 0..6 {
        let voter = staleness.source(at(0), GROUP, &VOTERS, &heard).unwrap();
        assert_eq!(voter, NodeId(2 + nonce % 2));
        staleness.sent(at(0), nonce, voter, vec![GROUP]);
        assert_eq!(staleness.record_echo(voter, nonce, &[], &clock(0)), nonce < 4);
    }
}
