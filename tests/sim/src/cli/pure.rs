//! Runs seeds of the `pure` world, one thread per job.

use std::{
    process::ExitCode,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use clap::ValueEnum;
use tidegate_sim::{
    pure::{
        bug::Bug,
        counts::PureCounts,
        invariants::{InvariantMask, NAMES},
        plan::KINDS,
        run::{PureOutcome, PureSettings, run as run_seed},
        scale::measure,
    },
    scenario::Scenario,
    shrink::shrink,
};

use super::{Args, BoxError, report};

/// Maximum failing seeds reported in detail. The rest are only counted.
const REPORTED_MAX: usize = 5;

/// Aggregated results of many runs.
#[derive(Debug, Default)]
struct Summary {
    runs: u64,
    counts: PureCounts,
    simulated: Duration,
    slowest: Option<(Duration, u64)>,
    failed: Vec<PureOutcome>,
    failures: u64,
}

impl Summary {
    fn add(&mut self, outcome: PureOutcome) {
        self.runs += 1;
        self.counts += &outcome.counts;
        self.simulated += outcome.simulated;
        self.slowest = self.slowest.max(outcome.converged.map(|duration| (duration, outcome.seed)));
        if !outcome.violations.is_empty() {
            self.failures += 1;
            self.failed.push(outcome);
            self.failed.sort_by_key(|o| o.seed);
            self.failed.truncate(REPORTED_MAX);
        }
    }
}

pub(super) fn settings(args: &Args, scenario: &Scenario) -> Result<PureSettings, BoxError> {
    let only = !args.just.is_empty();
    let names = if only { &args.just } else { &args.without };
    Ok(PureSettings {
        seed: args.seed,
        scenario: scenario.clone(),
        bug: Bug::from_str(&args.bug, true)?,
        mask: InvariantMask::new(names, only)?,
        only: args.only()?,
        trace: args.trace != "off",
        timeline: args.timeline.is_some(),
    })
}

/// Measures steady-state overhead for one seed.
pub(super) fn costs(args: &Args, scenario: &Scenario) -> Result<ExitCode, BoxError> {
    print!("{}", measure(args.seed, scenario)?);
    Ok(ExitCode::SUCCESS)
}

/// Measures catch-up after a partition for one seed.
pub(super) fn repair(args: &Args, scenario: &Scenario) -> Result<ExitCode, BoxError> {
    print!("{}", tidegate_sim::pure::repair::measure_repair(args.seed, scenario)?);
    Ok(ExitCode::SUCCESS)
}

/// Runs all seeds.
pub(super) fn run(args: &Args, scenario: &Scenario) -> Result<ExitCode, BoxError> {
    let settings = settings(args, scenario)?;
    // Validate the scenario before spawning any threads.
    tidegate_sim::pure::plan::Plan::generate(args.seed, scenario)?;
    let summary = Mutex::new(Summary::default());
    let seeds = args.seeds();
    let next = AtomicU64::new(seeds.start);
    std::thread::scope(|scope| {
        for _ in 0..args.jobs {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        return;
                    }
                    let Ok(outcome) = run_seed(&PureSettings { seed, ..settings.clone() }) else {
                        return;
                    };
                    if let Ok(mut summary) = summary.lock() {
                        print!("{}", outcome.trace);
                        if seeds.end - seeds.start == 1 {
                            report_outcome(&outcome);
                        }
                        if let Some(file) = &args.timeline {
                            write_timeline(&outcome, file, args);
                        }
                        summary.add(outcome);
                    }
                }
            });
        }
    });
    let summary = summary.into_inner().map_err(|_| "a worker thread panicked")?;
    if seeds.end - seeds.start > 1 {
        report_summary(&summary);
    }
    for outcome in &summary.failed {
        report_failure(args, &settings, outcome);
    }
    let missed = summary.counts.missed();
    if args.require_coverage && summary.failures == 0 && !missed.is_empty() {
        println!("not covered in {} seeds: {}", summary.runs, missed.join(", "));
        return Ok(ExitCode::FAILURE);
    }
    Ok(if summary.failures == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn write_timeline(outcome: &PureOutcome, file: &std::path::Path, args: &Args) {
    let mut timeline = outcome.timeline.clone();
    timeline.title =
        format!("pure world, {}", args.replay_args("pure", outcome.seed, None).join(" "));
    if let Err(error) = report::write_timeline(&timeline, file) {
        eprintln!("tidegate-sim: failed to write the timeline: {error}");
    }
}

fn report_outcome(outcome: &PureOutcome) {
    let PureOutcome { seed, counts, faults, simulated, converged, fingerprint, violations, .. } =
        outcome;
    let converged = converged.map_or("never".to_owned(), |duration| format!("in {duration:?}"));
    println!(
        "seed {seed}: {} events, {} commits, {} responses, {} faults in {simulated:?}, converged \
         {converged}, fingerprint {fingerprint:016x}: {} violations",
        counts.events,
        counts.commits,
        counts.responses,
        faults.len(),
        violations.len()
    );
}

fn report_summary(summary: &Summary) {
    println!(
        "{} seeds, {} events, {:?} simulated: {} seeds failed",
        summary.runs, summary.counts.events, summary.simulated, summary.failures
    );
    if let Some((duration, seed)) = summary.slowest {
        println!("slowest convergence: {duration:?} (seed {seed})");
    }
    println!("coverage:");
    for (name, number) in summary.counts.named() {
        println!("  {name}: {number}");
    }
    println!("faults injected:");
    for (name, (injected, missed)) in KINDS.iter().zip(summary.counts.faults) {
        println!("  {name}: {injected} ({missed} skipped with no target)");
    }
    println!("invariant checks:");
    for (name, checks) in NAMES.iter().zip(summary.counts.checks) {
        println!("  {name}: {checks}");
    }
}

fn report_failure(args: &Args, settings: &PureSettings, outcome: &PureOutcome) {
    let seed = outcome.seed;
    println!("seed {seed} failed:");
    for violation in outcome.violations.iter().take(10) {
        println!("  {violation}");
    }
    report::print_replay_command(&args.replay_args("pure", seed, None));
    if args.shrink == 0 || settings.only.is_some() {
        return;
    }
    let with_faults = |list: &[usize]| PureSettings {
        seed,
        only: Some(list.to_vec()),
        trace: false,
        timeline: false,
        ..settings.clone()
    };
    let fails =
        |list: &[usize]| run_seed(&with_faults(list)).is_ok_and(|o| !o.violations.is_empty());
    let kept = shrink(outcome.planned, args.shrink as usize, fails);
    let Ok(minimal) = run_seed(&with_faults(&kept)) else { return };
    let faults: Vec<_> = minimal.faults.iter().map(|(n, e)| (*n, e.to_string())).collect();
    report::print_shrunk_faults(
        outcome.planned,
        &faults,
        &args.replay_args("pure", seed, Some(&report::join_indexes(&kept))),
    );
    if let Some(violation) = minimal.violations.first() {
        println!("  resulting violation: {violation}");
    }
}
