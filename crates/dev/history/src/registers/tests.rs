//! Checks each guarantee against a handwritten history that violates it and a similar one that does
//! not.

use super::*;

fn op(start: u64, end: u64, kind: OpKind) -> Op {
    Op { start: Duration::from_secs(start), end: Duration::from_secs(end), kind }
}

fn write(start: u64, end: u64, id: WriteId, revision: u64) -> Op {
    op(start, end, OpKind::Write { register: 0, id, revision: Some(revision) })
}

struct Read {
    seen: Option<WriteId>,
    node: u64,
    strong: bool,
    floor: Vec<WriteId>,
    staleness: Option<u64>,
}

const PLAIN: Read = Read { seen: None, node: 5, strong: false, floor: Vec::new(), staleness: None };

fn read(start: u64, end: u64, read: Read) -> Op {
    let Read { seen, node, strong, floor, staleness } = read;
    let staleness = staleness.map(Duration::from_secs);
    op(start, end, OpKind::Read { register: 0, node, seen, strong, floor, staleness })
}

fn violations(ops: Vec<Op>) -> Vec<&'static str> {
    let found = check(&History { ops, ..History::default() });
    found
        .iter()
        .map(|v| match v {
            Violation::Missed { rule, .. } => *rule,
            Violation::Order { .. } => "order",
            Violation::Phantom { .. } => "fabricated",
            Violation::Lost { .. } => "lost",
            Violation::Diverged { .. } => "diverged",
        })
        .collect()
}

#[test]
fn eventual_read_may_be_stale() {
    assert!(violations(vec![write(0, 1, 1, 10), read(5, 6, PLAIN)]).is_empty());
}

#[test]
fn strong_read_sees_acknowledged_writes() {
    let strong = |seen| Read { seen, strong: true, ..PLAIN };
    assert_eq!(violations(vec![write(0, 2, 1, 10), read(3, 4, strong(None))]), ["strong"]);
    assert!(violations(vec![write(0, 2, 1, 10), read(3, 4, strong(Some(1)))]).is_empty());
    // While the write is in flight, either result is valid.
    assert!(violations(vec![write(0, 4, 1, 10), read(3, 5, strong(None))]).is_empty());
}

#[test]
fn token_covers_earlier_writes() {
    let writes = || {
        vec![write(0, 1, 1, 10), op(2, 3, OpKind::Write { register: 1, id: 2, revision: Some(11) })]
    };
    let mut ops = writes();
    ops.push(read(4, 5, Read { floor: vec![2], ..PLAIN }));
    assert_eq!(violations(ops), ["at least as fresh"]);
    let mut ops = writes();
    ops.push(read(4, 5, Read { floor: vec![2], seen: Some(1), ..PLAIN }));
    assert!(violations(ops).is_empty());
}

#[test]
fn detects_understated_staleness() {
    let bound = |staleness| Read { staleness: Some(staleness), ..PLAIN };
    assert_eq!(violations(vec![write(0, 2, 1, 10), read(9, 10, bound(3))]), ["staleness bound"]);
    assert!(violations(vec![write(0, 2, 1, 10), read(9, 10, bound(8))]).is_empty());
}

#[test]
fn detects_non_monotonic_reads() {
    let at = |node, seen| Read { seen, node, ..PLAIN };
    let ops =
        |node| vec![write(0, 1, 1, 10), read(2, 3, at(5, Some(1))), read(4, 5, at(node, None))];
    assert_eq!(violations(ops(5)), ["monotonic reads"]);
    assert!(violations(ops(4)).is_empty());
}

#[test]
fn propagated_write_must_be_visible() {
    let propagated = op(2, 3, OpKind::Propagated { id: 1 });
    assert_eq!(
        violations(vec![write(0, 1, 1, 10), propagated, read(4, 5, PLAIN)]),
        ["propagated write is visible"]
    );
}

