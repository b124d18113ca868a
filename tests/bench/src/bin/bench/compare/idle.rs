//! Compares the CPU time of idle Tidegate and etcd clusters, and samples the staleness bound.

use std::time::{Duration, Instant};

use tidegate_bench::{BoxError, status};
use tidegate_client::Client;
use tokio::time::sleep;

use super::{Run, accounts::start_cluster, etcd::Etcd};
use crate::{
    process::{Process, cpu_time, version},
    stats::{median_and_range, min_median_max},
};

const NODES: [u64; 5] = [1, 2, 3, 4, 5];
const VOTERS: usize = 3;
/// A prime number of milliseconds, so that the samples cover every phase of the nodes' timers.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(97);

/// Returns the percentage of one core that the processes `pids` use together during `time`.
async fn cpu_percent(pids: &[u32], time: Duration) -> Result<f64, BoxError> {
    let used = || pids.iter().map(|pid| cpu_time(*pid)).sum::<Result<Duration, _>>();
    let (start, before) = (Instant::now(), used()?);
    sleep(time).await;
    Ok(100.0 * used()?.saturating_sub(before).div_duration_f64(start.elapsed()))
}

/// Samples the staleness bound of every Raft group on `nodes`, and formats the median and maximum.
async fn staleness(nodes: &[Client], time: Duration) -> Result<String, BoxError> {
    let (start, mut bounds) = (Instant::now(), Vec::new());
    while start.elapsed() < time {
        for node in nodes {
            for group in status(node).await?.groups {
                let bound = group.staleness_bound.ok_or("a Raft group has no staleness bound")?;
                bounds.push(Duration::try_from(bound)?.as_secs_f64() * 1e3);
            }
        }
        sleep(SAMPLE_INTERVAL).await;
    }
    let (_, median, max) = min_median_max(bounds.into_iter());
    Ok(format!("{median:.0} / {max:.0} ms"))
}

/// Measures both clusters during the same periods and returns the results.
pub(super) async fn run(run: &Run<'_>) -> Result<String, BoxError> {
    let etcd_version = version("etcd", "--version")?;
    let (cluster, etcd) = (start_cluster(run, &NODES)?, Etcd::start(run.dir, NODES.len())?);
    let (mut clients, mut our_pids) = (Vec::new(), Vec::new());
    for node in NODES {
        clients.push(cluster.client(node).await?);
        our_pids.push(cluster.pid(node)?);
    }
    etcd.leader().await?;
    let etcd_pids: Vec<u32> = etcd.processes.iter().map(Process::id).collect();

    // The periods are long because the kernel reports CPU time in units of 10 ms.
    let time = run.time * 5;
    // Let the work that follows a bootstrap finish.
    sleep(time * 2).await;
    let mut rounds = Vec::new();
    for _ in 0..run.rounds {
        rounds.push(tokio::try_join!(cpu_percent(&our_pids, time), cpu_percent(&etcd_pids, time))?);
    }
    let ours = median_and_range(rounds.iter().map(|round| round.0), 1);
    let theirs = median_and_range(rounds.iter().map(|round| round.1), 1);
    let ratio = median_and_range(rounds.iter().map(|round| round.0 / round.1), 2);

    // These requests use CPU time, so they come last. They also fail if a node has exited.
    etcd.leader().await?;
    let ((voters, replicas), time) = (clients.split_at(VOTERS), time / 2);
    let (voters, replicas) = tokio::try_join!(staleness(voters, time), staleness(replicas, time))?;
    Ok(format!(
        "| | Tidegate | etcd {etcd_version} |\n|---|---|---|\n\
         | CPU of all five nodes, % of one core | {ours} | {theirs} |\n\
         | the same, relative to etcd | {ratio} | 1 |\n\
         | staleness bound of a voter, median / maximum | {voters} | |\n\
         | staleness bound of a read replica, median / maximum | {replicas} | |\n\n"
    ))
}
