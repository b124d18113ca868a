//! Changing voters under load loses no acknowledged write. A removed voter continues as a read
//! replica, even if it was down during the change.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tidegate_proto::cluster::v1::{
    ChangeVotersRequest, ChangeVotersResponse, DescribeClusterRequest, DescribeClusterResponse,
};
use tonic::Code;

use crate::harness::{
    Cluster, NODES, Profile, call, create, eventually, setup, status, throttle, users, users_strong,
};

const CHANGE: &str = "/tidegate.cluster.v1.ClusterService/ChangeVoters";
const DESCRIBE: &str = "/tidegate.cluster.v1.ClusterService/DescribeCluster";

fn change(voters: &[u64]) -> ChangeVotersRequest {
    ChangeVotersRequest {
        request_id: format!("{voters:?}"),
        voters: voters.to_vec(),
        groups: Vec::new(),
        home_region: String::new(),
    }
}

/// Waits until a node sees exactly these voters in every Raft group.
pub(crate) async fn wait_for_voters(cluster: &Cluster, node: u64, voters: &[u64]) {
    eventually("the voters are changed", async || {
        let Some(client) = cluster.profile.connect(node).await else { return false };
        let described: Result<DescribeClusterResponse, _> =
            call(&client, DESCRIBE, DescribeClusterRequest {}).await;
        described.is_ok_and(|d| {
            d.groups.iter().all(|g| g.voters == voters && g.leaving.is_empty() && !g.changing)
        })
    })
    .await;
}

/// Creates users until stopped, retrying each until it is acknowledged. Returns their names.
async fn write(profile: Profile, stop: Arc<AtomicBool>) -> Vec<String> {
    let mut created = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let name = format!("written{}", created.len());
        'retry: loop {
            for node in NODES {
                let Some(client) = profile.connect(node).await else { continue };
                match create(&client, &name).await {
                    Ok(_) => break 'retry,
                    Err(error) => assert_ne!(error.code(), Code::AlreadyExists, "{name}: {error}"),
                }
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        created.push(name);
        throttle(created.len()).await;
    }
    created
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn voters_change_under_load_and_lose_nothing() {
    let mut cluster = Cluster::running().await;
    let home = cluster.client(1).await;
    let rejected: Result<ChangeVotersResponse, _> = call(&home, CHANGE, change(&[4])).await;
    assert!(rejected.unwrap_err().message().contains("home region"));
    let rejected: Result<ChangeVotersResponse, _> = call(&home, CHANGE, change(&[1, 2])).await;
    assert!(rejected.unwrap_err().message().contains("1, 3, 5 or 7"));

    let joined = cluster.join(6, "eu-central-1").await;
    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(write(cluster.profile.clone(), Arc::clone(&stop)));
    setup(&home, &change(&[2, 3, 6])).await;
    wait_for_voters(&cluster, 4, &[2, 3, 6]).await;

    // Two of three voters form a quorum, and the new voter counts toward it.
    cluster.kill_nine(2);
    let third = cluster.client(3).await;
    eventually("a leader is elected", async || create(&third, "without-n2").await.is_ok()).await;
    setup(&third, &change(&[1, 3, 6])).await;
    wait_for_voters(&cluster, 4, &[1, 3, 6]).await;
    let so_far = users_strong(&third).await.len();
    eventually("writes continue under the new voters", async || {
        users(&third, None)
            .await
            .is_ok_and(|all| all.len() > so_far + 5 && all.contains("written20"))
    })
    .await;
    stop.store(true, Ordering::Relaxed);
    let created = writer.await.unwrap();

    cluster.start(2);
    wait_for_voters(&cluster, 2, &[1, 3, 6]).await;
    cluster.wait_converged(&NODES).await;
    let sixth = cluster.client_at(&joined).await;
    let on_the_new_voter = users_strong(&sixth).await;
    assert!(created.len() > 20, "only {} writes", created.len());
    for node in NODES {
        let present = users(&cluster.client(node).await, None).await.unwrap();
        assert_eq!(present, on_the_new_voter);
        assert!(created.iter().all(|name| present.contains(name)), "n{node} is missing users");
        assert!(status(&cluster.profile, node).await.is_some());
        assert_eq!(cluster.metric(node, "tidegate_state_digest_mismatch_total"), 0);
    }
}
