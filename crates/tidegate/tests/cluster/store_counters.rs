//! Waits for the nodes' progress, observed through their store counters.
//!
//! While its store changes, a node persists a counter once a second, signs it and announces it on
//! its links. Its peers accept it once the node's signing key is in the directory. Rollback and
//! fork detection depend on these counters. Tests that check that something does *not* happen wait
//! for rounds too, because every node has to respond in each.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tidegate_proto::peer::v1::{ProveRunRequest, ReadStoreCounterRequest};

use crate::{
    harness::{Cluster, eventually},
    peer_authorization::as_node,
};

/// Read replicas have links only to these nodes.
const VOTERS: [u64; 3] = [1, 2, 3];
/// A node that announces no new counter for this long has not changed its store.
const IDLE_AFTER: Duration = Duration::from_secs(2);

/// Waits until each of `nodes` has the current counters of those that it has links to, `count`
/// times over.
pub(crate) async fn rounds(cluster: &Cluster, nodes: &[u64], count: usize) {
    for &node in nodes {
        cluster.wait_ready(node).await;
    }
    let mut pairs = Vec::new();
    for &peer in nodes {
        let is_linked = |node: u64| VOTERS.contains(&node) || VOTERS.contains(&peer);
        for &node in nodes.iter().filter(|node| **node != peer && is_linked(**node)) {
            let to_node = as_node(cluster, peer, node).await;
            pairs.push((node, peer, to_node, as_node(cluster, node, peer).await));
        }
    }
    for _ in 0..count {
        let start = SystemTime::now();
        let start_millis = start.duration_since(UNIX_EPOCH).unwrap().as_millis();
        for (node, peer, to_node, to_peer) in &mut pairs {
            eventually(&format!("n{peer} has the current store counter of n{node}"), async || {
                let is_idle = start.elapsed().is_ok_and(|elapsed| elapsed >= IDLE_AFTER);
                let proof = to_node.prove_run(ProveRunRequest { node: *node, challenge: 0 }).await;
                let Ok(run) = proof.map(|proof| proof.into_inner().run) else { return false };
                let response = to_peer.read_store_counter(ReadStoreCounterRequest { run }).await;
                let counter = response.ok().and_then(|response| response.into_inner().newest);
                counter.is_some_and(|counter| {
                    counter.run == run && (is_idle || u128::from(counter.time) > start_millis)
                })
            })
            .await;
        }
    }
}

/// Waits until `nodes` have each other's current counters, and have persisted the histories.
///
/// The first round delivers them. A node saves what it has received before it announces its next
/// counter, but the second round may already have been in progress, hence the third.
pub(crate) async fn persisted(cluster: &Cluster, nodes: &[u64]) {
    rounds(cluster, nodes, 3).await;
}
