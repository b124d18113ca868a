//! Compares GETs from MinIO alone, and through nginx, nginx with OPA, a gateway and
//! `tidegate serve`.

#![allow(clippy::doc_markdown, reason = "MinIO is not an identifier")]

mod client;
mod nginx;
pub(super) mod regions;
mod servers;

use std::time::Duration;

use tidegate_bench::BoxError;

use self::{
    client::{Endpoint, Readers},
    servers::{create_identities, start_gateway, start_minio, start_serve},
};
use super::{Run, accounts::start_cluster};
use crate::{
    process::{cpu_time, peak_mebibytes, version},
    stats::{Round, latency, median_and_range},
};

const NODE: u64 = 1;
const SMALL_BYTES: usize = 4 << 10;
/// Concurrent GETs, each for its own object, while the rate and CPU time are measured.
const CONNECTIONS: usize = 32;
const LARGE_MEBIBYTES: usize = 32;
const LARGE_PATH: &str = "/bench/large";
/// The size of the upload that shows whether the gateway buffers a body.
const UPLOAD_MEBIBYTES: usize = 256;

/// One round on one route.
struct Sample {
    /// Small GETs on all connections.
    concurrent: Round,
    /// The proxy's CPU time for each of those, in microseconds.
    proxy_cpu: f64,
    /// The CPU time of the node or of OPA for each of those, in microseconds.
    node_cpu: f64,
    /// Small GETs, one at a time.
    single: Round,
    /// Large GETs, one at a time.
    large: Round,
}

impl Sample {
    fn cpu(&self) -> f64 {
        self.proxy_cpu + self.node_cpu
    }
}

/// A way to reach the store, with the IDs of the processes that it adds.
struct Route {
    name: &'static str,
    endpoint: Endpoint,
    proxy: Option<u32>,
    node: Option<u32>,
    samples: Vec<Sample>,
}

fn small_paths() -> impl Iterator<Item = String> {
    (0..CONNECTIONS).map(|n| format!("/bench/small-{n}"))
}

impl Route {
    fn new(name: &'static str, endpoint: Endpoint, proxy: Option<u32>, node: Option<u32>) -> Self {
        Self { name, endpoint, proxy, node, samples: Vec::new() }
    }

    async fn measure(&self, time: Duration) -> Result<Sample, BoxError> {
        let micros = |pid: Option<u32>| {
            pid.map_or(Ok(0.0), |pid| cpu_time(pid).map(|used| used.as_secs_f64() * 1e6))
        };
        let small = Readers::open(&self.endpoint, small_paths(), SMALL_BYTES).await?;
        // Warm up, which also opens the proxy's connections to the store.
        small.measure(CONNECTIONS, time / 4).await?;
        let (proxy_before, node_before) = (micros(self.proxy)?, micros(self.node)?);
        let concurrent = small.measure(CONNECTIONS, time * 2).await?;
        let proxy_cpu = (micros(self.proxy)? - proxy_before) / concurrent.items;
        let node_cpu = (micros(self.node)? - node_before) / concurrent.items;
        let single = small.measure(1, time / 2).await?;
        let large = Readers::open(&self.endpoint, [LARGE_PATH], LARGE_MEBIBYTES << 20).await?;
        let large = large.measure(1, time).await?;
        Ok(Sample { concurrent, proxy_cpu, node_cpu, single, large })
    }

    /// Formats a metric over all rounds.
    fn cell(&self, decimals: usize, metric: fn(&Sample) -> f64) -> String {
        median_and_range(self.samples.iter().map(metric), decimals)
    }

    /// Formats a comparison of each round with the same round of `baseline`.
    fn versus(&self, baseline: &Self, compare: fn(&Sample, &Sample) -> f64) -> String {
        median_and_range(self.samples.iter().zip(&baseline.samples).map(|(a, b)| compare(a, b)), 2)
    }
}

