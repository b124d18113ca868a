//! `tidegate check`: runs a workload under faults and reports which guarantees held.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    process::ExitCode,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use rand::Rng;
use tidegate_cli::{
    BoxError,
    commands::{
        CommandFuture, GlobalOptions,
        output::{print, print_structured},
        report::UsageError,
        shutdown_signal,
    },
    files, profile,
};
use tidegate_history::checker::check;
use tidegate_proto::cluster::v1::DescribeClusterRequest;

use crate::check::{
    convergence,
    fleet::{Fleet, InjectedViolation},
    followers,
    html::render,
    local::LocalCluster,
    nemesis::{Fault, FaultKind, Nemesis},
    report::CheckReport,
    workload::{Session, WorkloadState},
};

/// Arguments of `tidegate check`.
#[derive(Debug, clap::Args)]
pub struct CheckArgs {
    /// How long to run the workload
    #[arg(long, default_value = "1m")]
    duration: humantime::Duration,
    /// Number of concurrent client sessions
    #[arg(long, default_value_t = 8)]
    clients: u32,
    /// Number of followers to run in this process and check like nodes
    ///
    /// They require `tidegate:Follow`, and each loads the whole account.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(..=16))]
    followers: u64,
    /// Average pause between a session's operations
    #[arg(long, default_value = "50ms")]
    pause: humantime::Duration,
    /// Faults to inject
    ///
    /// kill and pause require --local or --pids. partition and delay require a cluster in
    /// development mode and operator credentials. region, voters, disk and damage require --local.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KINDS")]
    nemesis: Vec<FaultKind>,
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
    settle: humantime::Duration,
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

/// Rejects faults that need processes which the arguments do not provide.
fn check_processes(args: &CheckArgs) -> Result<(), BoxError> {
    let has = |kinds: &[FaultKind]| args.nemesis.iter().any(|k| kinds.contains(k));
    if has(&[FaultKind::Kill, FaultKind::Pause]) && args.local.is_none() && args.pids.is_empty() {
        return Err(UsageError("kill and pause require --local or --pids".to_owned()).into());
    }
    let changes_membership = args.nemesis.iter().any(|kind| kind.changes_membership());
    if has(&[FaultKind::Region]) && args.local.is_none_or(|nodes| nodes < 3) {
        return Err(UsageError("region requires --local 3 or more".to_owned()).into());
    }
    if changes_membership && args.local.is_none_or(|nodes| nodes < 3) {
        let message = "voters, disk and damage require --local 3 or more";
        return Err(UsageError(message.to_owned()).into());
    }
    Ok(())
}

/// Rejects link faults unless the cluster is in development mode.
async fn check_links(args: &CheckArgs, fleet: &Fleet) -> Result<(), BoxError> {
    if args.nemesis.iter().any(|kind| matches!(kind, FaultKind::Partition | FaultKind::Delay)) {
        let node = fleet.nodes.first().ok_or("the profile has no endpoints")?;
        if !node.client().send(&DescribeClusterRequest {}).await?.development {
            let message = "partition and delay require a cluster in development mode";
            return Err(UsageError(message.to_owned()).into());
        }
    }
    Ok(())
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
    let nemesis = tokio::spawn(nemesis.run());
    let watch = tokio::spawn(convergence::watch(Arc::clone(shared)));
    sessions.run_until(stop_after(shared, *args.duration)).await;
    // Stop the faults first so that in-flight writes can finish.
    let result = sessions.run_until(nemesis).await?;
    sessions.await;
    watch.await?;
    eprintln!("faults stopped; waiting for the nodes to converge");
    let must_settle = args.nemesis.iter().any(|kind| kind.changes_membership());
    convergence::wait_for_convergence(shared, *args.settle, must_settle).await;
    convergence::read_final_state(shared).await;
    Session::new(0, seed, Arc::clone(shared)).read_final_followers(*args.settle).await;
    Ok(result)
}

/// Runs the check. Exits with 5 if a guarantee was violated or a local node crashed, and with 6 if
/// a final read failed.
pub fn run(args: CheckArgs, globals: &GlobalOptions) -> CommandFuture<'_> {
    Box::pin(async move {
        check_processes(&args)?;
        let mut local = match args.local {
            Some(count) => {
                eprintln!("starting {count} nodes");
                Some(LocalCluster::start_all(count, &args.nemesis).await?)
            }
            None => None,
        };
        let profile = match &local {
            Some(local) => local.profile()?,
            None => profile::read(&globals.profile)?,
        };
        let fleet = Fleet::connect(&profile, &globals.at, args.inject_bug).await?;
        check_links(&args, &fleet).await?;
        let seed = args.seed.unwrap_or_else(|| rand::rng().random());
        let prefix = format!("tidegate-check-{:08x}", rand::rng().random::<u32>());
        let nodes =
            fleet.nodes.iter().map(|n| (n.number, n.name.clone(), n.region.clone())).collect();
        let followers = followers::start(&profile, &globals.at, &prefix, args.followers).await?;
        let shared = Arc::new(WorkloadState::new(fleet, followers, prefix));
        eprintln!("running under IAM path `{}` with seed {seed}", shared.path());
        let prepared = Session::new(0, seed, Arc::clone(&shared)).prepare().await;
        let mut faults = Vec::new();
        let started_at = shared.recorder.now();
        if prepared.is_ok() {
            let pids: BTreeMap<u64, u32> = args.pids.iter().copied().collect();
            let nemesis =
                Nemesis::new(args.nemesis.clone(), local.take(), pids, Arc::clone(&shared), seed);
            (faults, local) = run_workload(&args, seed, nemesis, &shared).await?;
        }
        let duration = shared.recorder.now().saturating_sub(started_at).min(*args.duration);
        for at in &shared.followers {
            at.follower.shutdown().await;
        }
        let cleaner = profile::connect(&profile, &globals.at).await?;
        let leftovers = convergence::clean_up(&cleaner, &shared).await;
        prepared?;
        let crashes = local.as_mut().map(LocalCluster::take_crashes).unwrap_or_default();
        let (log, calls) = shared.recorder.finish();
        let analysis = check(&log);
        let clients = args.clients;
        let outcome = CheckReport {
            seed,
            clients,
            duration,
            nodes,
            log,
            analysis,
            calls,
            faults,
            leftovers,
            crashes,
        };
        write_reports(&args, &outcome)?;
        if !print_structured(globals.output, &outcome.to_json())? {
            print(&outcome.to_text()?)?;
        }
        if outcome.exit_code() == 0
            && let Some(local) = local
        {
            local.discard();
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
