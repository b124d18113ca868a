//! `tidegate check` passes on a correct cluster, even under faults, detects each injected bug, and
//! cleans up after itself.

use std::{
    io::{BufRead as _, BufReader},
    path::Path,
    process::Stdio,
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::harness::{Cluster, seed_or, tidegate, until, users, users_strong};

/// Lengths of the workload. A slow machine needs longer to exercise a guarantee at all.
const DURATIONS: [&str; 5] = ["3s", "6s", "12s", "24s", "60s"];

/// Runs `tidegate check`, and returns its exit code, JSON report and HTML report.
fn check(args: &[&str], profile: Option<&Path>) -> (Option<i32>, Value, String) {
    let dir = tempfile::tempdir().unwrap();
    let page = dir.path().join("page.html");
    let mut command = tidegate();
    if let Some(profile) = profile {
        command.arg("--profile").arg(profile);
    }
    let output = command.arg("check").args(args).args(["-o", "json", "--html"]).arg(&page).output();
    let output = output.unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    eprintln!("{}", String::from_utf8_lossy(&output.stderr));
    let report = serde_json::from_str(&stdout).unwrap();
    (output.status.code(), report, std::fs::read_to_string(page).unwrap())
}

fn verdicts<'a>(report: &'a Value, verdict: &str) -> Vec<&'a str> {
    let all = report["guarantees"].as_array().unwrap().iter();
    all.filter(|g| g["verdict"] == verdict).map(|g| g["name"].as_str().unwrap()).collect()
}

/// Asserts that a run passed, or was only too short to exercise every guarantee and fault.
#[track_caller]
fn assert_nothing_failed(code: Option<i32>, report: &Value) {
    let expected = if report["unknown"] == serde_json::json!([]) { 0 } else { 6 };
    assert_eq!(code, Some(expected), "{report:#}");
    assert!(verdicts(report, "unknown").is_empty(), "{report:#}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn detects_injected_bugs_and_cleans_up() {
    let cluster = Cluster::running().await;
    let profile = cluster.path().join("profile.toml");
    let before = users(&cluster.client(1).await, None).await.unwrap();
    let seed = seed_or(7).to_string();
    let run = |bug: &str, duration: &str| {
        let bug = if bug.is_empty() { Vec::new() } else { vec!["--inject-bug", bug] };
        let args = ["--duration", duration, "--clients", "6", "--pause", "20ms", "--seed", &seed];
        tokio::task::block_in_place(|| check(&[&args[..], &bug].concat(), Some(&profile)))
    };
    let covered = DURATIONS.iter().any(|duration| {
        let (code, report, page) = run("", duration);
        assert_nothing_failed(code, &report);
        assert!(page.contains("deny-persists"));
        let guarantees = report["guarantees"].as_array().unwrap().iter();
        let on_followers = guarantees.filter(|g| g["exercised_on_followers"] != 0).count();
        // Both token guarantees, monotonic reads, the staleness bound, waits and change sets.
        code == Some(0) && on_followers == 6
    });
    assert!(covered, "some guarantee was never exercised");
    for (bug, found) in [
        ("stale-read", &["token-floor", "read-your-writes"][..]),
        ("lost-write", &["acknowledged-writes-survive"]),
        ("vanishing-deny", &["deny-persists"]),
        ("split-change-set", &["change-sets-are-atomic"]),
        ("skipped-change", &["watch-misses-nothing"]),
    ] {
        let mut runs = DURATIONS.iter().map(|duration| run(bug, duration));
        let (code, report, page) = runs
            .find(|(_, report, _)| verdicts(report, "violated").iter().any(|b| found.contains(b)))
            .expect(bug);
        assert_eq!(code, Some(5), "{bug}");
        assert!(page.contains("A guarantee was violated"));
        let guarantees = report["guarantees"].as_array().unwrap();
        let evidence = guarantees
            .iter()
            .filter(|g| found.contains(&g["name"].as_str().unwrap()))
            .flat_map(|g| g["findings"].as_array().unwrap())
            .map(|f| f["evidence"].as_array().unwrap().len());
        assert!(evidence.clone().all(|n| (2..=4).contains(&n)), "{bug}: {report:#}");
        assert_eq!(report["leftovers"], serde_json::json!([]), "{bug}");
    }
    assert_eq!(users_strong(&cluster.client(1).await).await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn frozen_node_makes_the_result_unknown() {
    let cluster = Cluster::running().await;
    let mut command = tidegate();
    command.arg("--profile").arg(cluster.path().join("profile.toml"));
    command.args(["check", "--duration", "1s", "--settle", "4s", "--followers", "0"]);
    let report = cluster.path().join("report.json");
    command.arg("--report").arg(&report).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut checker = command.spawn().unwrap();
    let mut lines = BufReader::new(checker.stderr.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().starts_with("running under")));
    let pid = Pid::from_raw(cluster.pid(5).try_into().unwrap()).unwrap();
    kill_process(pid, Signal::STOP).unwrap();

    let status = until("the checker exits", async || checker.try_wait().unwrap()).await;
    let report: Value = serde_json::from_slice(&std::fs::read(report).unwrap()).unwrap();
    assert_eq!(status.code(), Some(6), "{report:#}");
    assert_eq!(verdicts(&report, "unknown"), ["acknowledged-writes-survive", "convergence"]);
    assert!(report["unknown"].to_string().contains("n5 "), "{report:#}");
}

/// Runs the checker against its own cluster, and returns the report.
fn check_under_faults(nodes: &str, duration: &str, faults: &str) -> Value {
    let seed = seed_or(rand::random()).to_string();
    let args = ["--local", nodes, "--duration", duration, "--nemesis", faults, "--pause", "60ms"];
    let (code, report, _) = check(&[&args[..], &["--seed", &seed]].concat(), None);
    assert_nothing_failed(code, &report);
    assert!(!report["faults"].as_array().unwrap().is_empty(), "{report:#}");
    println!("{report:#}");
    report
}

#[test]
#[ignore = "integration tier"]
fn all_guarantees_hold_under_kills_pauses_partitions_and_delays() {
    check_under_faults("5", "12s", "kill,pause,partition,delay");
}

#[test]
#[ignore = "integration tier"]
fn all_guarantees_hold_under_voter_changes_and_disk_replacements() {
    let covered = ["12s", "24s", "60s"].iter().any(|duration| {
        let report = check_under_faults("7", duration, "voters,disk");
        report["voter_changes"] != 0 && report["replaced_disks"] != 0
    });
    assert!(covered, "one of the faults was never injected");
}

#[test]
#[ignore = "integration tier"]
fn all_guarantees_hold_on_slow_and_broken_links() {
    check_under_faults("5", "20s", "bandwidth,one-way,broken-link");
}

#[test]
#[ignore = "integration tier"]
fn all_guarantees_hold_under_damaged_stores() {
    check_under_faults("5", "15s", "damage");
}

mod soak {
    #[test]
    #[ignore = "soak test"]
    fn all_guarantees_hold_on_nine_nodes() {
        let duration = format!("{}s", crate::harness::soak_duration().as_secs());
        let faults = "kill,pause,partition,delay,bandwidth,one-way,broken-link,voters,disk,damage";
        super::check_under_faults("9", &duration, faults);
    }
}
