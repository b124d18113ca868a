//! A node that was away while every voter of the directory that it knew was replaced and removed comes back when it is told to learn the
//! directory anew, and not before.

use tidegate_proto::{
    cluster::v1::{
        ChangeVotersRequest, DescribeClusterRequest, DescribeClusterResponse, RemoveNodeRequest,
        RemoveNodeResponse,
    },
    common::v1::{AtLeastAsFresh, Consistency, consistency::Mode},
    iam::v1::ListUsersRequest,
};

use crate::harness::{Cluster, call, create_user, eventually, rejection, setup, users};

const DESCRIBE: &str = "/tidegate.cluster.v1.ClusterService/DescribeCluster";
const REMOVE: &str = "/tidegate.cluster.v1.ClusterService/RemoveNode";
/// Who was away.
const AWAY: u64 = 5;
const NEW: [u64; 3] = [6, 7, 8];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn who_knows_no_voter_any_more_learns_the_directory_anew_when_it_is_told_to() {
    let mut cluster = Cluster::running().await;
    let home = cluster.client(1).await;
    create_user(&home, "ada").await;
    cluster.kill_nine(AWAY);
    let mut address = String::new();
    for node in NEW {
        address = cluster.join(node, "eu-central-1").await;
    }
    let (request_id, voters) = ("others".to_owned(), NEW.to_vec());
    let message = ChangeVotersRequest { request_id, voters, groups: Vec::new() };
    setup(&home, &message).await;
    let new = cluster.client_at(&address).await;
    eventually("the voters are changed", async || {
        let described: Result<DescribeClusterResponse, _> =
            call(&new, DESCRIBE, DescribeClusterRequest {}).await;
        described.is_ok_and(|d| {
            d.groups.iter().all(|g| g.voters == NEW && g.leaving.is_empty() && !g.changing)
        })
    })
    .await;
    let token = create_user(&new, "bob").await.metadata.unwrap().token;
    for node in [1, 2, 3, 4] {
        let message = RemoveNodeRequest { request_id: format!("{node} goes"), id: node };
        eventually("a node is removed", async || {
            let removed: Result<RemoveNodeResponse, _> = call(&new, REMOVE, message.clone()).await;
            removed.is_ok()
        })
        .await;
        cluster.kill_nine(node);
    }

    // Whom to call its settings say now.
    let mut peers = Vec::new();
    for node in NEW {
        cluster.configure(node, |settings| {
            let address = settings["listen"]["peer"].as_str().unwrap();
            let peer = format!("node = {node}\nregion = 'eu-central-1'\naddress = '{address}'");
            peers.push(toml::Value::Table(peer.parse().unwrap()));
        });
    }
    cluster.configure(AWAY, |settings| {
        settings.insert("peers".to_owned(), toml::Value::Array(peers));
    });
    let has = async |cluster: &Cluster| {
        let Some(back) = cluster.profile.connect(AWAY).await else { return false };
        users(&back, None).await.is_ok_and(|there| there.contains("bob"))
    };
    cluster.start(AWAY);
    cluster.serves(AWAY).await;
    // A read that waits for the write runs into its deadline.
    let mode = Some(Mode::AtLeastAsFresh(AtLeastAsFresh { tokens: vec![token] }));
    let read = ListUsersRequest { consistency: Some(Consistency { mode }), ..Default::default() };
    rejection(&cluster.client(AWAY).await, &read).await;
    assert!(!has(&cluster).await, "it believes nobody whom it does not know");
    cluster.kill_nine(AWAY);
    cluster.start_with(AWAY, &["--relearn"]);
    eventually("it has what was written meanwhile", async || has(&cluster).await).await;
}
