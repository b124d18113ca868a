//! Checks that the JSON, text and HTML reports agree, include the evidence, and escape names.

use tidegate_history::{
    catch_up::Lag,
    checker::check,
    log::{Event, EventKind, ReadConsistency, State},
};

use super::*;
use crate::check::{html::render, nemesis::FaultKind, recorder::Metric};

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
        lagging: BTreeMap::new(),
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
        started_at: SystemTime::UNIX_EPOCH,
        duration: Duration::from_secs(4),
        nodes: vec![(2, "n2".to_owned(), "b".to_owned())],
        analysis: check(&log),
        log,
        calls: BTreeMap::from([(
            "read user",
            RequestCounts { succeeded: 1, ..RequestCounts::default() },
        )]),
        samples: Vec::new(),
        fault_kinds: vec![FaultKind::Pause],
        faults: vec![fault],
        leftovers: Vec::new(),
        crashes: Vec::new(),
        doctor_problems: Vec::new(),
        has_injected_bug: false,
        kept_files: None,
    }
}

/// Builds a run that exercised every guarantee.
fn complete() -> CheckReport {
    let mut outcome = outcome(State::WrittenBy(1));
    outcome.analysis.exercised = Guarantee::ALL.iter().map(|g| (*g, 1)).collect();
    outcome
}

#[track_caller]
fn assert_conclusion(outcome: &CheckReport, exit_code: u8, start: &str) {
    let text = outcome.to_text().unwrap();
    assert!(text.lines().last().unwrap().starts_with(start), "{text}");
    assert_eq!(outcome.exit_code(), exit_code);
    assert_eq!(outcome.to_json()["passed"], exit_code == 0);
    let page = render(outcome).unwrap();
    assert_eq!(page.contains("<title>No guarantee was violated"), exit_code == 0);
}

#[test]
fn passing_run_separates_refusals_from_outages() {
    let mut outcome = complete();
    let counts = outcome.calls.get_mut("read user").unwrap();
    counts.refusals.insert("too stale".to_owned(), 3);
    counts.outages.insert("no quorum".to_owned(), 2);
    assert_conclusion(&outcome, 0, "PASSED: all 14 guarantees held under 1 fault. For more");
    let text = outcome.to_text().unwrap();
    assert!(text.contains("expected refusals:   3 (3 too stale)"), "{text}");
    assert!(text.contains("outage errors:       2 (2 no quorum)"), "{text}");
    let json = outcome.to_json();
    assert_eq!(json["calls"]["read user"]["failed"], 5);
    assert_eq!(json["converged_ms"], 7);
    assert_eq!(json["faults"][0]["kind"], "pause");
}

#[test]
fn lagging_node_leaves_the_final_state_unknown() {
    let mut outcome = complete();
    outcome.log.lagging.insert(5, Lag::Behind { group: 1, position: 4, target: 9 });
    assert_eq!(outcome.verdict(Guarantee::AcknowledgedWritesSurvive), Verdict::Unknown);
    assert_eq!(outcome.verdict(Guarantee::Convergence), Verdict::Unknown);
    assert_conclusion(&outcome, 6, "UNKNOWN: n5 is behind");
}

#[test]
fn run_that_skipped_something_is_unknown() {
    let mut idle = complete();
    idle.analysis.exercised.remove(&Guarantee::TokenFloor);
    assert_eq!(idle.verdict(Guarantee::TokenFloor), Verdict::NotExercised);
    assert_conclusion(&idle, 6, "UNKNOWN: the run did not exercise 1 guarantee.");

    let mut calm = complete();
    calm.fault_kinds.push(FaultKind::Partition);
    assert_conclusion(&calm, 6, "UNKNOWN: no fault was injected for partition.");

    let undetected = CheckReport { has_injected_bug: true, ..complete() };
    assert_conclusion(&undetected, 6, "UNKNOWN: the injected bug caused no violation.");
}

#[test]
fn plots_the_worst_sample_of_each_region_over_the_faults() {
    let mut outcome = complete();
    outcome.nodes.push((3, "n3".to_owned(), "<c>".to_owned()));
    for (node, millis) in [(2, 40), (2, 900), (3, 7)] {
        let at = Duration::from_secs(1);
        let value = Duration::from_millis(millis);
        outcome.samples.push(Sample { metric: Metric::Propagation, node, at, value });
    }
    let page = render(&outcome).unwrap();
    assert!(page.contains("b: up to 900 ms") && page.contains("&lt;c&gt;: up to 7 ms"), "{page}");
    assert!(page.contains("b: no data"));
    assert_eq!(page.matches("n2 was paused").count(), 5, "on the timeline and the four charts");
}

#[test]
fn reports_violation_with_evidence() {
    let mut outcome = outcome(State::Absent);
    outcome.analysis.violations.insert(Guarantee::StrongReads, 80);
    assert_conclusion(&outcome, 5, "FAILED: 80 violations of strong-reads.");
    assert!(outcome.to_text().unwrap().contains("80 violations, of which the first 1:"));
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
    assert!(page.contains(r#"fill="red""#), "the read is marked on its node's timeline");
}

#[test]
fn unhealthy_cluster_fails_the_run_in_every_format() {
    let mut outcome = outcome(State::WrittenBy(1));
    outcome.doctor_problems.push("fail leader g1".to_owned());
    assert_conclusion(&outcome, 5, "FAILED: `doctor` still reports 1 problem.");
    assert_eq!(outcome.to_json()["doctor_problems"], json!(["fail leader g1"]));
    assert!(outcome.to_text().unwrap().contains("fail leader g1"));
    let page = render(&outcome).unwrap();
    assert!(page.contains("<title>The cluster did not") && page.contains("fail leader g1"));
}

#[test]
fn crash_fails_the_run_in_every_format() {
    let mut outcome = outcome(State::WrittenBy(1));
    outcome.crashes.push("n2 <panicked>".to_owned());
    assert_conclusion(&outcome, 5, "FAILED: a node stopped unexpectedly.");
    let json = outcome.to_json();
    assert_eq!((&json["passed"], &json["crashes"]), (&json!(false), &json!(["n2 <panicked>"])));
    assert!(outcome.to_text().unwrap().contains("n2 <panicked>"));
    let page = render(&outcome).unwrap();
    assert!(page.contains("<title>A node stopped") && page.contains("n2 &lt;panicked&gt;"));
}
