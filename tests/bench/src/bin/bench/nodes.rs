//! Measures how the cost of a read replica depends on the number of nodes, on real processes.

#![allow(clippy::cast_precision_loss, reason = "counts and sizes are far below 2^52")]

mod cluster;
mod meter;
mod report;
mod sockets;

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use tidegate_bench::BoxError;
use tidegate_client::{Client, Operation};
use tidegate_proto::iam::v1::CreateUserRequest;
use tokio::{
    signal::unix::{SignalKind, signal},
    time::sleep,
};

use self::{
    cluster::{LocalCluster, Role},
    meter::{Meter, Usage, Window},
    report::{IdleCost, Measurement, Row, WriteCost},
};
use crate::{
    compare::machine,
    stats::{min_median_max, percentile},
};

/// The time after which no further write is started, so that an overloaded cluster ends its run.
const WRITE_TIME_MAX: Duration = Duration::from_secs(120);
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(60);
/// The time allowed for traffic that follows the last write, such as its audit records.
const TRAILING_TIME: Duration = Duration::from_secs(3);

/// Options for the benchmark by node count.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Cluster sizes, each with three voters, one standby and at least one read replica
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "5,35,100,200",
        value_parser = clap::value_parser!(u16).range(5..)
    )]
    nodes: Vec<u16>,
    /// Seconds to measure each idle cluster
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Seconds between readiness and the measurement
    #[arg(long, default_value_t = 15)]
    settle_seconds: u64,
    /// Give up on a cluster that is not ready after this many seconds
    #[arg(long, default_value_t = 300)]
    ready_seconds: u64,
    /// Number of sequential writes
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    writes: u32,
    /// Directory for the nodes' data, which must be on a real disk
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
    /// Fail if a measurement fails, or a read replica exceeds 4 connections or 12 packets a second
    #[arg(long)]
    check: bool,
}

fn idle_cost(idle: &Window) -> IdleCost {
    let seconds = idle.elapsed.as_secs_f64();
    let median = |metric: fn(&Usage) -> f64| min_median_max(idle.of(Role::Replica).map(metric)).1;
    let busiest_voter = idle.of(Role::Voter).max_by_key(|usage| usage.cpu);
    let total_cpu: Duration = idle.nodes.iter().map(|usage| usage.cpu).sum();
    // An idle replica uses only a few of the kernel's 10 ms units, which a median would show.
    let replica_cpu: Duration = idle.of(Role::Replica).map(|usage| usage.cpu).sum();
    let replicas = idle.of(Role::Replica).count() as f64;
    IdleCost {
        replica_cpu_percent: 100.0 * replica_cpu.as_secs_f64() / replicas / seconds,
        replica_connections: median(|usage| usage.connections as f64),
        replica_kilobytes_per_second: median(|usage| usage.traffic.bytes as f64) / 1e3 / seconds,
        replica_packets_per_second: median(|usage| usage.traffic.segments as f64) / seconds,
        voter_cpu_percent: busiest_voter
            .map_or(0.0, |usage| 100.0 * usage.cpu.as_secs_f64() / seconds),
        voter_connections: busiest_voter.map_or(0, |usage| usage.connections),
        total_cpu_percent: 100.0 * total_cpu.as_secs_f64() / seconds,
        opened_connections: idle.opened_connections,
    }
}

/// Creates a user, and returns the time from the request until all `nodes` have confirmed it.
async fn write_and_wait(client: &Client, n: u32, nodes: usize) -> Result<Duration, BoxError> {
    let request = CreateUserRequest { user_name: format!("user-{n}"), ..Default::default() };
    let start = Instant::now();
    let response = client.send(&request).await.map_err(|e| format!("write {n} failed: {e}"))?;
    let token = CreateUserRequest::token(&response).ok_or("the response has no token")?;
    let result = client.wait_for_propagation(token, None, PROPAGATION_TIMEOUT, drop).await?;
    let reached = result.reached.len();
    if !result.covered || reached < nodes {
        return Err(format!("write {n} reached only {reached} of {nodes} nodes").into());
    }
    Ok(start.elapsed())
}

