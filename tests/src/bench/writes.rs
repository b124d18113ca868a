//! Compares durable writes on three Tidegate nodes with three etcd nodes and with the raw disk.
//!
//! Both systems run as three processes on the same file system, with all clients connected to the
//! leader and values of the same size. Tidegate's writes are also signed, sent over TLS and
//! authorized twice.

use std::{
    fs,
    io::Write,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use tidegate_client::{Client, Credentials};
use tidegate_proto::iam::v1::{
    CreateAccessKeyRequest, CreateUserRequest, PutUserPolicyRequest,
    iam_service_client::IamServiceClient,
};
use tidegate_tests::{BoxError, Cluster, status};
use tonic::transport::Channel;

use crate::{
    etcd::{Etcd, Put, put},
    stats::{Round, compare, load, millis, percentile},
};

/// Options for the write benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of alternating rounds per system
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Seconds per round
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Concurrency levels to measure
    #[arg(long, value_delimiter = ',', default_value = "1,64,256")]
    clients: Vec<usize>,
    /// Data directory
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: std::path::PathBuf,
    /// Skip the etcd baseline
    #[arg(long)]
    no_etcd: bool,
    /// Write as an IAM user instead of the root user
    #[arg(long)]
    user: bool,
}

/// Number of distinct users (Tidegate) or keys (etcd) written.
const ENTITIES: usize = 64;
/// Size of each value.
const VALUE_BYTES: usize = 256;
/// An odd multiplier, which scatters a counter over 128 bits without collisions.
const SPREAD: u128 = 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835;
/// Maximum duration of the raw disk measurement.
const DISK_TIME: Duration = Duration::from_secs(3);
/// Number of connections shared by the clients.
const CONNECTIONS: usize = 8;

/// Measures sequential 1 KiB appends, each followed by `fdatasync`.
fn measure_disk(dir: &Path, time: Duration) -> Result<Round, BoxError> {
    let mut file = fs::File::create(dir.join("disk"))?;
    let (start, mut latencies) = (Instant::now(), Vec::new());
    while start.elapsed() < time {
        let write_start = Instant::now();
        file.write_all(&[7; 1024])?;
        file.sync_data()?;
        latencies.push(write_start.elapsed());
    }
    latencies.sort();
    let rate = f64::from(u32::try_from(latencies.len())?) / start.elapsed().as_secs_f64();
    Ok(Round { rate, p50: percentile(&latencies, 0.5), p99: percentile(&latencies, 0.99) })
}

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

