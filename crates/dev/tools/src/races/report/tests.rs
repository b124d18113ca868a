//! Tests of the choice of pairs, and of the overall result.

use std::sync::Arc;

use super::*;

fn pair(id: &str, stale: &str) -> Pair {
    Pair {
        id: id.parse().unwrap(),
        write: Arc::default(),
        call: Call::default(),
        stale: Answer::error(stale, ""),
        current: Answer::default(),
    }
}

#[test]
fn tests_the_first_call_of_every_group_before_any_last_call() {
    let pairs = [
        pair("iam:A/s3:X/1", "Denied"),
        pair("iam:A/s3:X/2", "Denied"),
        pair("iam:A/s3:X/3", "Denied"),
        pair("iam:B/s3:X/1", "Denied"),
        pair("iam:A/s3:X/4", ""),
    ];
    let planned: Vec<_> = plan(&pairs).iter().map(|pair| pair.id.to_string()).collect();
    assert_eq!(planned, ["iam:A/s3:X/1", "iam:B/s3:X/1", "iam:A/s3:X/4", "iam:A/s3:X/3"]);
}

#[test]
fn only_retried_passes() {
    for (verdict, last_line) in [
        (Verdict::Retried, "PASSED: 0 races, 0 stale allows, 1 retried, 0 unknown"),
        (Verdict::Failed, "FAILED: 1 race, 0 stale allows, 0 retried, 0 unknown"),
        (Verdict::Ignored, "FAILED: 1 race, 0 stale allows, 0 retried, 0 unknown"),
        (Verdict::NotReached, "UNKNOWN: 0 races, 0 stale allows, 0 retried, 1 unknown"),
        (Verdict::NotTested, "UNKNOWN: 0 races, 0 stale allows, 0 retried, 1 unknown"),
    ] {
        let test = |id, verdict| Test {
            pair: pair(id, "Denied"),
            verdict,
            attempts: 1,
            ending: String::new(),
            output: Vec::new(),
            replay: String::new(),
        };
        let tests = vec![test("iam:A/s3:X/1", Verdict::Retried), test("iam:A/s3:X/2", verdict)];
        let text = Report { tests, ..Report::default() }.to_text();
        assert!(text.lines().last().unwrap().starts_with(last_line), "{text}");
    }
}
