//! Most voters forget what they acknowledged, while every node that knows better is away.
//!
//! Then one such node, the witness, returns. Within ten seconds the doctor must name the loss, unless
//! the group has all its writes again. After that the group takes no write, and the witness still has
//! every user that it had.

use std::{cell::RefCell, collections::BTreeSet, rc::Rc, time::Duration};

use futures::future::join_all;
use rand::{Rng, SeedableRng, seq::SliceRandom};
use rand_chacha::ChaCha8Rng;
use tidegate_doctor::{Finding, Own, Sample, diagnose};
use tidegate_proto::{
    cluster::v1::{DescribeClusterRequest, DescribeClusterResponse, DescribeNodeRequest},
    common::v1::{Consistency, consistency::Mode},
    iam::v1::{CreateUserRequest, ListUsersRequest},
    propagation::v1::GetReplicationStatusRequest,
};
use turmoil::Sim;

use crate::{
    Failure,
    counts::Counts,
    network::{client, elapsed, host},
    outcome::Outcome,
    plan::{NODES, VOTERS},
    stage::Stage,
    workload::Seen,
    world::{CLIENTS_HOST, Cluster},
};

/// The doctor must name a loss within this time after the witness has returned.
const NAMED_WITHIN: Duration = Duration::from_secs(10);
/// A call may take this long.
const PATIENCE: Duration = Duration::from_secs(1);
/// The writer and the doctor rest this long between two calls.
const PAUSE: Duration = Duration::from_millis(150);
/// In this time every node has heard what one has found.
const SPREAD: Duration = Duration::from_secs(3);

/// The users that were acknowledged, each with the time at which its call began.
pub(crate) type Written = Rc<RefCell<Vec<(String, Duration)>>>;

