//! `tidegate check`: runs a workload under faults and reports which guarantees held.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    process::ExitCode,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use rand::RngExt;
use tidegate_cli::{
    BoxError,
    commands::{
        CommandFuture, GlobalOptions,
        output::{print, print_structured},
        shutdown_signal,
    },
    files,
    profile::{self, Profile},
};
use tidegate_history::{checker::check, log::Log};
use tidegate_proto::cluster::v1::DescribeClusterRequest;
use tokio::time::Instant;

use crate::check::{
    cleanup, convergence, doctor,
    fleet::{Fleet, InjectedViolation},
    followers,
    html::render,
    local::LocalCluster,
    monitor,
    nemesis::{Fault, FaultKind, Nemesis},
    recorder::Recording,
    report::{CheckReport, RunResult},
    topology::{FaultChoice, Topology},
    workload::{Session, WorkloadState},
};

/// Arguments of `tidegate check`.
#[derive(Debug, clap::Args)]
pub struct CheckArgs {
    /// How long to run the workload
    #[arg(long, default_value = "1m")]
    duration: tidegate_base::HumanDuration,
    /// Number of concurrent client sessions
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..))]
    clients: u32,
    /// Number of followers to run in this process and check like nodes
    ///
    /// They require `tidegate:Follow`, and each loads the whole account.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(..=16))]
    followers: u64,
    /// Average pause between a session's operations
    #[arg(long, default_value = "50ms")]
    pause: tidegate_base::HumanDuration,
    /// Faults to inject
    ///
    /// standard selects all that the cluster supports. kill and pause require --local or --pids.
    /// partition, delay, bandwidth, one-way and broken-link require two regions, development mode
    /// and operator credentials. region, voters, disk and damage require --local.
    #[arg(long, value_parser = FaultChoice::parser(), value_delimiter = ',', value_name = "KINDS")]
    nemesis: Vec<FaultChoice>,
    /// Start a temporary three-region cluster with this many nodes
    ///
    /// If the check does not pass, the nodes' logs and data are kept.
    #[arg(long, value_name = "NODES", value_parser = clap::value_parser!(u64).range(1..=30))]
    local: Option<u64>,
    /// Process IDs of the nodes, such as n1=4711
    ///
    /// Your supervisor must restart nodes that are killed.
    #[arg(long, value_delimiter = ',', value_name = "NODE=PID", value_parser = parse_pid)]
    pids: Vec<(u64, u32)>,
    /// How long to wait for the nodes to converge after the last fault
    #[arg(long, default_value = "60s")]
    settle: tidegate_base::HumanDuration,
    /// Seed for the workload and faults [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Write a JSON report to this file
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Write an HTML report to this file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Simulate a consistency bug to confirm that the checker detects it
    #[arg(long, value_enum)]
    inject_bug: Option<InjectedViolation>,
}

fn parse_pid(text: &str) -> Result<(u64, u32), String> {
    let invalid = || format!("invalid value `{text}`: expected NODE=PID, such as n1=4711");
    let (node, pid) = text.split_once('=').ok_or_else(invalid)?;
    let node = node.trim_start_matches('n').parse().map_err(|_| invalid())?;
    Ok((node, pid.parse().map_err(|_| invalid())?))
}

/// Returns the faults to inject, now that the cluster's regions and mode can be known.
async fn select_faults(
    args: &CheckArgs,
    mut topology: Topology,
    fleet: &Fleet,
) -> Result<Vec<FaultKind>, BoxError> {
    topology.has_several_regions = fleet.regions().len() > 1;
    let kinds = topology.resolve(&args.nemesis)?;
    if kinds.iter().any(|kind| kind.is_link_fault()) {
        let node = fleet.nodes.first().ok_or("the profile has no endpoints")?;
        topology.is_development = node.client().send(&DescribeClusterRequest {}).await?.development;
    }
    Ok(topology.resolve(&args.nemesis)?)
}

/// Stops the workload after `duration` or on a shutdown signal.
async fn stop_after(shared: &WorkloadState, duration: Duration) {
    tokio::select! {
        biased;
        stopped = shutdown_signal() => {
            if let Err(error) = stopped {
                tracing::warn!(%error, "failed to listen for signals");
            }
            eprintln!("stopping early and cleaning up");
        }
        () = tokio::time::sleep(duration) => {}
    }
    shared.stopped.store(true, Ordering::Relaxed);
}

/// Runs the sessions under faults, monitoring the nodes during and after the run. Returns the
/// injected faults and the local cluster.
async fn run_workload(
    args: &CheckArgs,
    seed: u64,
    nemesis: Nemesis,
    shared: &Arc<WorkloadState>,
) -> Result<(Vec<Fault>, Option<LocalCluster>), BoxError> {
    let sessions = tokio::task::LocalSet::new();
    for number in 1..=args.clients {
        let session = Session::new(number, seed, Arc::clone(shared));
        sessions.spawn_local(session.run(*args.pause));
    }
    let writer = Session::new(args.clients.saturating_add(1), seed, Arc::clone(shared));
    sessions.spawn_local(writer.run_change_sets(*args.pause));
    let watcher = Session::new(args.clients.saturating_add(2), seed, Arc::clone(shared));
    sessions.spawn_local(watcher.run_watch());
    let must_settle = nemesis.kinds.iter().any(|kind| kind.changes_membership());
    let nemesis = tokio::spawn(nemesis.run());
    tokio::select! {
        biased;
        () = sessions.run_until(stop_after(shared, *args.duration)) => {}
        () = monitor::watch(shared, *args.duration) => {}
    }
    // Stop the faults first so that in-flight writes can finish.
    let result = sessions.run_until(nemesis).await?;
    eprintln!("waiting up to {} for the nodes to converge", args.settle);
    // The limit keeps the addition from overflowing.
    let settle = Duration::min(*args.settle, Duration::from_secs(u32::MAX.into()));
    let deadline = Instant::now() + settle;
    // Requests that are stuck must leave time to look at the nodes.
    if tokio::time::timeout(settle / 2, sessions).await.is_err() {
        eprintln!("abandoned the requests that are still in flight");
    }
    let followers = Session::new(0, seed, Arc::clone(shared)).read_final_followers(deadline);
    tokio::join!(convergence::settle(shared, deadline, must_settle), followers);
    Ok(result)
}

