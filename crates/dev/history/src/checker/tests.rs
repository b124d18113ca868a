//! Violates each guarantee in a handwritten log and checks that exactly the conflicting events are
//! reported.

use std::time::Duration;

use super::*;
use crate::catch_up::Lag;

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn event(session: u32, node: u64, (start, end): (u64, u64), kind: EventKind) -> Event {
    Event { session, node, start: at(start), end: at(end), kind }
}

fn write(session: u32, time: (u64, u64), id: WriteId, revision: u64) -> Event {
    let state = State::WrittenBy(id);
    let kind = EventKind::Write {
        register: 0,
        id,
        state,
        denies: id.is_multiple_of(2),
        revision: Some(revision),
    };
    event(session, 1, time, kind)
}

fn write_state(time: (u64, u64), id: WriteId, state: State, revision: u64) -> Event {
    event(
        1,
        1,
        time,
        EventKind::Write { register: 0, id, state, denies: false, revision: Some(revision) },
    )
}

fn read(
    session: u32,
    node: u64,
    time: (u64, u64),
    state: State,
    consistency: ReadConsistency,
) -> Event {
    event(session, node, time, EventKind::Read { register: 0, state, consistency, staleness: None })
}

fn check_events(events: Vec<Event>) -> Verdict {
    check(&Log { events, registers: vec!["user ada".to_owned()], ..Log::default() })
}

#[track_caller]
fn assert_violations(events: Vec<Event>, expected: &[(Guarantee, &[usize])]) {
    let findings = check_events(events).findings;
    let found: Vec<_> = findings.iter().map(|f| (f.guarantee, f.evidence.as_slice())).collect();
    assert_eq!(found, expected, "{findings:?}");
}

#[test]
fn detects_stale_read_at_token() {
    let noise = || {
        vec![write(9, (0, 1), 1, 5), read(9, 2, (0, 1), State::Absent, ReadConsistency::Eventual)]
    };
    let mut events = noise();
    events.push(write(1, (2, 3), 3, 10));
    events.push(read(2, 5, (4, 5), State::WrittenBy(1), ReadConsistency::AtLeast(vec![3])));
    assert_violations(events, &[(Guarantee::TokenFloor, &[0, 2, 3])]);
    let mut events = noise();
    events.push(write(2, (2, 3), 3, 10));
    events.push(read(2, 5, (4, 5), State::Absent, ReadConsistency::AtLeast(vec![3])));
    assert_violations(events, &[(Guarantee::ReadYourWrites, &[2, 3])]);
}

#[test]
fn detects_follower_that_misses_a_write_after_a_wait() {
    let follower = servers::follower(1);
    let events = vec![
        write(1, (0, 1), 1, 5),
        event(1, 1, (1, 2), EventKind::Propagated { id: 1 }),
        event(1, 1, (1, 2), EventKind::ReachedFollower { id: 1, follower }),
        read(2, follower, (3, 4), State::Absent, ReadConsistency::Eventual),
    ];
    let exercised = check_events(events.clone()).exercised_on_followers;
    assert_eq!(exercised, BTreeMap::from([(Guarantee::PropagatedIsVisible, 1)]));
    assert_violations(events, &[(Guarantee::PropagatedIsVisible, &[0, 2, 3])]);
}

#[test]
fn detects_lost_write() {
    let last = |state| event(0, 2, (9, 10), EventKind::FinalRead { register: 0, state });
    assert_violations(
        vec![write(1, (0, 1), 1, 5), last(State::Absent)],
        &[(Guarantee::AcknowledgedWritesSurvive, &[0, 1])],
    );
    assert_violations(vec![write(1, (0, 1), 1, 5), last(State::WrittenBy(1))], &[]);
}

#[test]
fn detects_vanishing_deny() {
    assert_violations(
        vec![
            write(1, (0, 1), 1, 5),
            write(1, (2, 3), 2, 6),
            read(3, 4, (4, 5), State::WrittenBy(2), ReadConsistency::Eventual),
            read(4, 4, (6, 7), State::WrittenBy(1), ReadConsistency::Eventual),
        ],
        &[(Guarantee::MonotonicReads, &[0, 1, 2, 3]), (Guarantee::DenyPersists, &[0, 1, 2, 3])],
    );
}

#[test]
fn detects_resurrected_entity() {
    assert_violations(
        vec![
            write(1, (0, 1), 1, 5),
            write_state((2, 3), 3, State::Absent, 6),
            read(1, 2, (4, 5), State::WrittenBy(1), ReadConsistency::Strong),
        ],
        &[(Guarantee::StrongReads, &[0, 1, 2]), (Guarantee::DeletedStaysDeleted, &[0, 1, 2])],
    );
}

#[test]
fn handles_ambiguous_values() {
    let on = || State::Literal("on");
    let off = || State::Literal("off");
    let ops = |last: Event| {
        vec![
            write_state((0, 1), 1, on(), 5),
            write_state((2, 3), 3, off(), 6),
            write_state((4, 9), 5, on(), 7),
            // Could have observed the first or the third write.
            read(1, 2, (5, 6), on(), ReadConsistency::Eventual),
            last,
        ]
    };
    assert_violations(ops(read(1, 2, (7, 8), off(), ReadConsistency::Eventual)), &[]);
    assert_violations(
        ops(read(1, 2, (10, 11), off(), ReadConsistency::Strong)),
        &[(Guarantee::StrongReads, &[1, 2, 4])],
    );
    assert_violations(
        vec![read(1, 2, (0, 1), on(), ReadConsistency::Eventual)],
        &[(Guarantee::NoPhantomValues, &[0])],
    );
}

