//! Copies of a node's store are put back, or started beside it.

use std::{fs, path::PathBuf};

use crate::{
    harness::{Cluster, NODES, eventually, status},
    marks,
    replaced::{has, nothing_is_lost, votes_again, write},
};

/// The data folder of a node.
pub(crate) fn folder(cluster: &Cluster, node: u64) -> PathBuf {
    let mut data = PathBuf::new();
    cluster.configure(node, |settings| data = settings["data"].as_str().unwrap().into());
    data
}

/// Copies a folder without folders in it, in the place of whatever is there.
pub(crate) fn copy(from: &PathBuf, to: &PathBuf) {
    let _there_may_be_none = fs::remove_dir_all(to);
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        if file.file_type().unwrap().is_dir() {
            copy(&file.path(), &to.join(file.file_name()));
        } else {
            fs::copy(file.path(), to.join(file.file_name())).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn a_voter_that_was_put_back_from_a_copy_elects_nobody_until_it_has_learned_again() {
    let mut cluster = Cluster::running().await;
    let before = write(&cluster, 1, "before").await;
    eventually("n3 has them", async || has(&cluster, 3, &before).await).await;
    cluster.kill_nine(3);
    let (data, copied) = (folder(&cluster, 3), cluster.path().join("copy-of-n3"));
    copy(&data, &copied);
    cluster.start(3);
    votes_again(&cluster, 3).await;
    cluster.kill_nine(2);
    let acknowledged = write(&cluster, 1, "acknowledged").await;
    marks::persisted(&cluster, &[1, 3, 4, 5]).await;

    // Only n1 has them now: n2 was away, and n3 has forgotten them.
    cluster.kill_nine(3);
    cluster.kill_nine(1);
    copy(&copied, &data);
    nothing_is_lost(&mut cluster, &acknowledged).await;
    assert!(has(&cluster, 3, &acknowledged).await);
    let log = fs::read_to_string(cluster.log(3)).unwrap();
    assert!(log.contains("put back from an older copy"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn a_copy_of_a_node_does_not_start_while_the_node_runs() {
    let mut cluster = Cluster::running().await;
    marks::rounds(&cluster, &NODES, 1).await;
    let data = cluster.path().join("copy-of-n2");
    cluster.kill_nine(2);
    copy(&folder(&cluster, 2), &data);
    cluster.start(2);
    votes_again(&cluster, 2).await;
    marks::rounds(&cluster, &NODES, 1).await;
    cluster.kill_nine(5);
    // The copy runs at the addresses of n5.
    let mut original = toml::Table::new();
    cluster.configure(2, |settings| original = settings.clone());
    cluster.configure(5, |settings| {
        let listen = settings["listen"].clone();
        *settings = original;
        settings.insert("listen".to_owned(), listen);
        let data = data.to_str().unwrap().to_owned();
        settings.insert("data".to_owned(), toml::Value::String(data));
    });
    cluster.start(5);
    assert!(!cluster.serves_unless_it_ends(5).await);
    let log = fs::read_to_string(cluster.log(5)).unwrap();
    assert!(log.contains("another node runs as n2"), "{log}");
    let made = write(&cluster, 1, "after").await;
    eventually("n2 goes on", async || has(&cluster, 2, &made).await).await;
    assert!(status(&cluster.profile, 2).await.is_some());
}
