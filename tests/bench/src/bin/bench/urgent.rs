//! Benchmarks how long a quarantine takes to take effect on each node.
//!
//! The scenarios are an idle cluster, a cluster under full write load, and links that are unfrozen
//! with or without a backlog. A second table covers bursts of quarantines while nodes catch up
//! after a partition.
//!
//! Five node processes use real gRPC, mutual TLS and disks, with injected latency.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use tidegate_bench::{BoxError, Cluster};
use tidegate_client::{Client, QuarantineEvent};
use tidegate_proto::{
    cluster::v1::{Link, SetLinkRequest},
    decision::v1::{AuthorizationRequest, AuthorizeRequest},
    iam::v1::{CreateUserRequest, PutUserPolicyRequest},
    region::v1::{LiftQuarantineRequest, QuarantineRequest, Target, target},
};
use tokio::task::{JoinHandle, JoinSet};

use crate::{
    compare::writes::document,
    propagation::{PAIRS, REGIONS},
    stats::percentile,
};

/// Options for the quarantine benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of quarantines per scenario
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Number of changes in the backlog, each to a different key
    #[arg(long, default_value_t = 1_000)]
    changes: u64,
    /// Number of concurrent writers
    #[arg(long, default_value_t = 64)]
    writers: usize,
    /// One-way delays in ms for region pairs 1-2, 2-3 and 1-3
    #[arg(long, value_delimiter = ',', default_value = "40,80,120")]
    delays: Vec<u64>,
}

/// The state of the cluster when a quarantine is issued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scenario {
    /// No other load.
    Idle,
    /// Clients write at full speed.
    Busy,
    /// Frozen links release a backlog of changes at the same moment.
    Backlog,
    /// The control for `Backlog`: links are frozen for equally long, with no backlog.
    Frozen,
}

const SCENARIOS: [Scenario; 4] =
    [Scenario::Idle, Scenario::Busy, Scenario::Backlog, Scenario::Frozen];
/// Interval between polls of a node. Long enough that polling does not dominate the load.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Maximum time to wait for a quarantine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The nodes in the home region.
const HOME: [u64; 3] = [1, 2, 3];
/// Number of inline policies per user. This many fit within the size quota.
const POLICIES: u64 = 7;
/// Number of quarantines in a burst.
const BURST_SIZE: u32 = 30;
const BURST_INTERVAL: Duration = Duration::from_millis(50);

/// Milliseconds until the quarantine took effect, by scenario and node.
type Times = BTreeMap<(usize, u64), Vec<f64>>;

async fn create_user(client: &Client, user: &str) -> Result<(), BoxError> {
    let message = CreateUserRequest { user_name: user.to_owned(), ..CreateUserRequest::default() };
    client.send(&message).await?;
    Ok(())
}

/// Returns the number of users needed for each of `changes` writes to have its own key.
fn users(changes: u64) -> u64 {
    changes.div_ceil(POLICIES)
}

/// Performs write `n`, spread over `users` users, and returns its token.
async fn write(client: &Client, users: u64, n: u64) -> Result<String, BoxError> {
    let message = PutUserPolicyRequest {
        user_name: format!("user{}", n % users),
        policy_name: format!("p{}", n / users % POLICIES),
        policy_document: document(n),
        ..PutUserPolicyRequest::default()
    };
    Ok(client.send(&message).await?.metadata.ok_or("no token")?.token)
}

/// Concurrent writers that run until they are stopped or reach a given write count.
struct Writers {
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<Result<(), BoxError>>>,
}

impl Writers {
    fn start(client: &Client, args: &Args, next: &Arc<AtomicU64>, end: u64) -> Self {
        let users = users(args.changes);
        let stop = Arc::new(AtomicBool::new(false));
        let task = |_| {
            let (client, next, stop) = (client.clone(), Arc::clone(next), Arc::clone(&stop));
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let n = next.fetch_add(1, Ordering::Relaxed);
                    if n >= end {
                        break;
                    }
                    write(&client, users, n).await?;
                }
                Ok(())
            })
        };
        let tasks = (0..args.writers).map(task).collect();
        Self { stop, tasks }
    }

    async fn finish(self) -> Result<(), BoxError> {
        for task in self.tasks {
            task.await??;
        }
        Ok(())
    }
}

