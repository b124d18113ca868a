//! Measures one workload shape and policy count. Each engine is verified, then timed in interleaved
//! rounds.

use std::time::{Duration, Instant};

use crate::{
    engine::{self, Runner},
    workload::{Shape, TestRequest},
};

/// Benchmark parameters.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    /// Number of distinct requests.
    pub(crate) requests: usize,
    /// Number of rounds. Every engine runs once per round.
    pub(crate) rounds: usize,
    /// Time limit per engine and round. A slow engine gets a different slice of the requests in
    /// each round.
    pub(crate) time_limit: Duration,
    /// Seed for request generation.
    pub(crate) seed: u64,
}

/// Results for one engine.
pub(crate) struct Row {
    pub(crate) name: &'static str,
    /// Number of requests verified. Only those are timed.
    pub(crate) verify: usize,
    /// Number of wrong decisions.
    pub(crate) mismatches: usize,
    pub(crate) first_mismatch: Option<TestRequest>,
    /// Microseconds per decision, for each round.
    pub(crate) decide: Vec<f64>,
    /// Like `decide`, but including request construction.
    pub(crate) build_and_decide: Vec<f64>,
    /// Microseconds to load the policies, for each round.
    pub(crate) load: Vec<f64>,
    /// Heap bytes retained by the loaded policies.
    pub(crate) bytes: isize,
}

/// Results of all engines for one shape and policy count.
pub(crate) struct Cell {
    pub(crate) shape: Shape,
    pub(crate) policies: usize,
    /// Total size of the policy documents.
    pub(crate) json_bytes: usize,
    pub(crate) rows: Vec<Row>,
    /// Errors from engines that could not load the policies.
    pub(crate) skipped: Vec<String>,
}

/// Measures `count` policies on the first engine and on those whose name contains one of the
/// comma-separated strings in `only`.
pub(crate) fn measure_cell(shape: Shape, count: usize, plan: Plan, only: &str) -> Cell {
    let policies = shape.policies(count);
    let inputs = shape.requests(count, plan.requests, plan.seed);
    let text = policies.iter().map(|policy| policy.to_json().len()).sum();
    let (mut runners, mut rows, mut skipped) = (Vec::new(), Vec::new(), Vec::new());
    for load in engine::ALL {
        match load(&policies) {
            Ok(runner)
                if !runners.is_empty()
                    && !only.split(',').any(|text| runner.name().contains(text)) => {}
            Ok(mut runner) => {
                let row = verify(&mut *runner, &inputs, plan);
                runner.prepare(&inputs[..row.verify]);
                rows.push(row);
                runners.push(runner);
            }
            Err(reason) => skipped.push(reason),
        }
    }
    for round in 0..plan.rounds {
        for offset in 0..runners.len() {
            let index = (offset + round) % runners.len();
            run_round(&mut *runners[index], &mut rows[index], &inputs, round, plan);
        }
    }
    Cell { shape, policies: count, json_bytes: text, rows, skipped }
}

/// Verifies decisions in order until all are checked or the time for all rounds is used up.
fn verify(runner: &mut dyn Runner, inputs: &[TestRequest], plan: Plan) -> Row {
    let (start, budget) = (Instant::now(), plan.time_limit * rounds(plan));
    let (mut verify, mut mismatches, mut first_mismatch) = (0, 0, None);
    for input in inputs {
        if verify >= plan.rounds && start.elapsed() > budget {
            break;
        }
        verify += 1;
        if runner.is_allowed(input) != input.allowed {
            mismatches += 1;
            first_mismatch.get_or_insert_with(|| input.clone());
        }
    }
    Row {
        name: runner.name(),
        verify,
        mismatches,
        first_mismatch,
        decide: Vec::new(),
        build_and_decide: Vec::new(),
        load: Vec::new(),
        bytes: runner.bytes(),
    }
}

fn rounds(plan: Plan) -> u32 {
    u32::try_from(plan.rounds).unwrap_or(u32::MAX)
}

fn run_round(
    runner: &mut dyn Runner,
    row: &mut Row,
    inputs: &[TestRequest],
    round: usize,
    plan: Plan,
) {
    let range = if row.verify == inputs.len() {
        0..row.verify
    } else {
        let part = row.verify / plan.rounds;
        round * part..(round + 1) * part
    };
    let micros_per_op = |time: Duration, count: usize| time.as_secs_f64() * 1e6 / count as f64;
    row.decide.push(micros_per_op(runner.decide(range.clone()), range.len()));
    let count = range.len();
    row.build_and_decide.push(micros_per_op(runner.build_and_decide(&inputs[range]), count));
    // Loading is fast, so repeat it until timer error is negligible.
    let (mut time, mut loads) = (Duration::ZERO, 0);
    while loads < 3 || time < Duration::from_millis(20) {
        time += runner.load();
        loads += 1;
    }
    row.load.push(micros_per_op(time, loads));
}
