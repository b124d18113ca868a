//! End-to-end tests of the `nodes` world: runs are deterministic, fixed seeds pass and injected
//! bugs are detected.

use std::process::{Command, Output};

use tidegate_sim::counts::Counts;

/// Seeds that failed in the past. In seed 2, a write acknowledged on retry reported the revision of
/// the retry.
const REGRESSIONS: [u64; 1] = [2];

/// Runs the simulator once per argument list, in parallel.
fn run_parallel<const N: usize>(runs: [&[&str]; N]) -> [Output; N] {
    let started = runs.map(|args| {
        println!("cd tests/sim && cargo run --package tidegate-sim -- {}", args.join(" "));
        let mut command = Command::new(env!("CARGO_BIN_EXE_tidegate-sim"));
        command.args(args).stdout(std::process::Stdio::piped()).spawn().unwrap()
    });
    started.map(|child| child.wait_with_output().unwrap())
}

fn stdout_text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Parses the number of violations from a run's summary line.
fn violation_count(stdout: &str) -> Option<usize> {
    let summary = stdout.lines().find(|line| line.contains(" faults injected in "))?;
    summary.strip_suffix(" violations")?.rsplit_once(' ')?.1.parse().ok()
}

#[test]
#[ignore = "integration tier"]
fn runs_are_deterministic() {
    let args = ["--in-process", "--seed", "3", "--seconds", "9", "--trace", "debug"];
    let [first, second] = run_parallel([&args, &args]);
    assert!(first.status.success(), "{}", stdout_text(&first).lines().last().unwrap_or_default());
    assert!(first.stdout.len() > 1_000_000, "only {} bytes were traced", first.stdout.len());
    if first.stdout != second.stdout {
        let (first, second) = (stdout_text(&first), stdout_text(&second));
        let first_difference = first.lines().zip(second.lines()).find(|(a, b)| a != b);
        panic!("two runs of one seed differ: {first_difference:?}");
    }
}

#[test]
#[ignore = "integration tier"]
fn regression_seeds_pass() {
    let [a, b] = [REGRESSIONS[0], 12].map(|seed| seed.to_string());
    let args_for = |seed| ["--in-process", "--emit-counts", "--seconds", "30", "--seed", seed];
    let mut counts = Counts::default();
    for output in run_parallel([&args_for(&a), &args_for(&b)]) {
        let stdout = stdout_text(&output);
        assert!(output.status.success(), "{stdout}");
        stdout.lines().for_each(|line| _ = counts.parse_line(line));
    }
    println!("{counts}");
    let missed = counts.missed();
    assert!(!missed.iter().any(|name| name.ends_with(", on followers")), "{missed:?}");
    assert!(!missed.contains(&"rule watch-misses-nothing"), "{missed:?}");
}

#[test]
#[ignore = "integration tier"]
fn writes_resume_after_the_loss_of_each_region() {
    let args_for =
        |seed| ["--in-process", "--scenario", "scenarios/region-loss.toml", "--seed", seed];
    for output in run_parallel([&args_for("0"), &args_for("1")]) {
        assert!(output.status.success(), "{}", stdout_text(&output));
    }
}

#[test]
#[ignore = "integration tier"]
fn spares_replace_only_dead_voters() {
    let args_for = |seed| ["--in-process", "--scenario", "scenarios/spares.toml", "--seed", seed];
    for output in run_parallel([&args_for("0"), &args_for("1")]) {
        assert!(output.status.success(), "{}", stdout_text(&output));
    }
}

#[test]
#[ignore = "integration tier"]
fn operator_errors_are_harmless_or_reported() {
    let args_for = |scenario, seeds| ["--shrink", "0", "--scenario", scenario, "--seeds", seeds];
    // Seed 3 forks. In seed 6, a partitioned leader meets followers that have lost data.
    let lost = args_for("scenarios/majority-store-loss.toml", "3..8");
    let errors = |seeds| args_for("scenarios/operator-errors.toml", seeds);
    // In seed 13, a voter with a new disk loses power while it rejoins.
    let outputs = run_parallel([&lost, &errors("0..3"), &errors("13..14")]);
    for output in &outputs {
        assert!(output.status.success(), "{}", stdout_text(output));
    }
    assert!(stdout_text(&outputs[0]).contains("reported as forks"));
}

