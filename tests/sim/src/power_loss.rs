//! Scenario: a voter loses power just after it has acknowledged the deletion of an access key, and
//! restarts without a leader.
//!
//! Its log has the deletion, but its stored state usually does not. The key must never work again.
//! A voter that was idle before the power loss must serve without a leader.

use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tidegate_client::{Client, Credentials, Retries};
use tidegate_proto::{
    iam::v1::{CreateAccessKeyRequest, CreateUserRequest, DeleteAccessKeyRequest},
    sts::v1::GetCallerIdentityRequest,
};
use turmoil::Sim;

use crate::{
    BoxError,
    counts::Counts,
    harness::Harness,
    network::{client, elapsed},
    outcome::Outcome,
    plan::VOTERS,
    workload::Observations,
    world::SimCluster,
};

const ROUNDS: u64 = 6;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(100);
/// Time allowed for a node to start, or to catch up.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after which an idle node has synced its state, in milliseconds.
const IDLE_MS: u64 = 1_500;

const REJECTED: &str = "INVALID_CLIENT_TOKEN_ID";
const WITHHELD: &str = "ACCOUNT_FENCED";

fn operator(node: u64) -> Result<Client, BoxError> {
    let retries = Retries { max_attempts: 100, ..Retries::default() };
    Ok(client(node, REQUEST_TIMEOUT)?.with_retries(retries))
}

/// Creates a user's access key and deletes it, both at `node`.
async fn create_and_delete_key(node: u64, user_name: String) -> Result<Credentials, BoxError> {
    let operator = operator(node)?;
    let id = |step| format!("{user_name}-{step}");
    let user = CreateUserRequest {
        user_name: user_name.clone(),
        request_id: id("user"),
        ..Default::default()
    };
    operator.send(&user).await?;
    let key = CreateAccessKeyRequest {
        user_name: user_name.clone(),
        request_id: id("key"),
        ..Default::default()
    };
    let created = operator.send(&key).await?.access_key.unwrap_or_default();
    let access_key_id = created.access_key.unwrap_or_default().access_key_id;
    let credentials = Credentials {
        access_key_id: access_key_id.clone(),
        secret_access_key: created.secret_access_key,
        session_token: None,
    };
    operator.with_credentials(credentials.clone()).send(&GetCallerIdentityRequest {}).await?;
    let request_id = id("delete");
    let delete =
        DeleteAccessKeyRequest { user_name, access_key_id, request_id, ..Default::default() };
    operator.send(&delete).await?;
    Ok(credentials)
}

/// Uses a deleted key until `node` responds with one of the `expected` reasons, and returns it.
async fn probe(
    node: u64,
    key: Credentials,
    expected: &'static [&'static str],
) -> Result<&'static str, BoxError> {
    let end = elapsed() + RECOVERY_TIMEOUT;
    loop {
        let client = client(node, REQUEST_TIMEOUT)?.with_credentials(key.clone());
        let Err(error) = client.send(&GetCallerIdentityRequest {}).await else {
            return Err(format!("n{node} accepted a key that it had deleted").into());
        };
        if let Some(reason) = expected.iter().find(|reason| **reason == error.reason()) {
            return Ok(reason);
        }
        if elapsed() > end {
            return Err(format!("n{node} did not respond with {expected:?}: {error}").into());
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Runs one round, and returns the reason with which the restarted voter rejected the key.
fn run_round(
    stage: &mut Harness<'_, '_>,
    random: &mut ChaCha8Rng,
    round: u64,
) -> Result<&'static str, BoxError> {
    let victim = VOTERS.get(random.random_range(0..VOTERS.len())).copied().unwrap_or_default();
    let name = format!("round-{round}");
    let key = stage.run_client(&name, create_and_delete_key(victim, name.clone()))?;
    stage.isolate(victim, true);
    let is_idle = round % 3 == 2;
    if is_idle {
        // A leader appends this write, but cannot commit it.
        let request = CreateUserRequest { user_name: format!("{name}-lost"), ..Default::default() };
        let write =
            async move { Ok(client(victim, REQUEST_TIMEOUT)?.send(&request).await.is_ok()) };
        stage.run_client(&format!("{name}-write"), write)?;
        stage.advance(IDLE_MS)?;
    }
    let is_total = random.random_bool(0.5);
    for node in VOTERS.into_iter().filter(|node| is_total && *node != victim) {
        stage.cluster.cut_power(stage.sim, node, 0);
    }
    let expected: &[_] = if is_idle { &[REJECTED] } else { &[REJECTED, WITHHELD] };
    let mut reason = REJECTED;
    // The first restart syncs the store, which must not hide the loss from the second.
    for restart in 0..2 {
        stage.cluster.cut_power(stage.sim, victim, 0);
        stage.cluster.restart(stage.sim, victim);
        let probe = probe(victim, key.clone(), expected);
        reason = stage.run_client(&format!("{name}-restart-{restart}"), probe)?;
        stage.advance(IDLE_MS)?;
    }
    stage.isolate(victim, false);
    for node in VOTERS {
        stage.cluster.restart(stage.sim, node);
    }
    stage.run_client(&format!("{name}-healed"), probe(victim, key, &[REJECTED]))?;
    stage.advance(random.random_range(3_000..4_000))?;
    Ok(reason)
}

/// Runs the scenario for one seed.
pub(crate) fn run(
    sim: &mut Sim<'_>,
    cluster: &mut SimCluster,
    seed: u64,
) -> Result<Outcome, BoxError> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut stage = Harness { sim, cluster };
    stage.advance(5_000)?;
    let (mut counts, mut violations) = (Counts::default(), Vec::new());
    for round in 0..ROUNDS {
        match run_round(&mut stage, &mut random, round) {
            Ok(WITHHELD) => counts.add("restarts that waited for a leader", 1),
            Ok(_) => counts.add("restarts that served without a leader", 1),
            Err(violation) => {
                violations.push(format!("round {round}: {violation}"));
                break;
            }
        }
    }
    let (observations, simulated) = (Observations::default(), stage.sim.elapsed());
    Ok(Outcome { observations, violations, faults: Vec::new(), counts, simulated })
}