/// Deletes the run's entities, through the nodes that caught up if there are any. Returns a
/// description of each failure.
async fn clean_up(profile: &Profile, at: &str, shared: &WorkloadState, log: &Log) -> Vec<String> {
    eprintln!("deleting the entities under `{}`", shared.path());
    let nodes = shared.fleet.nodes.iter().filter(|node| !log.lagging.contains_key(&node.number));
    let names = nodes.map(|node| node.name.as_str()).collect::<Vec<_>>().join(",");
    match profile::connect(profile, if names.is_empty() { at } else { &names }).await {
        Ok(client) => cleanup::clean_up(client, shared).await,
        Err(error) => vec![format!("the entities under `{}`: {error}", shared.path())],
    }
}

/// Runs the workload, cleans up and analyzes the history.
async fn run_check(
    args: &CheckArgs,
    globals: &GlobalOptions,
    topology: Topology,
    local: &mut Option<LocalCluster>,
) -> Result<CheckReport, BoxError> {
    let profile = match local {
        Some(local) => local.profile()?,
        None => profile::read(&globals.profile)?,
    };
    let fleet = Fleet::connect(&profile, &globals.at, args.inject_bug).await?;
    let fault_kinds = select_faults(args, topology, &fleet).await?;
    let seed = args.seed.unwrap_or_else(|| rand::rng().random());
    let prefix = format!("tidegate-check-{:08x}", rand::rng().random::<u32>());
    let nodes = fleet.nodes.iter().map(|n| (n.number, n.name.clone(), n.region.clone())).collect();
    let followers = followers::start(&profile, &globals.at, &prefix, args.followers).await?;
    let shared = Arc::new(WorkloadState::new(fleet, followers, prefix));
    eprintln!("creating the test entities");
    let prepared = Session::new(0, seed, Arc::clone(&shared)).prepare().await;
    let mut faults = Vec::new();
    let start = shared.recorder.now();
    if prepared.is_ok() {
        eprintln!("running under IAM path `{}` with seed {seed}", shared.path());
        let pids: BTreeMap<u64, u32> = args.pids.iter().copied().collect();
        let nemesis =
            Nemesis::new(fault_kinds.clone(), local.take(), pids, Arc::clone(&shared), seed);
        (faults, *local) = run_workload(args, seed, nemesis, &shared).await?;
    }
    let duration = shared.recorder.now().saturating_sub(start).min(*args.duration);
    for at in &shared.followers {
        at.follower.shutdown().await;
    }
    let Recording { started_at, log, calls, samples } = shared.recorder.finish();
    let leftovers = clean_up(&profile, &globals.at, &shared, &log).await;
    prepared?;
    let mut doctor_problems = Vec::new();
    // If a node has not caught up, the result already names it.
    if let Some(path) = local.as_ref().map(LocalCluster::profile_path)
        && log.lagging.is_empty()
    {
        eprintln!("waiting up to {} for a clean `doctor`", args.settle);
        doctor_problems = doctor::wait_until_clean(&path, *args.settle).await;
    }
    Ok(CheckReport {
        seed,
        clients: args.clients,
        started_at,
        duration,
        nodes,
        analysis: check(&log),
        log,
        calls,
        samples,
        fault_kinds,
        faults,
        has_injected_bug: args.inject_bug.is_some(),
        leftovers,
        crashes: local.as_mut().map_or_default(LocalCluster::take_crashes),
        doctor_problems,
        kept_files: None,
    })
}

/// Runs the check. Exits with 5 if a guarantee was violated or a local cluster crashed or did not
/// recover, and with 6 if a part of the check could not be done.
pub fn run(args: CheckArgs, globals: &GlobalOptions) -> CommandFuture<'_> {
    Box::pin(async move {
        let topology = Topology::planned(args.local, !args.pids.is_empty(), &args.nemesis);
        let planned_faults = topology.resolve(&args.nemesis)?;
        let mut local = match args.local {
            Some(count) => {
                eprintln!("starting {count} nodes");
                Some(LocalCluster::start_all(count, &planned_faults).await?)
            }
            None => None,
        };
        let mut outcome = run_check(&args, globals, topology, &mut local).await?;
        if let Some(local) = local {
            if outcome.result() == RunResult::Passed {
                local.discard();
            } else {
                outcome.kept_files = Some(local.keep());
            }
        }
        write_reports(&args, &outcome)?;
        if print_structured(globals.output, &outcome.to_json())? {
            eprintln!("{}", outcome.conclusion());
        } else {
            print(&outcome.to_text()?)?;
        }
        Ok(ExitCode::from(outcome.exit_code()))
    })
}

fn write_reports(args: &CheckArgs, outcome: &CheckReport) -> Result<(), BoxError> {
    let write_file = |path: &Option<PathBuf>, text: String| match path {
        Some(path) => files::write(path, &text),
        None => Ok(()),
    };
    write_file(&args.report, serde_json::to_string_pretty(&outcome.to_json())? + "\n")?;
    Ok(write_file(&args.html, render(outcome)?)?)
}
