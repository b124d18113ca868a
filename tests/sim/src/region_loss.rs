//! Scenario: each of three regions is lost in turn, while every Raft group has a voter in each.
//!
//! All round trips between regions take 300 ms, and the nodes have the default timings. Writes and
//! strong reads must resume without an operator, no acknowledged write may be lost, and the
//! leadership must return to the home region and stay there. Afterward, only the link from the home
//! region to the second one breaks, and the third must lead. An operator's transfer must hold too.

use std::{rc::Rc, time::Duration};

use rand::{RngExt, SeedableRng, seq::SliceRandom};
use rand_chacha::ChaCha8Rng;
use tidegate_proto::{
    common::v1::consistency::Mode, iam::v1::CreateUserRequest,
    membership::v1::TransferLeaderRequest,
};
use turmoil::Sim;

use crate::{
    BoxError,
    counts::Counts,
    data_loss::{AckedWrites, list_users, sample},
    harness::Harness,
    network::{client, elapsed, host},
    outcome::Outcome,
    plan::{SPANNING_NODES, VOTERS},
    workload::Observations,
    world::SimCluster,
};

/// The one-way latency between regions.
const LATENCY: Duration = Duration::from_millis(150);
/// The longest time from the loss of a region to an acknowledged write.
const PAUSE_MAX: Duration = Duration::from_secs(12);
/// The longest time until the leadership returns to a home region that is running.
const RETURN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the leaders must stay the same afterward, in milliseconds.
const STABLE_MILLIS: u64 = 5_000;
/// The same for leaders outside the home region. It exceeds the planner's longest cooldown.
const AWAY_MILLIS: u64 = 40_000;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Retries until `node` has created a user. Returns how long that took.
pub(crate) async fn write(node: u64, written: AckedWrites) -> Result<Duration, BoxError> {
    let started = elapsed();
    while elapsed() < started + RETURN_TIMEOUT {
        let user_name = format!("user-{}", elapsed().as_millis());
        let request = CreateUserRequest { user_name, ..Default::default() };
        if client(node, REQUEST_TIMEOUT)?.send(&request).await.is_ok() {
            written.borrow_mut().push((request.user_name, started));
            return Ok(elapsed().saturating_sub(started));
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Err(format!("n{node} did not accept a write").into())
}

/// Retries a strong read on `node`, and checks that it has every acknowledged user.
pub(crate) async fn check_users(node: u64, written: AckedWrites) -> Result<(), BoxError> {
    let end = elapsed() + PAUSE_MAX;
    loop {
        match list_users(node, Some(Mode::Strong(true))).await {
            Ok(users) if written.borrow().iter().all(|(name, _)| users.contains(name)) => {
                return Ok(());
            }
            Ok(_) => return Err(format!("a strong read on n{node} lacks a user").into()),
            Err(error) if elapsed() > end => return Err(error),
            Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
}

/// Retries an operator's transfer of every Raft group to the voter `id`.
async fn transfer_leader(id: u64) -> Result<(), BoxError> {
    let request = TransferLeaderRequest { id, groups: Vec::new() };
    let end = elapsed() + PAUSE_MAX;
    while let Err(error) = client(id, REQUEST_TIMEOUT)?.send(&request).await {
        if elapsed() > end {
            return Err(error.into());
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Ok(())
}

/// Returns whether `leader` leads every Raft group. All voters must agree, because a leader that
/// was cut off still names itself.
async fn is_led_by(leader: u64) -> Result<bool, BoxError> {
    for voter in VOTERS {
        let Ok((sample, _)) = sample(voter).await else { return Ok(false) };
        if sample.status.groups.iter().any(|group| group.leader != host(leader)) {
            return Ok(false);
        }
    }
    Ok(true)
}

struct Run<'a, 'b> {
    stage: Harness<'a, 'b>,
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

    fn wait_for_home_leader(&mut self) -> Result<(), BoxError> {
        let [home, ..] = VOTERS;
        self.wait_for_leader(home, STABLE_MILLIS)
    }

    /// Waits until `leader` leads every Raft group, and checks once a second that it keeps them.
    fn wait_for_leader(&mut self, leader: u64, stable_millis: u64) -> Result<(), BoxError> {
        self.run_client(async move {
            let end = elapsed() + RETURN_TIMEOUT;
            while !is_led_by(leader).await? {
                if elapsed() > end {
                    return Err(format!("the leadership did not move to n{leader}").into());
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
            let end = elapsed() + Duration::from_millis(stable_millis);
            while elapsed() < end {
                tokio::time::sleep(Duration::from_secs(1)).await;
                if !is_led_by(leader).await? {
                    return Err(format!("the leadership left n{leader} without a fault").into());
                }
            }
            Ok(())
        })
    }

    /// Checks the two reasons to lead from outside the home region.
    fn lead_from_elsewhere(&mut self) -> Result<(), BoxError> {
        let [home, second, third] = VOTERS;
        self.stage.sim.partition(host(home), host(second));
        self.wait_for_leader(third, AWAY_MILLIS)?;
        for node in VOTERS {
            self.run_client(write(node, Rc::clone(&self.written)))?;
        }
        self.stage.sim.repair(host(home), host(second));
        self.wait_for_home_leader()?;
        self.run_client(transfer_leader(second))?;
        self.wait_for_leader(second, AWAY_MILLIS)
    }

    fn set_lost(&mut self, region: &str, is_partition: bool, is_lost: bool) {
        let (inside, outside): (Vec<_>, Vec<_>) =
            SPANNING_NODES.into_iter().partition(|(_, other)| *other == region);
        let Harness { sim, cluster } = &mut self.stage;
        for (node, _) in inside {
            match (is_partition, is_lost) {
                (false, true) => cluster.cut_power(sim, node, 0),
                (false, false) => cluster.restart(sim, node),
                (true, _) => {
                    let set = if is_lost { Sim::partition } else { Sim::repair };
                    for (other, _) in &outside {
                        set(sim, host(node), host(*other));
                    }
                }
            }
        }
    }

    /// Loses each region in turn. Returns the longest time until a write succeeded.
    fn lose_regions(&mut self, random: &mut ChaCha8Rng) -> Result<Duration, BoxError> {
        let mut voters: Vec<_> = SPANNING_NODES.into_iter().take(VOTERS.len()).collect();
        voters.shuffle(random);
        let mut longest = Duration::ZERO;
        for (lost, region) in voters {
            self.wait_for_home_leader()?;
            self.run_client(write(lost, Rc::clone(&self.written)))?;
            let is_partition = random.random_bool(0.5);
            self.set_lost(region, is_partition, true);
            let survivor = lost % 3 + 1;
            let pause = self.run_client(write(survivor, Rc::clone(&self.written)))?;
            if pause > PAUSE_MAX {
                return Err(format!("writes paused for {pause:?} without {region}").into());
            }
            longest = longest.max(pause);
            // A read replica forwards its writes.
            let mut replicas = SPANNING_NODES.into_iter().skip(VOTERS.len());
            let (replica, _) = replicas.find(|(_, other)| *other != region).ok_or("no replica")?;
            self.run_client(write(replica, Rc::clone(&self.written)))?;
            self.run_client(check_users(survivor, Rc::clone(&self.written)))?;
            self.set_lost(region, is_partition, false);
        }
        self.wait_for_home_leader()?;
        self.lead_from_elsewhere()?;
        let [home, ..] = VOTERS;
        self.run_client(check_users(home, Rc::clone(&self.written)))?;
        Ok(longest)
    }
}

/// Runs the scenario for one seed.
pub(crate) fn run(sim: &mut Sim<'_>, cluster: &mut SimCluster, seed: u64) -> Outcome {
    for (a, region) in SPANNING_NODES {
        for (b, _) in SPANNING_NODES.into_iter().filter(|(_, other)| *other != region) {
            sim.set_link_latency(host(a), host(b), LATENCY);
        }
    }
    let stage = Harness { sim, cluster };
    let mut run = Run { stage, written: AckedWrites::default(), clients: 0 };
    let (mut counts, mut violations) = (Counts::default(), Vec::new());
    match run.lose_regions(&mut ChaCha8Rng::seed_from_u64(seed)) {
        Ok(pause) => counts.add(format!("runs with a longest pause of {} s", pause.as_secs()), 1),
        Err(violation) => violations.push(violation.to_string()),
    }
    let mut observations = Observations::default();
    observations.written = run.written.borrow().len() as u64;
    counts.add("writes acknowledged", observations.written);
    Outcome {
        observations,
        violations,
        faults: Vec::new(),
        counts,
        simulated: run.stage.sim.elapsed(),
    }
}
