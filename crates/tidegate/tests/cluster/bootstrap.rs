//! A cluster is bootstrapped once. A first voter that loses its disk waits, even if its settings
//! list no peer that could tell it about the cluster.

use std::{fs, process::Output};

use tidegate_proto::cluster::v1::ChangeVotersRequest;

use crate::{
    disk_replacement::{
        assert_writes_rejected, create_users, has_users, replace_disk, wait_until_voting,
    },
    harness::{Cluster, eventually, setup, tidegate, users_strong},
    store_copies::data_dir,
    voters::wait_for_voters,
};

/// Part of the message of a node that has neither a cluster nor a permit.
const WAITING: &str = "tidegate bootstrap";

fn run_bootstrap(cluster: &Cluster) -> Output {
    tidegate().args(["bootstrap", "--config"]).arg(cluster.config(1)).output().unwrap()
}

/// Permits n1 to bootstrap in its current data directory.
pub(crate) fn permit(cluster: &Cluster) {
    fs::create_dir_all(data_dir(cluster, 1)).unwrap();
    let output = run_bootstrap(cluster);
    assert!(output.status.success(), "{output:?}");
}

/// Starts a cluster that consists of n1, and waits until it has used up its permit.
pub(crate) async fn single_node() -> Cluster {
    let mut cluster = Cluster::configured().await;
    cluster.configure(1, |settings| {
        settings.remove("peers");
        settings["bootstrap"]["voters"] = vec![1_i64].into();
    });
    let file = data_dir(&cluster, 1).join(tidegate_cluster::config::BOOTSTRAP_PERMIT);
    assert!(file.exists());
    cluster.start(1);
    cluster.wait_ready(1).await;
    eventually("the permit is deleted", async || !file.exists()).await;
    cluster
}

/// Restarts n1 with an empty disk, and checks that it waits.
async fn assert_waits_after_disk_loss(cluster: &mut Cluster) {
    cluster.kill_nine(1);
    replace_disk(cluster, 1);
    let before = cluster.logged(1, WAITING);
    cluster.start(1);
    eventually("n1 names the commands", async || cluster.logged(1, WAITING) > before).await;
    assert_writes_rejected(cluster, &[1]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn single_node_with_an_empty_disk_waits_for_the_command() {
    let mut cluster = single_node().await;
    create_users(&cluster, 1, "lost").await;
    assert_waits_after_disk_loss(&mut cluster).await;

    permit(&cluster);
    let created = create_users(&cluster, 1, "new").await;
    eventually("the command reports the cluster", async || {
        String::from_utf8_lossy(&run_bootstrap(&cluster).stderr).contains("already belongs")
    })
    .await;
    assert_eq!(users_strong(&cluster.client(1).await).await, created);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn first_voter_of_a_grown_cluster_does_not_bootstrap_again() {
    let mut cluster = single_node().await;
    let created = create_users(&cluster, 1, "user").await;
    let mut peers = Vec::new();
    for node in [6_u32, 7] {
        cluster.join(node.into(), "eu-central-1").await;
        cluster.configure(node.into(), |settings| {
            peers.push(toml::Value::Table(toml::Table::from_iter([
                ("node".to_owned(), toml::Value::from(node)),
                ("region".to_owned(), settings["region"].clone()),
                ("address".to_owned(), settings["listen"]["peer"].clone()),
            ])));
        });
    }
    let change = ChangeVotersRequest { voters: vec![1, 6, 7], ..ChangeVotersRequest::default() };
    setup(&cluster.client(1).await, &change).await;
    wait_for_voters(&cluster, 1, &[1, 6, 7]).await;

    // With the others down, only the missing permit keeps n1 from bootstrapping.
    cluster.kill_nine(6);
    cluster.kill_nine(7);
    assert_waits_after_disk_loss(&mut cluster).await;

    cluster.kill_nine(1);
    cluster.configure(1, |settings| drop(settings.insert("peers".to_owned(), peers.into())));
    for node in [1, 6, 7] {
        cluster.start(node);
    }
    eventually("n1 has rejoined", async || has_users(&cluster, 1, &created).await).await;
    wait_until_voting(&cluster, 1).await;
    // Without n6, a quorum requires n1.
    cluster.kill_nine(6);
    create_users(&cluster, 1, "later").await;
}
