//! Scenario: each node in turn loses power during a deletion, and then restarts.
//!
//! Its first response must reflect the deletion. If it restarts without reaching any peer, it must
//! decide from its stored state after a short wait.

use std::time::Duration;

use tidegate_client::{CallError, Retries};
use tidegate_proto::{
    common::v1::ErrorReason,
    iam::v1::{CreateUserRequest, DeleteUserRequest, GetUserRequest},
};
use turmoil::Sim;

use crate::{
    BoxError,
    counts::Counts,
    harness::Harness,
    hostile::retry,
    network::{client, elapsed},
    outcome::Outcome,
    plan::NODES,
    workload::Observations,
    world::SimCluster,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a node may take from its start to its first response.
const START_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The time for a node to make its state durable, so that it need not wait for a leader.
const SYNC_MILLIS: u64 = 3_000;

fn persistent() -> Retries {
    Retries { max_attempts: 100, ..Retries::default() }
}

async fn create_user(node: u64, user_name: String) -> Result<(), BoxError> {
    let request_id = user_name.clone();
    let request = CreateUserRequest { user_name, request_id, ..Default::default() };
    client(node, REQUEST_TIMEOUT)?.with_retries(persistent()).send(&request).await?;
    Ok(())
}

async fn delete_user(node: u64, user_name: String) -> Result<(), BoxError> {
    let request_id = format!("delete-{user_name}");
    let request = DeleteUserRequest { user_name, request_id, ..Default::default() };
    client(node, REQUEST_TIMEOUT)?.with_retries(persistent()).send(&request).await?;
    Ok(())
}

async fn get_user(node: u64, user_name: String) -> Result<(), CallError> {
    let request = GetUserRequest { user_name, ..Default::default() };
    client(node, REQUEST_TIMEOUT)?.send(&request).await.map(drop)
}

/// Returns whether the node's first answer about a user is that it exists.
async fn first_answer(node: u64, user_name: String) -> Result<bool, BoxError> {
    let end = elapsed() + START_TIMEOUT;
    loop {
        match get_user(node, user_name.clone()).await {
            Ok(()) => return Ok(true),
            Err(error) if error.kind() == ErrorReason::NoSuchEntity => return Ok(false),
            Err(error) if elapsed() > end => return Err(error.into()),
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

fn restart(stage: &mut Harness<'_, '_>, node: u64, is_cut_off: bool) -> Result<(), BoxError> {
    let writer = if node == 1 { 2 } else { 1 };
    let name = format!("user-{node}-{is_cut_off}");
    stage.run_client(&format!("create-{name}"), create_user(writer, name.clone()))?;
    let user_name = name.clone();
    let arrival = retry(async move || Ok(get_user(node, user_name.clone()).await?));
    stage.run_client(&format!("await-{name}"), arrival)?;
    stage.advance(SYNC_MILLIS)?;
    stage.cluster.cut_power(stage.sim, node, 0);
    stage.run_client(&format!("delete-{name}"), delete_user(writer, name.clone()))?;
    stage.isolate(node, is_cut_off);
    stage.cluster.restart(stage.sim, node);
    let exists = stage.run_client(&format!("ask-{name}"), first_answer(node, name.clone()))?;
    stage.isolate(node, false);
    if exists == is_cut_off {
        return Ok(());
    }
    Err(format!("wrong first answer about the deleted {name}").into())
}

/// Runs the scenario.
pub(crate) fn run(sim: &mut Sim<'_>, cluster: &mut SimCluster) -> Outcome {
    let mut stage = Harness { sim, cluster };
    let (mut counts, mut violations) = (Counts::default(), Vec::new());
    // A voter that is cut off after a power loss may have to wait for a leader, so n4 is the one.
    let cases = NODES.into_iter().map(|(node, _)| (node, false)).chain([(4, true)]);
    for (node, is_cut_off) in cases {
        if let Err(violation) = restart(&mut stage, node, is_cut_off) {
            violations.push(format!("n{node}: {violation}"));
            break;
        }
        counts.add("restarts after a deletion", 1);
    }
    let (observations, simulated) = (Observations::default(), stage.sim.elapsed());
    Outcome { observations, violations, faults: Vec::new(), counts, simulated }
}
