//! Waits for the nodes' progress, observed through their store counters.
//!
//! Every node periodically persists a counter, signs it and sends it to all peers, which accept it
//! once the node's signing key is in the directory. Rollback and fork detection depend on these
//! counters. They also serve as a logical clock for tests that check that something does *not*
//! happen: unlike a sleep, a round takes longer when the machine is slow.

use std::time::{SystemTime, UNIX_EPOCH};

use tidegate_proto::peer::v1::ReportStoreCounterRequest;

use crate::{
    harness::{Cluster, eventually},
    peer_authorization::as_node,
};

/// Waits until each of `nodes` has accepted a new counter from all the others, `count` times over.
pub(crate) async fn rounds(cluster: &Cluster, nodes: &[u64], count: usize) {
    let mut links = Vec::new();
    for &peer in nodes {
        cluster.wait_ready(peer).await;
        for &node in nodes.iter().filter(|node| **node != peer) {
            links.push((node, peer, as_node(cluster, node, peer).await));
        }
    }
    for _ in 0..count {
        let start = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
        for (node, peer, client) in &mut links {
            eventually(&format!("n{peer} has a new store counter from n{node}"), async || {
                let request = ReportStoreCounterRequest {
                    node: *node,
                    ..ReportStoreCounterRequest::default()
                };
                let counter = client
                    .report_store_counter(request)
                    .await
                    .ok()
                    .and_then(|r| r.into_inner().newest);
                counter.is_some_and(|counter| u128::from(counter.time) > start)
            })
            .await;
        }
    }
}

/// Waits until `nodes` have persisted each other's current counters and histories.
///
/// The first round delivers them. A node saves what it has received before it sends its next
/// counter, but the second round may already have been in progress, hence the third.
pub(crate) async fn persisted(cluster: &Cluster, nodes: &[u64]) {
    rounds(cluster, nodes, 3).await;
}
