//! Scenario: each machine is suspended in turn, and misses a write.
//!
//! Its monotonic clock stops meanwhile. When it resumes, and before it has heard from a peer, its
//! staleness bounds must include the suspension. They must fall again once it has caught up.

use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tidegate_client::Retries;
use tidegate_proto::{
    common::v1::{Consistency, consistency::Mode},
    iam::v1::{CreateUserRequest, ListUsersRequest},
    propagation::v1::GetReplicationStatusRequest,
};
use turmoil::Sim;

use crate::{
    BoxError, counts::Counts, harness::Harness, hostile::retry, network::client, outcome::Outcome,
    plan::NODES, workload::Observations, world::SimCluster,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The staleness that the reads accept. Every suspension is longer.
const BOUND: Duration = Duration::from_secs(5);

async fn create_user(node: u64, user_name: String) -> Result<(), BoxError> {
    let request_id = user_name.clone();
    let request = CreateUserRequest { user_name, request_id, ..Default::default() };
    let retries = Retries { max_attempts: 100, ..Retries::default() };
    client(node, REQUEST_TIMEOUT)?.with_retries(retries).send(&request).await?;
    Ok(())
}

async fn read_bounded(node: u64) -> Result<(), BoxError> {
    let consistency = Some(Consistency { mode: Some(Mode::Bounded(BOUND.try_into()?)) });
    let request = ListUsersRequest { consistency, ..Default::default() };
    client(node, REQUEST_TIMEOUT)?.send(&request).await?;
    Ok(())
}

async fn check_resumed(node: u64, suspension: Duration) -> Result<(), BoxError> {
    let status = client(node, REQUEST_TIMEOUT)?.send(&GetReplicationStatusRequest {}).await?;
    for bound in status.groups.iter().filter_map(|group| group.staleness_bound) {
        if Duration::try_from(bound)? < suspension {
            return Err(format!("it states {bound} after a suspension of {suspension:?}").into());
        }
    }
    match read_bounded(node).await {
        Err(error) if error.to_string().contains("TOO_STALE") => Ok(()),
        other => Err(format!("a bounded read returned {other:?}").into()),
    }
}

fn suspend(stage: &mut Harness<'_, '_>, node: u64, millis: u64) -> Result<(), BoxError> {
    let catch_up = || retry(async move || read_bounded(node).await);
    stage.run_client(&format!("before-{node}"), catch_up())?;
    stage.isolate(node, true);
    stage.cluster.set_clock_stopped(node, true, stage.sim.elapsed());
    stage.advance(millis)?;
    let (writer, name) = (if node == 1 { 2 } else { 1 }, format!("missed-{node}"));
    stage.run_client(&name, create_user(writer, name.clone()))?;
    stage.cluster.set_clock_stopped(node, false, stage.sim.elapsed());
    let check = check_resumed(node, Duration::from_millis(millis));
    stage.run_client(&format!("resumed-{node}"), check)?;
    stage.isolate(node, false);
    stage.run_client(&format!("after-{node}"), catch_up())
}

/// Runs the scenario for one seed.
pub(crate) fn run(sim: &mut Sim<'_>, cluster: &mut SimCluster, seed: u64) -> Outcome {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut stage = Harness { sim, cluster };
    let (mut counts, mut violations) = (Counts::default(), Vec::new());
    for (node, _) in NODES {
        if let Err(violation) = suspend(&mut stage, node, random.random_range(6_000..15_000)) {
            violations.push(format!("n{node}: {violation}"));
            break;
        }
        counts.add("suspensions", 1);
    }
    let (observations, simulated) = (Observations::default(), stage.sim.elapsed());
    Outcome { observations, violations, faults: Vec::new(), counts, simulated }
}
