//! Tests of failure, skip and selection handling.

use std::fs;

use super::*;

const PASS: Step = Step { name: "pass", script: "echo pass >>log", requires: &[] };
const FAIL: Step = Step { name: "fail", script: "echo fail >>log; false; true", requires: &[] };
const SKIP: Step = Step {
    name: "skip",
    script: "echo skip >>log",
    requires: &[Requirement { description: "a missing tool", probe: "false" }],
};

/// Returns the overall result and the steps that ran.
fn run(steps: &[&Step], only: &[&str], fail_fast: bool, deny_skips: bool) -> (bool, String) {
    let root = tempfile::tempdir().unwrap();
    let only: Vec<String> = only.iter().map(ToString::to_string).collect();
    let runner = Runner { root: root.path(), background: &["background"], fail_fast, deny_skips };
    let success = runner.run(steps, &only);
    (success, fs::read_to_string(root.path().join("log")).unwrap_or_default())
}

#[test]
fn fail_fast_stops_at_the_first_failure_without_retrying() {
    assert_eq!(run(&[&FAIL, &PASS], &[], true, false), (false, "fail\n".into()));
}

#[test]
fn a_later_success_does_not_hide_a_failure() {
    assert_eq!(run(&[&FAIL, &PASS], &[], false, false), (false, "fail\npass\n".into()));
}

#[test]
fn a_step_continues_after_a_failure_under_each_and_then_fails() {
    let step = |script| Step { name: "each", script, requires: &[] };
    let (failing, passing) = (step("each false; each echo next >>log"), step("each true"));
    assert_eq!(run(&[&failing], &[], true, false), (false, "next\n".into()));
    assert_eq!(run(&[&passing], &[], true, false), (true, String::new()));
}

#[test]
fn a_skipped_step_fails_only_when_skips_are_denied() {
    assert_eq!(run(&[&SKIP, &PASS], &[], true, false), (true, "pass\n".into()));
    assert_eq!(run(&[&SKIP, &PASS], &[], true, true), (false, String::new()));
}

#[test]
fn steps_are_selected_by_name() {
    assert_eq!(run(&[&FAIL, &PASS], &["pass"], true, false), (true, "pass\n".into()));
    assert_eq!(run(&[&PASS], &["pass", "typo"], true, false), (false, String::new()));
}

#[test]
fn a_background_step_runs_beside_the_later_ones_and_is_awaited() {
    let script = "timeout 60 sh -c 'until grep -qs pass log; do :; done'; nice >>log";
    let waiting = Step { name: "background", script, requires: &[] };
    assert_eq!(run(&[&waiting, &PASS], &[], true, false), (true, "pass\n19\n".into()));
}

#[test]
fn a_failed_background_step_fails_the_run() {
    let failing = Step { name: "background", ..FAIL };
    assert_eq!(run(&[&PASS, &failing], &[], true, false), (false, "pass\nfail\n".into()));
}
