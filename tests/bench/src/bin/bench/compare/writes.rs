//! Compares durable writes on three Tidegate nodes and three etcd nodes.
//!
//! Both systems use the same file system and values of the same size, and all clients are connected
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
    workload::user_name,
};
use crate::{
    process::{Process, poll, version},
    stats::{Round, compare, load},
};

const NODES: [u64; 3] = [1, 2, 3];
/// Numbers of concurrent clients.
const CLIENTS: [usize; 3] = [1, 64, 256];
/// Number of distinct users (Tidegate) or keys (etcd) written.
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

/// A connection to the leader of one of the two systems.
#[derive(Clone)]
enum Leader {
    Tidegate(Box<Client>),
    Etcd(Channel),
}

impl Leader {
    async fn write(self) -> Result<(), BoxError> {
        static WRITES: AtomicUsize = AtomicUsize::new(0);
        let n = WRITES.fetch_add(1, Ordering::Relaxed);
        let (key, value) = (user_name(n % ENTITIES), document(n as u64));
        match self {
            Self::Tidegate(client) => write(&client, put_policy(key, value)).await.map(drop),
            Self::Etcd(channel) => put(channel, Put { key: key.into(), value: value.into() }).await,
        }
    }
}

/// Returns connections to the current leaders of the account's Raft group and of etcd.
async fn connect(
    cluster: &Cluster,
    account: &Account,
    etcd: &Etcd,
) -> Result<(Vec<Leader>, Vec<Leader>), BoxError> {
    let operator = cluster.client(1).await?;
    let node = poll(ELECTION_TIMEOUT, async || {
        let groups = status(&operator).await?.groups;
        let group = groups.iter().find(|group| group.group == account.group);
        let number = group.and_then(|group| group.leader.strip_prefix('n'));
        Ok(number.ok_or("the account's Raft group has no leader")?.parse()?)
    })
    .await?;
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..CONNECTIONS {
        let client = cluster.client(node).await?.with_credentials(account.credentials.clone());
        ours.push(Leader::Tidegate(Box::new(client)));
        theirs.push(Leader::Etcd(etcd.leader().await?));
    }
    Ok((ours, theirs))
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

/// Returns the syncs that the processes `pids` make per write of a single client, as `strace`
/// counts them.
async fn syncs_per_write(
    leader: &[Leader],
    pids: &[u32],
    time: Duration,
    dir: &Path,
) -> Result<f64, BoxError> {
    let trace = dir.join(format!("syncs{pids:?}"));
    let mut command = Command::new("strace");
    command.args(["-f", "-e", "trace=fsync,fdatasync", "-o"]).arg(&trace);
    command.args(pids.iter().map(|pid| format!("-p{pid}")));
    let mut strace = Process::start(&mut command, &dir.join("strace.log"))?;
    for pid in pids {
        strace.wait_for_line(&format!("strace: Process {pid} attached")).await?;
    }
    let syncs = || fs::read_to_string(&trace).map(|text| text.matches("sync(").count());
    let before = syncs()?;
    let round = measure(leader, 1, time).await?;
    Ok((syncs()? - before) as f64 / round.items)
}

/// Measures both systems in alternating rounds and returns the results.
pub(super) async fn run(run: &Run<'_>) -> Result<String, BoxError> {
    let etcd_version = version("etcd", "--version")?;
    let (cluster, etcd) = (start_cluster(run, &NODES)?, Etcd::start(run.dir, NODES.len())?);
    let (accounts, _) = fill(&cluster.client(1).await?, ENTITIES, Duration::MAX).await?;
    let account = accounts.first().ok_or("no account")?;
    let mut rows = Vec::new();
    for clients in CLIENTS {
        let (mut our_rounds, mut etcd_rounds) = (Vec::new(), Vec::new());
        for _ in 0..run.rounds {
            let (ours, theirs) = connect(&cluster, account, &etcd).await?;
            for (leader, rounds) in [(theirs, &mut etcd_rounds), (ours, &mut our_rounds)] {
                rounds.push(measure(&leader, clients, run.time).await?);
                // Let the system finish its background work before the other one is measured.
                tokio::time::sleep(run.time / 2).await;
            }
        }
        rows.push(compare(&clients.to_string(), &our_rounds, &etcd_rounds));
    }

    let (ours, theirs) = connect(&cluster, account, &etcd).await?;
    let our_pids = NODES.iter().map(|node| cluster.pid(*node)).collect::<Result<Vec<_>, _>>()?;
    let etcd_pids: Vec<u32> = etcd.processes.iter().map(Process::id).collect();
    let syncs = async {
        let theirs = syncs_per_write(&theirs, &etcd_pids, run.time, run.dir).await?;
        let ours = syncs_per_write(&ours, &our_pids, run.time, run.dir).await?;
        Ok::<_, BoxError>(format!("Tidegate {ours:.1}, etcd {theirs:.1}"))
    };
    let syncs = syncs.await.unwrap_or_else(|error| {
        eprintln!("failed to count fsyncs, which needs strace and the right to trace: {error}");
        "not measured".to_owned()
    });
    Ok(format!(
        "| clients | Tidegate, writes/s | etcd {etcd_version}, writes/s | ratio | \
         Tidegate, p50 / p99 | etcd, p50 / p99 |\n|---|---|---|---|---|---|\n{}\n\n\
         Fsyncs per lone write, on all three nodes together: {syncs}.\n",
        rows.join("\n")
    ))
}
