//! Replaces the users of a constant live set, and measures whether a voter's disk use, memory and
//! start time depend on the number of writes.

#![allow(clippy::cast_precision_loss, reason = "counts and sizes are far below 2^52")]

mod disk;
mod live_set;
mod report;

use std::{
    num::NonZeroUsize,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use tidegate_bench::{BoxError, Cluster};

use self::{
    disk::DiskUse,
    live_set::{LiveSet, USERS, WRITES_PER_REPLACEMENT},
    report::{Step, Stop},
};
use crate::{
    compare::machine,
    process::{cpu_time, peak_mebibytes},
};

const NODE: u64 = 1;
const DISK_SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// Options for the churn benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of writes
    #[arg(long, default_value = "500000")]
    writes: NonZeroUsize,
    /// Number of steps, each of which ends with a restart
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(8..))]
    steps: u16,
    /// Directory for the node's data, which must be on a real disk
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
    /// Fail unless disk use, memory and start time are flat in the second half
    #[arg(long)]
    check: bool,
}

/// Runs `work`, and returns the largest use of the directory `data` during that time.
async fn peak_disk_use(
    data: &Path,
    work: impl Future<Output = Result<(), BoxError>>,
) -> Result<DiskUse, BoxError> {
    let mut work = Box::pin(work);
    let mut peak = DiskUse::default();
    loop {
        let result = tokio::time::timeout(DISK_SAMPLE_INTERVAL, &mut work).await;
        peak = std::cmp::max_by_key(peak, DiskUse::measure(data)?, DiskUse::total);
        if let Ok(result) = result {
            return result.map(|()| peak);
        }
    }
}

/// Replaces `count` users, and then restarts the node.
async fn run_step(
    cluster: &mut Cluster,
    users: &LiveSet,
    count: usize,
    stop: Stop,
) -> Result<Step, BoxError> {
    let client = cluster.client(NODE).await?;
    let start = Instant::now();
    let disk = peak_disk_use(&cluster.data_dir(NODE)?, users.replace(&client, count)).await?;
    let rate = (count * WRITES_PER_REPLACEMENT) as f64 / start.elapsed().as_secs_f64();
    let memory_mebibytes = peak_mebibytes(cluster.pid(NODE)?)?;
    drop(client);

    match stop {
        Stop::Clean => cluster.stop(NODE).await?,
        Stop::Kill => cluster.kill(NODE)?,
    }
    let start = Instant::now();
    cluster.start(NODE)?;
    users.wait_until_served(&cluster.client(NODE).await?).await?;
    let start_time = start.elapsed();
    let start_cpu = cpu_time(cluster.pid(NODE)?)?;
    Ok(Step { writes: users.writes(), rate, disk, memory_mebibytes, stop, start_cpu, start_time })
}

/// Runs the benchmark, and prints a row after each step.
pub(crate) async fn run(binary: &Path, args: &Args) -> Result<(), BoxError> {
    let dir = tempfile::tempdir_in(args.dir.canonicalize()?)?;
    let mut cluster = Cluster::create(binary, &dir.path().join("tidegate"))?;
    cluster.retain_nodes(&[NODE])?;
    cluster.disable_development_mode(NODE)?;
    cluster.start(NODE)?;
    let users = LiveSet::create(&cluster.client(NODE).await?).await?;

    let step_count = usize::from(args.steps);
    let replacements = args.writes.get().div_ceil(step_count * WRITES_PER_REPLACEMENT);
    let mut steps = Vec::new();
    println!("{}", report::HEADER);
    for stop in [Stop::Clean, Stop::Kill].into_iter().cycle().take(step_count) {
        let step = Box::pin(run_step(&mut cluster, &users, replacements, stop)).await?;
        println!("{}", step.to_markdown());
        steps.push(step);
    }
    println!(
        "\nOne voter with {USERS} users. Disk use and memory are each step's peak. Disk use\n\
         excludes the audit log. Machine: {}.",
        machine()?
    );
    if args.check {
        report::check(&steps)?;
    }
    Ok(())
}