/// Measures sequential writes. Their traffic includes that of the waits for propagation.
async fn measure_writes(
    cluster: &LocalCluster,
    idle: &Window,
    writes: u32,
) -> Result<WriteCost, BoxError> {
    let client = cluster.connect_to_voter().await?;
    let mut meter = Meter::start(cluster)?;
    let mut latencies = Vec::new();
    for n in 1..=writes {
        latencies.push(write_and_wait(&client, n, cluster.nodes.len()).await?);
        meter.sample_if_due()?;
        if meter.elapsed() > WRITE_TIME_MAX {
            eprintln!("stopped after {n} of {writes} writes, because they are too slow");
            break;
        }
    }
    let busy = meter.finish_after(TRAILING_TIME).await?;

    let idle_windows = busy.elapsed.div_duration_f64(idle.elapsed);
    let net_bytes = busy
        .of(Role::Replica)
        .zip(idle.of(Role::Replica))
        .map(|(busy, idle)| busy.traffic.bytes as f64 - idle.traffic.bytes as f64 * idle_windows);
    latencies.sort();
    Ok(WriteCost {
        replica_kilobytes: min_median_max(net_bytes).1 / 1e3 / latencies.len() as f64,
        visible_p50: percentile(&latencies, 0.5),
    })
}

async fn measure(cluster: &mut LocalCluster, args: &Args) -> Result<Measurement, BoxError> {
    let start = Instant::now();
    cluster.wait_until_ready(Duration::from_secs(args.ready_seconds)).await?;
    eprintln!("{} nodes: ready after {} s", cluster.nodes.len(), start.elapsed().as_secs());
    sleep(Duration::from_secs(args.settle_seconds)).await;

    // The benchmark has no connection to any node here, so all of the traffic is between nodes.
    let idle = Meter::start(cluster)?.finish_after(Duration::from_secs(args.seconds)).await?;
    cluster.check_running()?;

    let writes = measure_writes(cluster, &idle, args.writes).await;
    let writes = cluster.check_running().and(writes).map_err(|error| error.to_string());
    Ok(Measurement { idle: idle_cost(&idle), writes })
}

/// Measures each cluster size. A cluster that fails after it has started does not stop the others.
async fn measure_all(binary: &Path, args: &Args) -> Result<Vec<Row>, BoxError> {
    let mut rows = Vec::new();
    for &nodes in &args.nodes {
        let mut cluster = LocalCluster::start(binary, &args.dir, nodes.into())?;
        let result = measure(&mut cluster, args).await.map_err(|error| error.to_string());
        let row = Row { nodes, result };
        eprintln!("{}", row.to_markdown());
        if let Some(error) = row.error() {
            eprintln!("{nodes} nodes: {error}");
        }
        rows.push(row);
    }
    Ok(rows)
}

/// Runs the benchmark and prints a table.
pub(crate) async fn run(binary: &Path, args: &Args) -> Result<(), BoxError> {
    // Report a missing `ss` before any node starts.
    sockets::list()?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    // A signal drops the measurement, which kills its nodes.
    let rows = tokio::select! {
        rows = Box::pin(measure_all(binary, args)) => rows?,
        _ = interrupt.recv() => return Err("interrupted".into()),
        _ = terminate.recv() => return Err("terminated".into()),
    };
    println!("{}", report::table(&rows));
    println!(
        "Replica CPU is the mean over the read replicas, and their other values are medians. CPU\n\
         is in percent of one core, and bytes are sent plus received. Packets are TCP segments\n\
         with data. All but the last two columns cover {} s without requests.\n\
         Machine: {}.",
        args.seconds,
        machine()?
    );
    if args.check {
        report::check(&rows)?;
    }
    Ok(())
}
