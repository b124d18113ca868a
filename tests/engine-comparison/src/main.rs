//! Benchmarks Tidegate's in-process policy evaluation against other engines, interleaved on one
//! core.

mod allocator;
mod engine;
mod measure;
mod policy;
mod report;
mod workload;

use std::{process::ExitCode, time::Duration};

use clap::Parser;

use crate::{measure::Plan, workload::Shape};

/// Policy counts to measure. Each policy has eight statements.
const POLICIES: [usize; 3] = [1, 10, 50];

/// Benchmark policy engines and print the results as Markdown
#[derive(Debug, Parser)]
struct Options {
    /// Distinct requests per workload, half of which are allowed
    #[arg(long, default_value_t = 100_000)]
    requests: usize,
    /// Number of rounds
    ///
    /// Every engine runs once per round, and the order rotates.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Time limit per engine and round
    ///
    /// An engine that is too slow for all requests gets a different slice of them in each round.
    #[arg(long, default_value_t = 1.0)]
    seconds: f64,
    /// Seed for request generation
    #[arg(long, default_value_t = 7)]
    seed: u64,
    /// Comma-separated substrings of the engine names to run
    ///
    /// "Tidegate, composed" always runs, because it is the baseline for ratios.
    #[arg(long, default_value = "")]
    only: String,
}

/// Fails if Tidegate, the first engine, returns a wrong decision.
fn main() -> ExitCode {
    let options = Options::parse();
    let plan = Plan {
        requests: options.requests.max(8),
        rounds: options.rounds.max(1),
        time_limit: Duration::from_secs_f64(options.seconds),
        seed: options.seed,
    };
    let mut cells = Vec::new();
    for shape in Shape::ALL {
        for policies in POLICIES {
            eprintln!("{}, {policies} policies", shape.title());
            cells.push(measure::measure_cell(shape, policies, plan, &options.only));
        }
    }
    let flags = if cfg!(feature = "rustfs") { " --features rustfs" } else { "" };
    let command = format!(
        "cargo run --release{flags} --manifest-path tests/engine-comparison/Cargo.toml -- \
         --requests {} --rounds {} --seconds {} --seed {}",
        plan.requests, plan.rounds, options.seconds, plan.seed
    );
    report::print(&cells, &command, plan.requests);
    let has_mismatch =
        cells.iter().filter_map(|cell| cell.rows.first()).any(|row| row.mismatches > 0);
    if has_mismatch { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}
