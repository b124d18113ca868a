//! Compares durable writes on three nodes each of Tidegate, etcd and Vault.
//!
//! All systems use the same file system and values of the same size, and all clients are connected
//! to the leader.

use std::{
    fs,
    path::Path,
    process::Command,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use tidegate_bench::{BoxError, Cluster, status};
use tidegate_client::Client;
use tonic::transport::Channel;

use super::{
    Run,
    accounts::{Account, fill, put_policy, start_cluster, write},
    engine::for_task,
    etcd::{Etcd, Put, put},
    vault::{self, Vault},
    workload::user_name,
};
use crate::{
    process::{Process, poll, version},
    stats::{Round, latency, load, median_and_range},
};

const NODES: [u64; 3] = [1, 2, 3];
/// Numbers of concurrent clients.
const CLIENTS: [usize; 3] = [1, 64, 256];
/// Number of distinct users (Tidegate), keys (etcd) or policies (Vault) written.
const ENTITIES: usize = 256;
/// Size of each value.
const VALUE_BYTES: usize = 256;
/// Number of connections shared by the clients.
const CONNECTIONS: usize = 8;
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a policy of [`VALUE_BYTES`] bytes that is unique to `n`.
pub(crate) fn document(n: u64) -> String {
    let mut text = format!(
        "{{\"Version\":\"2012-10-17\",\"Statement\":{{\"Effect\":\"Allow\",\
         \"Action\":\"s3:GetObject\",\"Resource\":\"arn:aws:s3:::photos/{n:020}/"
    );
    let tail = r#"*"}}"#;
    text.extend(std::iter::repeat_n('x', VALUE_BYTES.saturating_sub(text.len() + tail.len())));
    text + tail
}

/// A connection to the leader of one of the systems.
#[derive(Clone)]
enum Leader {
    Tidegate(Box<Client>),
    Etcd(Channel),
    Vault(vault::Connection),
}

impl Leader {
    async fn write(self) -> Result<(), BoxError> {
        static WRITES: AtomicUsize = AtomicUsize::new(0);
        let n = WRITES.fetch_add(1, Ordering::Relaxed);
        let key = user_name(n % ENTITIES);
        match self {
            Self::Tidegate(client) => {
                write(&client, put_policy(key, document(n as u64))).await.map(drop)
            }
            Self::Etcd(channel) => {
                put(channel, Put { key: key.into(), value: document(n as u64).into() }).await
            }
            Self::Vault(vault) => vault.put_policy(&key, &vault::policy(n, VALUE_BYTES)).await,
        }
    }
}

/// A running cluster of one of the systems.
#[derive(Clone, Copy)]
enum System<'a> {
    Tidegate(&'a Cluster, &'a Account),
    Etcd(&'a Etcd),
    Vault(&'a Vault),
}

/// Returns a connection to the current leader of the account's Raft group.
async fn account_leader(cluster: &Cluster, account: &Account) -> Result<Client, BoxError> {
    let operator = cluster.client(1).await?;
    let node = poll(ELECTION_TIMEOUT, async || {
        let groups = status(&operator).await?.groups;
        let group = groups.iter().find(|group| group.group == account.group);
        let number = group.and_then(|group| group.leader.strip_prefix('n'));
        Ok(number.ok_or("the account's Raft group has no leader")?.parse()?)
    })
    .await?;
    Ok(cluster.client(node).await?.with_credentials(account.credentials.clone()))
}

impl System<'_> {
    fn name(self) -> &'static str {
        match self {
            Self::Tidegate(..) => "Tidegate",
            Self::Etcd(_) => "etcd",
            Self::Vault(_) => "Vault",
        }
    }

    fn pids(self) -> Result<Vec<u32>, BoxError> {
        match self {
            Self::Tidegate(cluster, _) => NODES.iter().map(|node| cluster.pid(*node)).collect(),
            Self::Etcd(etcd) => Ok(etcd.processes.iter().map(Process::id).collect()),
            Self::Vault(vault) => Ok(vault.processes.iter().map(Process::id).collect()),
        }
    }

    /// Returns new connections to the current leader.
    async fn connect(self) -> Result<Vec<Leader>, BoxError> {
        let mut connections = Vec::new();
        for _ in 0..CONNECTIONS {
            connections.push(match self {
                Self::Tidegate(cluster, account) => {
                    Leader::Tidegate(Box::new(account_leader(cluster, account).await?))
                }
                Self::Etcd(etcd) => Leader::Etcd(etcd.leader().await?),
                Self::Vault(vault) => Leader::Vault(vault.leader().await?),
            });
        }
        Ok(connections)
    }
}

