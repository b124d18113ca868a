//! Most voters are put back from old copies while nobody who knows better is there, and they go on.

use std::{fs, process::Output, time::Instant};

use tidegate_store::{Engine, SledEngine, SledOptions, Tree};

use crate::{
    copies::{HEARD, copy, folder},
    harness::{Cluster, NODES, eventually, tidegate},
    replaced::{NAMED_WITHIN, bad, has, no_write, write},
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_with_two_histories_stops_until_an_operator_chooses_one() {
    let mut cluster = Cluster::running().await;
    tokio::time::sleep(HEARD).await;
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
    tokio::time::sleep(HEARD).await;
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
    while !bad(&cluster).contains("two histories") {
        assert!(
            returned.elapsed() < NAMED_WITHIN,
            "the doctor does not name it:\n{}",
            bad(&cluster)
        );
    }
    cluster.start(1);
    cluster.serves(1).await;
    tokio::time::sleep(HEARD).await;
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
}
