//! An adversary has a node's certificate, its signing key and the cluster key.
//!
//! The node is a read replica, an evicted node, or the only voter of a small group. The adversary sends
//! every message of the peer door and lies in every answer, while the other nodes restart and clients
//! write. The judge then holds each node against docs/concepts/threat-model.md, before and after `distrust`.

mod adversary;
mod answers;
mod calls;
mod gossip;
mod judge;
mod trail;

use std::{collections::BTreeMap, rc::Rc, time::Duration};

use rand::{Rng, SeedableRng};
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
    Failure,
    loss::{Written, write},
    network::{client, elapsed},
    office::ACCOUNT,
    outcome::Outcome,
    plan::{NODES, VOTERS},
    stage::Stage,
    workload::Seen,
    world::{CLIENTS_HOST, Cluster},
};

/// A call of the operator may take this long.
const PATIENCE: Duration = Duration::from_secs(3);
/// The cluster has this long to be as it should, while the attack goes on.
const SETTLES_WITHIN: Duration = Duration::from_secs(25);
/// The room of one writer: small, so that the adversary fills it.
const WRITTEN_BYTES: usize = 1 << 16;

/// The adversary quarantines this user in the names of issuers who may not.
const INNOCENT: &str = "ada";
/// It quarantines this one in the name of the root user. That counts until it is distrusted.
const HOSTAGE: &str = "bob";
/// The operator quarantines this one, and the adversary tries to undo that.
const THIEF: &str = "eve";
/// The adversary tries to make this user.
const FORGED: &str = "forged";

/// The node that was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    ReadReplica,
    Evicted,
    SmallVoter,
}

/// The cluster before the attack.
#[derive(Clone, Debug)]
struct Before {
    taken: u64,
    cluster: DescribeClusterResponse,
    keys: BTreeMap<&'static str, Credentials>,
}

impl Before {
    fn honest(&self) -> Vec<u64> {
        NODES.iter().map(|(node, _)| *node).filter(|node| *node != self.taken).collect()
    }
}

/// Tries until it succeeds, or gives the last failure.
pub(crate) async fn soon<T>(attempt: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let end = elapsed() + SETTLES_WITHIN;
    loop {
        match attempt().await {
            Err(_) if elapsed() < end => tokio::time::sleep(Duration::from_millis(500)).await,
            done => return done,
        }
    }
}

async fn describe() -> Result<DescribeClusterResponse, Failure> {
    Ok(client(1, PATIENCE)?.send(&DescribeClusterRequest {}).await?)
}

async fn prepare(taken: u64, role: Role) -> Result<Before, Failure> {
    soon(describe).await?;
    let (operator, mut keys) = (client(1, PATIENCE)?, BTreeMap::new());
    for name in [INNOCENT, HOSTAGE, THIEF] {
        operator.send(&CreateUserRequest { user_name: name.into(), ..Default::default() }).await?;
        let made = operator
            .send(&CreateAccessKeyRequest { user_name: name.into(), ..Default::default() })
            .await?;
        let key = made.access_key.unwrap_or_default();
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
        operator.send(&AddGroupRequest { voters: vec![taken], ..Default::default() }).await?;
    }
    tokio::time::sleep(PATIENCE).await;
    Ok(Before { taken, cluster: soon(describe).await?, keys })
}

/// Quarantines the thief at a node, and gives the quarantine's id.
async fn contain(node: u64) -> Result<String, Failure> {
    let request = QuarantineRequest {
        request_id: THIEF.to_owned(),
        target: Some(Target {
            target: Some(Whom::PrincipalArn(format!("arn:aws:iam::{ACCOUNT}:user/{THIEF}"))),
        }),
        reason: "a stolen laptop".to_owned(),
        duration: Some(prost_types::Duration { seconds: 3_600, nanos: 0 }),
        timeout: None,
    };
    match client(node, PATIENCE)?.quarantine(request, PATIENCE).await?.next().await? {
        Some(tidegate_client::Receipt::Accepted(taken)) => Ok(taken.quarantine_id),
        _ => Err("the quarantine was not accepted".into()),
    }
}

