//! Measures the memory, startup time and decision latency of a voter and a read replica with many
//! users.

use std::time::{Duration, Instant};

use tidegate_bench::{BoxError, Cluster};
use tidegate_client::Client;
use tidegate_proto::{common::v1::consistency::Mode, decision::v1::AuthorizeRequest};

use super::{
    Run,
    accounts::{Account, USERS_PER_ACCOUNT, fill, start_cluster, user_policy},
    engine::{Requests, with_writes},
    tidegate::{Tidegate, is_allowed, request},
    workload::Workload,
};
use crate::{
    process::{cpu_time, poll},
    stats::latency,
};

const VOTER: u64 = 1;
const REPLICA: u64 = 4;
/// The time that a node may take to start or to catch up.
const READY_TIMEOUT: Duration = Duration::from_secs(300);
const MEBIBYTE: f64 = 1024.0 * 1024.0;

/// Waits until a node decides correctly in every account, from state that covers the tokens of
/// `session`, and records its own tokens there.
async fn wait_for_accounts(
    session: &Client,
    accounts: &[Account],
    workload: Workload,
) -> Result<(), BoxError> {
    for (n, account) in accounts.iter().enumerate() {
        let client = session.with_credentials(account.credentials.clone());
        let case = workload.case(0, workload.users.min((n + 1) * USERS_PER_ACCOUNT) - 1);
        let request =
            AuthorizeRequest { request: Some(request(account, &case)), ..Default::default() };
        let response = poll(READY_TIMEOUT, async || Ok(client.send(&request).await?)).await?;
        if is_allowed(&response.decision.unwrap_or_default())? != case.is_allowed {
            return Err(format!("wrong decision for {case:?}").into());
        }
    }
    Ok(())
}

/// Waits until `node` has everything that `source` has seen.
async fn wait_for_node(
    cluster: &Cluster,
    node: u64,
    source: &Client,
    accounts: &[Account],
    workload: Workload,
) -> Result<(), BoxError> {
    let client = cluster.client(node).await?;
    if let Some(Mode::AtLeastAsFresh(seen)) = source.session_consistency().mode {
        for token in &seen.tokens {
            client.observe_token(token);
        }
    }
    wait_for_accounts(&client, accounts, workload).await
}

/// Fills a cluster with up to `users` users, restarts each node, and returns the results.
pub(super) async fn run(
    run: &Run<'_>,
    users: usize,
    fill_time: Duration,
) -> Result<String, BoxError> {
    let mut cluster = start_cluster(run, &[VOTER, REPLICA])?;
    let operator = cluster.client(VOTER).await?;
    cluster.client(REPLICA).await?;
    let empty = [cluster.resident_bytes(VOTER)?, cluster.resident_bytes(REPLICA)?];
    let start = Instant::now();
    let (accounts, users) = fill(&operator, users, fill_time).await?;
    let (filled_in, workload) = (start.elapsed().as_secs(), Workload { users, has_teams: false });
    eprintln!("created {users} users in {filled_in} s");
    wait_for_accounts(&operator, &accounts, workload).await?;
    wait_for_node(&cluster, REPLICA, &operator, &accounts, workload).await?;
    let filled = [cluster.resident_bytes(VOTER)?, cluster.resident_bytes(REPLICA)?];

    let mut rows = Vec::new();
    let nodes = [("voter", VOTER), ("read replica", REPLICA)];
    for ((name, node), (empty, filled)) in nodes.into_iter().zip(empty.into_iter().zip(filled)) {
        let memory = |bytes: u64| {
            let per_user = bytes.saturating_sub(empty) as f64 / 1024.0 / users as f64;
            format!("{:.0} MiB, {per_user:.1} KiB per user", bytes as f64 / MEBIBYTE)
        };
        eprintln!("{name}: {}; restarting", memory(filled));
        cluster.kill(node)?;
        let start = Instant::now();
        cluster.start(node)?;
        wait_for_node(&cluster, node, &operator, &accounts, workload).await?;
        let (startup, restarted) = (start.elapsed().as_secs_f64(), cluster.resident_bytes(node)?);
        let cpu = cpu_time(cluster.pid(node)?)?.as_secs_f64();
        eprintln!("{name}: {} after {startup:.1} s", memory(restarted));
        let engine = Tidegate::connect(&cluster, node, &accounts).await?;
        let mut rounds = Vec::new();
        for round in 0..run.rounds {
            let requests = Requests::prepare(&engine, workload, round, 1)?;
            rounds.push(with_writes(&engine, workload, requests.measure(1, run.time)).await?);
        }
        let (filled, restarted, latency) = (memory(filled), memory(restarted), latency(&rounds));
        eprintln!("{name}: decisions take {latency}");
        rows.push(format!(
            "| {name} | {filled} | {restarted} | {startup:.1} s | {cpu:.1} s | {latency} |\n"
        ));
    }
    Ok(format!(
        "| node | memory after the writes | memory after a restart | time to start | \
         CPU to start | unary decision, p50 / p99 |\n|---|---|---|---|---|---|\n{}\n\
         Users: {users}, created in {filled_in} s. Accounts: {}. Policy size: {} bytes.\n",
        rows.concat(),
        accounts.len(),
        user_policy(0, 0).len(),
    ))
}
