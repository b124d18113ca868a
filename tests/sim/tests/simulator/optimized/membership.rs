//! Membership runs: scenarios that once broke a cluster, and random seeds.

use std::process::Command;

fn check(scenario: &str, seeds: &str) {
    let output = Command::new(env!("CARGO_BIN_EXE_tidegate-sim"))
        .args(["--scenario", &format!("scenarios/{scenario}.toml")])
        .args(["--shrink", "0", "--seeds", seeds])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
#[ignore = "integration tier"]
fn voter_misses_a_change() {
    check("membership/voter-misses-a-change", "0..1");
}

#[test]
#[ignore = "integration tier"]
fn empty_voter_meets_stale_voter() {
    check("membership/empty-voter-meets-stale-voter", "0..3");
}

#[test]
#[ignore = "integration tier"]
fn first_node_loses_its_disk() {
    check("membership/first-node-loses-its-disk", "0..1");
}

#[test]
#[ignore = "integration tier"]
fn new_voters_never_start() {
    check("membership/new-voters-never-start", "0..1");
}

#[test]
#[ignore = "integration tier"]
fn voter_replaced_while_rejoining() {
    check("membership/voter-replaced-while-rejoining", "0..3");
}

#[test]
#[ignore = "integration tier"]
fn former_voter_returns_at_once() {
    check("membership/former-voter-returns-at-once", "0..3");
}

#[test]
#[ignore = "integration tier"]
fn node_joins_after_two_recoveries() {
    check("membership/node-joins-after-two-recoveries", "0..1");
}

#[test]
#[ignore = "integration tier"]
fn old_disk_follows_new_disk() {
    check("membership/old-disk-follows-new-disk", "0..1");
}

#[test]
#[ignore = "integration tier"]
fn recovery_discards_a_claim() {
    check("membership/recovery-discards-a-claim", "0..1");
    check("membership", "4025..4026");
}

#[test]
#[ignore = "integration tier"]
fn voter_starts_from_a_recent_copy() {
    check("membership/voter-starts-from-a-recent-copy", "0..3");
    check("membership", "4052..4053");
}

#[test]
#[ignore = "integration tier"]
fn failures_from_random_seeds() {
    for name in ["change-replaced-in-joint-state", "recovery-on-a-removed-node"] {
        check(&format!("membership/{name}"), "0..1");
    }
}

#[test]
#[ignore = "integration tier"]
fn recoveries_raise_no_false_alarms() {
    for seed in [1068, 1109, 1450, 1527, 1776, 8029, 10527, 17043, 18247, 20516] {
        check("membership", &format!("{seed}..{}", seed + 1));
    }
}

#[test]
#[ignore = "integration tier"]
fn doctor_names_a_step_after_overlapping_disk_losses() {
    for seed in [1225, 1257, 1387, 1704, 5141, 6190, 7214, 11074, 12191, 12424, 13420, 13435] {
        check("membership", &format!("{seed}..{}", seed + 1));
    }
}

#[test]
#[ignore = "integration tier"]
fn doctor_names_a_new_node_that_is_stuck() {
    check("membership", "14387..14388");
}

#[test]
#[ignore = "integration tier"]
fn outdated_nodes_do_not_refill_each_other() {
    check("membership", "14571..14572");
}

#[test]
#[ignore = "integration tier"]
fn seed_gets_a_new_disk_after_the_preview() {
    check("membership", "14940..14941");
}

#[test]
#[ignore = "integration tier"]
fn recovers_if_every_store_is_new_or_restored() {
    check("membership", "15255..15256");
}

#[test]
#[ignore = "integration tier"]
fn recovers_on_other_voters_if_the_chosen_one_has_discarded_changes() {
    check("membership", "19286..19287");
}

#[test]
#[ignore = "integration tier"]
fn resumes_a_migration_that_the_recovered_directory_has_lost() {
    check("membership", "19538..19539");
}

#[test]
#[ignore = "integration tier"]
fn advises_a_restore_if_only_a_partial_copy_is_left() {
    check("membership", "20203..20204");
}

#[test]
#[ignore = "integration tier"]
fn old_leader_returns_before_the_last_step_of_a_recovery() {
    check("membership", "22697..22698");
}

#[test]
#[ignore = "integration tier"]
fn outgoing_voter_wins_an_election() {
    check("membership", "16369..16370");
}

#[test]
#[ignore = "integration tier"]
fn recoveries_are_deterministic() {
    let trace = || {
        let output = Command::new(env!("CARGO_BIN_EXE_tidegate-sim"))
            .args(["--scenario", "scenarios/membership/node-joins-after-two-recoveries.toml"])
            .args(["--in-process", "--seed", "0", "--trace", "debug,openraft=off"])
            .output();
        output.unwrap().stdout
    };
    let first = trace();
    assert!(first.len() > 300_000, "only {} bytes were traced", first.len());
    assert!(first == trace(), "two runs of one seed differ");
}

#[test]
#[ignore = "integration tier"]
fn only_some_recovered_groups_survive() {
    check("membership", "436..437");
}

#[test]
#[ignore = "integration tier"]
fn first_node_wipes_its_store_and_has_no_peers() {
    check("membership", "438..439");
}

#[test]
#[ignore = "integration tier"]
fn random_steps() {
    check("membership", "0..5");
}

#[test]
#[ignore = "integration tier"]
fn default_seeds_detect_injected_bugs() {
    for (bug, symptom) in [("reuse-raft-id", "went back"), ("promote-early", "early: it was added")]
    {
        // The membership runs among the seeds of the integration tier.
        let is_detected = ["6", "8", "9", "16", "18", "19"].iter().any(|seed| {
            let output = Command::new(env!("CARGO_BIN_EXE_tidegate-sim"))
                .args(["--world", "nodes", "--in-process", "--seconds", "60"])
                .args(["--bug", bug, "--seed", seed])
                .output()
                .unwrap();
            !output.status.success() && String::from_utf8_lossy(&output.stdout).contains(symptom)
        });
        assert!(is_detected, "no seed detects {bug}");
    }
}