/// Gives the adversary its moments: gaps in gossip, groups without a quorum, a voter with an empty disk.
fn disturb(
    stage: &mut Stage<'_, '_>,
    random: &mut ChaCha8Rng,
    replica: u64,
) -> Result<(), Failure> {
    let voter = random.random_range(1..=3);
    let away = match random.random_range(0..3) {
        0 => vec![replica],
        1 => vec![replica, voter],
        _ => VOTERS.into_iter().filter(|node| *node != voter).collect(),
    };
    for node in &away {
        stage.cluster.cut_power(stage.sim, *node, 0);
    }
    if away.contains(&voter) && random.random_bool(0.5) {
        stage.cluster.replace_store(stage.sim, voter, BTreeMap::new());
    }
    stage.pass(random.random_range(500..4_000))?;
    for node in away {
        stage.cluster.start_again(stage.sim, node);
    }
    stage.pass(random.random_range(3_000..6_000))
}

/// Ends the attack, with the operator's key or without. The replica starts again, from its store.
fn distrust(
    stage: &mut Stage<'_, '_>,
    taken: u64,
    replica: u64,
    has_key: bool,
) -> Result<(), Failure> {
    let mut restarted = vec![replica];
    if has_key {
        let request = SetIssuingRequest { id: taken, distrust: true, ..Default::default() };
        stage
            .ask("distrust", soon(async move || Ok(client(1, PATIENCE)?.send(&request).await?)))?;
    } else {
        stage.cluster.configure(2, |config| config.distrust = Some(taken));
        restarted.push(2);
    }
    for node in restarted {
        stage.cluster.cut_power(stage.sim, node, 0);
        stage.cluster.start_again(stage.sim, node);
    }
    Ok(())
}

/// Plays the story that a seed draws.
pub(crate) fn run(sim: &mut Sim<'_>, cluster: &mut Cluster, seed: u64) -> Result<Outcome, Failure> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let role = match seed % 3 {
        0 => Role::ReadReplica,
        1 => Role::Evicted,
        _ => Role::SmallVoter,
    };
    let (taken, replica) = if random.random() { (4, 5) } else { (5, 4) };
    let mut stage = Stage { sim, cluster };
    for (node, _) in NODES {
        stage.cluster.configure(node, |config| config.limits.written_bytes_max = WRITTEN_BYTES);
        stage.cluster.cut_power(stage.sim, node, 0);
        stage.cluster.start_again(stage.sim, node);
        // An empty store believes the nodes of its settings, so those must not name the taken one.
        stage.cluster.configure(node, |config| config.peers.retain(|peer| peer.node != taken));
    }
    let before = stage.ask("prepare", prepare(taken, role))?;
    stage.cluster.cut_power(stage.sim, taken, 0);
    if role == Role::Evicted {
        let request = EvictNodeRequest { id: taken, ..Default::default() };
        stage.ask("evict", soon(async move || Ok(client(1, PATIENCE)?.send(&request).await?)))?;
    }
    let adversary = Adversary::new(&before, &stage.cluster.store(taken)?, random.random())?;
    stage.cluster.take_over(stage.sim, taken, std::sync::Arc::new(adversary.clone()));
    let written = Written::default();
    stage.sim.client(CLIENTS_HOST, write(Rc::clone(&written)));
    stage.pass(random.random_range(1_000..4_000))?;
    adversary.hears_of(stage.ask("contain", soon(async move || contain(replica).await))?);
    disturb(&mut stage, &mut random, replica)?;

    let mut violations = Vec::new();
    for (name, is_over) in [("during", false), ("after", true)] {
        if is_over {
            distrust(&mut stage, taken, replica, random.random())?;
        }
        let served = stage.ask(name, judge::answers(before.clone(), Rc::clone(&written), is_over));
        let end = stage.sim.elapsed() + SETTLES_WITHIN;
        let stored = loop {
            // Stores are swept once a second, when the distrust has arrived.
            stage.pass(1_000)?;
            match judge::stores(stage.cluster, &before, is_over) {
                Err(_) if is_over && stage.sim.elapsed() < end => {}
                stored => break stored,
            }
        };
        violations.extend(
            [served, stored]
                .into_iter()
                .filter_map(Result::err)
                .map(|why| format!("{name} the attack: {why}")),
        );
    }
    let (mut counts, breaches) = adversary.report();
    violations.extend(breaches);
    if stage.cluster.events.restarts > 0 {
        violations.push("a node ended by itself".to_owned());
    }
    let mut seen = Seen::default();
    seen.written = written.borrow().len() as u64;
    counts.add(format!("runs with a hostile {role:?}"), 1);
    counts.add("writes acknowledged", seen.written);
    Ok(Outcome { seen, violations, faults: Vec::new(), counts, simulated: stage.sim.elapsed() })
}
