//! Disks are replaced under the old number of their node. What was acknowledged stays, and no second cluster begins.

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
/// How many users each part of a story makes.
const USERS: usize = 10;
/// Logged by a node with a new store once it has been trying to rejoin for a while.
const NOT_VOTING: &str = "this node does not vote yet";

/// Puts an empty disk in the place of a node's own.
pub(crate) fn replace_disk(cluster: &Cluster, node: u64) {
    let mut data = PathBuf::new();
    cluster.configure(node, |settings| data = settings["data"].as_str().unwrap().into());
    fs::remove_dir_all(&data).unwrap();
}

/// Makes users at a node, each as soon as it is taken.
pub(crate) async fn write(cluster: &Cluster, at: u64, prefix: &str) -> BTreeSet<String> {
    let mut made = BTreeSet::new();
    for n in 0..USERS {
        let name = format!("{prefix}{n}");
        eventually("a user is made", async || {
            let Some(client) = cluster.profile.connect(at).await else { return false };
            create(&client, &name).await.is_ok()
        })
        .await;
        made.insert(name);
    }
    made
}

/// None of these nodes takes a write.
pub(crate) async fn no_write(cluster: &Cluster, nodes: &[u64]) {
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

pub(crate) async fn has(cluster: &Cluster, node: u64, wanted: &BTreeSet<String>) -> bool {
    let Some(client) = cluster.profile.connect(node).await else { return false };
    users(&client, None).await.is_ok_and(|there| there.is_superset(wanted))
}

/// Waits until a node votes wherever it should.
pub(crate) async fn votes_again(cluster: &Cluster, node: u64) {
    eventually("the node votes again", async || {
        let Some(client) = cluster.profile.connect(node).await else { return false };
        let own: Result<DescribeNodeResponse, _> =
            call(&client, DESCRIBE_NODE, DescribeNodeRequest {}).await;
        own.is_ok_and(|own| own.learning.is_empty())
    })
    .await;
}

/// Starts n2, which was away, and n3, whose store has forgotten: they write nothing. Then n1 comes
/// back with what it `acknowledged`, and n3 votes again.
pub(crate) async fn nothing_is_lost(cluster: &mut Cluster, acknowledged: &BTreeSet<String>) {
    cluster.start(2);
    start_without_votes(cluster, &[3]).await;
    no_write(cluster, &[2, 3]).await;

    cluster.start(1);
    eventually("n1 has what it acknowledged", async || has(cluster, 1, acknowledged).await).await;
    cluster.agree(&[1, 2, 3, 4, 5]).await;
    let client = cluster.client(1).await;
    assert!(users(&client, None).await.unwrap().is_superset(acknowledged));

    votes_again(cluster, 3).await;
    // Without n2 it is needed.
    cluster.kill_nine(2);
    let later = write(cluster, 1, "later").await;
    eventually("n3 has it all", async || has(cluster, 3, &later).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn a_voter_with_a_new_disk_elects_nobody_until_it_has_learned_again() {
    let mut cluster = Cluster::running().await;
    write(&cluster, 1, "before").await;
    cluster.kill_nine(2);
    let acknowledged = write(&cluster, 1, "acknowledged").await;

    // Only n1 has them now: n2 was away, and the disk of n3 is another one.
    cluster.kill_nine(3);
    cluster.kill_nine(1);
    replace_disk(&cluster, 3);
    nothing_is_lost(&mut cluster, &acknowledged).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn founders_whose_disks_are_lost_found_no_second_cluster() {
    let mut cluster = Cluster::running().await;
    let made = write(&cluster, 1, "user").await;
    eventually("a replica has them", async || has(&cluster, 4, &made).await).await;
    for node in [1, 2, 3] {
        cluster.kill_nine(node);
        replace_disk(&cluster, node);
    }
    start_without_votes(&mut cluster, &[1, 2, 3]).await;
    assert!(has(&cluster, 4, &made).await, "the replica keeps its copy");
    no_write(&cluster, &[1, 2, 3]).await;
    // The operator's key is good: it is the node that can't tell.
    let refused = create(&cluster.client(1).await, "false").await.unwrap_err();
    assert_eq!(reason(&refused), ("NOT_READY".to_owned(), true), "{refused:?}");
}

/// What the doctor calls bad, one finding a line.
pub(crate) fn bad(cluster: &Cluster) -> String {
    let mut doctor = tidegate();
    doctor.args(["doctor", "-o", "json", "--profile"]).arg(cluster.path().join("profile.toml"));
    let said: serde_json::Value =
        serde_json::from_slice(&doctor.output().unwrap().stdout).unwrap_or_default();
    let findings = said["findings"].as_array().cloned().unwrap_or_default();
    let bad = findings.iter().filter(|f| f["level"] == "bad");
    let line = |f: &serde_json::Value| format!("{} {}: {}", f["check"], f["about"], f["means"]);
    bad.map(line).collect::<Vec<_>>().join("\n")
}

/// Loses two of three stores and recovers from the third. Returns how long the doctor took to
/// report the loss after the third node was started.
async fn lose_most_stores() -> Duration {
    let mut cluster = Cluster::running().await;
    cluster.kill_nine(2);
    let acknowledged = write(&cluster, 1, "acknowledged").await;
    cluster.kill_nine(3);
    cluster.kill_nine(1);
    for node in [2, 3] {
        replace_disk(&cluster, node);
    }
    start_without_votes(&mut cluster, &[2, 3]).await;
    no_write(&cluster, &[2, 3]).await;

    let start = Instant::now();
    cluster.start(1);
    let named = |found: &str| {
        found.contains("2 of its 3 voters have lost their stores (n2, n3)")
            && found.contains("kept its own: n1")
    };
    eventually("the doctor reports the loss", async || named(&bad(&cluster))).await;
    let reported = start.elapsed();
    no_write(&cluster, &[1]).await;

    // What it advises goes on from the one store that is left.
    let mut recover = tidegate();
    recover.args(["cluster", "recover", "1", "--yes", "--profile"]);
    let recovered = recover.arg(cluster.path().join("profile.toml")).output().unwrap();
    assert!(recovered.status.success(), "{recovered:?}");
    let later = write(&cluster, 1, "later").await;
    let all = acknowledged.union(&later).cloned().collect();
    for node in [1, 2, 3] {
        eventually("the nodes have everything", async || has(&cluster, node, &all).await).await;
    }
    reported
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn the_doctor_names_a_loss_of_most_stores_once_a_node_that_has_the_writes_is_back() {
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
