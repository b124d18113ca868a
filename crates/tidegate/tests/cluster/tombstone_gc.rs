//! Tombstones are collected only after every member has them. A node that joins later copies the
//! full state and does not resurrect deleted data.

use std::time::Duration;

use tidegate_client::Client;
use tidegate_proto::iam::v1::DeleteUserRequest;

use crate::{
    harness::{Cluster, NODES, create_user, eventually, setup, users},
    store_counters,
};

const GRACE: Duration = Duration::from_secs(1);
const TOMBSTONES: &str = "tidegate_tombstones";

async fn create_and_delete_users(home: &Client, prefix: &str) {
    for n in 0..20 {
        let user_name = format!("{prefix}{n}");
        create_user(home, &user_name).await;
        let request_id = format!("delete-{user_name}");
        let message = DeleteUserRequest { user_name, request_id, ..DeleteUserRequest::default() };
        setup(home, &message).await;
    }
}

/// Waits until no node has tombstones. Voters collect them on the next write.
async fn wait_for_collection(cluster: &Cluster, home: &Client, prefix: &str) {
    let mut n = 0;
    eventually("all tombstones are collected", async || {
        n += 1;
        create_user(home, &format!("{prefix}{n}")).await;
        NODES.iter().all(|node| cluster.metric(*node, TOMBSTONES) == 0)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn collects_tombstones_after_all_nodes_have_them() {
    let mut cluster = Cluster::configured().await;
    for node in NODES {
        cluster.configure(node, |settings| {
            let grace = i64::try_from(GRACE.as_millis()).unwrap();
            let gossip = settings.entry("gossip").or_insert(toml::Table::new().into());
            gossip.as_table_mut().unwrap().insert("tombstone_grace_ms".to_owned(), grace.into());
        });
    }
    cluster.start_all().await;
    let home = cluster.client(1).await;
    create_and_delete_users(&home, "early").await;
    wait_for_collection(&cluster, &home, "stays").await;

    cluster.kill_nine(5);
    create_and_delete_users(&home, "late").await;
    let live = [1, 2, 3, 4];
    let are_retained = async || live.iter().all(|node| cluster.metric(*node, TOMBSTONES) >= 20);
    eventually("the deletions are counted", are_retained).await;
    // A round is at least the grace period. Voters collect tombstones with their next write.
    store_counters::rounds(&cluster, &live, 3).await;
    create_user(&home, "meanwhile").await;
    store_counters::rounds(&cluster, &live, 2).await;
    assert!(are_retained().await, "n5 has not received the deletions");
    cluster.start(5);
    cluster.wait_converged(&NODES).await;
    wait_for_collection(&cluster, &home, "back").await;

    let joined = cluster.join(6, "us-east-1").await;
    let joined = cluster.client_at(&joined).await;
    let present = users(&joined, None).await.unwrap();
    assert_eq!(present, users(&home, None).await.unwrap());
    assert!(present.iter().all(|name| !name.starts_with("early") && !name.starts_with("late")));
    for node in [1, 2, 3, 4, 5, 6] {
        assert_eq!(cluster.metric(node, "tidegate_state_digest_mismatch_total"), 0);
    }
}
