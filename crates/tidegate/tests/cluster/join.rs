//! The token inside an invitation registers one node ID, once.

use tidegate_client::{Credentials, request_id};
use tidegate_cluster::join_token::JoinToken;
use tidegate_proto::{
    cluster::v1::{Node, RegisterNodeRequest},
    membership::v1::CreateJoinTokenRequest,
};

use crate::harness::{Cluster, NODES, setup, tidegate};

const REGION: &str = "us-east-1";

fn token_request(id: u64, seconds: i64) -> CreateJoinTokenRequest {
    CreateJoinTokenRequest {
        id,
        region: REGION.to_owned(),
        lifetime: Some(prost_types::Duration { seconds, nanos: 0 }),
        ..CreateJoinTokenRequest::default()
    }
}

fn registration(id: u64, peer_address: &str) -> RegisterNodeRequest {
    let node = Node {
        id,
        region: REGION.to_owned(),
        peer_address: peer_address.to_owned(),
        client_address: "127.0.0.1:1".to_owned(),
    };
    RegisterNodeRequest { request_id: request_id(), node: Some(node) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn join_token_registers_only_its_node_once() {
    let cluster = Cluster::running().await;
    let home = cluster.client(1).await;
    let created = setup(&home, &token_request(6, 1_200)).await;
    for (id, seconds, message) in [(3, 1_200, "n3 cannot join"), (6, 10, "between 900")] {
        let error = home.send(&token_request(id, seconds)).await.err().unwrap().to_string();
        assert!(error.contains(message), "{error}");
    }

    let token = JoinToken::from_text(&created.token).unwrap();
    let credentials = Credentials {
        access_key_id: token.access_key_id,
        secret_access_key: token.secret_access_key,
        session_token: Some(token.session_token),
    };
    let joiner = cluster.profile.connect_as(1, credentials).await.unwrap();
    setup(&joiner, &registration(6, "127.0.0.1:2")).await;
    let error = joiner.send(&registration(7, "127.0.0.1:3")).await.unwrap_err().to_string();
    assert!(error.contains("ACCESS_DENIED"), "{error}");

    // The token cannot be reused to replace the node that joined.
    let error = joiner.send(&registration(6, "127.0.0.1:3")).await.unwrap_err().to_string();
    assert!(error.contains("already exists"), "{error}");
    cluster.wait_converged(&NODES).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn resync_requires_peers() {
    let cluster = Cluster::configured().await;
    cluster.configure(5, |settings| drop(settings.remove("peers")));
    let mut command = tidegate();
    command.args(["node", "--resync", "--config"]).arg(cluster.config(5));
    let output = command.output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("requires `peers`"), "{output:?}");
}
