//! Nodes that must not decide from an outdated state: with a hung disk, and after a restart.

use std::time::Duration;

use tidegate_client::{CallError, Credentials};
use tidegate_proto::{
    common::v1::ErrorReason,
    iam::v1::{CreateAccessKeyRequest, DeleteAccessKeyRequest},
    sts::v1::GetCallerIdentityRequest,
};

use super::{
    PROPAGATION_TIMEOUT, REQUEST_TIMEOUT, Run, WARMUP_MS, check_allowed, create_user, is_allowed,
    operator, set_allowed,
};
use crate::{
    BoxError,
    network::{client, elapsed, within},
};

const USER: &str = "user";
/// Ten seconds without progress, and the time to learn of the change, in milliseconds.
const REFUSAL_MS: u64 = 13_000;
/// Time after which an idle node has synced its state, in milliseconds.
const IDLE_MS: u64 = 3_000;
/// Two seconds for the peers to answer, and the time to start.
const DECISION_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause between requests to a node that starts. A long one could miss a wrong answer.
const PROBE_INTERVAL: Duration = Duration::from_millis(10);

async fn create_key() -> Result<Credentials, BoxError> {
    create_user(USER).await?;
    let request = CreateAccessKeyRequest {
        user_name: USER.to_owned(),
        request_id: "create-key".to_owned(),
        ..CreateAccessKeyRequest::default()
    };
    let created = operator()?.send(&request).await?.access_key.unwrap_or_default();
    Ok(Credentials {
        access_key_id: created.access_key.unwrap_or_default().access_key_id,
        secret_access_key: created.secret_access_key,
        session_token: None,
    })
}

async fn delete_key(key: Credentials) -> Result<(), BoxError> {
    let request = DeleteAccessKeyRequest {
        user_name: USER.to_owned(),
        access_key_id: key.access_key_id.clone(),
        request_id: "delete-key".to_owned(),
        ..DeleteAccessKeyRequest::default()
    };
    operator()?.send(&request).await?;
    Ok(())
}

/// Uses a key on a node, and returns the error if that fails.
async fn use_key(node: u64, key: Credentials) -> Result<Option<CallError>, BoxError> {
    let client = client(node, REQUEST_TIMEOUT)?.with_credentials(key);
    Ok(client.send(&GetCallerIdentityRequest {}).await.err())
}

/// A read replica whose disk hangs stops accepting a deleted key, and is the only node that fails
/// readiness. It recovers with its disk.
pub(crate) fn hung_disk(run: &mut Run<'_, '_>) -> Result<(), BoxError> {
    const REPLICA: u64 = 4;
    let observer = run.stage.cluster.observe();
    run.stage.advance(WARMUP_MS)?;
    let key = run.run_client(create_key())?;
    run.stage.advance(IDLE_MS)?;
    if let Some(error) = run.run_client(use_key(REPLICA, key.clone()))? {
        return Err(format!("the replica rejects a valid key: {error}").into());
    }

    run.stage.cluster.set_disk_hung(REPLICA, true);
    run.run_client(delete_key(key.clone()))?;
    run.stage.advance(REFUSAL_MS)?;
    let error = run.run_client(use_key(REPLICA, key.clone()))?;
    let error = error.ok_or("the replica with a hung disk accepts a deleted key")?;
    if !error.retryable() {
        return Err(format!("the replica's refusal is not retryable: {error}").into());
    }
    let mut unready = run.stage.cluster.members();
    unready.retain(|node| !observer.lock().is_ready(*node));
    if unready != [REPLICA] {
        return Err(format!("n{REPLICA} has a hung disk, and {unready:?} are not ready").into());
    }

    run.stage.cluster.set_disk_hung(REPLICA, false);
    run.run_client(within(PROPAGATION_TIMEOUT, "the replica's recovery", async move || {
        let reason = use_key(REPLICA, key.clone()).await?.map(|error| error.kind());
        if reason == Some(ErrorReason::InvalidClientTokenId) {
            return Ok(());
        }
        Err(format!("the deleted key resulted in {reason:?}").into())
    }))
}

/// Returns the first decision of a node that has just started.
async fn first_decision(node: u64) -> Result<bool, BoxError> {
    let end = elapsed() + DECISION_TIMEOUT;
    loop {
        match is_allowed(node, USER).await {
            _ if elapsed() > end => {
                return Err(format!("n{node} did not decide within {DECISION_TIMEOUT:?}").into());
            }
            Ok(is_allowed) => return Ok(is_allowed),
            Err(_) => tokio::time::sleep(PROBE_INTERVAL).await,
        }
    }
}

/// Stops a node once its disk has a policy that allows the user.
fn allow_and_stop(run: &mut Run<'_, '_>, node: u64) -> Result<(), BoxError> {
    run.run_client(set_allowed(USER, true))?;
    let is_visible = async move || check_allowed(node, USER).await;
    run.run_client(within(2 * PROPAGATION_TIMEOUT, "a change", is_visible))?;
    run.stage.advance(IDLE_MS)?;
    run.stop(node);
    Ok(())
}

/// A restarted node asks its peers before it decides, but does not wait long for them.
pub(crate) fn restart(run: &mut Run<'_, '_>) -> Result<(), BoxError> {
    run.stage.advance(WARMUP_MS)?;
    run.run_client(create_user(USER))?;
    // A voter, a near read replica and a distant one.
    for node in [3, 4, 5] {
        allow_and_stop(run, node)?;
        run.run_client(set_allowed(USER, false))?;
        run.start(node);
        if run.run_client(first_decision(node))? {
            return Err(format!("n{node} allowed access that was revoked while it was down").into());
        }

        allow_and_stop(run, node)?;
        run.stage.isolate(node, true);
        run.start(node);
        if !run.run_client(first_decision(node))? {
            return Err(format!("n{node} restarted without peers, and lost a policy").into());
        }
        run.stage.isolate(node, false);
    }
    Ok(())
}
