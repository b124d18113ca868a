//! Tests of page ordering, full state transfers, timeouts and limits.

use bytes::Bytes;

use super::*;
use crate::{Dot, GroupId, Stamp};

const ORIGIN: Origin = Origin::Group { group: GroupId(1), generation: 0 };
const SOURCE: NodeId = NodeId(7);
const START: Duration = Duration::from_secs(100);

fn record(sequence: u64, bytes: usize) -> Record {
    let dot = Dot { origin: ORIGIN, sequence };
    let stamp = Stamp { epoch: 0, revision: sequence };
    Record {
        key: sequence.to_be_bytes().to_vec().into(),
        value: Some(Bytes::from(vec![0; bytes])),
        stamp,
        dot,
    }
}

/// Builds a page for the request `nonce`. A pull's first nonce is 1.
fn page(nonce: u64, after: u64, upto: u64, next: Continuation) -> Page {
    let records = (after + 1..=upto).map(|s| record(s, 1)).collect();
    let frame = Frame { origin: ORIGIN, after, upto, records, trace: None, proof: None };
    Page { nonce, response_id: 1, frame, cut: upto, next, replaces: false }
}

fn started(after: u64) -> Pulls {
    let mut pulls = Pulls::new(0);
    let request = pulls.begin(START, ORIGIN, SOURCE, after, RETRIES);
    assert_eq!(expect_request(&PullStep::Request(request.unwrap()), after, after), 1);
    pulls
}

/// Asserts that `step` is the expected request and returns its nonce.
fn expect_request(step: &PullStep, after: u64, base: u64) -> u64 {
    let PullStep::Request(request) = step else { panic!("expected a request: {step:?}") };
    let nonce = request.nonce;
    assert_eq!(*request, PullRequest { to: SOURCE, origin: ORIGIN, after, base, nonce });
    nonce
}

fn sequences(step: PullStep) -> (Vec<u64>, bool, u64) {
    let PullStep::Done(staged, upto) = step else { panic!("not done: {step:?}") };
    (staged.records.iter().map(|r| r.dot.sequence).collect(), staged.replaces.is_some(), upto)
}

#[test]
fn stages_pages_until_cut() {
    let mut pulls = started(3);
    assert_eq!(
        pulls.receive_page(START, SOURCE, page(1, 3, 5, Continuation::Follows)),
        PullStep::Wait
    );
    let nonce = expect_request(
        &pulls.receive_page(START, SOURCE, page(1, 5, 6, Continuation::OnRequest)),
        6,
        6,
    );
    let done = pulls.receive_page(START, SOURCE, page(nonce, 6, 8, Continuation::Done));
    assert_eq!(sequences(done), (vec![4, 5, 6, 7, 8], false, 8));
}

/// The second response is newer: the record at 5 was overwritten at 9, which is past the end of the
/// first response.
#[test]
fn does_not_mix_pages_of_two_responses() {
    let mut pulls = started(3);
    let second = Page { response_id: 2, ..page(1, 3, 6, Continuation::Follows) };
    assert_eq!(pulls.receive_page(START, SOURCE, second), PullStep::Wait);
    assert_eq!(
        pulls.receive_page(START, SOURCE, page(1, 6, 8, Continuation::Done)),
        PullStep::Wait
    );
    let rest = Page { response_id: 2, ..page(1, 6, 9, Continuation::Done) };
    assert_eq!(
        sequences(pulls.receive_page(START, SOURCE, rest)),
        (vec![4, 5, 6, 7, 8, 9], false, 9)
    );
}

#[test]
fn ignores_page_of_earlier_request() {
    let mut pulls = started(3);
    assert_eq!(
        pulls.receive_page(START, SOURCE, page(1, 3, 5, Continuation::Follows)),
        PullStep::Wait
    );
    let retry = pulls.retry(START, ORIGIN).unwrap();
    assert_eq!(expect_request(&PullStep::Request(retry), 5, 5), retry.nonce);
    assert_eq!(
        pulls.receive_page(START, SOURCE, page(1, 5, 6, Continuation::Done)),
        PullStep::Wait
    );
    let done = pulls.receive_page(START, SOURCE, page(retry.nonce, 5, 7, Continuation::Done));
    assert_eq!(sequences(done), (vec![4, 5, 6, 7], false, 7));
}

