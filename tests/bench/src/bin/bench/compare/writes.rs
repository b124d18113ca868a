//! Compares durable writes on three nodes each of Tidegate, etcd and Vault, and change sets with
//! etcd's puts and transactions.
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

use serde_json::json;
use tidegate_bench::{BoxError, Cluster, status};
use tidegate_client::{ChangeSet, Client};
use tonic::transport::Channel;

use super::{
    Run,
    accounts::{Account, POLICY_NAME, fill, put_policy, start_cluster, write},
    engine::for_task,
    etcd::{Etcd, Put, put, put_all},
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
/// Number of writes in a change set or a transaction.
const SET_STEPS: u32 = 100;
/// Numbers of concurrent clients that send those, one for each of [`CLIENTS`].
const SET_CLIENTS: [usize; 3] = [1, 4, 16];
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

/// Number of writes so far, which selects the key and value of the next.
static WRITES: AtomicUsize = AtomicUsize::new(0);

impl Leader {
    /// Makes `count` writes to distinct keys in one request.
    async fn write_set(self, count: usize) -> Result<(), BoxError> {
        let first = WRITES.fetch_add(count, Ordering::Relaxed);
        let numbers = first..first + count;
        let writes: Vec<_> =
            numbers.map(|n| (user_name(n % ENTITIES), document(n as u64))).collect();
        match self {
            Self::Tidegate(client) => {
                let mut set = ChangeSet::new();
                for (user, text) in writes {
                    let parameters = json!({
                        "UserName": user, "PolicyName": POLICY_NAME, "PolicyDocument": text,
                    });
                    set.step("PutUserPolicy", parameters);
                }
                write(&client, set.into_request()).await.map(drop)
            }
            Self::Etcd(channel) => {
                let to_put =
                    |(key, value): (String, String)| Put { key: key.into(), value: value.into() };
                put_all(channel, writes.into_iter().map(to_put).collect()).await
            }
            Self::Vault(_) => Err("Vault has no transactions".into()),
        }
    }

    async fn write(self) -> Result<(), BoxError> {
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

/// The requests that one system receives.
#[derive(Clone, Copy)]
struct Load<'a> {
    system: System<'a>,
    clients: usize,
    /// Number of writes in each request.
    steps: u32,
}

impl<'a> Load<'a> {
    fn single(system: System<'a>, clients: usize) -> Self {
        Self { system, clients, steps: 1 }
    }

    fn sets(system: System<'a>, clients: usize) -> Self {
        Self { system, clients, steps: SET_STEPS }
    }

    fn name(self) -> String {
        match self.steps {
            1 => self.system.name().to_owned(),
            steps => format!("{}, {steps} at once", self.system.name()),
        }
    }
}

async fn measure(leader: &[Leader], offered: Load<'_>, time: Duration) -> Result<Round, BoxError> {
    let steps = usize::try_from(offered.steps)?;
    load(offered.clients, time, offered.steps, |task| {
        let leader = for_task(leader, task).ok();
        move || {
            let leader = leader.clone();
            async move {
                let leader = leader.ok_or("no connection")?;
                if steps == 1 { leader.write().await } else { leader.write_set(steps).await }
            }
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
    let round = measure(&leader, Load::single(system, 1), time).await?;
    Ok((syncs()? - before) as f64 / round.items)
}

/// Measures the systems in alternating rounds, and returns a row for each. Tidegate is the first.
async fn compare(run: &Run<'_>, loads: [Load<'_>; 3]) -> Result<Vec<String>, BoxError> {
    let mut results: [Vec<Round>; 3] = Default::default();
    for _ in 0..run.rounds {
        for (offered, rounds) in loads.into_iter().zip(&mut results) {
            let round = measure(&offered.system.connect().await?, offered, run.time).await;
            rounds.push(round.map_err(|error| format!("{}: {error}", offered.name()))?);
            // Let the system finish its background work before the next one is measured.
            tokio::time::sleep(run.time / 2).await;
        }
    }
    let [ours, ..] = &results;
    let rows = loads.into_iter().zip(&results).map(|(offered, rounds)| {
        let rate = median_and_range(rounds.iter().map(|round| round.rate), 0);
        let ratio = if matches!(offered.system, System::Tidegate(..)) {
            String::new()
        } else {
            median_and_range(ours.iter().zip(rounds).map(|(a, b)| a.rate / b.rate), 2)
        };
        let (clients, name) = (offered.clients, offered.name());
        format!("| {clients} | {name} | {rate} | {ratio} | {} |", latency(rounds))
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
        rows.extend(compare(run, systems.map(|system| Load::single(system, clients))).await?);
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

/// Measures change sets beside etcd's single puts and transactions, and returns the results.
pub(super) async fn run_sets(run: &Run<'_>) -> Result<String, BoxError> {
    let etcd_version = version("etcd", "--version")?;
    let cluster = start_cluster(run, &NODES)?;
    let etcd = Etcd::start(run.dir, NODES.len())?;
    let (accounts, _) = fill(&cluster.client(1).await?, ENTITIES, Duration::MAX).await?;
    let account = accounts.first().ok_or("no account")?;

    let mut rows = Vec::new();
    for (clients, set_clients) in CLIENTS.into_iter().zip(SET_CLIENTS) {
        let loads = [
            Load::sets(System::Tidegate(&cluster, account), set_clients),
            Load::single(System::Etcd(&etcd), clients),
            Load::sets(System::Etcd(&etcd), set_clients),
        ];
        rows.extend(compare(run, loads).await?);
    }
    Ok(format!(
        "| clients | system | steps/s | Tidegate's rate relative to it | p50 / p99 of a request |\n\
         |---|---|---|---|---|\n{}\n\netcd {etcd_version}.\n",
        rows.join("\n"),
    ))
}
