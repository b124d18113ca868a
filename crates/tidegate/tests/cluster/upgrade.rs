//! A rolling upgrade to the test-only apply version. `raft.apply_version_max` makes one binary act
//! as the older or the newer build.

use std::collections::BTreeSet;

use tidegate_client::Client;
use tidegate_follower::{DecideError, Follower};
use tidegate_model::version::{APPLY_VERSION, TEST_VERSION, TEST_VERSION_PREFIX};
use tidegate_proto::{
    cluster::v1::{DescribeClusterRequest, DescribeClusterResponse},
    iam::v1::{GetUserRequest, GetUserResponse, UpdateUserRequest, UpdateUserResponse},
    membership::v1::AddGroupRequest,
};
use tonic::Code;

use crate::harness::{
    Cluster, NODES, any_authorize_request, call, create, eventually, rejection, setup, until, users,
};

const OPERATOR: &str = "000000000001";
const UNSUPPORTED_VERSION: &str = "does not support the apply version";
const DESCRIBE: &str = "/tidegate.cluster.v1.ClusterService/DescribeCluster";
const GET_USER: &str = "/tidegate.iam.v1.IamService/GetUser";
const UPDATE_USER: &str = "/tidegate.iam.v1.IamService/UpdateUser";

/// Returns the apply versions of all Raft groups, as seen by a node.
async fn versions(client: &Client) -> BTreeSet<u32> {
    let response: DescribeClusterResponse =
        call(client, DESCRIBE, DescribeClusterRequest {}).await.unwrap_or_default();
    response.groups.iter().map(|g| g.apply_version).collect()
}

async fn author(client: &Client, name: &str) -> String {
    let message = GetUserRequest { user_name: name.to_owned(), ..GetUserRequest::default() };
    let user: GetUserResponse = call(client, GET_USER, message).await.unwrap();
    user.user.unwrap().created_by
}

fn set_version(cluster: &Cluster, node: u64, version: u32) {
    cluster.configure(node, |settings| {
        settings["raft"]["apply_version_max"] = i64::from(version).into();
    });
}

/// Checks that n5 serves nothing and blames nobody until it is upgraded.
async fn check_older_replica(cluster: &mut Cluster) {
    let replica = cluster.client(5).await;
    eventually("n5 reports the version", async || cluster.logged(5, "upgrade this node") > 0).await;
    let error = rejection(&replica, &any_authorize_request()).await;
    assert_eq!(error.code(), Code::Unavailable, "{error}");
    assert!(error.message().contains(UNSUPPORTED_VERSION), "{error}");
    eventually("n5 is not ready", async || cluster.metric(5, "tidegate_ready") == 0).await;
    for text in ["forgery", "invalid record", "differs"] {
        assert_eq!(cluster.logged(5, text), 0, "{text}");
    }
    cluster.kill_nine(5);
    cluster.start(5);
    assert!(!cluster.wait_ready_or_exit(5).await, "a restart must not clear the fault");
    set_version(cluster, 5, TEST_VERSION);
    cluster.start(5);
    cluster.wait_ready(5).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn the_directory_is_raised_first_and_stops_older_followers() {
    let mut cluster = Cluster::configured().await;
    for node in [1, 2, 4, 5] {
        set_version(&cluster, node, TEST_VERSION);
    }
    cluster.start_all().await;
    let home = cluster.client(1).await;
    let add = AddGroupRequest { voters: vec![4], ..AddGroupRequest::default() };
    setup(&home, &add).await;
    cluster.wait_converged(&NODES).await;
    let follower = Follower::builder(home.clone()).connect().await.unwrap();
    let message = any_authorize_request();
    let request = message.request.as_ref().unwrap();
    assert!(follower.decide(request).is_ok());

    set_version(&cluster, 3, TEST_VERSION);
    cluster.kill_nine(3);
    cluster.start(3);
    let own = cluster.client(4).await;
    eventually("every Raft group uses the newer version", async || {
        let response: DescribeClusterResponse =
            call(&own, DESCRIBE, DescribeClusterRequest {}).await.unwrap_or_default();
        let all: Vec<u32> = response.groups.iter().map(|g| g.apply_version).collect();
        assert!(all.last() <= all.first(), "a group is ahead of the directory: {all:?}");
        all.last() == Some(&TEST_VERSION) && all.iter().all(|version| *version == TEST_VERSION)
    })
    .await;

    let error = until("the follower stops deciding", async || follower.decide(request).err()).await;
    let DecideError::Unavailable(error) = error else { panic!("{error}") };
    assert!(error.message.contains(UNSUPPORTED_VERSION), "{error}");
    assert_eq!(error.reason.row().0, "ACCOUNT_FENCED");
    assert!(!follower.status().is_ready);
    eventually("a node decides instead", async || follower.authorize(&message).await.is_ok()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn a_version_is_raised_only_once_every_voter_supports_it() {
    let mut cluster = Cluster::configured().await;
    cluster.start_all().await;
    // A node is ready before the Raft groups without accounts have left version 1.
    eventually("every Raft group has the current version", async || {
        versions(&cluster.client(1).await).await == BTreeSet::from([APPLY_VERSION])
    })
    .await;
    let mut created = BTreeSet::new();
    for (n, node) in [4, 2, 1].into_iter().enumerate() {
        set_version(&cluster, node, TEST_VERSION);
        cluster.kill_nine(node);
        cluster.start(node);
        cluster.wait_ready(node).await;
        let name = format!("mixed{n}");
        eventually("writes succeed", async || {
            create(&cluster.client(NODES[n]).await, &name).await.is_ok()
        })
        .await;
        created.insert(name);
    }
    cluster.wait_converged(&NODES).await;
    let home = cluster.client(1).await;
    assert_eq!(
        versions(&home).await,
        BTreeSet::from([APPLY_VERSION]),
        "one voter still runs the older build"
    );
    assert_eq!(author(&home, "mixed2").await, OPERATOR, "the old rules still apply");

    set_version(&cluster, 3, TEST_VERSION);
    cluster.kill_nine(3);
    cluster.start(3);
    cluster.wait_ready(3).await;
    eventually("every Raft group uses the newer version", async || {
        versions(&home).await == BTreeSet::from([TEST_VERSION])
    })
    .await;
    // The node may not be the leader, so read with the write's token.
    let new = create(&home, "new").await.unwrap();
    home.observe_token(&new.metadata.unwrap().token);
    created.insert("new".to_owned());
    assert_eq!(author(&home, "new").await, format!("{TEST_VERSION_PREFIX}{OPERATOR}"));
    // Updating an existing user keeps what the old version wrote.
    let message = UpdateUserRequest {
        user_name: "mixed0".to_owned(),
        new_path: "/moved/".to_owned(),
        ..UpdateUserRequest::default()
    };
    let moved: UpdateUserResponse = call(&home, UPDATE_USER, message).await.unwrap();
    home.observe_token(&moved.metadata.unwrap().token);
    assert_eq!(author(&home, "mixed0").await, OPERATOR);

    check_older_replica(&mut cluster).await;
    cluster.wait_converged(&NODES).await;
    assert!(users(&cluster.client(5).await, None).await.unwrap().is_superset(&created));

    // An older voter fails to start.
    set_version(&cluster, 3, APPLY_VERSION);
    cluster.kill_nine(3);
    cluster.start(3);
    assert!(!cluster.wait_ready_or_exit(3).await, "a voter must not apply an unsupported version");
    let log = std::fs::read_to_string(cluster.log(3)).unwrap();
    assert!(log.contains("start a newer build"), "{log}");
    create(&home, "without-it").await.unwrap();
}
