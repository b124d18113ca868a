//! Benchmarks a Garage store with and without the gateway in front of it.

mod client;
mod servers;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use tidegate_tests::{BoxError, Cluster};
use tokio::sync::Mutex;

use crate::{
    process::{cpu_time, peak_mebibytes},
    stats::{Round, compare, load, min_median_max},
};
use client::{Connection, Endpoint};
use servers::{start_garage, start_gateway};

/// Options for the gateway benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of rounds
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Seconds per round
    #[arg(long, default_value_t = 2)]
    seconds: u64,
    /// Number of connections that measure requests per second
    #[arg(long, default_value_t = 64)]
    connections: usize,
    /// Size of the object that measures throughput, in MiB
    #[arg(long, default_value_t = 512)]
    large_mib: u32,
    /// Size of the upload that measures memory, in MiB
    #[arg(long, default_value_t = 5120)]
    huge_mib: u32,
    /// Directory for the store's data and the logs [default: a temporary directory]
    #[arg(long)]
    dir: Option<PathBuf>,
}

const SMALL_BYTES: usize = 1024;

/// The two routes to the store.
struct Routes {
    gateway: Endpoint,
    direct: Endpoint,
}

fn mebibytes(count: u32) -> Result<usize, BoxError> {
    Ok(usize::try_from(count)? << 20)
}

async fn send(to: &Endpoint, method: &str, path: &str, length: usize) -> Result<(), BoxError> {
    Connection::open(to).await?.call(&to.request(method, path, length)?).await
}

/// Sends small requests, each connection for its own key.
async fn round(
    to: &Endpoint,
    method: &str,
    connections: usize,
    seconds: u64,
) -> Result<Round, BoxError> {
    let length = if method == "PUT" { SMALL_BYTES } else { 0 };
    let mut clients = Vec::new();
    for index in 0..connections {
        let request = to.request(method, &format!("/bench/small-{index}"), length)?;
        let mut connection = Connection::open(to).await?;
        // This also opens the gateway's connections before the measurement.
        connection.call(&request).await?;
        clients.push(Arc::new((Mutex::new(connection), request)));
    }
    load(connections, Duration::from_secs(seconds), 1, |task| {
        let client = clients.get(task).cloned();
        move || {
            let client = client.clone();
            async move {
                let client = client.ok_or("no connection")?;
                client.0.lock().await.call(&client.1).await
            }
        }
    })
    .await
}

/// Prints the latency and rate of small requests, and the CPU time that `processes` spend on each.
async fn small_objects(args: &Args, routes: &Routes, processes: [u32; 3]) -> Result<(), BoxError> {
    println!(
        "| requests per second | gateway | direct | ratio | gateway p50 / p99 | direct p50 / p99 |"
    );
    println!("|---|---|---|---|---|---|");
    let mut cpu_rows = Vec::new();
    for connections in [1, args.connections] {
        for method in ["PUT", "GET"] {
            let (mut ours, mut theirs) = (Vec::new(), Vec::new());
            let (mut used, mut requests) = ([Duration::ZERO; 3], 0.0);
            for _ in 0..args.rounds {
                theirs.push(round(&routes.direct, method, connections, args.seconds).await?);
                let before = processes.map(cpu_time);
                let measured = round(&routes.gateway, method, connections, args.seconds).await?;
                for ((used, before), pid) in used.iter_mut().zip(before).zip(processes) {
                    *used += cpu_time(pid)?.saturating_sub(before?);
                }
                requests += measured.rate * Duration::from_secs(args.seconds).as_secs_f64();
                requests += f64::from(u32::try_from(connections)?);
                ours.push(measured);
            }
            let label = format!("{method} 1 KiB, {connections} in flight");
            println!("{}", compare(&label, &ours, &theirs));
            let cells = used.map(|time| format!("{:.0} µs", time.as_secs_f64() * 1e6 / requests));
            cpu_rows.push(format!("| {label} | {} |", cells.join(" | ")));
        }
    }
    println!("\n| CPU time per request | gateway | node | store |\n|---|---|---|---|");
    println!("{}", cpu_rows.join("\n"));
    Ok(())
}

async fn large_objects(args: &Args, routes: &Routes) -> Result<(), BoxError> {
    println!("\n| MiB per second | gateway | direct | ratio |\n|---|---|---|---|");
    for (method, length) in [("PUT", mebibytes(args.large_mib)?), ("GET", 0)] {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..args.rounds {
            for (to, rates) in [(&routes.direct, &mut theirs), (&routes.gateway, &mut ours)] {
                let start = Instant::now();
                send(to, method, "/bench/large", length).await?;
                rates.push(f64::from(args.large_mib) / start.elapsed().as_secs_f64());
            }
        }
        let (min, ratio, max) = min_median_max(ours.iter().zip(&theirs).map(|(o, t)| o / t));
        let [ours, theirs] = [ours, theirs].map(|rates| min_median_max(rates.into_iter()).1);
        println!(
            "| {method} {} MiB | {ours:.0} | {theirs:.0} | **{ratio:.2}** ({min:.2} to {max:.2}) |",
            args.large_mib
        );
    }
    Ok(())
}

/// Runs the benchmark and prints its tables.
pub(crate) async fn run(binary: &Path, args: &Args) -> Result<(), BoxError> {
    let dir = tempfile::tempdir_in(args.dir.clone().unwrap_or_else(std::env::temp_dir))?;
    let mut cluster = Cluster::create(binary, dir.path())?;
    cluster.retain_nodes(&[1])?;
    cluster.start(1)?;
    cluster.client(1).await?;
    let (store, direct) = start_garage(dir.path()).await?;
    let (process, gateway) = start_gateway(binary, dir.path(), &direct).await?;
    send(&gateway, "PUT", "/bench", 0).await?;

    // This comes first, so that the peak is not that of an earlier measurement.
    let before = peak_mebibytes(process.id())?;
    send(&gateway, "PUT", "/bench/huge", mebibytes(args.huge_mib)?).await?;
    let after = peak_mebibytes(process.id())?;
    println!(
        "The gateway's peak memory is {before} MiB before one upload of {} MiB, and {after} MiB \
         after it.\n",
        args.huge_mib
    );

    let routes = Routes { gateway, direct };
    small_objects(args, &routes, [process.id(), cluster.pid(1)?, store.id()]).await?;
    large_objects(args, &routes).await
}
