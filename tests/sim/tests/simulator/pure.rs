//! Tests of the `pure` world (replication state machines only): invariants hold, every fault and
//! invariant is exercised, and runs are deterministic.

use std::process::Command;

use tidegate_sim::pure::{
    counts::PureCounts,
    run::{PureSettings, run},
};

/// Enough seeds to inject every kind of fault and check every invariant. A test asserts this.
const SEEDS: u64 = 120;

/// Seeds that failed in the past.
///
/// - 96, 191: a duplicated pull got two replies from different states, and their pages were merged
///   as one catch-up.
/// - 6873: a node that had received unpublished records mistook a read failure for end of data.
///   The fix for 49245 makes this harmless.
/// - 49245, 52981: a source sent pages that were not durable, lost them and then reported no more,
///   so the puller treated a partial catch-up as complete.
/// - 62065: pulls alternated between two terminated nodes whose removal had not arrived yet,
///   although live nodes were available.
/// - 3003039: a leader outside the directory missed an acknowledgment, and never got a report.
/// - 3006009: a new read replica answered pings, but no voter sent it a digest.
///
/// The first and third also exist as injected bugs.
const REGRESSIONS: [u64; 8] = [96, 191, 6873, 49_245, 52_981, 62_065, 3_003_039, 3_006_009];

fn assert_seeds_pass(seeds: impl Iterator<Item = u64>) -> PureCounts {
    let mut totals = PureCounts::default();
    for seed in seeds {
        let outcome = run(&PureSettings { seed, ..PureSettings::default() }).unwrap();
        assert!(
            outcome.violations.is_empty(),
            "cargo run --package tidegate-sim -- --world pure --seed {seed}\n{:#?}",
            outcome.violations
        );
        totals += &outcome.counts;
    }
    totals
}

#[test]
fn seeds_pass_with_full_coverage() {
    let (first, second) = std::thread::scope(|scope| {
        let even = scope.spawn(|| assert_seeds_pass((0..SEEDS).step_by(2)));
        let odd = assert_seeds_pass((1..SEEDS).step_by(2));
        (even.join().unwrap(), odd)
    });
    let mut totals = first;
    totals += &second;
    assert_eq!(totals.missed(), [""; 0], "not covered in {SEEDS} seeds");
}

#[test]
fn regression_seeds_pass() {
    assert_seeds_pass(REGRESSIONS.into_iter());
}

#[test]
fn runs_are_deterministic() {
    let trace = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tidegate-sim"));
        command.args(["--world", "pure", "--seed", "5", "--trace", "events"]);
        command.output().unwrap().stdout
    };
    let first = trace();
    assert!(first.len() > 500_000, "only {} bytes were traced", first.len());
    assert!(first == trace(), "two runs of one seed differ");
}
