//! Compares the CPU time and latency of decisions in Tidegate, a bare gRPC server, OPA and Cerbos.

use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

use prost::Message;
use tidegate_bench::{BoxError, Cluster};
use tidegate_client::Client;
use tidegate_follower::Follower;
use tidegate_proto::decision::v1::{AuthorizeRequest, BatchAuthorizeRequest};
use tonic::transport::Endpoint;

use super::{
    Run,
    accounts::{create_teams, fill, start_cluster},
    cerbos::Cerbos,
    chart::{self, Bar, micros},
    engine::{CONNECTIONS, Engine, Requests, WRITES_PER_SECOND, request_numbers, with_writes},
    opa::Opa,
    stream::Streams,
    tidegate::{HealthCheck, Server, Tidegate, request},
    workload::Workload,
};
use crate::{
    process::{Process, cpu_time, version},
    stats::{Round, latency, median_and_range, min_median_max, percentile},
};

const NODE: u64 = 1;
const BATCH: usize = 100;
/// Decisions per request, and the requests in flight while CPU time is measured.
const MODES: [(usize, usize); 2] = [(1, 64), (BATCH, 4)];
const IN_PROCESS: &str = "Tidegate follower, in-process";

/// The rounds of one system in one mode.
#[derive(Default)]
struct Samples {
    /// CPU time per decision under load, in microseconds.
    cpu: Vec<f64>,
    /// Rounds with one request in flight.
    latency: Vec<Round>,
}

impl Samples {
    fn bar(&self, label: &'static str) -> Option<Bar> {
        let micros = min_median_max(self.cpu.iter().copied()).1;
        (!self.cpu.is_empty()).then_some(Bar { label, micros })
    }

    fn cells(&self) -> String {
        if self.cpu.is_empty() {
            return "|".to_owned();
        }
        let (min, median, max) = min_median_max(self.cpu.iter().copied());
        let [min, median, max] = [min, median, max].map(micros);
        format!("**{median} µs** ({min} to {max}) | {}", latency(&self.latency))
    }
}

/// A server, a client for it, and its results in each of the [`MODES`].
struct System {
    name: &'static str,
    pid: u32,
    engine: Box<dyn Engine>,
    samples: [Samples; 2],
}

impl System {
    fn new(name: &'static str, pid: u32, engine: impl Engine + 'static) -> Self {
        Self { name, pid, engine: Box::new(engine), samples: Default::default() }
    }

    async fn measure(
        &mut self,
        workload: Workload,
        round: usize,
        time: Duration,
    ) -> Result<(), BoxError> {
        let engine = self.engine.as_ref();
        for ((size, in_flight), samples) in MODES.into_iter().zip(&mut self.samples) {
            if size > 1 && !engine.has_batches() {
                continue;
            }
            let requests = Requests::prepare(engine, workload, round, size)?;
            let measurement = async {
                // Warm up.
                requests.measure(in_flight, time / 4).await?;
                let before = cpu_time(self.pid)?;
                let decisions = requests.measure(in_flight, time).await?.items;
                let cpu = cpu_time(self.pid)?.saturating_sub(before);
                samples.cpu.push(cpu.as_secs_f64() * 1e6 / decisions);
                samples.latency.push(requests.measure(1, time / 2).await?);
                Ok(())
            };
            with_writes(engine, workload, measurement).await?;
        }
        Ok(())
    }
}

/// Starts the echo server with responses captured from the node.
async fn start_echo(
    run: &Run<'_>,
    cluster: &Cluster,
    node: &Tidegate,
    workload: Workload,
) -> Result<(Process, Tidegate), BoxError> {
    let (account, client) = node.account(0)?;
    let client = client.session();
    let case = |n| request(account, &workload.case(n, workload.user(n)));
    let one = AuthorizeRequest { request: Some(case(0)), ..Default::default() };
    let batch =
        BatchAuthorizeRequest { requests: (0..BATCH).map(case).collect(), ..Default::default() };
    fs::write(run.dir.join("one"), client.send(&one).await?.encode_to_vec())?;
    fs::write(run.dir.join("batch"), client.send(&batch).await?.encode_to_vec())?;
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["echo", "--config"]).arg(cluster.config_path(NODE));
    let mut process =
        Process::start(command.arg("--responses").arg(run.dir), &run.dir.join("echo.log"))?;
    let (addresses, ca_pem) = ([process.wait_for_line("ready ").await?], cluster.ca_pem()?);
    let mut channels = Vec::new();
    for _ in 0..CONNECTIONS {
        channels.push(Client::connect(&addresses, &ca_pem, cluster.operator()).await?.channel());
    }
    Ok((process, Tidegate { channels: channels.into(), server: Server::Echo, ..node.clone() }))
}

/// Starts an agent on a Unix socket, with the application's credentials.
async fn start_agent(
    run: &Run<'_>,
    cluster: &Cluster,
    node: &Tidegate,
) -> Result<(Process, Tidegate), BoxError> {
    let profile = run.dir.join("application.toml");
    cluster.write_profile(&profile, &node.account(0)?.0.credentials)?;
    let address = format!("unix:{}", run.dir.join("agent.sock").display());
    let mut command = Command::new(run.binary);
    command.arg("--profile").arg(profile).args(["--at", "n1", "agent", "--listen", &address]);
    let mut process = Process::start(command.arg("--print-ready"), &run.dir.join("agent.log"))?;
    process.wait_for_line("ready").await?;
    let mut channels = Vec::new();
    for _ in 0..CONNECTIONS {
        channels.push(Endpoint::from_shared(address.clone())?.connect().await?);
    }
    Ok((process, Tidegate { channels: channels.into(), server: Server::Agent, ..node.clone() }))
}

