//! Chooses the hubs: the nodes that every member keeps in contact with (ADR 55).

use std::collections::BTreeSet;

use tidegate_consensus::LogIdentity;
use tidegate_model::record::Placement;
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::View;

use crate::cluster::Cluster;

/// Returns the voters, the standbys, and the nodes that this one is getting the directory from.
/// This node is also a hub if it has a Raft log that its copy of the directory does not know yet.
pub fn select(cluster: &Cluster, view: &View) -> BTreeSet<NodeId> {
    let directory = &view.directory;
    let voters = directory.placements().flat_map(Placement::members);
    let mut hubs: BTreeSet<NodeId> = voters.chain(directory.standbys()).map(NodeId).collect();
    let groups = directory.placements().map(|placement| GroupId(placement.group));
    hubs.extend(groups.filter_map(|group| cluster.recoveries.seed(view, group)));
    let configured = cluster.config.peers.iter().map(|peer| NodeId(peer.node));
    let is_source = |peer: &NodeId| {
        directory.cluster().is_none() || cluster.attestation.is_bootstrap_peer(*peer)
    };
    hubs.extend(configured.filter(is_source));
    if !hubs.contains(&cluster.me) && has_current_log(cluster, view) {
        hubs.insert(cluster.me);
    }
    hubs
}

/// Returns true if this node has a Raft log that is not retired, or cannot tell.
fn has_current_log(cluster: &Cluster, view: &View) -> bool {
    let Ok(logs) = LogIdentity::read_all(cluster.store()) else { return true };
    logs.iter().any(|(group, log)| {
        let placement = view.directory.placement(*group);
        placement.is_none_or(|placement| !placement.has_retired(log.generation, log.id()))
    })
}
