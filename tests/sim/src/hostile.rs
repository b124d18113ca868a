//! Scenario: an adversary has a node's certificate, its signing key and the cluster key.
//!
//! The compromised node is a read replica, an evicted node or the only voter of a small Raft group.
//! The adversary sends every peer API message and falsifies every response while other nodes
//! restart and clients write. Each node is then checked against `docs/concepts/threat-model.md`,
//! before and after the compromised node is revoked.

mod adversary;
mod audit_log;
mod checks;
mod gossip;
mod heartbeats;
mod link;
mod requests;
mod route;
mod server;

use std::{collections::BTreeMap, rc::Rc, time::Duration};

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tidegate_client::Credentials;
use tidegate_proto::{
    cluster::v1::{DescribeClusterRequest, DescribeClusterResponse, SetIssuingRequest},
    iam::v1::{CreateAccessKeyRequest, CreateUserRequest},
    membership::v1::{AddGroupRequest, EvictNodeRequest},
    region::v1::{QuarantineRequest, Target, target::Target as Whom},
};
use turmoil::Sim;

pub(crate) use self::adversary::Adversary;
use crate::{
    BoxError,
    data_loss::{AckedWrites, write_users},
    harness::Harness,
    network::{client, elapsed},
    operator::ACCOUNT,
    outcome::Outcome,
    plan::{NODES, VOTERS},
    workload::Observations,
    world::{CLIENTS_HOST, DiskImage, SimCluster},
};

/// Timeout for operator requests.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the adversary waits for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(700);
/// Time allowed for the cluster to reach the expected state while under attack.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(25);
/// Per-writer storage quota, small enough for the adversary to exhaust.
const WRITTEN_BYTES: usize = 1 << 16;

/// The user that the adversary quarantines on behalf of unauthorized issuers.
const INNOCENT: &str = "ada";
/// The user that the adversary quarantines on behalf of the root user. That quarantine is valid
/// until the node is revoked.
const HOSTAGE: &str = "bob";
/// The user that the operator quarantines. The adversary tries to lift that quarantine.
const THIEF: &str = "eve";
/// The user that the adversary tries to create.
const FORGED: &str = "forged";

/// The role of the compromised node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    ReadReplica,
    Evicted,
    SmallVoter,
}

/// Cluster state before the attack.
#[derive(Clone, Debug)]
struct Baseline {
    compromised: u64,
    cluster: DescribeClusterResponse,
    keys: BTreeMap<&'static str, Credentials>,
}

impl Baseline {
    fn honest(&self) -> Vec<u64> {
        NODES.iter().map(|(node, _)| *node).filter(|node| *node != self.compromised).collect()
    }
}

/// Retries `attempt` until it succeeds. Returns the last error on timeout.
pub(crate) async fn retry<T>(
    attempt: impl AsyncFn() -> Result<T, BoxError>,
) -> Result<T, BoxError> {
    let end = elapsed() + SETTLE_TIMEOUT;
    loop {
        match attempt().await {
            Err(_) if elapsed() < end => tokio::time::sleep(Duration::from_millis(500)).await,
            result => return result,
        }
    }
}

async fn describe() -> Result<DescribeClusterResponse, BoxError> {
    Ok(client(1, REQUEST_TIMEOUT)?.send(&DescribeClusterRequest {}).await?)
}

async fn prepare(compromised: u64, role: Role) -> Result<Baseline, BoxError> {
    retry(describe).await?;
    let (operator, mut keys) = (client(1, REQUEST_TIMEOUT)?, BTreeMap::new());
    for name in [INNOCENT, HOSTAGE, THIEF] {
        operator.send(&CreateUserRequest { user_name: name.into(), ..Default::default() }).await?;
        let created = operator
            .send(&CreateAccessKeyRequest { user_name: name.into(), ..Default::default() })
            .await?;
        let key = created.access_key.unwrap_or_default();
        let access_key_id = key.access_key.unwrap_or_default().access_key_id;
        keys.insert(
            name,
            Credentials {
                access_key_id,
                secret_access_key: key.secret_access_key,
                session_token: None,
            },
        );
    }
    if role == Role::SmallVoter {
        operator.send(&AddGroupRequest { voters: vec![compromised], ..Default::default() }).await?;
    }
    tokio::time::sleep(REQUEST_TIMEOUT).await;
    Ok(Baseline { compromised, cluster: retry(describe).await?, keys })
}

/// Quarantines `THIEF` through `node` and returns the quarantine ID.
async fn quarantine_thief(node: u64) -> Result<String, BoxError> {
    let request = QuarantineRequest {
        request_id: THIEF.to_owned(),
        target: Some(Target {
            target: Some(Whom::PrincipalArn(format!("arn:aws:iam::{ACCOUNT}:user/{THIEF}"))),
        }),
        reason: "a stolen laptop".to_owned(),
        duration: Some(prost_types::Duration { seconds: 3_600, nanos: 0 }),
        timeout: None,
        wait_for_followers: false,
    };
    match client(node, REQUEST_TIMEOUT)?.quarantine(request, REQUEST_TIMEOUT).await?.next().await? {
        Some(tidegate_client::QuarantineEvent::Accepted(accepted)) => Ok(accepted.quarantine_id),
        _ => Err("the quarantine was not accepted".into()),
    }
}

