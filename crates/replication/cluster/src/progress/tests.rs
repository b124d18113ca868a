//! Tests when a node is stuck, and whose positions count.

use tidegate_model::record::{Roster, SigningKey};

use super::*;
use crate::peers::Liveness;

const GROUP: GroupId = GroupId::DIRECTORY;

fn at(index: u64) -> Position {
    (Origin::Group { group: GROUP, generation: 0 }, index)
}

/// Returns the observation of a node at `reached`, which an answering voter tells of `signed`.
fn seen(reached: u64, signed: u64) -> Observation {
    let signed = (signed > reached).then(|| at(signed));
    Observation { reached: Some(at(reached)), signed, ..Observation::default() }
}

/// Returns the seconds of a minute at which the node becomes stuck or recovers.
fn transitions(observe: impl Fn(u64) -> Observation) -> Vec<u64> {
    let mut lag = None;
    let mut seconds = Vec::new();
    for second in 0..60 {
        lag = Lag::after(lag, &observe(second), Duration::from_secs(second));
        if lag.is_some_and(|lag| lag.is_stuck) != (seconds.len() % 2 == 1) {
            seconds.push(second);
        }
    }
    seconds
}

#[test]
fn is_stuck_after_ten_seconds_without_progress() {
    assert_eq!(transitions(|_| seen(5, 6)), [10]);
    assert_eq!(transitions(|second| seen(5, 6 + second)), [10], "the voters keep advancing");
    assert!(transitions(|_| seen(5, 5)).is_empty(), "idle");
    assert!(transitions(|second| seen(second / 9, 100)).is_empty(), "slow");
    let is_heard = |second| u64::from(second % 9 != 0);
    assert!(transitions(|second| seen(5, 5 + is_heard(second))).is_empty(), "silent at times");
}

#[test]
fn a_brief_outage_resets_nothing() {
    let observe = |second| Observation { is_interrupted: second % 4 == 3, ..seen(5, 6) };
    assert_eq!(transitions(observe), [10]);
}

#[test]
fn becomes_stuck_only_while_a_voter_answers() {
    let with_outage = |signed_later| {
        transitions(|second| match second {
            0..9 => seen(5, 6),
            9..12 => Observation { is_interrupted: true, ..seen(5, 6) },
            _ => seen(5, signed_later),
        })
    };
    assert_eq!(with_outage(6), [12], "the link returns");
    assert!(with_outage(0).is_empty(), "the voters become silent");
}

#[test]
fn a_voter_counts_until_it_is_silent() {
    for (case, liveness, is_linked, is_answering, expected) in [
        ("answers", Liveness::Alive, true, true, true),
        ("its link has just dropped", Liveness::Unknown, true, false, true),
        ("silent", Liveness::Silent, true, false, false),
        ("never asked", Liveness::Unknown, false, false, false),
        ("only reported", Liveness::Alive, false, false, false),
    ] {
        let voter = Contact { liveness, is_linked, is_answering, ..Contact::default() };
        assert_eq!(is_in_contact(&voter), expected, "{case}");
    }
}

#[test]
fn serves_again_only_at_the_signed_position() {
    assert_eq!(transitions(|second| seen(if second < 20 { 5 } else { 8 }, 9)), [10]);
    assert_eq!(transitions(|second| seen(if second < 20 { 5 } else { 9 }, 9)), [10, 20]);
}

#[test]
fn a_transfer_is_progress_unless_the_disk_is_faulty() {
    for (has_disk_fault, expected) in [(false, [].as_slice()), (true, &[10])] {
        let received = |second| Some(Duration::from_secs(second));
        let observe = |s| Observation { received_at: received(s), has_disk_fault, ..seen(5, 6) };
        assert_eq!(transitions(observe), expected);
    }
}

#[test]
fn a_node_that_is_cut_off_serves_again_unless_its_disk_is_faulty() {
    for (has_disk_fault, expected) in [(false, [10, 20].as_slice()), (true, &[10])] {
        let signed = |second| if second < 20 { 6 } else { 0 };
        let observe = |second| Observation { has_disk_fault, ..seen(5, signed(second)) };
        assert_eq!(transitions(observe), expected);
    }
}

#[test]
fn a_leader_refutes_a_lying_voter() {
    let confirmed_from = |start: u64| {
        transitions(|second| Observation {
            confirmed_at: (second >= start).then(|| Duration::from_secs(second)),
            ..seen(5, u64::MAX)
        })
    };
    assert!(confirmed_from(0).is_empty());
    assert_eq!(confirmed_from(30), [10, 30]);
}

#[test]
fn only_a_trusted_voter_of_the_group_counts() {
    let revoked = SigningKey { node: 2, revoked: true, ..SigningKey::default() };
    let placement = Placement { voters: vec![1, 2], ..Placement::default() };
    let mut view = View::default();
    view.directory.overlay(&Roster { placement, nodes: Vec::new(), keys: vec![revoked] });
    let reached = Clock::from_iter([at(5)]);
    for (case, node, (group, generation, index), expected) in [
        ("voter", 1, (0, 0, 6), true),
        ("later generation", 1, (0, 1, 1), true),
        ("not ahead", 1, (0, 0, 5), false),
        ("voter of another group", 1, (1, 0, 6), false),
        ("revoked voter", 2, (0, 0, 6), false),
        ("read replica", 4, (0, 0, 6), false),
    ] {
        let claims =
            claims_ahead(&view, node, &[GroupPosition { group, generation, index }], &reached);
        assert_eq!(!claims.is_empty(), expected, "{case}");
    }
}
