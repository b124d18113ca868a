//! `tidegate node --join TOKEN`: registers a node using a join token created by an operator.

use std::{net::SocketAddr, time::Duration};

use tidegate_cluster::config::{NodeConfig, PeerConfig};
use tidegate_cluster::join_token::JoinToken;
use tidegate_net::tls::NodeTls;
use tidegate_proto::cluster::v1::{DescribeClusterRequest, Node, RegisterNodeRequest};
use tidegate_replica::NodeId;

use tidegate_cli::{
    BoxError,
    commands::join::{connect, join_error},
};

/// How long a node that has already joined tries to discover peers before starting without them.
const PEER_DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);

fn advertised_address(
    key: &str,
    advertised: Option<&String>,
    listen: &str,
) -> Result<String, BoxError> {
    let address = advertised.map_or(listen, String::as_str);
    let is_unspecified = address.parse::<SocketAddr>().is_ok_and(|a| a.ip().is_unspecified());
    if is_unspecified {
        let message = format!(
            "other nodes cannot connect to {address}: set listen.advertised_{key} to a reachable \
             address"
        );
        return Err(message.into());
    }
    Ok(address.to_owned())
}

/// Registers the configured node, and fills in `config.peers` if it is empty.
///
/// A node that has a store is already a member, and its token may have expired, so it always
/// starts. It only tries to discover peers, in case it was stopped before it had stored any.
pub(super) async fn join_with_token(config: &mut NodeConfig, token: &str) -> Result<(), BoxError> {
    let token = JoinToken::from_text(token)?;
    // Any of these shows that the node has run, even if its store is damaged or being replaced.
    let traces = ["db", "MANIFEST", "VOTERS", "set-aside"];
    if !traces.iter().any(|name| config.data.join(name).exists()) {
        return register(config, token).await;
    }
    tracing::info!(
        data = %config.data.display(),
        "found an existing store; node has already joined"
    );
    if config.peers.is_empty() {
        match tokio::time::timeout(PEER_DISCOVERY_TIMEOUT, register(config, token)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::info!(%error, "peer discovery failed; using stored peers"),
            Err(_elapsed) => tracing::info!("peer discovery timed out; using stored peers"),
        }
    }
    Ok(())
}

async fn register(config: &mut NodeConfig, token: JoinToken) -> Result<(), BoxError> {
    let listen = &config.listen;
    let this_node = Node {
        id: config.node,
        region: config.region.clone(),
        peer_address: advertised_address("peer", listen.advertised_peer.as_ref(), &listen.peer)?,
        client_address: advertised_address("grpc", listen.advertised_grpc.as_ref(), &listen.grpc)?,
    };
    // A node with the wrong certificate must not become a member.
    NodeTls::load(&config.tls, &config.cluster, NodeId(config.node))?;
    let client = connect(&token, &config.tls.ca).await?;
    let cluster = client.send(&DescribeClusterRequest {}).await.map_err(join_error)?;
    if cluster.name != config.cluster {
        let message = format!(
            "the join token is for cluster `{}`, but the config is for `{}`",
            cluster.name, config.cluster
        );
        return Err(message.into());
    }
    match cluster.nodes.iter().find(|n| n.id == this_node.id) {
        Some(existing) if *existing == this_node => {}
        Some(existing) => {
            let message = format!(
                "n{} is already a member (in {} at {}): a new node needs an unused ID",
                existing.id, existing.region, existing.peer_address
            );
            return Err(message.into());
        }
        None => {
            let request_id = format!("join-n{}", this_node.id);
            let request = RegisterNodeRequest { request_id, node: Some(this_node.clone()) };
            client.send(&request).await.map_err(join_error)?;
            tracing::info!(node = this_node.id, region = this_node.region, "joined the cluster");
        }
    }
    if config.peers.is_empty() {
        // The node trusts these peers for the directory, so use only the voters listed in the
        // token.
        let others = cluster
            .nodes
            .into_iter()
            .filter(|n| n.id != this_node.id && token.addresses.contains(&n.client_address));
        config.peers = others
            .map(|n| PeerConfig {
                node: n.id,
                region: n.region,
                address: n.peer_address,
                grpc: n.client_address,
                untrusted: false,
            })
            .collect();
    }
    Ok(())
}
