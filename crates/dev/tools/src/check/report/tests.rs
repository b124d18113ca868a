//! Checks that the JSON, text and HTML reports agree, include the evidence, and escape names.

use tidegate_history::{
    checker::check,
    log::{Event, EventKind, ReadConsistency, State},
};

use super::*;
use crate::check::{html::render, nemesis::FaultKind};

fn event(node: u64, seconds: u64, action: EventKind) -> Event {
    let (start, end) = (Duration::from_secs(seconds), Duration::from_millis(seconds * 1_000 + 500));
    Event { session: 1, node, start, end, kind: action }
}

/// Builds a run with one write followed by a strong read that observes the given state.
fn outcome(observed: State) -> CheckReport {
    let write = EventKind::Write {
        register: 0,
        id: 1,
        state: State::WrittenBy(1),
        denies: false,
        revision: Some(5),
    };
    let read = EventKind::Read {
        register: 0,
        state: observed,
        consistency: ReadConsistency::Strong,
        staleness: None,
    };
    let log = Log {
        events: vec![event(0, 1, write), event(2, 3, read)],
        registers: vec!["user <script>".to_owned()],
        converged: Some(Duration::from_millis(7)),
    };
    let fault = Fault {
        start: Duration::from_secs(1),
        end: Duration::from_secs(2),
        kind: FaultKind::Pause,
        nodes: vec![2],
        description: "n2 was paused".to_owned(),
    };
    CheckReport {
        seed: 7,
        clients: 1,
        duration: Duration::from_secs(4),
        nodes: vec![(2, "n2".to_owned(), "b".to_owned())],
        analysis: check(&log),
        log,
        calls: BTreeMap::from([("read user", RequestCounts { succeeded: 1, failed: 0 })]),
        faults: vec![fault],
        leftovers: Vec::new(),
        crashes: Vec::new(),
    }
}

#[test]
fn reports_passed_and_unexercised_guarantees() {
    let outcome = outcome(State::WrittenBy(1));
    assert!(!outcome.has_violations());
    assert_eq!(outcome.verdict(Guarantee::StrongReads), Verdict::Passed);
    assert_eq!(outcome.verdict(Guarantee::TokenFloor), Verdict::NotExercised);
    let json = outcome.to_json();
    assert_eq!((&json["passed"], &json["converged_ms"]), (&json!(true), &json!(7)));
    assert_eq!(json["faults"][0]["kind"], "pause");
    assert!(outcome.to_text().unwrap().contains("the 1 checked nodes converged 7 ms"));
    assert!(render(&outcome).unwrap().contains("<title>No guarantee was violated</title>"));
}

#[test]
fn failed_final_read_leaves_convergence_unknown() {
    let mut outcome = outcome(State::WrittenBy(1));
    outcome.analysis.exercised.insert(Guarantee::Convergence, 1);
    outcome.calls.insert(FINAL_READ, RequestCounts { succeeded: 0, failed: 2 });
    assert_eq!(outcome.verdict(Guarantee::Convergence), Verdict::Unknown);
    assert_eq!(outcome.exit_code(), exit_code::CHECK_UNKNOWN);
    assert_eq!(outcome.to_json()["passed"], false);
    assert!(outcome.to_text().unwrap().contains("unknown, because 2 final reads failed"));
}

#[test]
fn reports_violation_with_evidence() {
    let outcome = outcome(State::Absent);
    assert!(outcome.has_violations());
    let json = outcome.to_json();
    let strong =
        json["guarantees"].as_array().unwrap().iter().find(|g| g["name"] == "strong-reads");
    let evidence = &strong.unwrap()["findings"][0]["evidence"];
    assert_eq!(evidence.as_array().unwrap().len(), 2, "{evidence}");
    let text = outcome.to_text().unwrap();
    assert!(text.contains("violated       strong-reads"), "{text}");
    assert!(text.contains("a strong read of user <script> saw nothing"), "{text}");
    let page = render(&outcome).unwrap();
    assert!(page.contains("user &lt;script&gt; saw nothing") && !page.contains("<script>"));
    assert!(page.contains("<circle"), "the read is marked on its node's timeline");
}

#[test]
fn crash_fails_the_run_in_every_format() {
    let mut outcome = outcome(State::WrittenBy(1));
    outcome.crashes.push("n2 <panicked>".to_owned());
    assert_eq!(outcome.exit_code(), exit_code::CHECK_FAILED);
    let json = outcome.to_json();
    assert_eq!((&json["passed"], &json["crashes"]), (&json!(false), &json!(["n2 <panicked>"])));
    assert!(outcome.to_text().unwrap().contains("n2 <panicked>"));
    let page = render(&outcome).unwrap();
    assert!(page.contains("<title>A node stopped") && page.contains("n2 &lt;panicked&gt;"));
}
