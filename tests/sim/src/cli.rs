//! Command-line parsing and dispatch.

mod nodes;
mod pure;
mod report;

use std::{ops::Range, path::PathBuf, process::ExitCode};

use clap::Parser;
use tidegate_sim::scenario::{Scenario, WorldKind};

/// Exit code for invalid arguments.
const EXIT_USAGE: u8 = 64;
/// Exit code for a run that could not be executed.
const EXIT_ERROR: u8 = 2;

/// Parses a half-open seed range, `FROM..TO`.
fn parse_range(text: &str) -> Result<Range<u64>, String> {
    let (from, to) = text.split_once("..").ok_or("expected a range in the form FROM..TO")?;
    let number = |t: &str| t.trim().parse::<u64>().map_err(|e| format!("`{t}`: {e}"));
    let range = number(from)?..number(to)?;
    if range.is_empty() { Err("the range is empty".to_owned()) } else { Ok(range) }
}

/// Run deterministic cluster simulations and check invariants
///
/// The network, clock and disk are simulated. One seed determines the workload and the faults.
///
/// Exit codes: 0 passed, 1 invariant violated, 2 the run could not be executed, 64 usage error.
#[derive(Clone, Debug, Parser)]
#[command(name = "tidegate-sim", version)]
#[expect(clippy::struct_excessive_bools, reason = "each bool is a command-line flag")]
pub(crate) struct Args {
    /// World to simulate
    ///
    /// `pure` runs only the replication state machines and `nodes` runs five full nodes. Defaults
    /// to the scenario's world, or `nodes`.
    #[arg(long, value_enum)]
    world: Option<WorldKind>,
    /// Seed that determines the whole run
    #[arg(long, default_value_t = 1, conflicts_with = "seeds")]
    seed: u64,
    /// Run a range of seeds, FROM..TO (TO is exclusive)
    #[arg(long, value_parser = parse_range)]
    seeds: Option<Range<u64>>,
    /// Number of seeds to run in parallel
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_024))]
    jobs: u32,
    /// TOML file that sets the cluster, workload, faults and duration
    ///
    /// Anything it omits is generated from the seed.
    #[arg(long, value_name = "FILE")]
    scenario: Option<PathBuf>,
    /// Simulated seconds of fault injection
    ///
    /// Defaults to the scenario's value, or else 300 for `nodes` and a random duration for `pure`.
    #[arg(long)]
    seconds: Option<u64>,
    /// Inject a bug that the run is expected to detect
    #[arg(long, default_value = "none")]
    bug: String,
    /// Inject only the planned faults with these indexes
    ///
    /// Pass an empty string to inject none.
    #[arg(long, value_name = "NUMBERS")]
    only: Option<String>,
    /// Skip these invariants (pure world)
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    without: Vec<String>,
    /// Check only these invariants (pure world)
    #[arg(long, value_name = "NAMES", value_delimiter = ',', conflicts_with = "without")]
    just: Vec<String>,
    /// Trace to standard output
    ///
    /// Takes a `RUST_LOG` filter for the `nodes` world, or `events` for the `pure` world.
    #[arg(long, default_value = "off")]
    trace: String,
    /// Write a timeline: HTML if FILE ends in .html, otherwise text
    #[arg(long, value_name = "FILE")]
    timeline: Option<PathBuf>,
    /// Maximum attempts to shrink a failing seed's faults (0 disables)
    #[arg(long, default_value_t = 200)]
    shrink: u32,
    /// Measure the overhead of a healthy cluster (pure world)
    #[arg(long)]
    costs: bool,
    /// Measure catch-up after a partition (pure world)
    ///
    /// One node is partitioned for the duration of the scenario.
    #[arg(long, conflicts_with = "costs")]
    repair: bool,
    /// Fail if any fault, rule or counted event never occurred
    ///
    /// Coverage is summed over all seeds.
    #[arg(long)]
    require_coverage: bool,
    /// Run the nodes in this process instead of a child process
    #[arg(long, hide = true)]
    in_process: bool,
    /// Print counters in machine-readable form
    #[arg(long, hide = true)]
    emit_counts: bool,
}

impl Args {
    /// Returns the arguments that reproduce one seed of this invocation.
    fn replay_args(&self, world: &str, seed: u64, only: Option<&str>) -> Vec<String> {
        let mut argv =
            vec!["--world".to_owned(), world.to_owned(), "--seed".to_owned(), seed.to_string()];
        let mut push_flag = |flag: &str, value: String| argv.extend([flag.to_owned(), value]);
        if let Some(file) = &self.scenario {
            push_flag("--scenario", file.display().to_string());
        }
        if let Some(seconds) = self.seconds {
            push_flag("--seconds", seconds.to_string());
        }
        if self.bug != "none" {
            push_flag("--bug", self.bug.clone());
        }
        for (flag, names) in [("--without", &self.without), ("--just", &self.just)] {
            if !names.is_empty() {
                push_flag(flag, names.join(","));
            }
        }
        if let Some(only) = only.or(self.only.as_deref()) {
            push_flag("--only", if only.is_empty() { "''".to_owned() } else { only.to_owned() });
        }
        argv
    }

    fn only(&self) -> Result<Option<Vec<usize>>, std::num::ParseIntError> {
        let number = |n: &str| n.trim().parse();
        let parse_list =
            |list: &str| list.split(',').filter(|n| !n.trim().is_empty()).map(number).collect();
        self.only.as_deref().map(parse_list).transpose()
    }

    fn seeds(&self) -> Range<u64> {
        self.seeds.clone().unwrap_or(self.seed..self.seed + 1)
    }
}

/// An error that prevents a run from starting.
pub(crate) type BoxError = Box<dyn std::error::Error>;

fn load_scenario(args: &Args) -> Result<Scenario, BoxError> {
    let mut scenario = match &args.scenario {
        Some(file) => Scenario::read(file)?,
        None => Scenario::default(),
    };
    scenario.seconds = args.seconds.or(scenario.seconds);
    Ok(scenario)
}

fn report_error(error: &dyn std::error::Error, code: u8) -> ExitCode {
    eprintln!("tidegate-sim: {error}");
    let mut cause = error.source();
    while let Some(error) = cause {
        eprintln!("  {error}");
        cause = error.source();
    }
    ExitCode::from(code)
}

/// Parses the command line and runs the simulation.
pub(crate) fn run() -> ExitCode {
    let args = match Args::try_parse() {
        Ok(args) => args,
        Err(error) => {
            let is_usage_error = error.use_stderr();
            let _printed = error.print();
            return if is_usage_error { ExitCode::from(EXIT_USAGE) } else { ExitCode::SUCCESS };
        }
    };
    let scenario = match load_scenario(&args) {
        Ok(scenario) => scenario,
        Err(error) => return report_error(&*error, EXIT_USAGE),
    };
    if args.costs {
        return pure::costs(&args, &scenario)
            .unwrap_or_else(|error| report_error(&*error, EXIT_ERROR));
    }
    if args.repair {
        return pure::repair(&args, &scenario)
            .unwrap_or_else(|error| report_error(&*error, EXIT_ERROR));
    }
    let result = match args.world.or(scenario.world).unwrap_or_default() {
        WorldKind::Pure => pure::run(&args, &scenario),
        WorldKind::Nodes if args.in_process => nodes::run_in_process(&args, &scenario),
        WorldKind::Nodes => nodes::run(&args, &scenario),
    };
    result.unwrap_or_else(|error| report_error(&*error, EXIT_ERROR))
}
