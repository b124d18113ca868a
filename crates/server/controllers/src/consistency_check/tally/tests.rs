//! Tests of the tally. A state is a letter, and a string lists the states from position 1 on.

use tidegate_proto::peer::v1::{AccountDigest, SignedHistory, StateHash};
use tidegate_replica::{GroupId, Origin};

use super::{Verdict::*, *};
use crate::membership::rejoin::encode_positions;

/// Returns the response of an idle voter whose log was written in `term`.
fn response(states: &str, generation: u32, term: u8) -> AccountDigestsResponse {
    let index = u8::try_from(states.len()).unwrap();
    let origin = Origin::Group { group: GroupId(1), generation };
    let hash = |(position, state)| StateHash { position, hash: vec![state].into() };
    let recent_hashes: Vec<_> = (1..).zip(states.bytes()).map(hash).collect();
    // An encoded `History` with one epoch, which starts at position 1.
    let history = vec![0x08, index, 0x12, 4, 0x08, 1, 0x10, term].into();
    let digest = recent_hashes.last().unwrap().hash.clone();
    AccountDigestsResponse {
        positions: encode_positions(&Clock::from_iter([(origin, u64::from(index))])),
        accounts: vec![AccountDigest { account: 7, digest }],
        recent_hashes,
        history: Some(SignedHistory { generation, history, ..SignedHistory::default() }),
    }
}

fn idle(states: &str) -> Report {
    response(states, 0, 1).into()
}

fn busy(states: &str) -> Report {
    Report { log: idle(states).log, ..Report::default() }
}

/// Returns the report of a read replica.
fn without_log(states: &str) -> Report {
    Report { log: None, ..idle(states) }
}

fn tally(voters: usize, reports: &[Report]) -> Tally {
    let reports = (1..).map(NodeId).zip(reports.iter().cloned()).collect();
    Tally { voters, reports, fenced_at: 0 }
}

/// Checks the verdict of n1, whose report is the first.
#[track_caller]
fn check(voters: usize, reports: &[Report], expected: &Verdict) {
    assert_eq!(&tally(voters, reports).verdict(&reports[0]), expected);
}

fn nodes(ids: &[u64]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

#[test]
fn majority_decides() {
    for report in [idle, busy] {
        check(1, &[report("a")], &Agrees);
        check(3, &[report("a"), report("x"), report("a")], &Agrees);
        check(3, &[report("x"), report("a"), report("a")], &Outvoted(nodes(&[2, 3])));
    }
}

#[test]
fn compares_voters_at_different_positions() {
    check(3, &[busy("xy"), busy("abc"), busy("abcd")], &Outvoted(nodes(&[2, 3])));
    check(3, &[idle("abc"), idle("xyz"), idle("a")], &Agrees);
    // The row that differed has been overwritten.
    check(3, &[busy("xb"), busy("abc"), busy("abc")], &Agrees);
}

#[test]
fn missing_voters_count_against_a_majority() {
    check(3, &[idle("a")], &Inconclusive);
    check(2, &[idle("a"), idle("x")], &NoMajority(nodes(&[2])));
    check(3, &[idle("a"), idle("x")], &NoMajority(nodes(&[2])));
    check(3, &[idle("a"), idle("x"), idle("y")], &NoMajority(nodes(&[2, 3])));
    check(4, &[idle("a"), idle("a"), idle("x"), idle("x")], &NoMajority(nodes(&[3, 4])));
    check(5, &[idle("x"), idle("a"), idle("a")], &NoMajority(nodes(&[2, 3])));
}

#[test]
fn voter_from_before_the_divergence_supports_neither_side() {
    check(3, &[idle("abc"), idle("abx"), idle("ab")], &NoMajority(nodes(&[2])));
    // After a restart, a voter has no hashes that show when it diverged.
    check(3, &[idle("abc"), without_log("abx"), idle("ab")], &NoMajority(nodes(&[2])));
    // The voter that differs is down.
    let verdict = |other| {
        let fenced = Tally { fenced_at: 3, ..tally(3, &[idle("abc"), idle(other)]) };
        fenced.verdict(&idle("abc"))
    };
    assert_eq!([verdict("ab"), verdict("abc")], [Inconclusive, Agrees]);
}

#[test]
fn only_voters_with_the_same_log_outvote() {
    let minority = Minority(nodes(&[2, 3]));
    check(3, &[idle("x"), idle("a"), without_log("a")], &minority);
    let forked = || Report::from(response("a", 0, 2));
    check(3, &[idle("x"), forked(), forked()], &minority);
    let rolled_back = || idle("a");
    check(3, &[idle("xy"), rolled_back(), rolled_back()], &minority);
    let recovered = || Report::from(response("a", 1, 1));
    check(3, &[idle("x"), recovered(), recovered()], &Inconclusive);
}

#[test]
fn voter_of_version_0_1_can_agree() {
    check(3, &[idle("a"), idle("x"), without_log("a")], &Agrees);
}

#[test]
fn read_replica_has_no_vote() {
    let split = tally(3, &[idle("x"), idle("a")]);
    assert_eq!(split.verdict(&without_log("a")), NoMajority(nodes(&[1])));
    let decided = tally(3, &[idle("x"), idle("a"), idle("a")]);
    assert_eq!(decided.verdict(&without_log("a")), Agrees);
    assert_eq!(decided.verdict(&without_log("x")), Minority(nodes(&[2, 3])));
}

#[test]
fn signer_needs_the_support_of_a_majority() {
    let decided = tally(3, &[busy("x"), busy("a"), busy("a")]);
    assert!(!decided.supports(NodeId(1)));
    assert!(decided.supports(NodeId(2)));
    assert!(!tally(3, &[busy("a")]).supports(NodeId(1)));
    assert!(!tally(3, &[without_log("a"), without_log("ab")]).supports(NodeId(1)));
}