/// Creates openings for the adversary: gossip gaps, lost quorums and a voter with an empty disk.
/// Returns the number of replaced stores.
fn inject_faults(
    stage: &mut Harness<'_, '_>,
    random: &mut ChaCha8Rng,
    replica: u64,
) -> Result<usize, BoxError> {
    let voter = random.random_range(1..=3);
    let down = match random.random_range(0..3) {
        0 => vec![replica],
        1 => vec![replica, voter],
        _ => VOTERS.into_iter().filter(|node| *node != voter).collect(),
    };
    for node in &down {
        stage.cluster.cut_power(stage.sim, *node, 0);
    }
    let is_replaced = down.contains(&voter) && random.random_bool(0.5);
    if is_replaced {
        stage.cluster.replace_store(stage.sim, voter, DiskImage::default());
    }
    stage.advance(random.random_range(500..4_000))?;
    for node in down {
        stage.cluster.restart(stage.sim, node);
    }
    stage.advance(random.random_range(3_000..6_000))?;
    Ok(usize::from(is_replaced))
}

/// Revokes the compromised node, through the API if `has_key` and otherwise through the
/// configuration. Also restarts the replica from its store.
fn revoke_node(
    stage: &mut Harness<'_, '_>,
    compromised: u64,
    replica: u64,
    has_key: bool,
) -> Result<(), BoxError> {
    let mut restarted = vec![replica];
    if has_key {
        let request = SetIssuingRequest { id: compromised, revoke: true, ..Default::default() };
        stage.run_client(
            "revoke-node",
            retry(async move || Ok(client(1, REQUEST_TIMEOUT)?.send(&request).await?)),
        )?;
    } else {
        stage.cluster.configure(2, |config| config.revoke_node = Some(compromised));
        restarted.push(2);
    }
    for node in restarted {
        stage.cluster.cut_power(stage.sim, node, 0);
        stage.cluster.restart(stage.sim, node);
    }
    Ok(())
}

/// Runs the scenario for one seed.
#[expect(clippy::too_many_lines, reason = "a linear sequence of steps")]
pub(crate) fn run(
    sim: &mut Sim<'_>,
    cluster: &mut SimCluster,
    seed: u64,
) -> Result<Outcome, BoxError> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let role = match seed % 3 {
        0 => Role::ReadReplica,
        1 => Role::Evicted,
        _ => Role::SmallVoter,
    };
    let (compromised, replica) = if random.random() { (4, 5) } else { (5, 4) };
    let mut stage = Harness { sim, cluster };
    for (node, _) in NODES {
        stage.cluster.configure(node, |config| config.limits.local_log_bytes_max = WRITTEN_BYTES);
        stage.cluster.cut_power(stage.sim, node, 0);
        stage.cluster.restart(stage.sim, node);
        // A node with an empty store trusts its configured peers, so they must exclude the
        // compromised node.
        stage
            .cluster
            .configure(node, |config| config.peers.retain(|peer| peer.node != compromised));
    }
    let baseline = stage.run_client("prepare", prepare(compromised, role))?;
    stage.cluster.cut_power(stage.sim, compromised, 0);
    if role == Role::Evicted {
        let request = EvictNodeRequest { id: compromised, ..Default::default() };
        stage.run_client(
            "evict",
            retry(async move || Ok(client(1, REQUEST_TIMEOUT)?.send(&request).await?)),
        )?;
    }
    let adversary = Adversary::new(&baseline, &stage.cluster.store(compromised)?, random.random())?;
    stage.cluster.take_over(stage.sim, compromised, std::sync::Arc::new(adversary.clone()));
    let written = AckedWrites::default();
    stage.sim.client(CLIENTS_HOST, write_users(Rc::clone(&written)));
    stage.advance(random.random_range(1_000..4_000))?;
    adversary.set_quarantine_id(
        stage.run_client("contain", retry(async move || quarantine_thief(replica).await))?,
    );
    let replaced_stores = inject_faults(&mut stage, &mut random, replica)?;

    let mut violations = Vec::new();
    for (name, is_over) in [("during", false), ("after", true)] {
        if is_over {
            revoke_node(&mut stage, compromised, replica, random.random())?;
        }
        let served = stage.run_client(
            name,
            checks::check_responses(baseline.clone(), Rc::clone(&written), is_over),
        );
        let end = stage.sim.elapsed() + SETTLE_TIMEOUT;
        let stored = loop {
            // Stores are swept once per second after the revocation arrives.
            stage.advance(1_000)?;
            match checks::check_stores(stage.cluster, &baseline, replaced_stores, is_over) {
                Err(_) if is_over && stage.sim.elapsed() < end => {}
                stored => break stored,
            }
        };
        violations.extend(
            [served, stored]
                .into_iter()
                .filter_map(Result::err)
                .map(|error| format!("{name} the attack: {error}")),
        );
    }
    let (mut counts, breaches) = adversary.report();
    violations.extend(breaches);
    if stage.cluster.events.restarts > 0 {
        violations.push("a node terminated itself".to_owned());
    }
    let mut observations = Observations::default();
    observations.written = written.borrow().len() as u64;
    counts.add(format!("runs with a hostile {role:?}"), 1);
    counts.add("writes acknowledged", observations.written);
    Ok(Outcome {
        observations,
        violations,
        faults: Vec::new(),
        counts,
        simulated: stage.sim.elapsed(),
    })
}