/// Measures one thread that decides with a follower, which is connected only for this round.
async fn measure_in_process(
    node: &Tidegate,
    workload: Workload,
    round: usize,
    time: Duration,
) -> Result<Round, BoxError> {
    let (account, client) = node.account(0)?;
    let follower = Follower::builder(client.session()).connect().await?;
    let cases = request_numbers(workload, round).map(|n| workload.case(n, workload.user(n)));
    let requests: Vec<_> = cases.map(|case| (request(account, &case), case)).collect();
    let decide = move || {
        let run_for = |time| {
            let (start, mut latencies) = (Instant::now(), Vec::new());
            let mut previous = start;
            for (request, case) in requests.iter().cycle() {
                if follower.decide(request)?.is_allowed() != case.is_allowed {
                    return Err(BoxError::from(format!("wrong decision for {case:?}")));
                }
                let now = Instant::now();
                latencies.push(now - previous);
                previous = now;
                if now - start >= time {
                    break;
                }
            }
            Ok((latencies, previous - start))
        };
        // Warm up.
        run_for(time / 4)?;
        run_for(time)
    };
    let measurement = async { tokio::task::spawn_blocking(decide).await? };
    let (mut latencies, elapsed) = with_writes(node, workload, measurement).await?;
    latencies.sort_unstable();
    let (items, [p50, p99]) =
        (latencies.len() as f64, [0.5, 0.99].map(|q| percentile(&latencies, q)));
    Ok(Round { items, rate: items / elapsed.as_secs_f64(), p50, p99 })
}

fn table(in_process: &Samples, systems: &[System]) -> String {
    let rows = systems.iter().map(|System { name, samples: [unary, batch], .. }| {
        format!("| {name} | {} | {} |\n", unary.cells(), batch.cells())
    });
    format!(
        "| | single: CPU per decision | single: p50 / p99 | batch: CPU per decision | \
         batch of {BATCH}: p50 / p99 |\n|---|---|---|---|---|\n\
         | {IN_PROCESS} | {} | | |\n{}",
        in_process.cells(),
        rows.collect::<Vec<_>>().concat(),
    )
}

fn chart(in_process: &Samples, systems: &[System]) -> String {
    let (mut unary_bars, mut batch_bars) = (Vec::from_iter(in_process.bar(IN_PROCESS)), Vec::new());
    for System { name, samples: [unary, batch], .. } in systems {
        unary_bars.extend(unary.bar(name));
        batch_bars.extend(batch.bar(name));
    }
    chart::render(&[
        ("CPU time per single decision (lower is better)".to_owned(), unary_bars),
        (format!("CPU time per decision in batches of {BATCH}"), batch_bars),
    ])
}

/// Measures all systems in alternating rounds. Returns the results as Markdown and as SVG.
pub(super) async fn run(run: &Run<'_>, users: usize) -> Result<(String, String), BoxError> {
    let (opa_version, cerbos_version) =
        (version("opa", "version")?, version("cerbos", "--version")?);
    let workload = Workload { users, has_teams: true };
    let cluster = start_cluster(run, &[NODE])?;
    let (accounts, _) = fill(&cluster.client(NODE).await?, users, Duration::MAX).await?;
    let node = Tidegate::connect(&cluster, NODE, &accounts).await?;
    create_teams(&node.account(0)?.1, users).await?;
    let (agent_process, agent) = start_agent(run, &cluster, &node).await?;
    let (echo_process, echo) = start_echo(run, &cluster, &node, workload).await?;
    let (opa_process, opa) = Opa::start(run.dir, users).await?;
    let (cerbos_process, cerbos) = Cerbos::start(run.dir, BATCH).await?;
    let streams = Streams::open(&node).await?;
    let mut systems = [
        System::new("Tidegate agent, Unix socket", agent_process.id(), agent),
        System::new("Tidegate node, AuthorizeStream", cluster.pid(NODE)?, streams),
        System::new("Tidegate node, unary gRPC", cluster.pid(NODE)?, node.clone()),
        System::new("the node's health check", cluster.pid(NODE)?, HealthCheck(node.clone())),
        System::new("tonic echo, gRPC with TLS", echo_process.id(), echo),
        System::new("OPA, HTTP", opa_process.id(), opa),
        System::new("Cerbos, gRPC", cerbos_process.id(), cerbos),
    ];
    let mut in_process = Samples::default();
    for round in 0..run.rounds {
        eprintln!("decisions: round {} of {}", round + 1, run.rounds);
        for system in &mut systems {
            let result = system.measure(workload, round, run.time).await;
            result.map_err(|error| format!("{}: {error}", system.name))?;
        }
        let result = measure_in_process(&node, workload, round, run.time).await;
        let result = result.map_err(|error| format!("{IN_PROCESS}: {error}"))?;
        in_process.cpu.push(1e6 / result.rate);
        in_process.latency.push(result);
    }
    let [_, _, decision, health, ..] = systems.each_ref().map(|system| &system.samples[0].cpu);
    let ratio = median_and_range(decision.iter().zip(health).map(|(a, b)| a / b), 2);
    let results = format!(
        "{}\nThe node's CPU time per unary decision, relative to its health check: {ratio}.\n\
         {users} users, {WRITES_PER_SECOND} writes per second, OPA {opa_version}, \
         Cerbos {cerbos_version}.\n",
        table(&in_process, &systems),
    );
    Ok((results, chart(&in_process, &systems)))
}