/// Returns connections to the leader of the operator account's Raft group.
async fn leader(cluster: &Cluster) -> Result<Vec<Client>, BoxError> {
    let first = cluster.client(1).await?;
    for _ in 0..600 {
        let replication = status(&first).await?;
        let leader_name =
            replication.groups.iter().find(|g| g.group == 1).map(|g| g.leader.clone());
        if let Some(number) = leader_name.and_then(|l| l.strip_prefix('n')?.parse().ok()) {
            let mut clients = Vec::new();
            for _ in 0..CONNECTIONS {
                clients.push(cluster.client(number).await?);
            }
            return Ok(clients);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Err("Raft group 1 has no leader".into())
}

async fn create_users(client: &Client) -> Result<(), BoxError> {
    for n in 0..ENTITIES {
        let message = CreateUserRequest {
            user_name: format!("user{n}"),
            request_id: format!("make-{n}"),
            ..Default::default()
        };
        let request = client.sign("/tidegate.iam.v1.IamService/CreateUser", message)?;
        IamServiceClient::new(client.channel()).create_user(request).await?;
    }
    Ok(())
}

/// Returns the same connections with the credentials of a new administrator user.
async fn as_user(clients: Vec<Client>) -> Result<Vec<Client>, BoxError> {
    let root = clients.first().ok_or("no connection")?;
    let (name, id) = ("writer".to_owned(), |suffix: &str| format!("writer-{suffix}"));
    let request = CreateUserRequest {
        user_name: name.clone(),
        request_id: id("user"),
        ..CreateUserRequest::default()
    };
    let request = root.sign("/tidegate.iam.v1.IamService/CreateUser", request)?;
    IamServiceClient::new(root.channel()).create_user(request).await?;
    let request = PutUserPolicyRequest {
        user_name: name.clone(),
        policy_name: "all".to_owned(),
        policy_document:
            r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#
                .to_owned(),
        request_id: id("policy"),
        validate_only: false,
    };
    let request = root.sign("/tidegate.iam.v1.IamService/PutUserPolicy", request)?;
    IamServiceClient::new(root.channel()).put_user_policy(request).await?;
    let request =
        CreateAccessKeyRequest { user_name: name, request_id: id("key"), validate_only: false };
    let request = root.sign("/tidegate.iam.v1.IamService/CreateAccessKey", request)?;
    let response = IamServiceClient::new(root.channel()).create_access_key(request).await?;
    let key = response.into_inner().access_key.ok_or("no access key")?;
    let credentials = Credentials {
        access_key_id: key.access_key.ok_or("no access key")?.access_key_id,
        secret_access_key: key.secret_access_key,
        session_token: None,
    };
    Ok(clients.into_iter().map(|client| client.with_credentials(credentials.clone())).collect())
}

async fn measure_tidegate(
    clients: &[Client],
    tasks: usize,
    time: Duration,
    count: &Arc<AtomicU64>,
) -> Result<Round, BoxError> {
    load(tasks, time, 1, |task| {
        let client = clients.get(task % CONNECTIONS).cloned();
        let count = Arc::clone(count);
        move || {
            let (client, n) = (client.clone(), count.fetch_add(1, Ordering::Relaxed));
            async move {
                let client = client.ok_or("no connection")?;
                let message = PutUserPolicyRequest {
                    user_name: format!("user{}", n % ENTITIES as u64),
                    policy_name: "p".to_owned(),
                    policy_document: document(n),
                    // Real clients use random, unordered request IDs.
                    request_id: format!("{:032x}", u128::from(n).wrapping_mul(SPREAD)),
                    validate_only: false,
                };
                let request = client.sign("/tidegate.iam.v1.IamService/PutUserPolicy", message)?;
                IamServiceClient::new(client.channel()).put_user_policy(request).await?;
                Ok(())
            }
        }
    })
    .await
}

async fn measure_etcd(
    channels: &[Channel],
    tasks: usize,
    time: Duration,
    count: &Arc<AtomicU64>,
) -> Result<Round, BoxError> {
    load(tasks, time, 1, |task| {
        let channel = channels.get(task % CONNECTIONS).cloned();
        let count = Arc::clone(count);
        move || {
            let (channel, n) = (channel.clone(), count.fetch_add(1, Ordering::Relaxed));
            async move {
                let key =
                    format!("account/000000000001/user{:08}/p", n % ENTITIES as u64).into_bytes();
                put(&channel.ok_or("no connection")?, Put { key, value: document(n).into_bytes() })
                    .await
            }
        }
    })
    .await
}

/// Measures both systems in alternating rounds and prints a table.
pub(crate) async fn run(binary: &Path, args: &Args) -> Result<(), BoxError> {
    let dir = tempfile::tempdir_in(&args.dir)?;
    let time = Duration::from_secs(args.seconds);
    let raw = measure_disk(dir.path(), time.min(DISK_TIME))?;
    println!(
        "1 KiB append and fdatasync, one writer: {:.0}/s, p50 {}\n",
        raw.rate,
        millis(raw.p50)
    );
    let mut cluster = Cluster::create(binary, &dir.path().join("tidegate"))?;
    cluster.retain_nodes(&[1, 2, 3])?;
    for node in 1..=3 {
        cluster.start(node)?;
    }
    let mut clients = leader(&cluster).await?;
    create_users(clients.first().ok_or("no connection")?).await?;
    if args.user {
        clients = as_user(clients).await?;
    }
    let etcd = if args.no_etcd { None } else { Some(Etcd::start(dir.path())?) };
    let mut channels = Vec::new();
    if let Some(etcd) = &etcd {
        for _ in 0..CONNECTIONS {
            channels.push(etcd.leader().await?);
        }
    }
    let count = Arc::new(AtomicU64::new(0));
    println!(
        "| writes/s | Tidegate | etcd | ratio | Tidegate p50 / p99 | etcd p50 / p99 |\n\
         |---|---|---|---|---|---|"
    );
    for tasks in &args.clients {
        let (mut our_rounds, mut etcd_rounds) = (Vec::new(), Vec::new());
        for _ in 0..args.rounds {
            if etcd.is_some() {
                etcd_rounds.push(measure_etcd(&channels, *tasks, time, &count).await?);
            }
            our_rounds.push(measure_tidegate(&clients, *tasks, time, &count).await?);
        }
        compare(
            &format!("{tasks} clients"),
            &our_rounds,
            if etcd_rounds.is_empty() { &our_rounds } else { &etcd_rounds },
        );
    }
    Ok(())
}
