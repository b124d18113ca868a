//! The comparison that `cargo xtask bench` prints and writes to `docs/reference/performance.md`.

#![allow(clippy::cast_precision_loss, reason = "counts and sizes are far below 2^52")]

pub(crate) mod accounts;
mod cerbos;
mod chart;
mod decisions;
pub(crate) mod echo;
mod engine;
mod etcd;
mod gateway;
mod idle;
mod opa;
mod scale;
mod stream;
mod tidegate;
mod vault;
mod workload;
pub(crate) mod writes;

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use clap::ValueEnum;
use tidegate_bench::BoxError;

use crate::process::version;

/// Options for the comparison.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Sections to run [default: all]
    sections: Vec<Section>,
    /// Check that everything runs, with small sizes and one short round
    #[arg(long)]
    quick: bool,
    /// Number of alternating rounds per system
    #[arg(long, default_value = "3", default_value_if("quick", "true", "1"))]
    rounds: std::num::NonZeroUsize,
    /// Seconds per measurement
    #[arg(long, default_value = "2", default_value_if("quick", "true", "0.3"))]
    seconds: f64,
    /// Number of users in the `scale` section
    #[arg(long, default_value = "1000000", default_value_if("quick", "true", "500"))]
    users: std::num::NonZeroUsize,
    /// Stop creating those users after this many seconds, and measure with the ones that exist
    #[arg(long, default_value_t = 3_600)]
    fill_seconds: u64,
    /// Directory for the servers' data, which must be on a real disk
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
    /// Update the performance page and its chart in this `docs` directory
    #[arg(long)]
    docs: Option<PathBuf>,
}

/// A part of the comparison. Each has its own block on the performance page.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Section {
    /// Decisions, compared with an echo server, OPA and Cerbos
    Decisions,
    /// S3 GETs through the gateway, compared with the store alone, nginx, and nginx with OPA
    Gateway,
    /// S3 GETs through gateways outside the home region
    Regions,
    /// Durable writes, compared with etcd and Vault
    Writes,
    /// Change sets of 100 steps, compared with etcd's single puts and transactions
    Sets,
    /// CPU time and staleness of an idle cluster, compared with etcd
    Idle,
    /// Memory, startup time and decision latency with many users
    Scale,
}

/// The settings of one section's run.
struct Run<'a> {
    /// The `tidegate` binary.
    binary: &'a Path,
    /// An empty directory, which is deleted afterward.
    dir: &'a Path,
    rounds: usize,
    /// The duration of one measurement.
    time: Duration,
}

/// Returns the number of cores and the CPU model.
pub(crate) fn machine() -> Result<String, BoxError> {
    let info = fs::read_to_string("/proc/cpuinfo")?;
    let model = info.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let model = model.map_or(std::env::consts::ARCH, |(_, model)| model);
    Ok(format!("{} cores, {model}", std::thread::available_parallelism()?))
}

/// Replaces the text between the markers of the section `name`.
fn update_page(path: &Path, name: &str, results: &str) -> Result<(), BoxError> {
    let (begin, end) = (format!("<!-- begin {name} -->"), format!("<!-- end {name} -->"));
    let page = fs::read_to_string(path)?;
    let missing = || format!("{} lacks `{begin}` or `{end}`", path.display());
    let (before, rest) = page.split_once(&begin).ok_or_else(missing)?;
    let (_, after) = rest.split_once(&end).ok_or_else(missing)?;
    Ok(fs::write(path, format!("{before}{begin}\n\n{results}\n{end}{after}"))?)
}

async fn run_section(
    binary: &Path,
    args: &Args,
    section: Section,
    name: &str,
) -> Result<(), BoxError> {
    let dir = tempfile::tempdir_in(args.dir.canonicalize()?)?;
    let time = Duration::try_from_secs_f64(args.seconds)?;
    let run = Run { binary, dir: dir.path(), rounds: args.rounds.get(), time };
    let (table, chart) = match section {
        Section::Decisions => {
            let users = if args.quick { 200 } else { accounts::USERS_PER_ACCOUNT };
            let (table, chart) = decisions::run(&run, users).await?;
            (table, Some(chart))
        }
        Section::Gateway => (gateway::run(&run).await?, None),
        Section::Regions => (gateway::regions::run(&run).await?, None),
        Section::Writes => (writes::run(&run).await?, None),
        Section::Sets => (writes::run_sets(&run).await?, None),
        Section::Idle => (idle::run(&run).await?, None),
        Section::Scale => {
            let fill_time = Duration::from_secs(args.fill_seconds);
            (scale::run(&run, args.users.get(), fill_time).await?, None)
        }
    };
    let release = version(binary, "--version")?;
    let mut results = format!("{table}Tidegate {release}. Machine: {}.\n", machine()?);
    println!("## {name}\n\n{results}");
    let Some(docs) = &args.docs else { return Ok(()) };
    if let Some(chart) = chart {
        fs::write(docs.join("images/performance.svg"), chart)?;
        results.insert_str(0, "![CPU time per decision](../images/performance.svg)\n\n");
    }
    update_page(&docs.join("reference/performance.md"), name, &results)
}

/// Runs the selected sections. A section that fails does not stop the others.
pub(crate) async fn run(binary: &Path, args: &Args) -> Result<(), BoxError> {
    let sections =
        if args.sections.is_empty() { Section::value_variants() } else { &args.sections };
    let mut failed = Vec::new();
    for section in sections {
        let (name, start) = (format!("{section:?}").to_lowercase(), Instant::now());
        match run_section(binary, args, *section, &name).await {
            Ok(()) => eprintln!("{name}: finished in {} s", start.elapsed().as_secs()),
            Err(error) => {
                eprintln!("{name}: {error}");
                failed.push(name);
            }
        }
    }
    if failed.is_empty() { Ok(()) } else { Err(format!("failed: {}", failed.join(", ")).into()) }
}
