//! Scenario: a majority of voters lose acknowledged writes while every node that has them is
//! offline.
//!
//! One of those nodes, the witness, then returns. Within ten seconds `tidegate doctor` must report
//! the loss, unless the Raft group has recovered all writes. After that the group must reject
//! writes, and the witness must keep all of its users.

use std::{cell::RefCell, collections::BTreeSet, rc::Rc, time::Duration};

use futures::future::join_all;
use rand::{RngExt, SeedableRng, seq::SliceRandom};
use rand_chacha::ChaCha8Rng;
use tidegate_client::CallError;
use tidegate_doctor::{Failure, Finding, Level, NodeInfo, Sample, Unreachable, diagnose};
use tidegate_proto::{
    cluster::v1::{DescribeClusterRequest, DescribeClusterResponse, DescribeNodeRequest},
    common::v1::{Consistency, consistency::Mode},
    iam::v1::{CreateUserRequest, ListUsersRequest},
    propagation::v1::GetReplicationStatusRequest,
};
use tidegate_service::{CAUSE_DETAIL, NotServing};
use turmoil::Sim;

use crate::{
    BoxError,
    counts::Counts,
    harness::Harness,
    network::{client, elapsed, host},
    outcome::Outcome,
    plan::{NODES, VOTERS},
    workload::Observations,
    world::{CLIENTS_HOST, DiskImage, SimCluster},
};

/// Time allowed for the doctor to report the loss after the witness returns.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay between requests of the writer and of the doctor.
const PAUSE: Duration = Duration::from_millis(150);
/// Time for one node's finding to reach all others.
const PROPAGATION_TIME: Duration = Duration::from_secs(3);

/// Users whose creation was acknowledged, each with the start time of its request.
pub(crate) type AckedWrites = Rc<RefCell<Vec<(String, Duration)>>>;