#[test]
fn unacknowledged_write_is_not_a_violation() {
    let mut lost = write(1, (2, 3), 3, 0);
    if let EventKind::Write { revision, .. } = &mut lost.kind {
        *revision = None;
    }
    let last =
        event(0, 2, (9, 10), EventKind::FinalRead { register: 0, state: State::WrittenBy(3) });
    assert_violations(
        vec![
            write(1, (0, 1), 1, 5),
            lost,
            read(1, 2, (4, 5), State::WrittenBy(3), ReadConsistency::Strong),
            last,
        ],
        &[],
    );
}

#[test]
fn detects_staleness_propagation_and_order_violations() {
    let bounded = |staleness| EventKind::Read {
        register: 0,
        state: State::Absent,
        consistency: ReadConsistency::Bounded(at(2)),
        staleness: Some(at(staleness)),
    };
    assert_violations(vec![event(1, 2, (0, 1), bounded(3))], &[(Guarantee::StalenessBound, &[0])]);
    assert_violations(
        vec![write(1, (0, 1), 1, 5), event(1, 2, (9, 10), bounded(1))],
        &[(Guarantee::StalenessBound, &[0, 1])],
    );
    let propagated = event(1, 1, (2, 3), EventKind::Propagated { id: 1 });
    assert_violations(
        vec![
            write(1, (0, 1), 1, 5),
            propagated,
            read(1, 3, (4, 5), State::Absent, ReadConsistency::Eventual),
        ],
        &[(Guarantee::PropagatedIsVisible, &[0, 1, 2])],
    );
    assert_violations(
        vec![write(1, (0, 1), 1, 6), write(1, (2, 3), 3, 5)],
        &[(Guarantee::AccountOrder, &[0, 1])],
    );
}

#[test]
fn detects_node_regressions() {
    let status = |node, time, position: u64, digest: &str| {
        let groups = BTreeMap::from([(1, (position, digest.to_owned()))]);
        event(0, node, time, EventKind::Status { groups })
    };
    assert_violations(
        vec![status(1, (0, 1), 7, "a"), status(1, (2, 3), 6, "b")],
        &[(Guarantee::MonotonicReads, &[0, 1])],
    );
    assert_violations(
        vec![status(1, (0, 1), 7, "a"), status(2, (2, 3), 7, "b")],
        &[(Guarantee::Convergence, &[0, 1])],
    );
    assert_violations(
        vec![
            read(1, 2, (0, 1), State::Absent, ReadConsistency::Eventual),
            event(1, 2, (2, 3), EventKind::TokenRejected { issued_at: 0 }),
        ],
        &[(Guarantee::MonotonicReads, &[0, 1])],
    );
}

#[test]
fn counts_only_exercised_guarantees() {
    let strong = read(1, 2, (4, 5), State::WrittenBy(1), ReadConsistency::Strong);
    let verdict = check_events(vec![write(1, (0, 1), 1, 5), strong]);
    assert_eq!(verdict.exercised.get(&Guarantee::StrongReads), Some(&1));
    assert_eq!(verdict.exercised.get(&Guarantee::TokenFloor), None);
}

fn final_read(node: u64, state: State) -> Event {
    event(0, node, (9, 10), EventKind::FinalRead { register: 0, state })
}

#[test]
fn final_reads_count_only_on_nodes_that_caught_up() {
    let events = vec![
        write(1, (0, 1), 1, 5),
        final_read(1, State::WrittenBy(1)),
        final_read(5, State::Absent),
    ];
    let lagging = BTreeMap::from([(5, Lag::LacksLastWrite)]);
    let verdict = check(&Log { events, lagging, ..Log::default() });
    assert_eq!(verdict.findings, []);
    assert_eq!(verdict.exercised.get(&Guarantee::AcknowledgedWritesSurvive), Some(&1));
}

#[test]
fn messages_name_the_entity_and_the_time() {
    let written = State::WrittenBy(1);
    let cases = [
        (vec![final_read(2, State::Absent)], "at 10.000 s, n2 missed revision 5 of user ada"),
        (
            vec![read(1, 2, (2, 3), State::Absent, ReadConsistency::Strong)],
            "at 3.000 s, n2 missed revision 5 of user ada",
        ),
        (
            vec![read(1, 2, (2, 3), State::Literal("on"), ReadConsistency::Eventual)],
            "at 3.000 s, n2 returned a value of user ada that was never written: on",
        ),
        (
            vec![write(1, (2, 3), 3, 4)],
            "at 3.000 s, write 3 of user ada was not ordered after write 1",
        ),
        (
            vec![final_read(1, written), final_read(2, State::Absent)],
            "at 10.000 s, n2 disagreed with n1 about the final value of user ada",
        ),
    ];
    for (events, expected) in cases {
        let verdict = check_events([vec![write(1, (0, 1), 1, 5)], events].concat());
        assert_eq!(verdict.findings[0].message, expected);
    }
}

#[test]
fn counts_the_violations_that_it_does_not_describe() {
    let mut events = vec![write(1, (0, 1), 1, 5)];
    events.extend((2..82).map(|t| read(1, 2, (t, t + 1), State::Absent, ReadConsistency::Strong)));
    let verdict = check_events(events);
    assert_eq!(verdict.violations, BTreeMap::from([(Guarantee::StrongReads, 80)]));
    assert_eq!(verdict.findings.len(), 5);
}
