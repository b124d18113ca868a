//! Checks each rule against a handwritten history that violates it and a similar one that does not.

use super::*;

fn op(start: u64, end: u64, kind: OpKind) -> Op {
    Op { start: Duration::from_secs(start), end: Duration::from_secs(end), kind }
}

fn issued(start: u64, end: u64) -> Op {
    op(start, end, OpKind::Issued { id: "q1".to_owned(), target: 0, node: 3 })
}

fn authorize(at: u64, node: u64, denied_by: Option<&str>) -> Op {
    op(at, at + 1, OpKind::Authorize { target: 0, node, denied_by: denied_by.map(str::to_owned) })
}

fn lifted(start: u64, end: u64, acknowledged: bool) -> Op {
    op(start, end, OpKind::Lifted { id: "q1".to_owned(), acknowledged })
}

fn violated_rules(ops: Vec<Op>) -> Vec<&'static str> {
    let report = check(&History { ops, ..History::default() });
    report.violations.into_iter().map(|v| v.rule).collect()
}

#[test]
fn issuing_node_must_enforce() {
    assert_eq!(violated_rules(vec![issued(0, 1), authorize(5, 3, None)]), [rule::DURABLE]);
    assert!(violated_rules(vec![issued(0, 1), authorize(5, 3, Some("q1"))]).is_empty());
    assert!(
        violated_rules(vec![issued(0, 1), authorize(5, 4, None)]).is_empty(),
        "other nodes may not have it yet"
    );
    assert!(
        violated_rules(vec![issued(0, 6), authorize(5, 3, None)]).is_empty(),
        "the quarantine request is still in flight"
    );
}

#[test]
fn propagated_quarantine_must_be_enforced_everywhere() {
    let propagated = || op(1, 2, OpKind::Propagated { id: "q1".to_owned() });
    assert_eq!(
        violated_rules(vec![issued(0, 1), propagated(), authorize(5, 4, None)]),
        [rule::PROPAGATED]
    );
    assert!(
        violated_rules(vec![issued(0, 1), propagated(), authorize(5, 4, Some("q1"))]).is_empty()
    );
    assert!(violated_rules(vec![issued(0, 1), propagated(), authorize(1, 4, None)]).is_empty());
}

#[test]
fn follower_must_enforce_after_a_wait_that_covers_it() {
    let follower = servers::follower(1);
    let allowed_after =
        |kind| violated_rules(vec![issued(0, 1), op(1, 2, kind), authorize(5, follower, None)]);
    let reached = |follower| OpKind::ReachedFollower { id: "q1".to_owned(), follower };
    assert_eq!(allowed_after(reached(follower)), [rule::REACHED_FOLLOWER]);
    assert!(allowed_after(reached(servers::follower(2))).is_empty());
    assert!(allowed_after(OpKind::Propagated { id: "q1".to_owned() }).is_empty());
}

#[test]
fn follower_must_keep_enforcing() {
    let at = |time, denied_by| authorize(time, servers::follower(1), denied_by);
    let ops = vec![issued(0, 1), at(2, Some("q1")), at(6, None)];
    assert_eq!(violated_rules(ops.clone()), [rule::FOLLOWER_MONOTONIC]);
    assert!(violated_rules([ops.clone(), vec![lifted(4, 5, true)]].concat()).is_empty());
    let lost = History { ops, destroyed: BTreeSet::from([3]), ..History::default() };
    assert!(check(&lost).violations.is_empty(), "lost with the issuing node's disk");
}

#[test]
fn enforcement_is_optional_once_lift_starts() {
    for acknowledged in [true, false] {
        assert!(
            violated_rules(vec![issued(0, 1), lifted(4, 9, acknowledged), authorize(5, 3, None)])
                .is_empty()
        );
        assert!(
            violated_rules(vec![
                issued(0, 1),
                lifted(4, 9, acknowledged),
                authorize(5, 3, Some("q1"))
            ])
            .is_empty()
        );
    }
    assert_eq!(
        violated_rules(vec![issued(0, 1), authorize(5, 3, None), lifted(7, 9, true)]),
        [rule::DURABLE]
    );
}

#[test]
fn denial_must_cite_quarantine_of_target() {
    let other = op(0, 1, OpKind::Issued { id: "q2".to_owned(), target: 7, node: 3 });
    assert_eq!(violated_rules(vec![other, authorize(5, 3, Some("q2"))]), [rule::ATTRIBUTED]);
    assert!(
        violated_rules(vec![authorize(5, 3, Some("q9"))]).is_empty(),
        "issued but not acknowledged"
    );
}

#[test]
fn final_state_must_match_active_quarantines() {
    let end = |ops: Vec<Op>, finals: [&[&str]; 2], destroyed: &[u64]| {
        let id_set = |ids: &[&str]| ids.iter().map(|id| (*id).to_owned()).collect();
        let finals = BTreeMap::from([(4, id_set(finals[0])), (5, id_set(finals[1]))]);
        let history = History { ops, finals, destroyed: destroyed.iter().copied().collect() };
        check(&history).violations.into_iter().map(|v| v.node).collect::<Vec<_>>()
    };
    assert!(end(vec![issued(0, 1)], [&["q1"], &["q1"]], &[]).is_empty());
    assert_eq!(end(vec![issued(0, 1)], [&[], &[]], &[]), [4, 5], "the quarantine was lost");
    assert!(
        end(vec![issued(0, 1)], [&[], &[]], &[3]).is_empty(),
        "lost with the issuing node's disk"
    );
    assert_eq!(end(vec![], [&["q7"], &[]], &[]), [5], "the nodes disagree");
    assert_eq!(end(vec![issued(0, 1), lifted(2, 3, true)], [&["q1"], &["q1"]], &[]), [4, 5]);
    assert!(end(vec![issued(0, 1), lifted(2, 3, false)], [&["q1"], &["q1"]], &[]).is_empty());
}

#[test]
fn counts_exercised_rules() {
    let history = History {
        ops: vec![issued(0, 1), authorize(5, 3, Some("q1"))],
        finals: BTreeMap::from([(4, BTreeSet::from(["q1".to_owned()]))]),
        ..History::default()
    };
    let exercised = check(&history).exercised;
    assert_eq!(exercised.get(rule::DURABLE), Some(&1));
    assert_eq!(exercised.get(rule::ATTRIBUTED), Some(&1));
    assert_eq!(exercised.get(rule::FINAL_STATE), Some(&1));
    assert_eq!(exercised.get(rule::PROPAGATED), None);
}
