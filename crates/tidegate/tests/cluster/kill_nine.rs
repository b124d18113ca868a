//! Kills nodes under write load: at random, in turn, and all together. Afterward, every node must
//! have every acknowledged write and the same state.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::task::JoinSet;

use crate::{
    audit::{self, Sessions},
    flood::{self, Flood},
    harness::{Cluster, NODES, Profile, create, eventually, seed_or, throttle, users},
};

/// Background tasks that create users until stopped.
pub(crate) struct Writers {
    acknowledged: Arc<Mutex<BTreeSet<String>>>,
    tasks: JoinSet<()>,
}

impl Writers {
    /// Starts four writers that use the given nodes.
    pub(crate) fn start(profile: &Profile, nodes: &'static [u64], prefix: &str) -> Self {
        let acknowledged = Arc::<Mutex<BTreeSet<String>>>::default();
        let tasks = (0..4)
            .map(|w| {
                write(profile.clone(), nodes, format!("{prefix}{w}"), Arc::clone(&acknowledged))
            })
            .collect();
        Self { acknowledged, tasks }
    }

    /// Waits until `count` more writes are acknowledged.
    pub(crate) async fn advance(&self, count: usize) {
        let total = || self.acknowledged.lock().unwrap().len();
        let target = total() + count;
        eventually("more writes are acknowledged", async || total() >= target).await;
    }

    /// Returns the writes acknowledged so far.
    pub(crate) fn acknowledged(&self) -> BTreeSet<String> {
        self.acknowledged.lock().unwrap().clone()
    }

    /// Stops the writers and returns all acknowledged writes.
    pub(crate) async fn stop(mut self) -> BTreeSet<String> {
        self.tasks.shutdown().await;
        self.acknowledged()
    }
}

async fn write(
    profile: Profile,
    nodes: &[u64],
    prefix: String,
    acknowledged: Arc<Mutex<BTreeSet<String>>>,
) {
    for n in 0..usize::MAX {
        let name = format!("{prefix}-{n}");
        // On failure, retry on another node with the same request ID.
        for attempt in 0..50 {
            if let Some(client) = profile.connect(nodes[(n + attempt) % nodes.len()]).await
                && create(&client, &name).await.is_ok()
            {
                acknowledged.lock().unwrap().insert(name.clone());
                break;
            }

            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        throttle(n).await;
    }
}

/// Checks that every node has each acknowledged write and its audit record, and that all agree.
async fn check(cluster: &Cluster, expected: &BTreeSet<String>, sessions: &BTreeSet<String>) {
    for node in NODES {
        eventually("every acknowledged write is on every node", async || {
            let Some(client) = cluster.profile.connect(node).await else { return false };
            users(&client, None).await.is_ok_and(|present| expected.is_subset(&present))
        })
        .await;
        audit::wait_for_records(cluster, node, expected, sessions).await;
    }
    cluster.wait_converged(&NODES).await;
}

/// Kills and restarts a random node under load, `rounds` times.
async fn kill_random_nodes(rounds: usize) {
    let mut rng = StdRng::seed_from_u64(seed_or(rand::random()));
    let mut cluster = Cluster::running().await;
    let writers = Writers::start(&cluster.profile, &NODES, "w");
    for round in 0..rounds {
        writers.advance(rng.random_range(11..50)).await;
        // The first round kills a voter, which may be a leader.
        let candidates = if round == 0 { 3 } else { 5 };
        let victim = rng.random_range(1..=candidates);
        cluster.kill_nine(victim);
        // Restart the node either immediately or after the others have moved on.
        if rng.random() {
            writers.advance(rng.random_range(1..30)).await;
        }
        cluster.start(victim);
        cluster.wait_ready(victim).await;
        let so_far = writers.acknowledged().len();
        println!("round {round}: n{victim} was killed, {so_far} writes are acknowledged");
    }
    writers.advance(1).await;
    let expected = writers.stop().await;
    check(&cluster, &expected, &BTreeSet::new()).await;
    println!(
        "{} acknowledged writes, none missing on any of five nodes, digests equal",
        expected.len()
    );
}

/// Kills each node in turn and then all together, under `flood_writers` extra writers.
async fn kill_each_node_then_all(flood_writers: usize) {
    let mut cluster = Cluster::running().await;
    let sessions = Sessions::start(&cluster, &NODES, "web").await;
    let flood = Flood::start(&cluster, 4, "flood", flood_writers).await;
    let writers = Writers::start(&cluster.profile, &NODES, "t");
    for victim in NODES {
        cluster.kill_nine(victim);

        cluster.start(victim);
        cluster.wait_ready(victim).await;
        // The victim may have been a leader, so wait for a new one before the next kill.
        writers.advance(1).await;
    }
    for node in NODES {
        cluster.kill_nine(node);
    }
    let before = writers.acknowledged().len();
    cluster.start_all().await;
    writers.advance(1).await;
    let expected = writers.stop().await;
    let (issued, flooded) = (sessions.issued(), flood.acknowledged());
    drop((sessions, flood));
    check(&cluster, &expected, &issued).await;
    for node in NODES {
        flood::wait_for_records(&cluster, node, &flooded).await;
    }
    println!(
        "{} acknowledged writes, {before} of them before all nodes were killed",
        expected.len()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn nothing_acknowledged_is_lost_when_nodes_are_killed() {
    kill_random_nodes(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn recovers_from_rolling_and_simultaneous_kills() {
    kill_each_node_then_all(0).await;
}

mod release {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "release check"]
    async fn nothing_acknowledged_is_lost_in_twenty_kills() {
        kill_random_nodes(20).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "release check"]
    async fn nothing_acknowledged_is_lost_under_a_flood() {
        kill_each_node_then_all(flood::WRITERS).await;
    }
}
