//! Cases for the planner. Each changes a healthy group that n1 leads, with all voters at home.

use super::*;

type Change = fn(&mut Observation);

fn nodes(ids: &[u64]) -> BTreeSet<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn healthy_group(id: u32, me: u64, voters: &[u64]) -> GroupState {
    let voter = |node: u64| Voter {
        node: NodeId(node),
        writes: Writes::Promptly,
        role: Role::Active,
        is_caught_up: true,
        is_clock_confirmed: true,
        is_home: true,
        reaches: nodes(voters),
    };
    GroupState {
        id: GroupId(id),
        voter_sets: vec![nodes(voters)],
        own: voter(me),
        others: voters.iter().copied().filter(|node| *node != me).map(voter).collect(),
        is_leading: true,
        is_chosen: false,
        is_changing: false,
    }
}

fn world(changes: &[Change]) -> Observation {
    let mut seen = Observation {
        groups: vec![healthy_group(0, 1, &[1, 2, 3])],
        loads: [(NodeId(1), 1)].into(),
        is_stalled: false,
        is_full: false,
        is_stopping: false,
        now: Duration::ZERO,
    };
    for change in changes {
        change(&mut seen);
    }
    seen
}

fn voter(seen: &mut Observation, node: u64) -> &mut Voter {
    let GroupState { own, others, .. } = &mut seen.groups[0];
    others.iter_mut().chain([own]).find(|voter| voter.node.0 == node).unwrap()
}

fn cut(seen: &mut Observation, a: u64, b: u64) {
    voter(seen, a).reaches.remove(&NodeId(b));
    voter(seen, b).reaches.remove(&NodeId(a));
}

fn set_home(seen: &mut Observation, home: u64) {
    for node in 1..=3 {
        voter(seen, node).is_home = node == home;
    }
}

/// Runs a pass in each of the first `seconds`, and describes the moves.
fn moves(seconds: u64, at: impl Fn(u64) -> Observation) -> Vec<String> {
    let mut planner = Planner::default();
    let mut found = Vec::new();
    for second in 0..seconds {
        let plan = planner.plan(&Observation { now: Duration::from_secs(second), ..at(second) });
        let describe = |next: &Move| format!("{second} s: {} {:?}", next.to, next.cause);
        found.extend(plan.moves.iter().map(describe));
    }
    found
}

fn check(cases: &[(&str, &[Change], &str)]) {
    for (case, changes, expected) in cases {
        let found = moves(60, |_| world(changes));
        assert_eq!(found.first().map_or("stays", String::as_str), *expected, "{case}");
    }
}

const STALLED: Change = |w| w.is_stalled = true;
const FULL: Change = |w| w.is_full = true;
const STOPPING: Change = |w| w.is_stopping = true;
const DRAINED: Change = |w| voter(w, 1).role = Role::Drained;
const WRONG_CLOCK: Change = |w| voter(w, 1).is_clock_confirmed = false;
const CHOSEN: Change = |w| w.groups[0].is_chosen = true;
const HOME_IS_N1: Change = |w| set_home(w, 1);
const HOME_IS_N3: Change = |w| set_home(w, 3);
const CUT_FROM_N2: Change = |w| cut(w, 1, 2);
const N2_DOWN: Change = |w| voter(w, 2).writes = Writes::Never;
const N3_DOWN: Change = |w| voter(w, 3).writes = Writes::Never;
const N3_SLOW: Change = |w| voter(w, 3).writes = Writes::Slowly;
const N3_DRAINED: Change = |w| voter(w, 3).role = Role::Drained;
const N3_BEHIND: Change = |w| voter(w, 3).is_caught_up = false;
const N3_WRONG_CLOCK: Change = |w| voter(w, 3).is_clock_confirmed = false;
const OVERLOADED: Change = |w| w.loads = [(NodeId(1), 9)].into();

