//! Runs seeds of the `nodes` world. Each seed gets its own process because it replaces the
//! process-wide clock and random source.

use std::{
    io::{BufRead, BufReader},
    process::{Child, Command, ExitCode, Stdio},
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use clap::ValueEnum;
use rand::SeedableRng;
use tidegate_history::servers;
use tidegate_sim::{
    counts::Counts,
    history::{Op, OpKind},
    membership::{self, ErrorLog},
    outcome::Outcome,
    run::{planned_faults, run as run_seed},
    scenario::Scenario,
    settings::Settings,
    shrink::shrink,
    timeline::Timeline,
    world::{KeyFiles, NodeBug},
};
use tracing_subscriber::{
    EnvFilter,
    filter::LevelFilter,
    fmt::{format::Writer, time::FormatTime},
    prelude::*,
};

use super::{Args, BoxError, report};

/// Default duration of fault injection, in simulated seconds.
const DEFAULT_SECONDS: u64 = 300;
/// Limit on shrink attempts, each of which costs a full run.
const SHRINK_MAX: u32 = 24;

/// Formats log timestamps as simulated time.
struct SimTime;

impl FormatTime for SimTime {
    fn format_time(&self, writer: &mut Writer<'_>) -> std::fmt::Result {
        write!(writer, "{:?}", tidegate_sim::network::elapsed())
    }
}

fn settings(args: &Args, scenario: &Scenario, seed: u64) -> Result<Settings, BoxError> {
    Ok(Settings {
        seed,
        length: Duration::from_secs(scenario.seconds.unwrap_or(DEFAULT_SECONDS)),
        scenario: scenario.clone(),
        only: args.only()?,
        bug: NodeBug::from_str(&args.bug, true)?,
    })
}

/// Spawns a child process for one seed.
fn spawn_seed(args: &Args, seed: u64, only: Option<&str>, quiet: bool) -> Result<Child, BoxError> {
    let mut command = Command::new(std::env::current_exe()?);
    let mut argv = args.replay_args("nodes", seed, only);
    // No shell is involved, so `''` must become a real empty argument.
    argv.iter_mut().filter(|w| *w == "''").for_each(String::clear);
    command.args(["--in-process", "--emit-counts"]).args(argv).args(["--trace", &args.trace]);
    if let Some(file) = args.timeline.as_ref().filter(|_| !quiet) {
        command.arg("--timeline").arg(file);
    }
    if quiet {
        command.stdout(Stdio::null()).stderr(Stdio::null());
    } else {
        command.stdout(Stdio::piped());
    }
    Ok(command.spawn()?)
}

/// Forwards the child's output, accumulates its counter lines and waits for it to exit. Returns
/// `true` if the run passed.
fn collect_output(mut child: Child, totals: &mut Counts) -> Result<bool, BoxError> {
    if let Some(stdout) = child.stdout.take() {
        for line in BufReader::new(stdout).lines() {
            let line = line?;
            if !totals.parse_line(&line) {
                println!("{line}");
            }
        }
    }
    Ok(child.wait()?.success())
}

/// Runs all seeds, `--jobs` at a time.
pub(super) fn run(args: &Args, scenario: &Scenario) -> Result<ExitCode, BoxError> {
    settings(args, scenario, args.seed).and_then(|s| Ok(planned_faults(&s)?))?;
    let seeds = args.seeds();
    let seed_count = seeds.end - seeds.start;
    let next = AtomicU64::new(seeds.start);
    let totals = Mutex::new((Counts::expecting(&[]), Vec::new()));
    let work = || -> Result<(), String> {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return Ok(());
            }
            let mut counts = Counts::expecting(&[]);
            let child = spawn_seed(args, seed, None, false).map_err(|e| e.to_string())?;
            let passed = collect_output(child, &mut counts).map_err(|e| e.to_string())?;
            let mut totals = totals.lock().map_err(|e| e.to_string())?;
            totals.0 += &counts;
            if !passed {
                totals.1.push(seed);
            }
        }
    };
    std::thread::scope(|scope| {
        let jobs: Vec<_> = (0..args.jobs).map(|_| scope.spawn(work)).collect();
        let results =
            jobs.into_iter().map(|job| job.join().map_err(|_| "a job panicked".to_owned()));
        results.collect::<Result<Vec<_>, _>>()?.into_iter().collect::<Result<(), _>>()
    })?;
    let (counts, mut failed) = totals.into_inner().map_err(|e| e.to_string())?;
    failed.sort_unstable();
    if seed_count > 1 {
        println!("{seed_count} seeds: {} failed {failed:?}", failed.len());
        print!("coverage:\n{counts}");
    }
    let missed = counts.missed();
    if args.require_coverage && failed.is_empty() && !missed.is_empty() {
        println!("not covered in {seed_count} seeds: {}", missed.join(", "));
        return Ok(ExitCode::FAILURE);
    }
    for seed in failed.iter().take(3) {
        report_failure(args, scenario, *seed)?;
    }
    Ok(if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn report_failure(args: &Args, scenario: &Scenario, seed: u64) -> Result<(), BoxError> {
    report::print_replay_command(&args.replay_args("nodes", seed, None));
    if args.shrink == 0 || args.only.is_some() {
        return Ok(());
    }
    let settings = settings(args, scenario, seed)?;
    let all: Vec<String> = match membership::plan(&settings) {
        Some(plan) => plan.steps.iter().map(|step| format!("{step:?}")).collect(),
        None => planned_faults(&settings)?.iter().map(|(_, event)| event.to_string()).collect(),
    };
    let fails = |list: &[usize]| {
        let child = spawn_seed(args, seed, Some(&report::join_indexes(list)), true);
        child.and_then(|mut c| Ok(c.wait()?)).is_ok_and(|status| !status.success())
    };
    let kept = shrink(all.len(), args.shrink.min(SHRINK_MAX) as usize, fails);
    let faults: Vec<_> =
        all.iter().cloned().enumerate().filter(|(index, _)| kept.contains(index)).collect();
    report::print_shrunk_faults(
        all.len(),
        &faults,
        &args.replay_args("nodes", seed, Some(&report::join_indexes(&kept))),
    );
    Ok(())
}

/// Runs one seed in this process.
pub(super) fn run_in_process(args: &Args, scenario: &Scenario) -> Result<ExitCode, BoxError> {
    if !cfg!(tokio_unstable) {
        return Err("runs are not deterministic without `--cfg tokio_unstable`; rebuild with the \
             flags from .cargo/config.toml"
            .into());
    }
    let settings = settings(args, scenario, args.seed)?;
    let files = KeyFiles::write()?;
    mad_turmoil::rand::set_rng(rand::rngs::StdRng::seed_from_u64(args.seed));
    let _clock = mad_turmoil::time::SimClocksGuard::init();
    if membership::plan(&settings).is_some() {
        let trace = tracing_subscriber::fmt::layer().with_timer(SimTime).with_ansi(false);
        let errors = tracing_subscriber::fmt::layer().with_timer(SimTime).with_ansi(false);
        tracing_subscriber::registry()
            .with(trace.with_filter(EnvFilter::new(&args.trace)))
            .with(errors.with_writer(|| ErrorLog).with_filter(LevelFilter::ERROR))
            .init();
    } else {
        tracing_subscriber::fmt()
            .with_env_filter(EnvFilter::new(&args.trace))
            .with_timer(SimTime)
            .with_ansi(false)
            .init();
    }
    match run_seed(&settings, &files) {
        Ok(outcome) => {
            if let Some(file) = &args.timeline {
                report::write_timeline(&timeline(&outcome, args), file)?;
            }
            Ok(report_outcome(args.seed, &outcome, args.emit_counts))
        }
        Err(error) => {
            println!("seed {}: {error}", args.seed);
            Ok(ExitCode::FAILURE)
        }
    }
}

fn report_outcome(seed: u64, outcome: &Outcome, counted: bool) -> ExitCode {
    let Outcome { observations: seen, violations, faults, counts, simulated } = outcome;
    println!(
        "seed {seed}: {} writes, {} quarantines, {} of {} faults injected in {simulated:?}: {} \
         violations",
        seen.written,
        seen.quarantined,
        counts.iter().filter(|(name, _)| name.starts_with("fault ")).map(|(_, n)| n).sum::<u64>(),
        faults.len(),
        violations.len()
    );
    for violation in violations.iter().take(20) {
        println!("  {violation}");
    }
    if counted {
        print!("{}", counts.to_lines());
    }
    if violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Builds a timeline with one track for each node's reads, one for faults and one for client
/// events.
fn timeline(outcome: &Outcome, args: &Args) -> Timeline {
    let title = format!("nodes world, {}", args.replay_args("nodes", args.seed, None).join(" "));
    let mut timeline = Timeline::default();
    timeline.title = title;
    for (_, event) in &outcome.faults {
        let label = format!("{:?}", event.fault);
        timeline.bar("faults", event.start, event.end, event.fault.name(), label);
    }
    for Op { end, kind, .. } in &outcome.observations.registers.ops {
        match kind {
            OpKind::Write { register, id, revision: Some(revision) } => {
                let label = format!("{id} to register {register} at revision {revision}");
                timeline.mark("clients", *end, "write", label);
            }
            OpKind::Write { .. } => {}
            OpKind::Read { register, node, seen, .. } => {
                let label = format!("register {register}: {seen:?}");
                timeline.mark(&servers::name(*node), *end, "read", label);
            }
            OpKind::Propagated { id } => {
                timeline.mark("clients", *end, "propagated", id.to_string());
            }
            OpKind::ReachedFollower { id, follower } => {
                timeline.mark(&servers::name(*follower), *end, "propagated", id.to_string());
            }
        }
    }
    for violation in &outcome.violations {
        timeline.mark("clients", outcome.simulated, "violation", violation.clone());
    }
    timeline
}