/// Polls a node until it denies `arn` because of a quarantine, and returns that time.
async fn wait_until_denied(client: Client, arn: String, end: Instant) -> Result<Instant, BoxError> {
    let request = AuthorizationRequest {
        principal: arn,
        action: "s3:GetObject".to_owned(),
        resource: "arn:aws:s3:::photos/cat.jpg".to_owned(),
        ..AuthorizationRequest::default()
    };
    let message = AuthorizeRequest { request: Some(request), consistency: None };
    while Instant::now() < end {
        let decision = client.send(&message).await?.decision.unwrap_or_default();
        if decision.quarantine.is_some() {
            return Ok(Instant::now());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err("the quarantine did not reach a node in time".into())
}

/// Returns a link between two regions with a one-way delay in milliseconds.
fn link((from, to): (usize, usize), delay: u64) -> Result<Link, BoxError> {
    let region = |n: usize| REGIONS.get(n).map(|name| (*name).to_owned()).ok_or("no such region");
    let delay = Duration::from_millis(delay);
    Ok(Link {
        from_region: region(from)?,
        to_region: region(to)?,
        delay: Some(delay.try_into()?),
        ..Link::default()
    })
}

struct Bench<'a> {
    args: &'a Args,
    clients: BTreeMap<u64, Client>,
    account: String,
    written: Arc<AtomicU64>,
    /// How long the links were last frozen.
    frozen: Duration,
    times: Times,
    /// Milliseconds until acknowledgment, keyed by whether changes were missed and by node.
    bursts: BTreeMap<(bool, String), Vec<f64>>,
}

impl Bench<'_> {
    fn home(&self) -> Result<&Client, BoxError> {
        Ok(self.clients.get(&1).ok_or("no connection")?)
    }

    /// Configures `links` on each of `nodes`.
    async fn set_links(&self, nodes: &[u64], links: &[Link]) -> Result<(), BoxError> {
        let mut tasks = JoinSet::new();
        for node in nodes {
            let client = self.clients.get(node).ok_or("no connection")?;
            for link in links {
                let (client, link) = (client.clone(), link.clone());
                tasks.spawn(async move {
                    client.send(&SetLinkRequest { link: Some(link) }).await.map(drop)
                });
            }
        }
        while let Some(set) = tasks.join_next().await {
            set??;
        }
        Ok(())
    }

    /// Applies the configured delays to all links.
    async fn apply_delays(&self) -> Result<(), BoxError> {
        let mut links = Vec::new();
        for (pair, delay) in PAIRS.iter().zip(&self.args.delays) {
            links.extend([link(*pair, *delay)?, link((pair.1, pair.0), *delay)?]);
        }
        self.set_links(&[1, 2, 3, 4, 5], &links).await
    }

    /// Updates the links from the home region to other regions.
    async fn update_home_links(&self, change: impl Fn(&mut Link)) -> Result<(), BoxError> {
        let mut links = Vec::new();
        for (pair, delay) in PAIRS.iter().zip(&self.args.delays).filter(|(pair, _)| pair.0 == 0) {
            let mut link = link(*pair, *delay)?;
            change(&mut link);
            links.push(link);
        }
        self.set_links(&HOME, &links).await
    }

    /// Freezes or unfreezes the links out of the home region.
    async fn set_frozen(&self, frozen: bool) -> Result<(), BoxError> {
        self.update_home_links(|link| link.frozen = frozen).await
    }

    /// Partitions or heals the links out of the home region.
    async fn set_partitioned(&self, partitioned: bool) -> Result<(), BoxError> {
        self.update_home_links(|link| link.partitioned = partitioned).await
    }

    fn arn(&self, user: &str) -> String {
        format!("arn:aws:iam::{}:user/{user}", self.account)
    }

    /// Quarantines a user from the home region and records when it takes effect on each node.
    async fn quarantine(&mut self, scenario: usize, user: &str) -> Result<(), BoxError> {
        let arn = self.arn(user);
        let end = Instant::now() + TIMEOUT;
        let watchers: Vec<_> = self
            .clients
            .iter()
            .map(|(number, client)| {
                (*number, tokio::spawn(wait_until_denied(client.clone(), arn.clone(), end)))
            })
            .collect();
        let home = self.home()?.clone();
        if matches!(SCENARIOS.get(scenario), Some(Scenario::Backlog | Scenario::Frozen)) {
            self.set_frozen(false).await?;
        }
        let start = Instant::now();
        let mut events = home.quarantine(request(&arn), TIMEOUT).await?;
        for (number, watch) in watchers {
            let elapsed = watch.await??.saturating_duration_since(start);
            self.times.entry((scenario, number)).or_default().push(elapsed.as_secs_f64() * 1e3);
        }
        while let Some(event) = events.next().await? {
            if let QuarantineEvent::Finished(end) = event
                && !end.covered
            {
                return Err(format!("not propagated to {:?}", end.missing).into());
            }
        }
        Ok(())
    }

    /// Writes the configured number of backlog changes.
    async fn write_backlog(&self) -> Result<(), BoxError> {
        let end = self.written.load(Ordering::Relaxed) + self.args.changes;
        let writers = Writers::start(self.home()?, self.args, &self.written, end);
        writers.finish().await?;
        self.written.store(end, Ordering::Relaxed);
        Ok(())
    }

    /// Waits until all nodes have caught up.
    async fn settle(&self) -> Result<(), BoxError> {
        let home = self.home()?;
        let n = self.written.fetch_add(1, Ordering::Relaxed);
        let token = write(home, users(self.args.changes), n).await?;
        let result = home.wait_for_propagation(&token, None, TIMEOUT, drop).await?;
        if !result.covered {
            return Err(format!("not propagated to {:?}", result.missing).into());
        }
        Ok(())
    }

    async fn round(&mut self, scenario: usize, user: &str) -> Result<(), BoxError> {
        let home = self.home()?.clone();
        create_user(&home, user).await?;
        self.settle().await?;
        match SCENARIOS.get(scenario) {
            Some(Scenario::Busy) => {
                let writers = Writers::start(&home, self.args, &self.written, u64::MAX);
                tokio::time::sleep(Duration::from_secs(2)).await;
                let result = self.quarantine(scenario, user).await;
                writers.stop.store(true, Ordering::Relaxed);
                writers.finish().await?;
                result
            }
            Some(Scenario::Backlog) => {
                self.set_frozen(true).await?;
                let start = Instant::now();
                self.write_backlog().await?;
                self.frozen = start.elapsed();
                self.quarantine(scenario, user).await
            }
            Some(Scenario::Frozen) => {
                self.set_frozen(true).await?;
                tokio::time::sleep(self.frozen).await;
                self.quarantine(scenario, user).await
            }
            _ => self.quarantine(scenario, user).await,
        }
    }

    /// Issues a burst of quarantines. If `missed` is set, the burst starts just as a partition
    /// heals.
    async fn burst(&mut self, round: u32, missed: bool) -> Result<(), BoxError> {
        let home = self.home()?.clone();
        let user = |n: u32| format!("burst-{round}-{missed}-{n}");
        for n in 0..BURST_SIZE {
            create_user(&home, &user(n)).await?;
        }
        self.settle().await?;
        if missed {
            self.set_partitioned(true).await?;
            self.write_backlog().await?;
            self.set_partitioned(false).await?;
        }
        let mut tasks = JoinSet::new();
        for n in 0..BURST_SIZE {
            let (home, arn) = (home.clone(), self.arn(&user(n)));
            tasks.spawn(async move {
                tokio::time::sleep(BURST_INTERVAL * n).await;
                time_acknowledgments(&home, &arn).await
            });
        }
        let mut ids = Vec::new();
        while let Some(result) = tasks.join_next().await {
            let (id, times) = result??;
            ids.push(id);
            for (node, elapsed) in times {
                self.bursts.entry((missed, node)).or_default().push(elapsed);
            }
        }
        let lift = LiftQuarantineRequest {
            request_id: format!("lift-{round}-{missed}"),
            account_id: self.account.clone(),
            quarantine_ids: ids,
            ..Default::default()
        };
        home.send(&lift).await?;
        Ok(())
    }
}

