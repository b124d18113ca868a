//! The status that a voter or spare reports to other nodes.

use std::time::Duration;

use tidegate_proto::peer::v1::{ReadVoterStatusResponse, Silence, VoterHealth};
use tidegate_replica::{GroupId, NodeId};

use super::{available_groups, readiness};
use crate::{cluster::Cluster, sealing};

/// A spare is stale if its view of the directory is older than this, plus one probe interval.
const SPARE_STALENESS: Duration = Duration::from_secs(5);

/// Returns the part of this node's state that decides where leaders go.
pub fn voter_health(cluster: &Cluster) -> VoterHealth {
    let leading = cluster.groups().iter().filter(|group| cluster.leads(group.id())).count();
    VoterHealth {
        available: available_groups(cluster).iter().map(|group| group.0).collect(),
        is_writable: cluster.is_writable(),
        is_slow: cluster.store.committer().is_slow(),
        leading: u32::try_from(leading).unwrap_or(u32::MAX),
    }
}

/// Returns this node's status, as the node `caller` may see it.
pub fn voter_status(cluster: &Cluster, caller: NodeId) -> ReadVoterStatusResponse {
    let health = voter_health(cluster);
    let is_fast = health.is_writable && !health.is_slow;
    let mut status = ReadVoterStatusResponse {
        health: Some(health),
        healing: cluster.trust().is_healing(),
        ..ReadVoterStatusResponse::default()
    };
    // Only a voter of the directory can swap a spare, so no other node needs the rest.
    let view = cluster.views.load();
    if view.directory.spares().next().is_none()
        || !view.directory.is_trusted_voter(caller.0, GroupId::DIRECTORY)
    {
        return status;
    }
    let now = cluster.platform.monotonic();
    let silence = |node: u64| {
        let length = cluster.peers.contact(NodeId(node)).failing_for?;
        Some(Silence { node, millis: u64::try_from(length.as_millis()).unwrap_or(u64::MAX) })
    };
    status.silences = view.directory.trusted_voters().filter_map(|v| silence(v.id)).collect();
    env!("CARGO_PKG_VERSION").clone_into(&mut status.version);
    if view.directory.node(cluster.me.0).is_some_and(|node| node.spare.is_some()) {
        let limit = SPARE_STALENESS + Duration::from_millis(cluster.config.gossip.probe_ms);
        let staleness = cluster.gossip.staleness(now, &[GroupId::DIRECTORY]);
        status.ready_spare = is_fast
            && staleness.is_some_and(|staleness| staleness <= limit)
            && readiness(cluster).is_empty();
        let proof = sealing::standby_proof(&view, cluster.cluster_key(), cluster.me.0);
        status.sealing_proof = proof.unwrap_or_default().into();
    }
    status
}
