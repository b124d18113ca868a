//! Scenarios: timed checks of the peer protocol (ADR 60). Each ends with a clean `doctor`.

pub(crate) mod leaders;
pub(crate) mod links;
pub(crate) mod serving;

use std::time::Duration;

use tidegate_client::{Client, Retries};
use tidegate_proto::{
    common::v1::{Consistency, consistency::Mode},
    decision::v1::{AuthorizationRequest, AuthorizeRequest, Effect},
    iam::v1::{CreateUserRequest, ListUsersRequest, PutUserPolicyRequest},
};
use turmoil::Sim;

use crate::{
    BoxError,
    counts::Counts,
    doctor,
    harness::Harness,
    network::{client, elapsed},
    operator::ACCOUNT,
    outcome::Outcome,
    workload::Observations,
    world::SimCluster,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for the cluster to bootstrap, in milliseconds.
const WARMUP_MS: u64 = 5_000;
/// Time for a change to reach a node that has no fault.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);
/// The staleness of a node that counts as fresh.
const STALENESS_MAX: Duration = Duration::from_secs(2);

/// A scenario in progress.
pub(crate) struct Run<'a, 'b> {
    stage: Harness<'a, 'b>,
    clients: u32,
}

impl Run<'_, '_> {
    fn run_client<T: 'static>(
        &mut self,
        request: impl Future<Output = Result<T, BoxError>> + 'static,
    ) -> Result<T, BoxError> {
        self.clients += 1;
        self.stage.run_client(&format!("client-{}", self.clients), request)
    }

    fn stop(&mut self, node: u64) {
        self.stage.cluster.cut_power(self.stage.sim, node, 0);
    }

    fn start(&mut self, node: u64) {
        self.stage.cluster.restart(self.stage.sim, node);
    }
}

/// Returns a client for n1 that retries.
fn operator() -> Result<Client, BoxError> {
    let retries = Retries { max_attempts: 100, ..Retries::default() };
    Ok(client(1, REQUEST_TIMEOUT)?.with_retries(retries))
}

fn user_arn(user: &str) -> String {
    format!("arn:aws:iam::{ACCOUNT}:user/{user}")
}

async fn create_user(user: &str) -> Result<(), BoxError> {
    let request = CreateUserRequest {
        user_name: user.to_owned(),
        request_id: format!("create-{user}"),
        ..CreateUserRequest::default()
    };
    operator()?.send(&request).await?;
    Ok(())
}

/// Makes a user's policy allow or deny the request of [`is_allowed`].
async fn set_allowed(user: &str, is_allowed: bool) -> Result<(), BoxError> {
    let effect = if is_allowed { "Allow" } else { "Deny" };
    let statement = format!(r#"{{"Effect":"{effect}","Action":"s3:*","Resource":"*"}}"#);
    let request = PutUserPolicyRequest {
        user_name: user.to_owned(),
        policy_name: "access".to_owned(),
        policy_document: format!(r#"{{"Version":"2012-10-17","Statement":{statement}}}"#),
        request_id: format!("access-{}", elapsed().as_millis()),
        validate_only: false,
    };
    operator()?.send(&request).await?;
    Ok(())
}

/// Asks a node for a decision with the default consistency. Fails if it does not decide.
async fn is_allowed(node: u64, user: &str) -> Result<bool, BoxError> {
    let request = AuthorizationRequest {
        principal: user_arn(user),
        action: "s3:GetObject".to_owned(),
        resource: "arn:aws:s3:::bucket/key".to_owned(),
        ..AuthorizationRequest::default()
    };
    let request = AuthorizeRequest { request: Some(request), consistency: None };
    let response = client(node, REQUEST_TIMEOUT)?.send(&request).await?;
    Ok(response.decision.unwrap_or_default().effect() == Effect::Allow)
}

async fn check_allowed(node: u64, user: &str) -> Result<(), BoxError> {
    if is_allowed(node, user).await? {
        return Ok(());
    }
    Err(format!("n{node} denies {user}").into())
}

async fn check_fresh(node: u64) -> Result<(), BoxError> {
    let consistency = Some(Consistency { mode: Some(Mode::Bounded(STALENESS_MAX.try_into()?)) });
    let request = ListUsersRequest { consistency, ..ListUsersRequest::default() };
    match client(node, REQUEST_TIMEOUT)?.send(&request).await {
        Ok(_) => Ok(()),
        Err(error) => Err(format!("a bounded read on n{node} failed: {error}").into()),
    }
}

/// Runs one scenario, which must leave all nodes running.
pub(crate) fn run(
    sim: &mut Sim<'_>,
    cluster: &mut SimCluster,
    scenario: fn(&mut Run<'_, '_>) -> Result<(), BoxError>,
) -> Outcome {
    let nodes = cluster.members();
    let mut run = Run { stage: Harness { sim, cluster }, clients: 0 };
    let result = scenario(&mut run).and_then(|()| run.run_client(doctor::wait_until_clean(nodes)));
    Outcome {
        observations: Observations::default(),
        violations: result.err().iter().map(ToString::to_string).collect(),
        faults: Vec::new(),
        counts: Counts::default(),
        simulated: run.stage.sim.elapsed(),
    }
}
