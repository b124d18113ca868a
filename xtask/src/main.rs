//! Development tasks: the test tiers beyond `cargo test`, repository checks, code generation
//! and packaging.

mod catalog;
mod generate;
mod runner;
mod tidy;
mod tiers;

use std::{
    env,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Parser, Subcommand};

use crate::runner::{Runner, Step};

/// Development tasks for Tidegate. With the CI variable set, a skipped step is a failure.
#[derive(Debug, Parser)]
#[command(name = "xtask", bin_name = "cargo xtask")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the checks that take seconds: conventions, formatting and dependencies
    Check,
    /// Run the integration tier: `check`, clippy, cluster tests, real clients and the docs
    Integration {
        /// Run only these steps
        steps: Vec<String>,
    },
    /// Run the standard release checks: advisories, timing, floods, packages and real tools
    ReleaseChecks {
        /// Run only these steps
        steps: Vec<String>,
    },
    /// Run the release checks that take hours: long simulations, long faults and benchmarks
    ///
    /// For a shorter run, set `SOAK_PERCENT` to a number from 1 to 100.
    Soak {
        /// Run only these steps
        steps: Vec<String>,
    },
    /// Run an optimized build of the simulator
    #[command(disable_help_flag = true)]
    Sim {
        /// Arguments of the simulator; see `cargo xtask sim --help`
        #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
        args: Vec<String>,
    },
    /// Compare Tidegate with other systems, and update the performance page
    #[command(disable_help_flag = true)]
    Bench {
        /// Arguments of `tests/bench/run`; see `cargo xtask bench --help`
        #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
        args: Vec<String>,
    },
    /// Build the release archive, the Python wheel, the OCI image and the Helm chart
    #[command(disable_help_flag = true)]
    Dist {
        /// Arguments of `deploy/dist`; see `cargo xtask dist --help`
        #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
        args: Vec<String>,
    },
    /// Apply automatic lint fixes and format the code
    Fix,
    /// Check the repository's conventions
    Tidy,
    /// Generate `crates/base/proto`, the action catalog and the permissions reference from `proto/`
    Generate,
    /// Pack the service authorization reference into the file that the policy crate embeds
    Catalog {
        /// The reference, with one JSON object per line and service
        source: PathBuf,
    },
}

/// Returns the workspace root.
fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().unwrap_or(here).to_path_buf()
}

/// Reports an invalid `SOAK_PERCENT`, with which the steps would test nothing.
fn check_soak_percent() -> bool {
    let Ok(text) = env::var("SOAK_PERCENT") else { return true };
    let is_valid = (1..=100).any(|percent: u8| percent.to_string() == text);
    if !is_valid {
        eprintln!("invalid SOAK_PERCENT `{text}`: expected a whole number from 1 to 100");
    }
    is_valid
}

fn main() -> ExitCode {
    let root = root();
    let deny_skips = env::var_os("CI").is_some_and(|value| !value.is_empty());
    let runner =
        |fail_fast| Runner { root: &root, background: tiers::BACKGROUND, fail_fast, deny_skips };
    let run = |lists: &[&[Step]], only: &[String], fail_fast| {
        let steps: Vec<&Step> = lists.iter().copied().flatten().collect();
        runner(fail_fast).run(&steps, only)
    };
    let success = match Cli::parse().command {
        Command::Check => run(&[tiers::QUICK], &[], true),
        Command::Integration { steps } => run(&[tiers::QUICK, tiers::INTEGRATION], &steps, true),
        // These are slow, so one run should report every failure.
        Command::ReleaseChecks { steps } => run(&[tiers::RELEASE], &steps, false),
        Command::Soak { steps } => check_soak_percent() && run(&[tiers::SOAK], &steps, false),
        Command::Sim { args } => {
            return runner(true).simulate(&args).map_or(ExitCode::FAILURE, ExitCode::from);
        }
        Command::Bench { args } => runner::run_script(&root.join("tests/bench/run"), &args),
        Command::Dist { args } => runner::run_script(&root.join("deploy/dist"), &args),
        Command::Fix => run(&[tiers::FIX], &[], true),
        Command::Tidy => tidy::report(&root),
        Command::Generate => generate::generate(&root),
        Command::Catalog { source } => catalog::pack(&root, &source),
    };
    if success { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
