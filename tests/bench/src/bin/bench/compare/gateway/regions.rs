//! Measures GETs through gateways whose nodes are outside the home region.

use std::{fs, os::unix::fs::PermissionsExt, time::Duration};

use tidegate_bench::{BoxError, Cluster};

use super::{
    Run, SMALL_BYTES,
    client::{Endpoint, Readers},
    servers::{create_identities, start_gateway, start_minio},
};
use crate::{process::poll, propagation::REGIONS, stats::median_and_range};

const VOTER: u64 = 1;
const STANDBY: u64 = 4;
const REPLICA: u64 = 5;
const NODES: [u64; 3] = [VOTER, STANDBY, REPLICA];
const ROUND_TRIP_MILLIS: u32 = 80;
const PATH: &str = "/bench/small";
/// The time that the new bucket may take to reach a node.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(30);

/// Starts one node in each region, in development mode so that the links can be delayed.
fn start_cluster(run: &Run<'_>) -> Result<Cluster, BoxError> {
    let mut cluster = Cluster::create(run.binary, &run.dir.join("tidegate"))?;
    cluster.retain_nodes(&NODES)?;
    // Without a separate sealing key, the read replica could decrypt secrets too.
    let sealing_key = run.dir.join("sealing.key");
    fs::write(&sealing_key, "0123456789abcdef".repeat(4))?;
    fs::set_permissions(&sealing_key, fs::Permissions::from_mode(0o600))?;
    let (mut links, delay) = (Vec::new(), ROUND_TRIP_MILLIS / 2);
    for from in REGIONS {
        for to in REGIONS.into_iter().filter(|to| *to != from) {
            links.push(toml::Table::from_iter([
                ("from_region".into(), from.into()),
                ("to_region".into(), to.into()),
                ("delay_ms".into(), delay.into()),
            ]));
        }
    }
    for node in NODES {
        cluster.configure(node, |config| {
            config.insert("links".into(), links.clone().into());
            config.insert("standby".into(), (node == STANDBY).into());
            if node != REPLICA {
                config.insert("sealing_key".into(), sealing_key.display().to_string().into());
            }
        })?;
        cluster.start(node)?;
    }
    Ok(cluster)
}

/// Measures a gateway at each kind of node with both kinds of credentials, and returns the results.
pub(in crate::compare) async fn run(run: &Run<'_>) -> Result<String, BoxError> {
    let cluster = start_cluster(run)?;
    let (_minio, store) = start_minio(run.dir).await?;
    let identities = create_identities(&cluster, &NODES).await?;
    let (mut processes, mut rows) = (Vec::new(), Vec::new());
    for (name, node) in [("voter", VOTER), ("standby", STANDBY), ("read replica", REPLICA)] {
        let (process, address) = start_gateway(&cluster, node, &store).await?;
        let [key, session] = [identities.access_key.clone(), identities.session.clone()]
            .map(|credentials| Endpoint { address: address.clone(), credentials });
        if node == VOTER {
            key.put("/bench", 0).await?;
            key.put(PATH, SMALL_BYTES).await?;
        }
        for endpoint in [&key, &session] {
            let open = async || Readers::open(endpoint, [PATH], SMALL_BYTES).await;
            poll(PROPAGATION_TIMEOUT, open).await.map_err(|error| format!("{name}: {error}"))?;
        }
        processes.push(process);
        rows.push((name, [(key, Vec::new()), (session, Vec::new())]));
    }
    for _ in 0..run.rounds {
        for (endpoint, latencies) in rows.iter_mut().flat_map(|(_, cells)| cells) {
            let readers = Readers::open(endpoint, [PATH], SMALL_BYTES).await?;
            latencies.push(readers.measure(1, run.time / 2).await?.p50_millis());
        }
    }
    let rows = rows.into_iter().map(|(name, cells)| {
        let [key, session] = cells.map(|(_, latencies)| median_and_range(latencies.into_iter(), 1));
        format!("| {name} | {key} | {session} |\n")
    });
    Ok(format!(
        "| the gateway's node | GET with an access key, ms | GET with a session, ms |\n\
         |---|---|---|\n{}\nRound trip between regions: {ROUND_TRIP_MILLIS} ms.\n",
        rows.collect::<Vec<_>>().concat(),
    ))
}
