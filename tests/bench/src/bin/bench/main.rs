//! Benchmarks that need a running cluster.
//!
//! `cargo xtask bench` runs `compare`, or `nodes` or `churn` if you name them. For the others, run
//! `cargo build --release -p tidegate -p tidegate-bench`, then `target/release/bench <benchmark>`.
//! Each prints Markdown tables. Baselines are measured in the same run, in alternating rounds.

mod audit;
mod aws;
mod backup;
mod churn;
mod compare;
mod nodes;
mod process;
mod propagation;
mod stats;
mod urgent;

use std::{path::PathBuf, process::ExitCode};

use clap::{Parser, Subcommand};
use tidegate_bench::BoxError;

/// Run Tidegate's cluster benchmarks
#[derive(Debug, Parser)]
#[command(name = "bench")]
struct Cli {
    /// Path to the tidegate binary [default: next to this one]
    #[arg(long, global = true)]
    binary: Option<PathBuf>,
    #[command(subcommand)]
    benchmark: Benchmark,
}

#[derive(Debug, Subcommand)]
enum Benchmark {
    /// Compare Tidegate with other systems, and measure a million users
    Compare(compare::Args),
    /// Measure the cost of a read replica in clusters of different sizes
    Nodes(nodes::Args),
    /// Measure disk use, memory and start time while a constant number of users is replaced
    Churn(churn::Args),
    /// Measure end-to-end `GetUser` latency on the AWS endpoint
    Aws(aws::Args),
    /// Compare actual and reported propagation times
    Propagation(propagation::Args),
    /// Measure quarantine latency on an idle, busy or lagging cluster
    Urgent(urgent::Args),
    /// Measure backup size and backup and restore times
    Backup(backup::Args),
    /// Measure audit log searches at different log sizes under load
    Audit(audit::Args),
    /// Run the echo server (used internally by `compare`)
    #[command(hide = true)]
    Echo(compare::echo::Args),
}

async fn run(cli: Cli) -> Result<(), BoxError> {
    let sibling = std::env::current_exe()?.with_file_name("tidegate");
    let binary = std::path::absolute(cli.binary.unwrap_or(sibling))?;
    match cli.benchmark {
        Benchmark::Compare(args) => compare::run(&binary, &args).await,
        Benchmark::Nodes(args) => nodes::run(&binary, &args).await,
        Benchmark::Churn(args) => churn::run(&binary, &args).await,
        Benchmark::Aws(args) => aws::run(&binary, &args).await,
        Benchmark::Propagation(args) => propagation::run(&binary, &args).await,
        Benchmark::Urgent(args) => urgent::run(&binary, &args).await,
        Benchmark::Backup(args) => backup::run(&binary, &args).await,
        Benchmark::Audit(args) => audit::run(&binary, &args).await,
        Benchmark::Echo(args) => compare::echo::run(args).await,
    }
}

/// Use the same allocator as Tidegate, so that the echo baseline is fair.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main]
async fn main() -> ExitCode {
    match run(Cli::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error}");
            ExitCode::FAILURE
        }
    }
}
