//! Most voters are put back from old copies while nobody who knows better is there, and they go on.

use std::{
    fs,
    process::Output,
    time::{Duration, Instant},
};

use tidegate_proto::cluster::v1::DescribeNodeRequest;
use tidegate_store::{Engine, SledEngine, SledOptions, Tree};

use crate::{
    copies::{copy, folder},
    harness::{Cluster, NODES, eventually, tidegate},
    marks,
    replaced::{bad, has, no_write, write},
};

fn recover(cluster: &Cluster, at: u64) -> Output {
    let mut recover = tidegate();
    recover.args([
        "--at",
        &format!("n{at}"),
        "cluster",
        "recover",
        &at.to_string(),
        "--yes",
        "--profile",
    ]);
    recover.arg(cluster.path().join("profile.toml")).output().unwrap()
}

/// Forks a group and recovers it. Returns how long the doctor took to report the fork.
async fn fork_and_recover() -> Duration {
    let mut cluster = Cluster::running().await;
    marks::rounds(&cluster, &NODES, 1).await;
    let copied = |cluster: &Cluster, node| cluster.path().join(format!("copy-of-n{node}"));
    for node in [2, 3] {
        cluster.kill_nine(node);
    }
    for node in [2, 3] {
        copy(&folder(&cluster, node), &copied(&cluster, node));
        cluster.start(node);
    }
    let first = write(&cluster, 1, "first").await;
    cluster.agree(&NODES).await;
    marks::persisted(&cluster, &NODES).await;
    for node in NODES {
        cluster.kill_nine(node);
    }
    for node in [2, 3] {
        copy(&copied(&cluster, node), &folder(&cluster, node));
        cluster.start(node);
    }
    let second = write(&cluster, 2, "second").await;
    cluster.agree(&[2, 3]).await;

    // A read replica is witness enough.
    let returned = Instant::now();
    cluster.start(4);
    eventually("the doctor reports the fork", async || bad(&cluster).contains("two histories"))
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
    no_write(&cluster, &[1, 2, 3, 4]).await;
    for (node, own) in [(1, &first), (2, &second), (3, &second), (4, &first)] {
        assert!(has(&cluster, node, own).await, "n{node} keeps its copy");
    }
    let refused = String::from_utf8(recover(&cluster, 1).stderr).unwrap();
    assert!(refused.contains("Choose the state to keep"), "{refused}");

    for node in [2, 3] {
        cluster.kill_nine(node);
    }
    let recovered = recover(&cluster, 1);
    assert!(recovered.status.success(), "{recovered:?}");
    let all = first.union(&write(&cluster, 1, "later").await).cloned().collect();
    for node in [2, 3, 5] {
        cluster.start(node);
    }
    for node in NODES {
        eventually("one history is everywhere", async || has(&cluster, node, &all).await).await;
    }
    let aside =
        fs::read_dir(folder(&cluster, 2).join("set-aside")).unwrap().next().unwrap().unwrap();
    let aside = SledEngine::open(&aside.path(), SledOptions::default()).unwrap();
    let any = std::ops::Bound::Unbounded;
    let records = aside.scan(Tree::Record, any, any, usize::MAX).unwrap();
    assert!(records.iter().any(|(key, _)| key.ends_with(b"second9")), "the other history is kept");
    reported
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn a_group_with_two_histories_stops_until_an_operator_chooses_one() {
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
