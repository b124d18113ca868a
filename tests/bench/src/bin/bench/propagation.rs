//! Compares the actual propagation time of changes with the time that the home region reports.
//!
//! Five nodes run in this process so that they share a clock. They use real gRPC and mutual TLS,
//! with injected latency.

use std::{collections::BTreeMap, fs, path::Path, sync::Arc, time::Duration};

use tidegate_bench::{BoxError, Cluster};
use tidegate_client::Client;
use tidegate_cluster::config::NodeConfig;
use tidegate_net::fault_injection::{Link, Region};
use tidegate_net::platform::TokioPlatform;
use tidegate_node::Node;
use tidegate_proto::{
    iam::v1::{CreateUserRequest, PutUserPolicyRequest, iam_service_client::IamServiceClient},
    propagation::v1::{
        NodeArrival, WaitForPropagationRequest,
        propagation_service_client::PropagationServiceClient, wait_for_propagation_response::Event,
    },
};

use crate::stats::percentile;

/// Options for the propagation benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of changes
    #[arg(long, default_value_t = 200)]
    changes: u32,
    /// One-way delays in ms for region pairs 1-2, 2-3 and 1-3
    #[arg(long, value_delimiter = ',', default_value = "40,80,120")]
    delays: Vec<u64>,
}

/// The nodes' regions, starting with the home region.
pub(crate) const REGIONS: [&str; 3] = ["eu-central-1", "us-east-1", "ap-southeast-2"];
/// Region pairs, in the order of the `--delays` values.
pub(crate) const PAIRS: [(usize, usize); 3] = [(0, 1), (1, 2), (0, 2)];
const WAIT_MAX: Duration = Duration::from_secs(30);

/// One node's propagation times in seconds, one per change.
#[derive(Default)]
struct NodeTimes {
    region: String,
    actual: Vec<f64>,
    upper: Vec<f64>,
    estimate: Vec<f64>,
    /// Number of reported upper bounds that were below the actual time.
    bound_violations: u32,
}

fn region(n: usize) -> Result<Region, BoxError> {
    Ok(Region::new(REGIONS.get(n).ok_or("no such region")?)?)
}

/// Starts five nodes in this process with a shared clock and the given link delays.
async fn start(cluster: &Cluster, delays: &[u64]) -> Result<Vec<Arc<Node>>, BoxError> {
    let mut nodes = Vec::new();
    let platform = Arc::new(TokioPlatform::new());
    for number in 1..=5 {
        let config = NodeConfig::from_toml(&fs::read_to_string(cluster.config_path(number))?)?;
        let node = Node::start(config, Arc::<TokioPlatform>::clone(&platform)).await?;
        for ((a, b), delay) in PAIRS.iter().zip(delays) {
            let link = Link::delayed(Duration::from_millis(*delay));
            node.links().set(region(*a)?, region(*b)?, link.clone())?;
            node.links().set(region(*b)?, region(*a)?, link)?;
        }
        nodes.push(Arc::new(node));
    }
    for node in &nodes {
        node.ready().await;
    }
    Ok(nodes)
}

async fn arrivals(client: &Client, token: String) -> Result<Vec<NodeArrival>, BoxError> {
    let message = WaitForPropagationRequest { token, scope: None, timeout: None };
    let request =
        client.sign("/tidegate.propagation.v1.PropagationService/WaitForPropagation", message)?;
    let mut events = PropagationServiceClient::new(client.channel())
        .wait_for_propagation(request)
        .await?
        .into_inner();
    let mut arrivals = Vec::new();
    while let Some(event) = events.message().await? {
        match event.event {
            Some(Event::Arrival(arrival)) => arrivals.push(arrival),
            Some(Event::Finished(end)) if end.covered => return Ok(arrivals),
            Some(Event::Finished(end)) => {
                return Err(format!("not propagated to {:?}", end.missing).into());
            }
            Some(Event::Follower(_)) | None => {}
        }
    }
    Err("the wait ended early".into())
}

fn seconds(d: Option<&prost_types::Duration>) -> Option<f64> {
    let d = d?;
    Some(Duration::new(d.seconds.unsigned_abs(), d.nanos.unsigned_abs()).as_secs_f64())
}