#[test]
fn a_leader_that_cannot_lead_hands_over_at_once() {
    check(&[
        ("healthy", &[], "stays"),
        ("stalled", &[STALLED], "0 s: n2 StalledDisk"),
        ("full", &[FULL], "0 s: n2 FullDisk"),
        ("stopping", &[STOPPING], "0 s: n2 Stopping"),
        ("drained", &[DRAINED], "0 s: n2 Drained"),
        ("wrong clock", &[WRONG_CLOCK], "2 s: n2 WrongClock"),
        ("despite an operator", &[CHOSEN, HOME_IS_N1, DRAINED], "0 s: n2 Drained"),
        ("not the leader", &[FULL, |w| w.groups[0].is_leading = false], "stays"),
    ]);
}

#[test]
fn the_successor_is_the_best_voter_that_can_lead() {
    check(&[
        ("at home", &[FULL, HOME_IS_N3], "0 s: n3 FullDisk"),
        ("not slow", &[FULL, HOME_IS_N3, N3_SLOW], "0 s: n2 FullDisk"),
        ("not behind", &[FULL, HOME_IS_N3, N3_BEHIND], "0 s: n2 FullDisk"),
        ("not drained", &[FULL, HOME_IS_N3, N3_DRAINED], "0 s: n2 FullDisk"),
        ("staying", &[FULL, |w| voter(w, 2).role = Role::Outgoing], "0 s: n3 FullDisk"),
        ("a last resort", &[FULL, N2_DOWN, N3_DRAINED, N3_BEHIND], "0 s: n3 FullDisk"),
        ("both drained", &[DRAINED, N2_DOWN, N3_DRAINED], "stays"),
        ("all full", &[FULL, N2_DOWN, N3_DOWN], "stays"),
        ("a wrong clock", &[FULL, N2_DOWN, N3_WRONG_CLOCK], "stays"),
        ("no quorum", &[FULL, N2_DOWN, |w| voter(w, 3).reaches = nodes(&[3])], "stays"),
    ]);
}

#[test]
fn a_successor_that_does_not_take_over_is_not_tried_twice_in_a_row() {
    let found = moves(5, |_| world(&[FULL]));
    assert_eq!(found, ["0 s: n2 FullDisk", "2 s: n3 FullDisk", "4 s: n2 FullDisk"]);
}

#[test]
fn a_stalled_voter_yields_only_to_a_quorum_of_fast_disks() {
    const JOINT: Change = |w| {
        w.groups[0] = healthy_group(0, 1, &[1, 2, 3, 4]);
        w.groups[0].voter_sets = vec![nodes(&[1, 2, 3]), nodes(&[2, 3, 4])];
    };
    let cases: [(&str, &[Change], bool); 9] = [
        ("fast disks", &[], true),
        ("a follower", &[|w| w.groups[0].is_leading = false], true),
        ("one is slow", &[N3_SLOW], false),
        ("one is down", &[N3_DOWN], false),
        ("five voters", &[|w| w.groups[0] = healthy_group(0, 1, &[1, 2, 3, 4, 5]), N3_SLOW], true),
        ("two voters", &[|w| w.groups[0] = healthy_group(0, 1, &[1, 2])], false),
        ("a sole voter", &[|w| w.groups[0] = healthy_group(0, 1, &[1])], false),
        ("both quorums of a joint change", &[JOINT], true),
        ("one quorum of a joint change", &[JOINT, N3_SLOW], false),
    ];
    for (case, changes, yields) in cases {
        let seen = Observation { is_stalled: true, ..world(changes) };
        let plan = Planner::default().plan(&seen);
        assert_eq!(!plan.yielded.is_empty(), yields, "{case}");
        assert_eq!(!plan.moves.is_empty(), yields && seen.groups[0].is_leading, "{case}");
    }
}