#[test]
fn ignores_unsolicited_pages() {
    let mut pulls = started(3);
    assert_eq!(
        pulls.receive_page(START, SOURCE, page(1, 2, 9, Continuation::Done)),
        PullStep::Wait,
        "known"
    );
    assert_eq!(
        pulls.receive_page(START, NodeId(8), page(1, 3, 9, Continuation::Done)),
        PullStep::Wait,
        "another sender"
    );
    assert_eq!(
        pulls.receive_page(START, SOURCE, page(1, 3, 4, Continuation::Follows)),
        PullStep::Wait
    );
    assert_eq!(
        pulls.receive_page(START, SOURCE, page(1, 3, 4, Continuation::Follows)),
        PullStep::Wait,
        "twice"
    );
    assert_eq!(
        sequences(pulls.receive_page(START, SOURCE, page(1, 4, 5, Continuation::Done))),
        (vec![4, 5], false, 5)
    );
    assert_eq!(
        pulls.receive_page(START, SOURCE, page(1, 5, 6, Continuation::Done)),
        PullStep::Wait,
        "the pull has finished"
    );
}

#[test]
fn reorders_pages() {
    let mut pulls = started(3);
    assert_eq!(
        pulls.receive_page(START, SOURCE, page(1, 6, 8, Continuation::Done)),
        PullStep::Wait
    );
    assert_eq!(
        pulls.receive_page(START, SOURCE, page(1, 5, 6, Continuation::Follows)),
        PullStep::Wait
    );
    let done = pulls.receive_page(START, SOURCE, page(1, 3, 5, Continuation::Follows));
    assert_eq!(sequences(done), (vec![4, 5, 6, 7, 8], false, 8));
}

#[test]
fn full_state_discards_staged_pages() {
    let mut pulls = started(3);
    assert_eq!(
        pulls.receive_page(START, SOURCE, page(1, 3, 5, Continuation::Follows)),
        PullStep::Wait
    );
    let full = Page { replaces: true, cut: 40, ..page(1, 0, 2, Continuation::OnRequest) };
    let nonce = expect_request(&pulls.receive_page(START, SOURCE, full), 2, 40);
    let twice = Page { replaces: true, cut: 40, ..page(1, 0, 2, Continuation::OnRequest) };
    assert_eq!(pulls.receive_page(START, SOURCE, twice), PullStep::Wait);
    let mut last = page(nonce, 2, 4, Continuation::Done);
    last.frame.upto = 40;
    assert_eq!(sequences(pulls.receive_page(START, SOURCE, last)), (vec![1, 2, 3, 4], true, 40));
}

#[test]
fn early_page_of_full_state_is_not_treated_as_delta() {
    let mut pulls = started(3);
    let full = |after, upto, next| Page { replaces: true, cut: 40, ..page(1, after, upto, next) };
    let mut last = full(3, 5, Continuation::Done);
    last.frame.upto = 40;
    assert_eq!(pulls.receive_page(START, SOURCE, last), PullStep::Wait);
    let done = pulls.receive_page(START, SOURCE, full(0, 3, Continuation::Follows));
    assert_eq!(sequences(done), (vec![1, 2, 3, 4, 5], true, 40));
}

#[test]
fn spills_past_staging_limit() {
    let mut pulls = started(0);
    let size = STAGED_MAX / 2 + 1;
    let mut large = page(1, 0, 2, Continuation::Follows);
    large.frame.records = vec![record(1, size), record(2, size)];
    let PullStep::Spill(staged, None) = pulls.receive_page(START, SOURCE, large) else {
        panic!("not spilled")
    };
    assert_eq!(staged.records.len(), 2);
    assert_eq!(
        sequences(pulls.receive_page(START, SOURCE, page(1, 2, 3, Continuation::Done))),
        (vec![3], false, 3)
    );
}