async fn measure(leader: &[Leader], clients: usize, time: Duration) -> Result<Round, BoxError> {
    load(clients, time, 1, |task| {
        let leader = for_task(leader, task).ok();
        move || {
            let leader = leader.clone();
            async move { leader.ok_or("no connection")?.write().await }
        }
    })
    .await
}

/// Returns the syncs that a system makes per write of a single client, as `strace` counts them.
async fn syncs_per_write(system: System<'_>, time: Duration, dir: &Path) -> Result<f64, BoxError> {
    let leader = system.connect().await?;
    let pids = system.pids()?;
    let trace = dir.join(format!("syncs-{}", system.name()));
    let mut command = Command::new("strace");
    command.args(["-f", "-e", "trace=fsync,fdatasync", "-o"]).arg(&trace);
    command.args(pids.iter().map(|pid| format!("-p{pid}")));
    let mut strace = Process::start(&mut command, &dir.join("strace.log"))?;
    for pid in pids {
        strace.wait_for_line(&format!("strace: Process {pid} attached")).await?;
    }
    let syncs = || fs::read_to_string(&trace).map(|text| text.matches("sync(").count());
    let before = syncs()?;
    let round = measure(&leader, 1, time).await?;
    Ok((syncs()? - before) as f64 / round.items)
}

/// Measures the systems in alternating rounds, and returns a row for each. Tidegate is the first.
async fn compare(
    run: &Run<'_>,
    systems: [System<'_>; 3],
    clients: usize,
) -> Result<Vec<String>, BoxError> {
    let mut results: [Vec<Round>; 3] = Default::default();
    for _ in 0..run.rounds {
        for (system, rounds) in systems.into_iter().zip(&mut results) {
            let round = measure(&system.connect().await?, clients, run.time).await;
            rounds.push(round.map_err(|error| format!("{}: {error}", system.name()))?);
            // Let the system finish its background work before the next one is measured.
            tokio::time::sleep(run.time / 2).await;
        }
    }
    let [ours, ..] = &results;
    let rows = systems.into_iter().zip(&results).map(|(system, rounds)| {
        let rate = median_and_range(rounds.iter().map(|round| round.rate), 0);
        let ratio = if matches!(system, System::Tidegate(..)) {
            String::new()
        } else {
            median_and_range(ours.iter().zip(rounds).map(|(a, b)| a.rate / b.rate), 2)
        };
        format!("| {clients} | {} | {rate} | {ratio} | {} |", system.name(), latency(rounds))
    });
    Ok(rows.collect())
}

/// Measures all systems and returns the results.
pub(super) async fn run(run: &Run<'_>) -> Result<String, BoxError> {
    let etcd_version = version("etcd", "--version")?;
    let vault_version = version("vault", "version")?;
    let cluster = start_cluster(run, &NODES)?;
    let etcd = Etcd::start(run.dir, NODES.len())?;
    let vault = Box::pin(Vault::start(run.dir, &cluster)).await?;
    let (accounts, _) = fill(&cluster.client(1).await?, ENTITIES, Duration::MAX).await?;
    let account = accounts.first().ok_or("no account")?;
    let systems = [System::Tidegate(&cluster, account), System::Etcd(&etcd), System::Vault(&vault)];

    let mut rows = Vec::new();
    for clients in CLIENTS {
        rows.extend(compare(run, systems, clients).await?);
    }
    let mut syncs = Vec::new();
    for system in systems {
        let count = match syncs_per_write(system, run.time, run.dir).await {
            Ok(count) => format!("{count:.1}"),
            Err(error) => {
                eprintln!("counting fsyncs needs strace and the right to trace: {error}");
                "not measured".to_owned()
            }
        };
        syncs.push(format!("{} {count}", system.name()));
    }
    Ok(format!(
        "| clients | system | writes/s | Tidegate's rate relative to it | p50 / p99 |\n\
         |---|---|---|---|---|\n{}\n\n\
         Fsyncs per lone write, on all three nodes together: {}.\n\
         etcd {etcd_version}, Vault {vault_version}.\n",
        rows.join("\n"),
        syncs.join(", "),
    ))
}