#[test]
fn improvements_have_an_order() {
    check(&[
        ("reach before home", &[HOME_IS_N1, CUT_FROM_N2], "3 s: n3 Reach"),
        ("reach before an operator", &[CHOSEN, CUT_FROM_N2], "3 s: n3 Reach"),
        ("home reaches fewer", &[HOME_IS_N3, |w| cut(w, 2, 3)], "stays"),
        ("nobody reaches n2", &[N2_DOWN, CUT_FROM_N2, |w| cut(w, 2, 3)], "stays"),
        ("home", &[HOME_IS_N3], "3 s: n3 HomeRegion"),
        ("an operator before home", &[HOME_IS_N3, CHOSEN], "stays"),
        ("balance", &[OVERLOADED], "3 s: n2 Balance"),
        ("an operator before balance", &[OVERLOADED, CHOSEN], "stays"),
        ("home before balance", &[OVERLOADED, HOME_IS_N1], "stays"),
        ("few groups", &[|w| w.loads = [(NodeId(1), 8)].into()], "stays"),
    ]);
}

#[test]
fn an_improvement_needs_a_healthy_successor_and_settled_voters() {
    let changing: Change = |w| w.groups[0].is_changing = true;
    for change in [N3_DOWN, N3_SLOW, N3_DRAINED, N3_BEHIND, N3_WRONG_CLOCK, changing] {
        check(&[("home", &[HOME_IS_N3, change], "stays")]);
    }
}

#[test]
fn an_improvement_must_last_and_is_not_repeated_soon() {
    let flapping = |second: u64| world(if second % 4 == 3 { &[] } else { &[CUT_FROM_N2] });
    assert!(moves(60, flapping).is_empty());
    let returning = moves(60, |_| world(&[HOME_IS_N3]));
    assert_eq!(returning, ["3 s: n3 HomeRegion", "36 s: n3 HomeRegion"]);
}

#[test]
fn an_outgoing_leader_always_finds_a_successor() {
    let seen = world(&[N2_DOWN]);
    let best_of = |ids: &[u64]| seen.groups[0].best_of(&nodes(ids), &seen.loads);
    assert_eq!(best_of(&[2, 3]), Some(NodeId(3)));
    assert_eq!(best_of(&[2]), Some(NodeId(2)));
}

/// Runs every voter's planner for two minutes, all on the same observations. Returns the final
/// loads and the number of moves.
fn balance(initial: &[usize]) -> (Vec<usize>, usize) {
    let voters: Vec<u64> = (1..).take(initial.len()).collect();
    let led = voters.iter().zip(initial).flat_map(|(node, count)| vec![*node; *count]);
    let mut leaders: BTreeMap<u32, u64> = (0..).zip(led).collect();
    let mut planners: Vec<Planner> = voters.iter().map(|_| Planner::default()).collect();
    let count = |leaders: &BTreeMap<u32, u64>, node: u64| {
        leaders.values().filter(|leader| **leader == node).count()
    };
    let mut total = 0;
    for second in 0..120 {
        let before = leaders.clone();
        for (me, planner) in voters.iter().zip(&mut planners) {
            let group = |(id, leader): (&u32, &u64)| GroupState {
                is_leading: leader == me,
                ..healthy_group(*id, *me, &voters)
            };
            let seen = Observation {
                groups: before.iter().map(group).collect(),
                loads: voters.iter().map(|node| (NodeId(*node), count(&before, *node))).collect(),
                now: Duration::from_secs(second),
                ..world(&[])
            };
            for next in planner.plan(&seen).moves {
                assert!(second < 20, "{initial:?} still changes after {second} s");
                leaders.insert(next.group.0, next.to.0);
                total += 1;
            }
        }
    }
    (voters.iter().map(|node| count(&leaders, *node)).collect(), total)
}

#[test]
fn independent_leaders_reach_a_balance_without_moving_groups_back() {
    assert_eq!(balance(&[65, 0, 0]), (vec![23, 21, 21], 42));
    assert_eq!(balance(&[32, 33, 0]), (vec![22, 22, 21], 21));
    assert_eq!(balance(&[20, 20, 20, 0, 0]), (vec![12, 12, 12, 12, 12], 24));
    assert_eq!(balance(&[5, 0, 0]), (vec![5, 0, 0], 0));
    assert_eq!(balance(&[6, 4, 4]), (vec![6, 4, 4], 0));
}