/// Creates users through the voters until the run ends.
pub(crate) async fn write_users(written: AckedWrites) -> Result<(), BoxError> {
    for (number, node) in VOTERS.iter().cycle().enumerate() {
        let (name, started) = (format!("user-{number}"), elapsed());
        let request = CreateUserRequest { user_name: name.clone(), ..CreateUserRequest::default() };
        if client(*node, REQUEST_TIMEOUT / 4)?.send(&request).await.is_ok() {
            written.borrow_mut().push((name, started));
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

pub(crate) async fn list_users(
    node: u64,
    mode: Option<Mode>,
) -> Result<BTreeSet<String>, BoxError> {
    let consistency = mode.map(|mode| Consistency { mode: Some(mode) });
    let request = ListUsersRequest { page_size: 1_000, consistency, ..ListUsersRequest::default() };
    Ok(client(node, REQUEST_TIMEOUT)?
        .send(&request)
        .await?
        .users
        .into_iter()
        .map(|user| user.user_name)
        .collect())
}

pub(crate) async fn sample(node: u64) -> Result<(Sample, DescribeClusterResponse), BoxError> {
    let client = client(node, REQUEST_TIMEOUT)?;
    let own = NodeInfo { node: client.send(&DescribeNodeRequest {}).await?, ..NodeInfo::default() };
    let status = client.send(&GetReplicationStatusRequest {}).await?;
    Ok((
        Sample { name: host(node), info: own, status },
        client.send(&DescribeClusterRequest {}).await?,
    ))
}

/// Describes a node for which [`sample`] has failed.
pub(crate) fn classify(node: u64, error: &BoxError) -> Unreachable {
    let failure = error.downcast_ref::<CallError>().map_or(Failure::Other, |call| {
        let cause = call.detail(CAUSE_DETAIL).and_then(NotServing::from_name);
        Failure::of_response(call.reason(), cause)
    });
    Unreachable { name: host(node), failure, message: error.to_string() }
}

/// Queries and diagnoses all nodes, as `tidegate doctor` does.
async fn doctor() -> Vec<Finding> {
    let (mut samples, mut unreachable, mut cluster) = (Vec::new(), Vec::new(), None);
    for ((node, _), result) in NODES.iter().zip(join_all(NODES.map(|(node, _)| sample(node))).await)
    {
        match result {
            Ok((sample, description)) => {
                samples.push(sample);
                cluster = Some(description);
            }
            Err(error) => unreachable.push(classify(*node, &error)),
        }
    }
    diagnose(cluster.as_ref(), &samples, &[], &unreachable, 0)
}

/// Returns whether a read on `node` lists every acknowledged user, apart from the most recent.
async fn has_all_writes(node: u64, mode: Option<Mode>, written: &AckedWrites) -> bool {
    let present = list_users(node, mode).await;
    let end = elapsed().saturating_sub(REQUEST_TIMEOUT);
    present.is_ok_and(|present| {
        written.borrow().iter().all(|(name, started)| *started > end || present.contains(name))
    })
}

/// Returns whether the local views of a majority of the voters have every acknowledged user.
async fn majority_has_all_writes(written: &AckedWrites) -> bool {
    let results = join_all(VOTERS.map(|node| has_all_writes(node, None, written))).await;
    results.into_iter().filter(|is_complete| *is_complete).count() > VOTERS.len() / 2
}

/// Returns whether the witness is waiting for a leader, and the other voters report that they have
/// lost their stores. No node then describes the Raft groups to the doctor.
fn serves_nothing(findings: &[Finding], witness: u64) -> bool {
    let reports = |node: u64, cause: NotServing| {
        findings.iter().any(|f| f.subject == host(node) && f.message.contains(&cause.to_string()))
    };
    VOTERS.contains(&witness)
        && VOTERS.into_iter().all(|voter| {
            let cause =
                if voter == witness { NotServing::LogReplay } else { NotServing::CatchingUp };
            reports(voter, cause)
        })
}

/// Checks the cluster after the witness returns with `known_users`. Returns the counter name for
/// the outcome.
async fn check_detection(
    witness: u64,
    known_users: BTreeSet<String>,
    written: AckedWrites,
) -> Result<&'static str, BoxError> {
    let end = elapsed() + DETECTION_TIMEOUT;
    let is_complete = async || has_all_writes(witness, Some(Mode::Strong(true)), &written).await;
    let outcome = loop {
        // The doctor waits for the nodes that are down, but the others respond at once.
        let asked_at = elapsed();
        let findings = doctor().await;
        if asked_at > end && serves_nothing(&findings, witness) {
            return Ok("losses reported by voters that serve nothing");
        }
        if asked_at > end {
            let findings: Vec<_> = findings.iter().filter(|f| f.level != Level::Ok).collect();
            return Err(format!("the doctor did not report the data loss: {findings:?}").into());
        }
        let reports = |text| findings.iter().any(|f| f.subject == "g1" && f.message.contains(text));
        if reports("the log forked") {
            break "losses reported as forks";
        }
        if reports("have lost their stores") {
            break "losses reported as lost stores";
        }
        if is_complete().await {
            return Ok("Raft groups that recovered all writes");
        }
        // The same voters also lose entries of the directory. No strong read succeeds after a fork
        // there, so only the voters' own views can show that the users survived.
        let is_directory_halted =
            findings.iter().any(|f| f.subject == "g0" && f.message.contains("the log forked"));
        if is_directory_halted && majority_has_all_writes(&written).await {
            return Ok("losses reported as forks of the directory alone");
        }
        tokio::time::sleep(PAUSE).await;
    };
    let detected_at = elapsed();
    tokio::time::sleep(2 * PROPAGATION_TIME).await;
    let accepts_writes =
        written.borrow().iter().any(|(_, started)| *started > detected_at + PROPAGATION_TIME);
    if accepts_writes && !is_complete().await {
        return Err("the Raft group accepted writes after data loss".into());
    }
    if !list_users(witness, None).await?.is_superset(&known_users) {
        return Err(format!("n{witness} has lost users").into());
    }
    Ok(outcome)
}

/// Runs the scenario for one seed.
pub(crate) fn run(
    sim: &mut Sim<'_>,
    cluster: &mut SimCluster,
    seed: u64,
) -> Result<Outcome, BoxError> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut voters = VOTERS;
    voters.shuffle(&mut random);
    let [first, second, third] = voters;
    let witness = if random.random_bool(0.5) { third } else { random.random_range(4..=5) };
    let mut victims = vec![first, second];
    victims.extend((witness != third && random.random_bool(0.5)).then_some(third));
    // This voter keeps its store but misses the writes.
    let lagging = (witness == third && random.random_bool(0.3)).then_some(first);

    let written = AckedWrites::default();
    sim.client(CLIENTS_HOST, write_users(Rc::clone(&written)));
    let mut stage = Harness { sim, cluster };
    stage.advance(random.random_range(5_000..7_000))?;
    // Copies of stopped nodes tend to elect the same leader in the same term as the originals.
    let is_cold = random.random_bool(0.5);
    for node in VOTERS.into_iter().filter(|node| is_cold || Some(*node) == lagging) {
        stage.cluster.cut_power(stage.sim, node, 0);
    }
    let copies: Vec<_> = victims.iter().map(|node| (*node, stage.cluster.copy(*node))).collect();
    for node in VOTERS.into_iter().filter(|node| Some(*node) != lagging) {
        stage.cluster.restart(stage.sim, node);
    }
    let before = written.borrow().len();
    while written.borrow().len() < before + 3 {
        stage.advance(100)?;
    }
    stage.advance(random.random_range(2_500..5_000))?;
    let known_users = stage.run_client("before", list_users(witness, None))?;

    let is_partitioned = random.random_bool(0.5);
    stage.isolate(witness, is_partitioned);
    for (node, _) in NODES.into_iter().filter(|(node, _)| *node != witness) {
        stage.cluster.cut_power(stage.sim, node, 0);
    }
    if !is_partitioned {
        // The witness syncs its state first. Otherwise, it would serve nothing without a leader.
        stage.advance(2_500)?;
        stage.cluster.cut_power(stage.sim, witness, 0);
    }
    for (node, mut copy) in copies {
        if Some(node) != lagging && random.random_bool(0.2) {
            copy = DiskImage::default();
        }
        stage.cluster.replace_store(stage.sim, node, copy);
        stage.cluster.restart(stage.sim, node);
    }
    stage.advance(random.random_range(0..15_000))?;
    stage.isolate(witness, false);
    stage.cluster.restart(stage.sim, witness);
    tracing::info!(witness, ?victims, ?lagging, is_cold, is_partitioned, "the witness returns");

    let (mut counts, mut observations, mut violations) =
        (Counts::default(), Observations::default(), Vec::new());
    match stage.run_client("check", check_detection(witness, known_users, Rc::clone(&written))) {
        Ok(outcome) => counts.add(outcome, 1),
        Err(violation) => violations.push(violation.to_string()),
    }
    observations.written = written.borrow().len() as u64;
    counts.add("writes acknowledged", observations.written);
    Ok(Outcome {
        observations,
        violations,
        faults: Vec::new(),
        counts,
        simulated: stage.sim.elapsed(),
    })
}
