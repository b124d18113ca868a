//! Restoring an old copy of a node's store, or starting a copy next to the original.

use std::{fs, path::PathBuf};

use crate::{
    disk_replacement::{assert_nothing_lost, create_users, has_users, wait_until_voting},
    harness::{Cluster, NODES, eventually, status},
    store_counters,
};

/// Returns a node's data directory.
pub(crate) fn data_dir(cluster: &Cluster, node: u64) -> PathBuf {
    let mut data = PathBuf::new();
    cluster.configure(node, |settings| data = settings["data"].as_str().unwrap().into());
    data
}

/// Returns the number of stores that a node has set aside.
pub(crate) fn set_aside_count(cluster: &Cluster, node: u64) -> usize {
    let directory = data_dir(cluster, node).join(tidegate_store::SET_ASIDE_DIRECTORY);
    fs::read_dir(directory).map_or(0, Iterator::count)
}

/// Recursively copies a directory, replacing the destination.
pub(crate) fn copy_dir(from: &PathBuf, to: &PathBuf) {
    let _may_not_exist = fs::remove_dir_all(to);
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        if file.file_type().unwrap().is_dir() {
            copy_dir(&file.path(), &to.join(file.file_name()));
        } else {
            fs::copy(file.path(), to.join(file.file_name())).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn rolled_back_voter_does_not_vote_until_caught_up() {
    let mut cluster = Cluster::running().await;
    let before = create_users(&cluster, 1, "before").await;
    eventually("n3 has them", async || has_users(&cluster, 3, &before).await).await;
    cluster.kill_nine(3);
    let (data, copied) = (data_dir(&cluster, 3), cluster.path().join("copy-of-n3"));
    copy_dir(&data, &copied);
    cluster.start(3);
    wait_until_voting(&cluster, 3).await;
    cluster.kill_nine(2);
    let acknowledged = create_users(&cluster, 1, "acknowledged").await;
    store_counters::persisted(&cluster, &[1, 3, 4, 5]).await;

    // Only n1 has these writes now: n2 was down, and n3 is about to be rolled back.
    cluster.kill_nine(3);
    cluster.kill_nine(1);
    copy_dir(&copied, &data);
    assert_nothing_lost(&mut cluster, &acknowledged).await;
    assert!(has_users(&cluster, 3, &acknowledged).await);
    let log = fs::read_to_string(cluster.log(3)).unwrap();
    assert!(log.contains("restored from an old copy"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn clone_of_running_node_does_not_start() {
    let mut cluster = Cluster::running().await;
    store_counters::rounds(&cluster, &NODES, 1).await;
    let data = cluster.path().join("copy-of-n2");
    cluster.kill_nine(2);
    copy_dir(&data_dir(&cluster, 2), &data);
    cluster.start(2);
    wait_until_voting(&cluster, 2).await;
    store_counters::rounds(&cluster, &NODES, 1).await;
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
    assert!(!cluster.wait_ready_or_exit(5).await);
    let log = fs::read_to_string(cluster.log(5)).unwrap();
    assert!(log.contains("another node is already running as n2"), "{log}");
    let created = create_users(&cluster, 1, "after").await;
    eventually("n2 keeps replicating", async || has_users(&cluster, 2, &created).await).await;
    assert!(status(&cluster.profile, 2).await.is_some());
}