fn request(arn: &str) -> QuarantineRequest {
    QuarantineRequest {
        target: Some(Target { target: Some(target::Target::PrincipalArn(arn.to_owned())) }),
        reason: "measured".to_owned(),
        duration: Some(prost_types::Duration { seconds: 60, nanos: 0 }),
        ..QuarantineRequest::default()
    }
}

/// Issues a quarantine. Returns its ID and the milliseconds until each other node acknowledged it.
async fn time_acknowledgments(
    client: &Client,
    arn: &str,
) -> Result<(String, Vec<(String, f64)>), BoxError> {
    let (mut id, mut times) = (String::new(), Vec::new());
    let mut events = client.quarantine(request(arn), TIMEOUT).await?;
    while let Some(event) = events.next().await? {
        match event {
            QuarantineEvent::Accepted(quarantine) => id = quarantine.quarantine_id,
            QuarantineEvent::Acknowledged(arrival) => {
                let elapsed = arrival.upper_bound.map(|elapsed| elapsed.as_secs_f64() * 1e3);
                times.extend(elapsed.map(|elapsed| (arrival.node, elapsed)));
            }
            QuarantineEvent::Finished(end) if end.covered => {}
            QuarantineEvent::Finished(end) => {
                return Err(format!("not propagated to {:?}", end.missing).into());
            }
        }
    }
    Ok((id, times))
}