/// Creates users at the voters, for as long as the run lasts.
pub(crate) async fn write(written: Written) -> Result<(), Failure> {
    for (number, node) in VOTERS.iter().cycle().enumerate() {
        let (name, began) = (format!("user-{number}"), elapsed());
        let request = CreateUserRequest { user_name: name.clone(), ..CreateUserRequest::default() };
        if client(*node, PATIENCE / 4)?.send(&request).await.is_ok() {
            written.borrow_mut().push((name, began));
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

pub(crate) async fn users(node: u64, mode: Option<Mode>) -> Result<BTreeSet<String>, Failure> {
    let consistency = mode.map(|mode| Consistency { mode: Some(mode) });
    let request = ListUsersRequest { page_size: 1_000, consistency, ..ListUsersRequest::default() };
    Ok(client(node, PATIENCE)?
        .send(&request)
        .await?
        .users
        .into_iter()
        .map(|user| user.user_name)
        .collect())
}

async fn sample(node: u64) -> Result<(Sample, DescribeClusterResponse), Failure> {
    let client = client(node, PATIENCE)?;
    let own = Own { node: client.send(&DescribeNodeRequest {}).await?, ..Own::default() };
    let status = client.send(&GetReplicationStatusRequest {}).await?;
    Ok((Sample { name: host(node), own, status }, client.send(&DescribeClusterRequest {}).await?))
}

/// Asks all nodes, as `tidegate doctor` does.
async fn doctor() -> Vec<Finding> {
    let (mut samples, mut silent, mut cluster) = (Vec::new(), Vec::new(), None);
    for ((node, _), answer) in NODES.iter().zip(join_all(NODES.map(|(node, _)| sample(node))).await)
    {
        match answer {
            Ok((sample, described)) => {
                samples.push(sample);
                cluster = Some(described);
            }
            Err(error) => silent.push((host(*node), error.to_string())),
        }
    }
    diagnose(cluster.as_ref(), &samples, &[], &silent, 0)
}

/// Judges the time after the return of a witness that `had` these users. Gives the ending's name.
async fn judge(
    witness: u64,
    had: BTreeSet<String>,
    written: Written,
) -> Result<&'static str, Failure> {
    let end = elapsed() + NAMED_WITHIN;
    let is_whole = async || {
        let there = users(witness, Some(Mode::Strong(true))).await;
        let end = elapsed().saturating_sub(PATIENCE);
        there.is_ok_and(|there| {
            written.borrow().iter().all(|(name, at)| *at > end || there.contains(name))
        })
    };
    let ending = loop {
        let found = doctor().await;
        if elapsed() > end {
            return Err(format!("the doctor does not name the loss: {:?}", found.first()).into());
        }
        let says = |words| found.iter().any(|f| f.about == "g1" && f.means.contains(words));
        if says("two histories") {
            break "losses named as two histories";
        }
        if says("have lost their stores") {
            break "losses named as lost stores";
        }
        if is_whole().await {
            return Ok("groups that had all writes again");
        }
        tokio::time::sleep(PAUSE).await;
    };
    let named = elapsed();
    tokio::time::sleep(2 * SPREAD).await;
    let goes_on = written.borrow().iter().any(|(_, began)| *began > named + SPREAD);
    if goes_on && !is_whole().await {
        return Err("the group takes writes after a loss".into());
    }
    if !users(witness, None).await?.is_superset(&had) {
        return Err(format!("n{witness} has lost users").into());
    }
    Ok(ending)
}

/// Plays the story that a seed draws.
pub(crate) fn run(sim: &mut Sim<'_>, cluster: &mut Cluster, seed: u64) -> Result<Outcome, Failure> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut voters = VOTERS;
    voters.shuffle(&mut random);
    let [first, second, third] = voters;
    let witness = if random.random_bool(0.5) { third } else { random.random_range(4..=5) };
    let mut victims = vec![first, second];
    victims.extend((witness != third && random.random_bool(0.5)).then_some(third));
    // This voter keeps its store, and misses the writes.
    let lagging = (witness == third && random.random_bool(0.3)).then_some(first);

    let written = Written::default();
    sim.client(CLIENTS_HOST, write(Rc::clone(&written)));
    let mut stage = Stage { sim, cluster };
    stage.pass(random.random_range(5_000..7_000))?;
    // Copies of stopped nodes tend to elect the leader that the originals did, in the same term.
    let is_cold = random.random_bool(0.5);
    for node in VOTERS.into_iter().filter(|node| is_cold || Some(*node) == lagging) {
        stage.cluster.cut_power(stage.sim, node, 0);
    }
    let copies: Vec<_> = victims.iter().map(|node| (*node, stage.cluster.copy(*node))).collect();
    for node in VOTERS.into_iter().filter(|node| Some(*node) != lagging) {
        stage.cluster.start_again(stage.sim, node);
    }
    let before = written.borrow().len();
    while written.borrow().len() < before + 3 {
        stage.pass(100)?;
    }
    stage.pass(random.random_range(2_500..5_000))?;
    let had = stage.ask("before", users(witness, None))?;

    let is_cut_off = random.random_bool(0.5);
    stage.isolate(witness, is_cut_off);
    for (node, _) in NODES.into_iter().filter(|(node, _)| !is_cut_off || *node != witness) {
        stage.cluster.cut_power(stage.sim, node, 0);
    }
    for (node, mut copy) in copies {
        if Some(node) != lagging && random.random_bool(0.2) {
            copy.clear();
        }
        stage.cluster.replace_store(stage.sim, node, copy);
        stage.cluster.start_again(stage.sim, node);
    }
    stage.pass(random.random_range(0..15_000))?;
    stage.isolate(witness, false);
    stage.cluster.start_again(stage.sim, witness);
    tracing::info!(witness, ?victims, ?lagging, is_cold, is_cut_off, "the witness returns");

    let (mut counts, mut seen, mut violations) = (Counts::default(), Seen::default(), Vec::new());
    match stage.ask("judge", judge(witness, had, Rc::clone(&written))) {
        Ok(ending) => counts.add(ending, 1),
        Err(violation) => violations.push(violation.to_string()),
    }
    seen.written = written.borrow().len() as u64;
    counts.add("writes acknowledged", seen.written);
    Ok(Outcome { seen, violations, faults: Vec::new(), counts, simulated: stage.sim.elapsed() })
}
