//! Runs of the simulator as a program: the same seed gives the same bytes, seeds keep the promises, and a system that is broken on
//! purpose is found out.

use std::process::{Command, Output};

/// Seeds that once broke a promise. 2: a write that was acknowledged at its second try had the revision of the repetition.
const REGRESSIONS: [u64; 1] = [2];

/// Runs the simulator once per argument list, in parallel. `TIDEGATE_SIM` selects another build.
fn side_by_side<const N: usize>(runs: [&[&str]; N]) -> [Output; N] {
    let program =
        std::env::var_os("TIDEGATE_SIM").unwrap_or(env!("CARGO_BIN_EXE_tidegate-sim").into());
    let started = runs.map(|args| {
        println!("cd crates/sim && cargo run --package tidegate-sim -- {}", args.join(" "));
        let mut command = Command::new(&program);
        command.args(args).stdout(std::process::Stdio::piped()).spawn().unwrap()
    });
    started.map(|child| child.wait_with_output().unwrap())
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn a_seed_gives_the_same_run_byte_for_byte() {
    let args = ["--here", "--seed", "3", "--seconds", "9", "--trace", "debug"];
    let [first, second] = side_by_side([&args, &args]);
    assert!(first.status.success(), "{}", text(&first).lines().last().unwrap_or_default());
    assert!(first.stdout.len() > 1_000_000, "only {} bytes were traced", first.stdout.len());
    if first.stdout != second.stdout {
        let (first, second) = (text(&first), text(&second));
        let differ = first.lines().zip(second.lines()).find(|(a, b)| a != b);
        panic!("the same seed gave another run: {differ:?}");
    }
}

#[test]
fn seeds_keep_the_promises() {
    let [a, b] = [REGRESSIONS[0], 12].map(|seed| seed.to_string());
    let of = |seed| ["--here", "--seconds", "30", "--seed", seed];
    for output in side_by_side([&of(&a), &of(&b)]) {
        assert!(output.status.success(), "{}", text(&output));
    }
}

#[test]
#[ignore = "integration tier"]
fn mistakes_of_operators_lose_nothing_or_are_named() {
    let of = |scenario, seeds| ["--shrink", "0", "--scenario", scenario, "--seeds", seeds];
    // In seed 6 a leader that was cut off meets followers that have forgotten.
    let lost = of("scenarios/most-stores-lost.toml", "4..8");
    let outputs = side_by_side([&lost, &of("scenarios/mistakes.toml", "0..3")]);
    for output in &outputs {
        assert!(output.status.success(), "{}", text(output));
    }
    assert!(text(&outputs[0]).contains("named as two histories"));
}

#[test]
#[ignore = "integration tier"]
fn a_hostile_peer_sends_every_message_and_gains_nothing() {
    // In seed 11 a voter gets a new disk while the small group's voter gives it nothing.
    let [output] = side_by_side([&[
        "--shrink",
        "0",
        "--scenario",
        "scenarios/hostile-peer.toml",
        "--seeds",
        "9..12",
    ]]);
    let said = text(&output);
    assert!(output.status.success(), "{said}");
    let protocol = include_str!("../../../../proto/tidegate/peer/v1/peer.proto");
    for (call, _) in
        protocol.lines().filter_map(|line| line.trim().strip_prefix("rpc ")?.split_once('('))
    {
        assert!(said.contains(&format!("hostile {call}")), "it sends no {call}:\n{said}");
    }
}

#[test]
#[ignore = "integration tier"]
fn a_disk_that_lies_about_its_syncs_is_found_out() {
    for seeds in [["30", "50"], ["33", "34"], ["35", "37"]] {
        let of = |seed| ["--here", "--seconds", "20", "--bug", "skip-sync", "--seed", seed];
        let outputs = side_by_side([&of(seeds[0]), &of(seeds[1])]);
        // A node whose store is empty after a crash counts as new: where too many do, the cluster serves nobody any more.
        // And one that sees another's log go back stops the process by itself. No seed that syncs does either.
        let signs = ["promises broken", "not served again"];
        let found = |o: &Output| {
            o.status.code().is_none() || signs.iter().any(|sign| text(o).contains(sign))
        };
        if outputs.iter().any(|o| !o.status.success() && found(o)) {
            return;
        }
    }
    panic!("six seeds did not find that nothing is synced: the checks do not bite");
}

#[test]
#[ignore = "integration tier"]
fn no_fault_gives_a_guesser_more_tries() {
    let [output] = side_by_side([&[
        "--shrink",
        "0",
        "--scenario",
        "scenarios/password-guessing.toml",
        "--seeds",
        "0..2",
    ]]);
    assert!(output.status.success(), "{}", text(&output));
}
