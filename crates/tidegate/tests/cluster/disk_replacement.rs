//! A node's disk is replaced while its ID stays the same. Acknowledged writes survive, and no
//! second cluster is bootstrapped.

use std::{
    collections::BTreeSet,
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use futures::future::join_all;
use tidegate_client::reason;
use tidegate_proto::cluster::v1::{DescribeNodeRequest, DescribeNodeResponse};

use crate::harness::{Cluster, call, create, eventually, rejection, tidegate, user, users};

const DESCRIBE_NODE: &str = "/tidegate.cluster.v1.ClusterService/DescribeNode";
/// Number of users created in each phase.
const USERS: usize = 10;
/// Logged by a node with a new store once it has been trying to rejoin for a while.
const NOT_VOTING: &str = "this node cannot vote yet";

/// Deletes a node's data directory.
pub(crate) fn replace_disk(cluster: &Cluster, node: u64) {
    let mut data = PathBuf::new();
    cluster.configure(node, |settings| data = settings["data"].as_str().unwrap().into());
    fs::remove_dir_all(&data).unwrap();
}

/// Creates users on a node, retrying each until it is accepted.
pub(crate) async fn create_users(cluster: &Cluster, node: u64, prefix: &str) -> BTreeSet<String> {
    let mut created = BTreeSet::new();
    for n in 0..USERS {
        let name = format!("{prefix}{n}");
        eventually("a user is created", async || {
            let Some(client) = cluster.profile.connect(node).await else { return false };
            create(&client, &name).await.is_ok()
        })
        .await;
        created.insert(name);
    }
    created
}

/// Asserts that each of these nodes rejects writes.
pub(crate) async fn assert_writes_rejected(cluster: &Cluster, nodes: &[u64]) {
    let rejects = async |node: &u64| rejection(&cluster.client(*node).await, &user("false")).await;
    join_all(nodes.iter().map(rejects)).await;
}

/// Starts nodes with new or outdated stores, and waits until they report that they cannot vote.
async fn start_without_votes(cluster: &mut Cluster, nodes: &[u64]) {
    let before: Vec<usize> = nodes.iter().map(|node| cluster.logged(*node, NOT_VOTING)).collect();
    for node in nodes {
        cluster.start(*node);
    }
    for (node, before) in nodes.iter().zip(before) {
        eventually("the node abstains", async || cluster.logged(*node, NOT_VOTING) > before).await;
    }
}

pub(crate) async fn has_users(cluster: &Cluster, node: u64, expected: &BTreeSet<String>) -> bool {
    let Some(client) = cluster.profile.connect(node).await else { return false };
    users(&client, None).await.is_ok_and(|present| present.is_superset(expected))
}

/// Waits until a node votes in all of its Raft groups.
pub(crate) async fn wait_until_voting(cluster: &Cluster, node: u64) {
    eventually("the node votes again", async || {
        let Some(client) = cluster.profile.connect(node).await else { return false };
        let description: Result<DescribeNodeResponse, _> =
            call(&client, DESCRIBE_NODE, DescribeNodeRequest {}).await;
        description.is_ok_and(|description| description.learning.is_empty())
    })
    .await;
}

/// Starts n2, which was down, and n3, which lost its data, and checks that they accept no writes.
/// Then starts n1, which has the `acknowledged` writes, and checks that n3 votes again.
pub(crate) async fn assert_nothing_lost(cluster: &mut Cluster, acknowledged: &BTreeSet<String>) {
    cluster.start(2);
    start_without_votes(cluster, &[3]).await;
    assert_writes_rejected(cluster, &[2, 3]).await;

    cluster.start(1);
    eventually("n1 has what it acknowledged", async || has_users(cluster, 1, acknowledged).await)
        .await;
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;
    let client = cluster.client(1).await;
    assert!(users(&client, None).await.unwrap().is_superset(acknowledged));

    wait_until_voting(cluster, 3).await;
    // Without n2, a quorum requires n3.
    cluster.kill_nine(2);
    let later = create_users(cluster, 1, "later").await;
    eventually("n3 has all writes", async || has_users(cluster, 3, &later).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn voter_with_new_disk_does_not_vote_until_caught_up() {
    let mut cluster = Cluster::running().await;
    create_users(&cluster, 1, "before").await;
    cluster.kill_nine(2);
    let acknowledged = create_users(&cluster, 1, "acknowledged").await;

    // Only n1 has these writes now: n2 was down, and n3's disk is about to be replaced.
    cluster.kill_nine(3);
    cluster.kill_nine(1);
    replace_disk(&cluster, 3);
    assert_nothing_lost(&mut cluster, &acknowledged).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn wiped_bootstrap_nodes_do_not_create_second_cluster() {
    let mut cluster = Cluster::running().await;
    let created = create_users(&cluster, 1, "user").await;
    eventually("a replica has them", async || has_users(&cluster, 4, &created).await).await;
    for node in [1, 2, 3] {
        cluster.kill_nine(node);
        replace_disk(&cluster, node);
    }
    start_without_votes(&mut cluster, &[1, 2, 3]).await;
    assert!(has_users(&cluster, 4, &created).await, "the replica keeps its copy");
    assert_writes_rejected(&cluster, &[1, 2, 3]).await;
    // The operator's key is valid, but the node cannot verify it yet.
    let error = create(&cluster.client(1).await, "false").await.unwrap_err();
    assert_eq!(reason(&error), ("NOT_READY".to_owned(), true), "{error:?}");
}

/// Returns the doctor's failed checks, one per line.
pub(crate) fn failed_checks(cluster: &Cluster) -> String {
    let mut doctor = tidegate();
    doctor.args(["doctor", "-o", "json", "--profile"]).arg(cluster.path().join("profile.toml"));
    let report: serde_json::Value =
        serde_json::from_slice(&doctor.output().unwrap().stdout).unwrap_or_default();
    let findings = report["findings"].as_array().cloned().unwrap_or_default();
    let failed = findings.iter().filter(|f| f["level"] == "fail");
    let line = |f: &serde_json::Value| format!("{} {}: {}", f["check"], f["subject"], f["message"]);
    failed.map(line).collect::<Vec<_>>().join("\n")
}

/// Loses two of three stores and recovers from the third. Returns how long the doctor took to
/// report the loss after the third node was started.
async fn lose_most_stores() -> Duration {
    let mut cluster = Cluster::running().await;
    cluster.kill_nine(2);
    let acknowledged = create_users(&cluster, 1, "acknowledged").await;
    cluster.kill_nine(3);
    // After a crash, n1 would only sometimes wait for a leader. The doctor's own tests cover that.
    cluster.stop(1).await;
    for node in [2, 3] {
        replace_disk(&cluster, node);
    }
    start_without_votes(&mut cluster, &[2, 3]).await;
    assert_writes_rejected(&cluster, &[2, 3]).await;

    let start = Instant::now();
    cluster.start(1);
    let reports_loss = |found: &str| {
        found.contains("2 of 3 voters have lost their stores (n2, n3)")
            && found.contains("reachable and intact: n1")
    };
    eventually("the doctor reports the loss", async || reports_loss(&failed_checks(&cluster)))
        .await;
    let reported = start.elapsed();
    assert_writes_rejected(&cluster, &[1]).await;

    // The suggested recovery continues from the remaining store.
    let mut recover = tidegate();
    recover.args(["cluster", "recover", "1", "--yes", "--profile"]);
    let recovered = recover.arg(cluster.path().join("profile.toml")).output().unwrap();
    assert!(recovered.status.success(), "{recovered:?}");
    let later = create_users(&cluster, 1, "later").await;
    let all = acknowledged.union(&later).cloned().collect();
    for node in [1, 2, 3] {
        eventually("the nodes have everything", async || has_users(&cluster, node, &all).await)
            .await;
    }
    reported
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn doctor_reports_loss_of_most_stores() {
    lose_most_stores().await;
}

mod release {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "release check"]
    async fn the_doctor_reports_a_loss_of_most_stores_within_ten_seconds() {
        let reported = lose_most_stores().await;
        assert!(reported < Duration::from_secs(10), "{reported:?}");
    }
}
