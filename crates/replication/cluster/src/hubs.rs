//! Chooses the hubs: the nodes that every member keeps in contact with (ADR 55).

use std::collections::BTreeSet;

use tidegate_model::record::Placement;
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::View;

use crate::cluster::Cluster;

/// In a cluster of at most this many nodes, every node keeps in contact with every other.
const MESH_NODES_MAX: usize = 5;

/// Returns the voters, the standbys, and the nodes that this one is getting the directory from.
/// Returns `None` if the cluster is small.
pub fn select(cluster: &Cluster, view: &View) -> Option<BTreeSet<NodeId>> {
    let directory = &view.directory;
    if directory.nodes().count() <= MESH_NODES_MAX {
        return None;
    }
    let voters = directory.placements().flat_map(Placement::members);
    let mut hubs: BTreeSet<NodeId> = voters.chain(directory.standbys()).map(NodeId).collect();
    let groups = directory.placements().map(|placement| GroupId(placement.group));
    hubs.extend(groups.filter_map(|group| cluster.recoveries.seed(view, group)));
    let configured = cluster.config.peers.iter().map(|peer| NodeId(peer.node));
    hubs.extend(configured.filter(|peer| cluster.attestation.is_bootstrap_peer(*peer)));
    Some(hubs)
}
