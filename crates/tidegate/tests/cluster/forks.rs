//! A majority of voters is restored from old copies while all other nodes are down, which forks the
//! Raft group's history.

use std::{
    fs,
    process::Output,
    time::{Duration, Instant},
};

use tidegate_proto::cluster::v1::DescribeNodeRequest;
use tidegate_store::{Engine, SledEngine, SledOptions, Tree};

use crate::{
    disk_replacement::{assert_writes_rejected, create_users, failed_checks, has_users},
    harness::{Cluster, NODES, eventually, tidegate},
    store_copies::{copy_dir, data_dir},
    store_counters,
};

fn recover(cluster: &Cluster, node: u64) -> Output {
    let mut recover = tidegate();
    recover.args([
        "--at",
        &format!("n{node}"),
        "cluster",
        "recover",
        &node.to_string(),
        "--yes",
        "--profile",
    ]);
    recover.arg(cluster.path().join("profile.toml")).output().unwrap()
}

/// Forks a group and recovers it. Returns how long the doctor took to report the fork.
async fn fork_and_recover() -> Duration {
    let mut cluster = Cluster::running().await;
    store_counters::rounds(&cluster, &NODES, 1).await;
    let copied = |cluster: &Cluster, node| cluster.path().join(format!("copy-of-n{node}"));
    for node in [2, 3] {
        cluster.kill_nine(node);
    }
    for node in [2, 3] {
        copy_dir(&data_dir(&cluster, node), &copied(&cluster, node));
        cluster.start(node);
    }
    let first = create_users(&cluster, 1, "first").await;
    cluster.wait_converged(&NODES).await;
    store_counters::persisted(&cluster, &NODES).await;
    for node in NODES {
        cluster.kill_nine(node);
    }
    for node in [2, 3] {
        copy_dir(&copied(&cluster, node), &data_dir(&cluster, node));
        cluster.start(node);
    }
    let second = create_users(&cluster, 2, "second").await;
    cluster.wait_converged(&[2, 3]).await;

    // A single read replica is enough to detect the fork.
    let returned = Instant::now();
    cluster.start(4);
    eventually("the doctor reports the fork", async || {
        failed_checks(&cluster).contains("the log forked")
    })
    .await;
    let reported = returned.elapsed();
    cluster.start(1);
    for node in [1, 2, 3, 4] {
        eventually("the node knows of the fork", async || {
            let node = cluster.client(node).await.send(&DescribeNodeRequest {}).await;
            node.is_ok_and(|node| node.forks.iter().any(|fork| fork.group == 1))
        })
        .await;
    }
    assert_writes_rejected(&cluster, &[1, 2, 3, 4]).await;
    for (node, own) in [(1, &first), (2, &second), (3, &second), (4, &first)] {
        assert!(has_users(&cluster, node, own).await, "n{node} keeps its copy");
    }
    let error = String::from_utf8(recover(&cluster, 1).stderr).unwrap();
    assert!(error.contains("Choose the state to keep"), "{error}");

    for node in [2, 3] {
        cluster.kill_nine(node);
    }
    let recovered = recover(&cluster, 1);
    assert!(recovered.status.success(), "{recovered:?}");
    let all = first.union(&create_users(&cluster, 1, "later").await).cloned().collect();
    for node in [2, 3, 5] {
        cluster.start(node);
    }
    for node in NODES {
        eventually("one history is everywhere", async || has_users(&cluster, node, &all).await)
            .await;
    }
    let aside =
        fs::read_dir(data_dir(&cluster, 2).join("set-aside")).unwrap().next().unwrap().unwrap();
    let aside = SledEngine::open(&aside.path(), SledOptions::default()).unwrap();
    let any = std::ops::Bound::Unbounded;
    let records = aside.scan(Tree::Record, any, any, usize::MAX).unwrap();
    assert!(records.iter().any(|(key, _)| key.ends_with(b"second9")), "the other history is kept");
    reported
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn forked_group_halts_until_operator_recovers_it() {
    fork_and_recover().await;
}

mod release {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "release check"]
    async fn the_doctor_reports_a_fork_within_ten_seconds() {
        let reported = fork_and_recover().await;
        assert!(reported < Duration::from_secs(10), "{reported:?}");
    }
}