#[test]
fn followers_are_held_to_the_rules_of_nodes() {
    let node = servers::follower(1);
    let stale = || Read { node, ..PLAIN };
    let after_write = |ops: Vec<Op>| violations([vec![write(0, 1, 1, 10)], ops].concat());
    let reached = |follower| op(2, 3, OpKind::ReachedFollower { id: 1, follower });
    assert_eq!(after_write(vec![read(4, 5, Read { floor: vec![1], ..stale() })]), [rule::TOKEN]);
    let understated = Read { staleness: Some(1), ..stale() };
    assert_eq!(after_write(vec![read(4, 5, understated)]), [rule::STALENESS]);
    let current = read(2, 3, Read { seen: Some(1), ..stale() });
    assert_eq!(after_write(vec![current, read(4, 5, stale())]), [rule::MONOTONIC]);
    assert_eq!(after_write(vec![reached(node), read(4, 5, stale())]), [rule::PROPAGATED]);
    // A wait says nothing about the followers that it does not cover.
    for report in [reached(servers::follower(2)), op(2, 3, OpKind::Propagated { id: 1 })] {
        assert!(after_write(vec![report, read(4, 5, stale())]).is_empty());
    }
}

#[test]
fn revisions_must_respect_real_time() {
    assert_eq!(violations(vec![write(0, 1, 1, 11), write(2, 3, 2, 10)]), ["order"]);
    assert_eq!(violations(vec![write(0, 1, 1, 10), write(0, 1, 2, 10)]), ["order"]);
    assert!(violations(vec![write(0, 3, 1, 11), write(2, 4, 2, 10)]).is_empty());
}

#[test]
fn detects_phantom_write() {
    assert_eq!(violations(vec![read(0, 1, Read { seen: Some(9), ..PLAIN })]), ["fabricated"]);
}

#[test]
fn final_states_must_be_equal_and_complete() {
    let end = |users: &[&str], seen| FinalState {
        users: users.iter().map(|u| (*u).to_owned()).collect(),
        registers: BTreeMap::from([(0, seen)]),
        digests: Vec::new(),
    };
    let history = |a, b| History {
        ops: vec![write(0, 1, 1, 10)],
        created: BTreeSet::from(["ada".to_owned()]),
        finals: BTreeMap::from([(1, a), (2, b)]),
        ..History::default()
    };
    let complete = || end(&["ada"], Some(1));
    assert!(check(&history(complete(), complete())).is_empty());
    let lost = check(&history(complete(), end(&[], Some(1))));
    assert!(lost.contains(&Violation::Diverged { node: 2, other: 1 }), "{lost:?}");
    assert!(lost.contains(&Violation::Lost { node: 2, user: "ada".to_owned() }), "{lost:?}");
    let old = check(&history(end(&["ada"], None), end(&["ada"], None)));
    assert!(
        matches!(old.as_slice(), [Violation::Missed { rule: "final state", .. }, _]),
        "{old:?}"
    );
}

#[test]
fn ambiguous_read_does_not_constrain_later_reads() {
    let at = |seen| Read { seen, ..PLAIN };
    let ops = || {
        vec![
            write(0, 1, 1, 10),
            write(0, 9, 2, 11),
            read(2, 3, at(Some(2))),
            read(4, 5, at(Some(1))),
        ]
    };
    assert_eq!(violations(ops()), ["monotonic reads"]);
    let history =
        History { ops: ops(), ambiguous_reads: BTreeSet::from([2]), ..History::default() };
    assert!(check(&history).is_empty());
    // An ambiguous read still counts as having seen what it was required to see.
    let mut ops = ops();
    ops.insert(2, op(1, 1, OpKind::Propagated { id: 1 }));
    ops.push(read(6, 7, PLAIN));
    let history = History { ops, ambiguous_reads: BTreeSet::from([3]), ..History::default() };
    let rules: Vec<_> = check(&history).into_iter().map(|v| v.to_string()).collect();
    assert!(rules.iter().any(|r| r.starts_with("monotonic reads")), "{rules:?}");
}

#[test]
fn counts_exercised_rules() {
    let strong = Read { seen: Some(1), strong: true, ..PLAIN };
    let ops = vec![write(0, 2, 1, 10), read(3, 4, strong), read(5, 6, PLAIN)];
    let report = analyze(&History { ops, ..History::default() });
    assert_eq!(report.exercised.get(rule::STRONG), Some(&1));
    assert_eq!(report.exercised.get(rule::MONOTONIC), Some(&1));
    assert_eq!(report.exercised.get(rule::TOKEN), None);
}
