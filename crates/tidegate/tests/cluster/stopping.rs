//! A rolling restart, as for an upgrade: no request fails, and writes barely wait.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use tidegate_client::Client;

use crate::{
    harness::{Cluster, NODES, create, eventually, throttle, users},
    store_counters,
};

#[derive(Default)]
struct Progress {
    stop: AtomicBool,
    writes: AtomicUsize,
}

/// Creates users without retrying. Returns their names and the longest latency.
async fn write(client: Client, progress: Arc<Progress>) -> (BTreeSet<String>, Duration) {
    let (mut created, mut longest) = (BTreeSet::new(), Duration::ZERO);
    while !progress.stop.load(Ordering::Relaxed) {
        let name = format!("user{}", created.len());
        let started = Instant::now();
        create(&client, &name).await.unwrap();
        longest = longest.max(started.elapsed());
        created.insert(name);
        progress.writes.fetch_add(1, Ordering::Relaxed);
        throttle(created.len()).await;
    }
    (created, longest)
}

/// Restarts each voter gracefully under load. Returns the longest write latency.
async fn rolling_restart() -> Duration {
    let mut cluster = Cluster::running().await;
    cluster.wait_converged(&NODES).await;
    let progress = Arc::new(Progress::default());
    let writer = tokio::spawn(write(cluster.client(5).await, Arc::clone(&progress)));
    let settle = async |cluster: &Cluster| {
        let target = progress.writes.load(Ordering::Relaxed) + 10;
        store_counters::rounds(cluster, &NODES, 1).await;
        eventually("writes continue", async || {
            writer.is_finished() || progress.writes.load(Ordering::Relaxed) >= target
        })
        .await;
    };
    settle(&cluster).await;
    for node in [1, 2, 3] {
        cluster.stop(node).await;
        cluster.start(node);
        settle(&cluster).await;
    }
    progress.stop.store(true, Ordering::Relaxed);
    let (created, longest) = writer.await.unwrap();
    println!("{} writes, the longest took {longest:?}", created.len());
    cluster.wait_converged(&NODES).await;
    assert_eq!(users(&cluster.client(3).await, None).await.unwrap(), created);
    longest
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn no_write_fails_during_a_rolling_restart() {
    rolling_restart().await;
}

mod release {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "release check"]
    async fn a_stopping_voter_transfers_leadership_faster_than_an_election() {
        let longest = rolling_restart().await;
        assert!(longest < Duration::from_millis(900), "{longest:?}");
    }
}
