//! Tests for propagation bounds, estimates and pruning.

use super::*;
use crate::GroupId;

const ORIGIN: Origin = Origin::Group { group: GroupId(1), generation: 0 };

fn at(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn ack(
    propagation: &mut Propagation,
    now: u64,
    node: u64,
    upto: u64,
) -> Vec<(u64, Duration, Duration)> {
    let region = RegionName::new("eu").unwrap();
    let published = Clock::from_iter([(ORIGIN, upto)]);
    let events = propagation.record_ack(at(now), NodeId(node), &region, &published);
    let events = events.into_iter().map(|event| event.with_round_trip(at(80)));
    events.map(|e| (e.dot.sequence, e.upper, e.estimate)).collect()
}

fn with_commits(sequences: impl IntoIterator<Item = u64>) -> Propagation {
    let mut propagation = Propagation::default();
    for sequence in sequences {
        propagation.record_commit(at(sequence), Dot { origin: ORIGIN, sequence });
    }
    propagation
}

#[test]
fn reports_each_change_once_per_node() {
    let mut propagation = with_commits([10, 20, 30]);
    assert_eq!(
        ack(&mut propagation, 100, 1, 20),
        [(10, at(90), at(50)), (20, at(80), at(40))],
        "the estimate is the upper bound minus half a round trip"
    );
    assert_eq!(ack(&mut propagation, 110, 1, 20), []);
    assert_eq!(ack(&mut propagation, 120, 1, 30), [(30, at(90), at(50))]);
    assert_eq!(ack(&mut propagation, 120, 2, 5), [], "older than every in-flight commit");
    assert_eq!(ack(&mut propagation, 130, 2, 10), [(10, at(120), at(80))]);
    assert_eq!(
        ack(&mut propagation, 31, 3, 30).last(),
        Some(&(30, at(1), at(0))),
        "the estimate saturates at zero"
    );
}

#[test]
fn prunes_acked_and_old_commits() {
    let mut propagation = with_commits(1..=10);
    ack(&mut propagation, 100, 1, 7);
    ack(&mut propagation, 100, 2, 4);
    propagation.prune(&[1, 2].map(NodeId));
    assert_eq!(
        propagation.origins[&ORIGIN].commits.len(),
        6,
        "commits 5 to 10 are still in flight to node 2"
    );
    let many = with_commits(1..=COMMITS_MAX as u64 + 5);
    assert_eq!(many.origins[&ORIGIN].commits.front(), Some(&(6, at(6))));
}