#[test]
#[ignore = "integration tier"]
fn damaged_stores_heal() {
    let scenario = "scenarios/damaged-disks.toml";
    let args_for = |seed| ["--in-process", "--emit-counts", "--scenario", scenario, "--seed", seed];
    for output in run_parallel([&args_for("3"), &args_for("4")]) {
        let stdout = stdout_text(&output);
        assert!(output.status.success(), "{stdout}");
        let healed = stdout.lines().find_map(|line| line.split_once("damaged stores healed\t"));
        assert!(healed.is_some_and(|(_, count)| count != "0"), "{stdout}");
    }
}

#[test]
#[ignore = "integration tier"]
fn hostile_peer_exercises_every_rpc_without_breach() {
    // In seed 11, a voter gets a new disk while the small Raft group's voter withholds all data.
    let [output] = run_parallel([&[
        "--shrink",
        "0",
        "--scenario",
        "scenarios/hostile-peer.toml",
        "--seeds",
        "9..12",
    ]]);
    let stdout = stdout_text(&output);
    assert!(output.status.success(), "{stdout}");
    let protocol = include_str!("../../../../../proto/tidegate/peer/v1/peer.proto");
    for (rpc, _) in
        protocol.lines().filter_map(|line| line.trim().strip_prefix("rpc ")?.split_once('('))
    {
        assert!(
            stdout.contains(&format!("hostile {rpc}")),
            "the adversary never sent {rpc}:\n{stdout}"
        );
    }
}

#[test]
#[ignore = "integration tier"]
fn detects_skipped_syncs() {
    for seeds in [["1", "4"], ["8", "10"], ["15", "20"]] {
        let args_for =
            |seed| ["--in-process", "--seconds", "20", "--bug", "skip-sync", "--seed", seed];
        let outputs = run_parallel([&args_for(seeds[0]), &args_for(seeds[1])]);
        // The bug can also show in two other ways. A node whose store is empty after a crash counts
        // as new, and too many of those make the cluster unavailable. A node that sees a peer's log
        // regress aborts the process. Neither happens with working syncs.
        let is_detected = |o: &Output| {
            let stdout = stdout_text(o);
            o.status.code().is_none()
                || stdout.contains("the cluster did not recover")
                || violation_count(&stdout).is_some_and(|count| count > 0)
        };
        if outputs.iter().any(|o| !o.status.success() && is_detected(o)) {
            return;
        }
    }
    panic!("none of six seeds detected the skipped syncs");
}

#[test]
#[ignore = "integration tier"]
fn detects_a_wait_that_skips_followers() {
    // These seeds have a heavy load, and so many waits.
    let is_detected = [["0", "5"], ["10", "15"], ["20", "25"], ["30", "35"]].iter().any(|seeds| {
        let bug = "wait-skips-followers";
        let args_for = |seed| ["--in-process", "--seconds", "40", "--bug", bug, "--seed", seed];
        let outputs = run_parallel([&args_for(seeds[0]), &args_for(seeds[1])]);
        outputs.iter().map(stdout_text).any(|stdout| {
            stdout.lines().any(|line| line.contains("is visible: at") && line.contains(", f"))
        })
    });
    assert!(is_detected, "none of eight seeds found a follower without a propagated write");
}

#[test]
#[ignore = "integration tier"]
fn detects_split_change_sets_and_a_watch_that_skips_changes() {
    for (bug, symptom) in [
        ("split-change-sets", "decided on a part of change set"),
        ("watch-skips-changes", "did not report revision"),
    ] {
        let args_for = |seed| ["--in-process", "--seconds", "20", "--bug", bug, "--seed", seed];
        let is_detected = [["1", "2"], ["3", "4"], ["7", "11"]].iter().any(|seeds| {
            let outputs = run_parallel([&args_for(seeds[0]), &args_for(seeds[1])]);
            outputs.iter().any(|output| stdout_text(output).contains(symptom))
        });
        assert!(is_detected, "none of six seeds detected {bug}");
    }
}