fn table(routes: &[Route; 5]) -> String {
    let [store, nginx, with_opa, ..] = routes;
    let row = |label: &str, cell: &dyn Fn(&Route) -> Option<String>| {
        let cells = routes.each_ref().map(|route| cell(route).unwrap_or_default());
        format!("| {label} | {} |\n", cells.join(" | "))
    };
    [
        row("", &|r| Some(r.name.to_owned())),
        "|---|---|---|---|---|---|\n".to_owned(),
        row("small GETs per second", &|r| Some(r.cell(0, |s| s.concurrent.rate))),
        row("**rate relative to MinIO alone**", &|r| {
            r.proxy.map(|_| r.versus(store, |a, b| a.concurrent.rate / b.concurrent.rate))
        }),
        row("proxy's CPU per small GET, µs", &|r| r.proxy.map(|_| r.cell(0, |s| s.proxy_cpu))),
        row("node's or OPA's CPU per small GET, µs", &|r| {
            r.node.map(|_| r.cell(0, |s| s.node_cpu))
        }),
        row("**total CPU relative to nginx**", &|r| {
            r.proxy.map(|_| r.versus(nginx, |a, b| a.cpu() / b.cpu()))
        }),
        row("**total CPU relative to nginx with OPA**", &|r| {
            r.proxy.map(|_| r.versus(with_opa, |a, b| a.cpu() / b.cpu()))
        }),
        row("one small GET, p50 / p99", &|r| {
            Some(latency(&r.samples.iter().map(|s| s.single).collect::<Vec<_>>()))
        }),
        row("**latency added at p50, ms**", &|r| {
            r.proxy.map(|_| r.versus(store, |a, b| a.single.p50_millis() - b.single.p50_millis()))
        }),
        row("large GETs, MiB/s", &|r| Some(r.cell(0, |s| s.large.rate * LARGE_MEBIBYTES as f64))),
    ]
    .concat()
}

/// Measures the routes in alternating rounds and returns the results.
pub(super) async fn run(run: &Run<'_>) -> Result<String, BoxError> {
    let (minio_version, nginx_version) = (version("minio", "--version")?, version("nginx", "-v")?);
    let opa_version = version("opa", "version")?;
    let cluster = start_cluster(run, &[NODE])?;
    let (_minio, store) = start_minio(run.dir).await?;
    let (nginx_process, nginx) = nginx::start(run.dir, &store).await?;
    let (pair, with_opa) = nginx::start_with_opa(run.dir, &store).await?;
    let credentials = create_identities(&cluster, &[NODE]).await?.access_key;
    let (gateway_process, address) = start_gateway(&cluster, NODE, &store).await?;
    let gateway = Endpoint { address, credentials };

    gateway.put("/bench", 0).await?;
    let memory_before = peak_mebibytes(gateway_process.id())?;
    gateway.put(LARGE_PATH, UPLOAD_MEBIBYTES << 20).await?;
    let memory_after = peak_mebibytes(gateway_process.id())?;
    gateway.put(LARGE_PATH, LARGE_MEBIBYTES << 20).await?;
    for path in small_paths() {
        gateway.put(&path, SMALL_BYTES).await?;
    }
    let (serve_process, serve) = start_serve(run, &store).await?;

    let mut routes = [
        Route::new("MinIO alone", store, None, None),
        Route::new("nginx", nginx, Some(nginx_process.id()), None),
        Route::new("nginx with OPA", with_opa, Some(pair.nginx.id()), Some(pair.opa.id())),
        Route::new("Tidegate", gateway, Some(gateway_process.id()), Some(cluster.pid(NODE)?)),
        Route::new("`tidegate serve`", serve, Some(serve_process.id()), None),
    ];
    for round in 0..run.rounds {
        eprintln!("gateway: round {} of {}", round + 1, run.rounds);
        for route in &mut routes {
            let result = route.measure(run.time).await;
            route.samples.push(result.map_err(|error| format!("{}: {error}", route.name))?);
        }
    }
    Ok(format!(
        "{}\nThe gateway's peak memory is {memory_before} MiB before an upload of \
         {UPLOAD_MEBIBYTES} MiB, and {memory_after} MiB after it.\n\
         MinIO {minio_version}, nginx {nginx_version}, OPA {opa_version}.\n",
        table(&routes),
    ))
}