/// Makes one change and records when it became visible on each node, along with the reported times.
async fn measure_change(
    nodes: &[Arc<Node>],
    client: &Client,
    n: u32,
    times: &mut BTreeMap<String, NodeTimes>,
) -> Result<(), BoxError> {
    let message = PutUserPolicyRequest {
        user_name: "ada".to_owned(),
        policy_name: "p".to_owned(),
        policy_document: format!(
            "{{\"Version\":\"2012-10-17\",\"Statement\":{{\"Effect\":\"Allow\",\
             \"Action\":\"s3:GetObject\",\"Resource\":\"arn:aws:s3:::b/{n}\"}}}}"
        ),
        request_id: format!("change-{n}"),
        validate_only: false,
    };
    let request = client.sign("/tidegate.iam.v1.IamService/PutUserPolicy", message)?;
    let response =
        IamServiceClient::new(client.channel()).put_user_policy(request).await?.into_inner();
    let token = response.metadata.ok_or("no token")?.token;
    // Watch all nodes concurrently, so that a later view is not mistaken for the first one with the
    // change.
    let watchers: Vec<_> = nodes
        .iter()
        .map(|node| {
            let (node, token) = (Arc::clone(node), token.clone());
            tokio::spawn(async move { (node.id(), node.covers(&token, WAIT_MAX).await) })
        })
        .collect();
    let mut published = BTreeMap::new();
    for watch in watchers {
        let (node, at) = watch.await?;
        let at = at?.ok_or_else(|| format!("{node} did not receive the change"))?;
        published.insert(node.to_string(), at);
    }
    let first = published.values().min().copied().unwrap_or_default();
    let actual: BTreeMap<String, f64> = published
        .into_iter()
        .map(|(node, at)| (node, at.saturating_sub(first).as_secs_f64()))
        .collect();
    for arrival in arrivals(client, token).await? {
        let Some(actual) = actual.get(&arrival.node) else { continue };
        let (upper, estimate) =
            (seconds(arrival.upper_bound.as_ref()), seconds(arrival.estimate.as_ref()));
        let times = times.entry(arrival.node).or_default();
        times.region = arrival.region;
        times.actual.push(*actual);
        if let (Some(upper), Some(estimate)) = (upper, estimate) {
            times.bound_violations += u32::from(upper < *actual);
            times.upper.push(upper);
            times.estimate.push(estimate);
        }
    }
    Ok(())
}

/// Runs the benchmark and prints a table.
pub(crate) async fn run(binary: &Path, args: &Args) -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    let cluster = Cluster::create(binary, dir.path())?;
    let nodes = start(&cluster, &args.delays).await?;
    let client = cluster.client(1).await?;
    let message = CreateUserRequest {
        user_name: "ada".to_owned(),
        request_id: "ada".to_owned(),
        ..Default::default()
    };
    let request = client.sign("/tidegate.iam.v1.IamService/CreateUser", message)?;
    IamServiceClient::new(client.channel()).create_user(request).await?;
    let mut times = BTreeMap::new();
    for n in 0..args.changes {
        measure_change(&nodes, &client, n, &mut times).await?;
        // Vary the pause to avoid synchronizing with the nodes' timers.
        tokio::time::sleep(Duration::from_millis(u64::from(n * 37 % 97))).await;
    }
    println!(
        "{} changes; one-way delays {:?} ms; times in ms after the first node that published it",
        args.changes, args.delays
    );
    println!(
        "\n| node | region | actual p50 / p99 | upper bound p50 / p99 | estimate p50 | estimate \
         error p50 / absolute p99 | upper bound below actual |\n|---|---|---|---|---|---|---|"
    );
    for (node, s) in &times {
        let sorted = |values: &[f64]| {
            let mut values = values.to_vec();
            values.sort_by(f64::total_cmp);
            values
        };
        let ms = |values: &[f64], quantile| format!("{:.1}", percentile(values, quantile) * 1e3);
        let (actual, upper, estimate) = (sorted(&s.actual), sorted(&s.upper), sorted(&s.estimate));
        let errors =
            sorted(&s.estimate.iter().zip(&s.actual).map(|(e, t)| e - t).collect::<Vec<_>>());
        let abs_errors = sorted(&errors.iter().map(|o| o.abs()).collect::<Vec<_>>());
        println!(
            "| {node} | {} | {} / {} | {} / {} | {} | {} / {} | {} of {} |",
            s.region,
            ms(&actual, 0.5),
            ms(&actual, 0.99),
            ms(&upper, 0.5),
            ms(&upper, 0.99),
            ms(&estimate, 0.5),
            ms(&errors, 0.5),
            ms(&abs_errors, 0.99),
            s.bound_violations,
            s.upper.len()
        );
    }
    Ok(())
}
