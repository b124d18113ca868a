//! Tests of finding pairs, and of hiding a write.

use super::*;

/// Returns a check of `sts:Call`. Each of `others` is a write's operation and an error code.
fn comparison(id: &str, millis: u64, others: &[(&str, &str)], actual: &str) -> Comparison {
    let other = |(number, (operation, code)): (u64, &(&str, &str))| {
        let write = Write {
            number,
            operation: (*operation).to_owned(),
            is_resource_policy: operation.starts_with("s3:"),
            ..Write::default()
        };
        (Arc::new(write), Answer::error(*code, ""))
    };
    let call = Call {
        id: id.to_owned(),
        operation: "sts:Call".to_owned(),
        time: UnixMillis(millis),
        ..Call::default()
    };
    let others = (1..).zip(others).map(other).collect();
    Comparison { call, actual: Answer::error(actual, ""), others }
}

#[track_caller]
fn check(direction: Direction, others: &[(&str, &str)], actual: &str, expected: &[u64]) {
    let found = dependencies(direction, &comparison("a", 0, others, actual));
    let numbers: Vec<u64> = found.iter().map(|(write, ..)| write.number).collect();
    assert_eq!(numbers, expected);
}

#[test]
fn a_pair_needs_different_answers_just_before_and_after_the_write() {
    let earlier = Direction::Earlier;
    check(earlier, &[], "", &[]);
    check(earlier, &[("iam:Unrelated", "")], "", &[]);
    check(
        earlier,
        &[("iam:User", "Key"), ("iam:Key", "Key"), ("iam:Grant", "Denied")],
        "",
        &[2, 3],
    );
    check(earlier, &[("iam:Revoke", "")], "Denied", &[1]);
    // Without both writes, the answer is the current one.
    check(earlier, &[("iam:Create", "Missing"), ("iam:Delete", "")], "Missing", &[2]);
    // The view before a resource policy has all other writes.
    check(earlier, &[("iam:A", "Denied"), ("s3:Policy", ""), ("iam:B", "Denied")], "", &[3]);
}

#[test]
fn a_pending_write_is_named_only_if_it_changes_the_answer() {
    let pending = Direction::Pending;
    check(pending, &[("iam:Unrelated", "Denied"), ("iam:Grant", "")], "Denied", &[2]);
    check(pending, &[("iam:Revoke", "Denied")], "", &[1]);
    check(pending, &[("iam:Grant", ""), ("iam:Revoke", "Denied")], "Denied", &[]);
}

#[test]
fn a_write_is_never_a_stale_allow() {
    let mut denied = comparison("a", 0, &[("iam:Revoke", "")], "Denied");
    denied.call.needs_current_view = true;
    assert!(dependencies(Direction::Earlier, &denied).is_empty());
}

fn testing(ordinal: u32, seconds: u64) -> Detector {
    let pair = format!("iam:Grant/sts:Call/{ordinal}").parse().unwrap();
    Detector::new(Direction::Earlier, Some(Hiding { pair, duration: Duration::from_secs(seconds) }))
}

fn granted(id: &str, millis: u64) -> Comparison {
    comparison(id, millis, &[("iam:Grant", "Denied")], "")
}

#[test]
fn one_attempt_misses_the_write_in_all_of_its_checks() {
    let mut detector = testing(2, 0);
    let hidden = ["a", "a", "b", "b"].map(|id| detector.observe(granted(id, 0)));
    assert_eq!(hidden, [None, None, Some(1), Some(1)]);
    assert!(!detector.hidden.as_ref().unwrap().is_repeated);
    assert_eq!(detector.observe(granted("c", 0)), None);
    assert!(detector.hidden.unwrap().is_repeated);
}

#[test]
fn another_resource_or_principal_is_not_a_retry() {
    let mut detector = testing(1, 0);
    detector.observe(granted("a", 0));
    let mut other_resource = granted("b", 0);
    other_resource.call.resources = vec!["arn:aws:s3:::other".to_owned()];
    detector.observe(other_resource);
    let mut other_principal = granted("c", 0);
    other_principal.call.principal = "arn:aws:iam::111122223333:root".to_owned();
    detector.observe(other_principal);
    assert!(!detector.hidden.unwrap().is_repeated);
}

#[test]
fn the_next_change_is_not_a_retry_of_the_last() {
    let pair = "iam:Grant/sqs:SendMessage/1".parse().unwrap();
    let hiding = Hiding { pair, duration: Duration::ZERO };
    let mut detector = Detector::new(Direction::Earlier, Some(hiding));
    for id in ["a", "b"] {
        let mut message = granted(id, 0);
        message.call.operation = "sqs:SendMessage".to_owned();
        detector.observe(message);
    }
    assert!(detector.has_retried(1));
    assert!(!detector.has_retried(2));
}

#[test]
fn retries_miss_the_write_for_the_given_time() {
    let mut detector = testing(1, 10);
    let attempts = [("a", 50_000), ("b", 59_999), ("c", 60_000)];
    let hidden = attempts.map(|(id, millis)| detector.observe(granted(id, millis)));
    assert_eq!(hidden, [Some(1), Some(1), None]);
    let hidden = detector.hidden.unwrap();
    assert_eq!((hidden.attempts, hidden.is_repeated), (2, true));
}

#[test]
fn rejects_malformed_ids() {
    for text in ["", "iam:A/sts:B", "iam:A/sts:B/0", "A/B/1", "iam:A/sts:B/1/2"] {
        assert!(text.parse::<PairId>().is_err(), "{text}");
    }
}