#[test]
#[ignore = "integration tier"]
fn faults_do_not_grant_extra_sign_in_attempts() {
    let [output] = run_parallel([&[
        "--shrink",
        "0",
        "--scenario",
        "scenarios/password-guessing.toml",
        "--seeds",
        "0..2",
    ]]);
    assert!(output.status.success(), "{}", stdout_text(&output));
}

#[test]
#[ignore = "integration tier"]
fn deleted_keys_stay_deleted_after_power_loss() {
    let scenario = "scenarios/power-loss.toml";
    let [output] = run_parallel([&["--shrink", "0", "--scenario", scenario, "--seeds", "0..2"]]);
    let stdout = stdout_text(&output);
    assert!(output.status.success(), "{stdout}");
    for outcome in ["restarts that waited for a leader", "restarts that served without a leader"] {
        assert!(stdout.contains(outcome), "no {outcome}:\n{stdout}");
    }
}

#[test]
#[ignore = "integration tier"]
fn members_are_never_seen_without_their_policies() {
    let scenario = "scenarios/organizations.toml";
    let [output] = run_parallel([&["--shrink", "0", "--scenario", scenario, "--seeds", "0..2"]]);
    let stdout = stdout_text(&output);
    assert!(output.status.success(), "{stdout}");
    for outcome in [
        "first decisions for a new member",
        "roles that an SCP protected in a race",
        "decisions with a former parent's SCP",
        "SCP checks: strong",
        "SCP checks on followers: at least as fresh",
        "SCP checks on followers: staleness bound",
        "SCP checks on followers: propagated write is visible",
    ] {
        assert!(stdout.contains(outcome), "no {outcome}:\n{stdout}");
    }
}

#[test]
#[ignore = "integration tier"]
fn only_inactive_users_are_disabled() {
    let scenario = "scenarios/inactivity.toml";
    let [output] = run_parallel([&["--shrink", "0", "--scenario", scenario, "--seeds", "0..2"]]);
    let stdout = stdout_text(&output);
    assert!(output.status.success(), "{stdout}");
    for outcome in ["users disabled", "warned users seen only by an isolated node"] {
        assert!(stdout.contains(outcome), "no {outcome}:\n{stdout}");
    }
}

#[test]
#[ignore = "integration tier"]
fn sessions_resume_after_a_restart_with_clocks_a_year_ahead() {
    let scenario = "scenarios/wrong-clocks.toml";
    let [output] = run_parallel([&["--shrink", "0", "--scenario", scenario, "--seed", "392"]]);
    assert!(output.status.success(), "{}", stdout_text(&output));
}

#[test]
#[ignore = "integration tier"]
fn wrong_clocks_do_not_poison_raft_groups() {
    let scenario = "scenarios/wrong-clocks.toml";
    let [output] = run_parallel([&["--shrink", "0", "--scenario", scenario, "--seeds", "0..2"]]);
    let stdout = stdout_text(&output);
    assert!(output.status.success(), "{stdout}");
    for outcome in ["jumps of a minority", "group times reset"] {
        assert!(stdout.contains(outcome), "no {outcome}:\n{stdout}");
    }
}

#[test]
#[ignore = "integration tier"]
fn a_restarted_node_asks_its_peers_first() {
    let scenario = "scenarios/missed-deletion.toml";
    let [output] = run_parallel([&["--shrink", "0", "--scenario", scenario, "--seed", "0"]]);
    assert!(output.status.success(), "{}", stdout_text(&output));
}

#[test]
#[ignore = "integration tier"]
fn staleness_bounds_include_suspensions() {
    let scenario = "scenarios/suspend.toml";
    let [output] = run_parallel([&["--shrink", "0", "--scenario", scenario, "--seed", "0"]]);
    assert!(output.status.success(), "{}", stdout_text(&output));
}
