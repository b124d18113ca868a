//! Scenario: each of three regions has a voter and a spare, and one voter dies.
//!
//! First come faults that must not cause a swap. The swap then has to finish, even if the spare or
//! another voter loses power in the middle of it. Every Raft group must always have one voter in
//! each region, and no acknowledged write may be lost.

use std::{collections::BTreeSet, rc::Rc, time::Duration};

use rand::{RngExt, SeedableRng, seq::SliceRandom};
use rand_chacha::ChaCha8Rng;
use tidegate_client::{Operation, Retries};
use tidegate_proto::{
    cluster::v1::{DescribeClusterRequest, DescribeClusterResponse},
    membership::v1::{DrainNodeRequest, SetSpareRequest},
};
use turmoil::Sim;

use crate::{
    BoxError,
    counts::Counts,
    data_loss::AckedWrites,
    harness::Harness,
    network::{client, elapsed, host},
    outcome::Outcome,
    plan::{SPANNING_NODES, VOTERS},
    region_loss::{check_users, write},
    workload::Observations,
    world::SimCluster,
};

/// For how long a voter must be dead.
const DELAY_SECONDS: i64 = 6;
/// The length of a fault that must not cause a swap. It covers the delay, an election and the
/// timeouts of the requests to a dead node.
const FAULT_MILLIS: u64 = 20_000;
/// The longest wait for a step that must happen.
const STEP_TIMEOUT: Duration = Duration::from_secs(90);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the spare in a voter's region.
fn spare_of(voter: u64) -> u64 {
    voter + 3
}

/// Checks that each Raft group has one voter in each region, and that only `dead` is replaced.
fn check_layout(cluster: &DescribeClusterResponse, dead: Option<u64>) -> Result<(), BoxError> {
    let replace = |voter| if Some(voter) == dead { spare_of(voter) } else { voter };
    let allowed = [BTreeSet::from(VOTERS), BTreeSet::from(VOTERS.map(replace))];
    for group in &cluster.groups {
        for voters in [&group.voters, &group.settled_voters] {
            if !allowed.contains(&voters.iter().copied().collect()) {
                return Err(format!("g{} has the voters {voters:?}", group.id).into());
            }
        }
    }
    Ok(())
}

fn is_swapping(cluster: &DescribeClusterResponse) -> bool {
    cluster.spares.iter().any(|spare| spare.replaces != 0)
}

fn has_vote(cluster: &DescribeClusterResponse, node: u64) -> bool {
    let mut groups = cluster.groups.iter();
    groups.any(|group| group.voters.contains(&node) || group.leaving.contains(&node))
}

fn is_member(cluster: &DescribeClusterResponse, node: u64) -> bool {
    cluster.nodes.iter().any(|member| member.id == node)
}

struct Run<'a, 'b> {
    stage: Harness<'a, 'b>,
    /// The voter that dies.
    victim: u64,
    /// The voter that gets the operator's requests.
    witness: u64,
    /// The third voter.
    other: u64,
    /// True if the spare loses power during the swap. Otherwise, a voter does.
    loses_spare: bool,
    /// True once nothing prevents the swap.
    may_swap: bool,
    written: AckedWrites,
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

