//! A node that was offline while all the directory voters that it knew were replaced catches up
//! by itself. `--resync` also works.

use tidegate_proto::cluster::v1::{
    ChangeVotersRequest, DescribeClusterRequest, DescribeClusterResponse, RemoveNodeRequest,
    RemoveNodeResponse,
};

use crate::harness::{Cluster, call, create_user, eventually, setup, users};

const DESCRIBE: &str = "/tidegate.cluster.v1.ClusterService/DescribeCluster";
const REMOVE: &str = "/tidegate.cluster.v1.ClusterService/RemoveNode";
const OFFLINE_NODE: u64 = 5;
const NEW_VOTERS: [u64; 3] = [6, 7, 8];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn node_that_knows_no_voter_catches_up() {
    let mut cluster = Cluster::running().await;
    let home = cluster.client(1).await;
    create_user(&home, "ada").await;
    cluster.kill_nine(OFFLINE_NODE);
    let mut address = String::new();
    for node in NEW_VOTERS {
        address = cluster.join(node, "eu-central-1").await;
    }
    let (request_id, voters) = ("others".to_owned(), NEW_VOTERS.to_vec());
    let message =
        ChangeVotersRequest { request_id, voters, groups: Vec::new(), home_region: String::new() };
    setup(&home, &message).await;
    let new = cluster.client_at(&address).await;
    eventually("the voters are changed", async || {
        let described: Result<DescribeClusterResponse, _> =
            call(&new, DESCRIBE, DescribeClusterRequest {}).await;
        described.is_ok_and(|d| {
            d.groups.iter().all(|g| g.voters == NEW_VOTERS && g.leaving.is_empty() && !g.changing)
        })
    })
    .await;
    create_user(&new, "bob").await;
    for node in [1, 2, 3, 4] {
        let message = RemoveNodeRequest { request_id: format!("{node} goes"), id: node };
        eventually("a node is removed", async || {
            let removed: Result<RemoveNodeResponse, _> = call(&new, REMOVE, message.clone()).await;
            removed.is_ok()
        })
        .await;
        cluster.kill_nine(node);
    }

    let has_user = async |cluster: &Cluster, name: &str| {
        let Some(client) = cluster.profile.connect(OFFLINE_NODE).await else { return false };
        users(&client, None).await.is_ok_and(|present| present.contains(name))
    };
    cluster.start(OFFLINE_NODE);
    eventually("the node learns the voters", async || has_user(&cluster, "bob").await).await;
    cluster.kill_nine(OFFLINE_NODE);
    create_user(&new, "cy").await;

    // Point its config at the new voters.
    let mut peers = Vec::new();
    for node in NEW_VOTERS {
        cluster.configure(node, |settings| {
            let address = settings["listen"]["peer"].as_str().unwrap();
            let peer = format!("node = {node}\nregion = 'eu-central-1'\naddress = '{address}'");
            peers.push(toml::Value::Table(peer.parse().unwrap()));
        });
    }
    cluster.configure(OFFLINE_NODE, |settings| {
        settings.insert("peers".to_owned(), toml::Value::Array(peers));
    });
    cluster.start_with(OFFLINE_NODE, &["--resync"]);
    eventually("the node has caught up", async || has_user(&cluster, "cy").await).await;
}