#[test]
fn spilled_full_state_replaces_only_at_end() {
    let mut pulls = started(3);
    let mut large = Page { replaces: true, cut: 4, ..page(1, 0, 2, Continuation::Follows) };
    large.frame.records = vec![record(1, STAGED_MAX), record(2, 1)];
    let PullStep::Spill(spilled, None) = pulls.receive_page(START, SOURCE, large) else {
        panic!("not spilled")
    };
    assert_eq!(spilled.replaces, None, "a restart at this point loses nothing");
    let PullStep::Done(last, 4) =
        pulls.receive_page(START, SOURCE, page(1, 2, 4, Continuation::Done))
    else {
        panic!("not done")
    };
    let kept: Vec<Bytes> = spilled.records.into_iter().map(|r| r.key).collect();
    assert_eq!(last.replaces, Some(kept.into_iter().collect()));
}

#[test]
fn detects_timeouts_and_limits_pulls() {
    let mut pulls = started(0);
    assert_eq!(pulls.begin(START, ORIGIN, NodeId(8), 0, RETRIES), None, "one pull per origin");
    assert!(pulls.timed_out(START + PULL_TIMEOUT / 2).is_empty());
    let mut now = START;
    for is_exhausted in [false, false, true] {
        now += PULL_TIMEOUT;
        let timeout =
            PullTimeout { origin: ORIGIN, source: SOURCE, is_exhausted, retries: 2 * RETRIES };
        assert_eq!(pulls.timed_out(now), [timeout]);
        assert!(pulls.retry(now, ORIGIN).is_some());
    }
    for group in 2..100 {
        let origin = Origin::Group { group: GroupId(group), generation: 0 };
        let started = pulls.begin(START, origin, SOURCE, 0, RETRIES).is_some();
        assert_eq!(started, group <= u32::try_from(PULLS_MAX).unwrap());
    }
}

#[test]
fn abandons_pull_if_source_loses_store() {
    let mut pulls = started(0);
    let first = Page { cut: 9, ..page(1, 0, 3, Continuation::OnRequest) };
    let nonce = expect_request(&pulls.receive_page(START, SOURCE, first), 3, 3);
    let end = pulls.receive_page(START, SOURCE, page(nonce, 3, 3, Continuation::Done));
    assert_eq!(end, PullStep::Wait, "the staged records are incomplete before 9");
    assert!(pulls.begin(START, ORIGIN, SOURCE, 0, RETRIES).is_some(), "the pull can restart");
}

#[test]
fn other_traffic_is_progress_only_for_a_while_after_a_page() {
    let mut pulls = started(0);
    let later = START + 2 * GROUP_WAIT_MAX;
    pulls.retry(START + GROUP_WAIT_MAX, ORIGIN).unwrap();
    let request = pulls.retry(later, ORIGIN).unwrap();
    let now = later + PULL_TIMEOUT;
    pulls.record_transfers(|_| Some(now));
    pulls.receive_page(now, SOURCE, page(request.nonce + 1, 0, 1, Continuation::Follows));
    assert!(pulls.advancing().eq([(ORIGIN, SOURCE, START + GROUP_WAIT_MAX)]));

    pulls.receive_page(now, SOURCE, page(request.nonce, 0, 1, Continuation::Follows));
    assert!(pulls.advancing().eq([(ORIGIN, SOURCE, now)]), "a page of its own counts");
}

#[test]
fn pulls_from_a_silent_source_use_up_no_attempts() {
    let mut pulls = Pulls::new(0);
    for _ in 0..=ATTEMPTS_MAX {
        pulls.end(ORIGIN);
        pulls.begin(START, ORIGIN, SOURCE, 0, RETRIES).unwrap();
    }
    pulls.record_transfers(|_| Some(START + PULL_TIMEOUT));
    assert_eq!(pulls.advancing().count(), 1);
}

#[test]
fn only_a_long_transfer_extends_the_wait_for_a_page() {
    for (case, waited, length, is_timed_out) in [
        ("short messages", 2 * GROUP_WAIT_MAX, LONG_TRANSFER / 2, true),
        ("a large page", 2 * GROUP_WAIT_MAX, 2 * GROUP_WAIT_MAX, false),
        ("an endless message", 2 * LONG_TRANSFER_WAIT_MAX, 2 * LONG_TRANSFER_WAIT_MAX, true),
    ] {
        let mut pulls = started(0);
        let now = START + waited;
        pulls.record_transfers(|_| Some(now));
        pulls.record_bulk_transfer(ORIGIN, &(now.saturating_sub(length)..now));
        assert_eq!(pulls.timed_out(now).len(), usize::from(is_timed_out), "{case}");
    }
}