    fn send<O: Operation + 'static>(&mut self, request: O) -> Result<(), BoxError> {
        let witness = self.witness;
        self.run_client(async move {
            let retries = Retries { max_attempts: 100, ..Retries::default() };
            client(witness, REQUEST_TIMEOUT)?.with_retries(retries).send(&request).await?;
            Ok(())
        })
    }

    fn write(&mut self) -> Result<(), BoxError> {
        self.run_client(write(self.witness, Rc::clone(&self.written))).map(drop)
    }

    /// Waits until the witness's directory meets `condition`, and checks the layout meanwhile.
    fn wait_for(
        &mut self,
        description: &'static str,
        condition: impl Fn(&DescribeClusterResponse) -> bool + 'static,
    ) -> Result<DescribeClusterResponse, BoxError> {
        let (witness, dead) = (self.witness, self.may_swap.then_some(self.victim));
        self.run_client(async move {
            let end = elapsed() + STEP_TIMEOUT;
            let client = client(witness, REQUEST_TIMEOUT)?;
            while elapsed() < end {
                if let Ok(cluster) = client.send(&DescribeClusterRequest {}).await {
                    check_layout(&cluster, dead).map_err(|e| format!("{description}: {e}"))?;
                    if condition(&cluster) {
                        return Ok(cluster);
                    }
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Err(format!("timed out: {description}").into())
        })
    }

    fn expect_no_swap(&mut self, description: &'static str) -> Result<(), BoxError> {
        self.stage.advance(FAULT_MILLIS)?;
        self.wait_for(description, |_| true).map(drop)
    }

    fn stop(&mut self, node: u64) {
        self.stage.cluster.cut_power(self.stage.sim, node, 0);
    }

    fn start(&mut self, node: u64) {
        self.stage.cluster.restart(self.stage.sim, node);
    }

    fn set_drained(&mut self, id: u64, is_drained: bool) -> Result<(), BoxError> {
        let request_id = format!("drain-{is_drained}");
        self.send(DrainNodeRequest { id, end: !is_drained, request_id })
    }

    fn name_spares(&mut self) -> Result<(), BoxError> {
        self.write()?;
        self.wait_for("the cluster starts", |cluster| {
            cluster.groups.iter().all(|group| !group.changing && group.apply_version >= 2)
        })?;
        for node in VOTERS.map(spare_of) {
            self.send(SetSpareRequest {
                request_id: format!("spare-{node}"),
                node,
                spare: true,
                replace_after: Some(prost_types::Duration { seconds: DELAY_SECONDS, nanos: 0 }),
            })?;
        }
        self.wait_for("the spares can be used", |cluster| {
            cluster.spares.iter().filter(|spare| spare.obstacle.is_empty()).count() == VOTERS.len()
        })?;
        Ok(())
    }

    /// Injects the faults that must not cause a swap. The victim is dead afterward.
    fn provoke(&mut self) -> Result<(), BoxError> {
        let Self { victim, other, .. } = *self;
        // The directory's leader is in the home region, so n1 is always one of the two.
        let (leader, partitioned) = (host(1), host(if victim == 1 { other } else { victim }));
        self.stage.sim.partition(leader.as_str(), partitioned.as_str());
        self.expect_no_swap("two voters are partitioned")?;
        self.stage.sim.repair(leader, partitioned);

        self.stop(victim);
        self.stop(other);
        self.expect_no_swap("there is no quorum")?;
        self.start(other);
        self.stage.advance(3_000)?;
        self.start(victim);
        self.write()?;

        self.set_drained(victim, true)?;
        self.stop(victim);
        self.expect_no_swap("the voter is drained")?;

        self.stage.cluster.set_sealing_key(self.stage.sim, spare_of(victim), false);
        self.set_drained(victim, false)?;
        self.expect_no_swap("the region's spare has no sealing key")?;
        self.write()
    }

    fn swap(&mut self, random: &mut ChaCha8Rng, counts: &mut Counts) -> Result<(), BoxError> {
        let (victim, spare) = (self.victim, spare_of(self.victim));
        self.may_swap = true;
        self.stage.cluster.set_sealing_key(self.stage.sim, spare, true);
        self.wait_for("the swap begins", is_swapping)?;
        if self.loses_spare {
            self.stage.advance(random.random_range(0..200))?;
            self.stop(spare);
            let cluster = self.wait_for("the swap ends without its spare", |c| !is_swapping(c))?;
            let is_canceled = cluster.spares.iter().any(|named| named.node == spare);
            self.start(spare);
            if is_canceled {
                counts.add("swaps canceled", 1);
            } else if has_vote(&cluster, victim) {
                // The spare votes in only some Raft groups, and its region has no other spare.
                counts.add("swaps that ended halfway", 1);
                self.start(victim);
                return self.write();
            }
        } else {
            self.stage.advance(random.random_range(0..2_000))?;
            let voter = if random.random_bool(0.5) { self.witness } else { self.other };
            self.stop(voter);
            self.stage.advance(random.random_range(0..3_000))?;
            self.start(voter);
        }
        let is_replaced = move |cluster: &DescribeClusterResponse| {
            !is_swapping(cluster) && !has_vote(cluster, victim)
        };
        if !is_member(&self.wait_for("the swap ends", is_replaced)?, victim) {
            return Err("the old voter may still serve, but waits no longer count it".into());
        }
        counts.add("swaps finished", 1);

        // The spare's vote is needed now. The former voter must not get its own back.
        self.start(victim);
        self.run_client(check_users(victim, Rc::clone(&self.written)))?;
        self.send(SetSpareRequest {
            request_id: "undo".to_owned(),
            node: spare_of(self.other),
            ..SetSpareRequest::default()
        })?;
        self.stop(self.other);
        self.write()
    }

    fn play(&mut self, random: &mut ChaCha8Rng, counts: &mut Counts) -> Result<(), BoxError> {
        self.name_spares()?;
        self.provoke()?;
        self.swap(random, counts)?;
        self.run_client(check_users(spare_of(self.victim), Rc::clone(&self.written)))
    }
}

/// Runs the scenario for one seed.
pub(crate) fn run(sim: &mut Sim<'_>, cluster: &mut SimCluster, seed: u64) -> Outcome {
    for (node, _) in SPANNING_NODES {
        cluster.set_sealing_key(sim, node, true);
    }
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut voters = VOTERS;
    voters.shuffle(&mut random);
    let [victim, witness, other] = voters;
    let mut run = Run {
        stage: Harness { sim, cluster },
        victim,
        witness,
        other,
        loses_spare: seed % 2 == 1,
        may_swap: false,
        written: AckedWrites::default(),
        clients: 0,
    };
    let mut counts = Counts::default();
    let violation = run.play(&mut random, &mut counts).err();
    let mut observations = Observations::default();
    observations.written = run.written.borrow().len() as u64;
    Outcome {
        observations,
        violations: violation.iter().map(ToString::to_string).collect(),
        faults: Vec::new(),
        counts,
        simulated: run.stage.sim.elapsed(),
    }
}
