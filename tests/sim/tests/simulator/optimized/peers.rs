//! Timed checks of the peer protocol, on bad links and after restarts.

use std::process::Command;

fn check(name: &str) {
    let scenario = format!("scenarios/peers/{name}.toml");
    let args = ["--in-process", "--scenario", &scenario, "--seed", "0"];
    println!("cd tests/sim && cargo run --package tidegate-sim -- {}", args.join(" "));
    let output = Command::new(env!("CARGO_BIN_EXE_tidegate-sim")).args(args).output().unwrap();
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|s| String::from_utf8_lossy(s));
    assert!(output.status.success(), "{stdout}{stderr}");
}

#[test]
#[ignore = "integration tier"]
fn nodes_catch_up_over_a_slow_link() {
    check("slow-link");
}

#[test]
#[ignore = "integration tier"]
fn all_regions_work_around_a_broken_link() {
    check("broken-link");
}

#[test]
#[ignore = "integration tier"]
fn replica_behind_nat_receives_changes_and_quarantines() {
    check("nat");
}

#[test]
#[ignore = "integration tier"]
fn node_with_a_hung_disk_refuses_a_deleted_key() {
    check("hung-disk");
}

#[test]
#[ignore = "integration tier"]
fn restarted_node_briefly_asks_its_peers_before_it_decides() {
    check("restart");
}

#[test]
#[ignore = "integration tier"]
fn leaders_spread_over_the_voters_and_stay() {
    check("balance");
}