fn print_bursts(bursts: &BTreeMap<(bool, String), Vec<f64>>, args: &Args) {
    println!(
        "\nburst of {BURST_SIZE} quarantines, one every {} ms; ms from commit on n1 to the \
         node's acknowledgment, p50 / max\n",
        BURST_INTERVAL.as_millis()
    );
    println!(
        "| node | idle | after a partition that dropped {} changes | added p50 | added max |\n\
         |---|---|---|---|---|",
        args.changes
    );
    for node in (2..=5).map(|number| format!("n{number}")) {
        let stats = |missed| {
            let mut all = bursts.get(&(missed, node.clone())).cloned().unwrap_or_default();
            all.sort_by(f64::total_cmp);
            (percentile(&all, 0.5), percentile(&all, 1.0))
        };
        let (idle, missed) = (stats(false), stats(true));
        println!(
            "| {node} | {:.1} / {:.1} | {:.1} / {:.1} | {:.1} | {:.1} |",
            idle.0,
            idle.1,
            missed.0,
            missed.1,
            missed.0 - idle.0,
            missed.1 - idle.0
        );
    }
}

fn print(times: &Times, args: &Args) {
    println!(
        "{} quarantines per scenario; one-way delays {:?} ms; ms from the request on n1 to the \
         node's first deny, p50 / max\n",
        args.rounds, args.delays
    );
    println!(
        "| node | idle | {} writers | added | links frozen, no backlog | backlog of {} changes | \
         added |\n|---|---|---|---|---|---|---|",
        args.writers, args.changes
    );
    for number in 1..=5 {
        let stats = |scenario| {
            let mut all = times.get(&(scenario, number)).cloned().unwrap_or_default();
            all.sort_by(f64::total_cmp);
            (percentile(&all, 0.5), percentile(&all, 1.0))
        };
        let (idle, busy, backlog, frozen) = (stats(0), stats(1), stats(2), stats(3));
        let both = |(p50, max): (f64, f64)| format!("{p50:.1} / {max:.1}");
        println!(
            "| n{number} | {} | {} | {:.1} | {} | {} | {:.1} |",
            both(idle),
            both(busy),
            busy.0 - idle.0,
            both(frozen),
            both(backlog),
            backlog.0 - frozen.0
        );
    }
}

/// Runs the scenarios in alternating rounds and prints the tables.
pub(crate) async fn run(binary: &Path, args: &Args) -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    let mut cluster = Cluster::create(binary, dir.path())?;
    (1..=5).try_for_each(|number| cluster.start(number))?;
    let mut clients = BTreeMap::new();
    for number in 1..=5 {
        clients.insert(number, cluster.client(number).await?);
    }
    let home = clients.get(&1).ok_or("no connection")?;
    let account = home.send(&tidegate_proto::sts::v1::GetCallerIdentityRequest {}).await?.account;
    for n in 0..users(args.changes) {
        create_user(home, &format!("user{n}")).await?;
    }
    let (written, times) = (Arc::new(AtomicU64::new(0)), Times::new());
    let frozen = Duration::ZERO;
    let mut bench =
        Bench { args, clients, account, written, frozen, times, bursts: BTreeMap::new() };
    bench.apply_delays().await?;
    for round in 0..args.rounds {
        for scenario in 0..SCENARIOS.len() {
            bench.round(scenario, &format!("target-{round}-{scenario}")).await?;
        }
        for missed in [false, true] {
            bench.burst(round, missed).await?;
        }
    }
    print(&bench.times, args);
    print_bursts(&bench.bursts, args);
    Ok(())
}
