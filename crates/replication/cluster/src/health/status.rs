//! The status that a voter or spare reports to other nodes.

use std::time::Duration;

use tidegate_proto::peer::v1::{ReadVoterStatusResponse, Silence};
use tidegate_replica::{GroupId, NodeId};

use super::{available_groups, readiness};
use crate::{cluster::Cluster, sealing};

/// A spare is stale if its view of the directory is older than this, plus one probe interval.
const SPARE_STALENESS: Duration = Duration::from_secs(5);

/// Returns this node's status, as the node `caller` may see it.
pub fn voter_status(cluster: &Cluster, caller: NodeId) -> ReadVoterStatusResponse {
    let mut status = ReadVoterStatusResponse {
        available: available_groups(cluster).iter().map(|group| group.0).collect(),
        writable: Some(cluster.is_writable()),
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
    let to_silence = |(node, length): (NodeId, Duration)| Silence {
        node: node.0,
        millis: u64::try_from(length.as_millis()).unwrap_or(u64::MAX),
    };
    let silences = cluster.peers.silences().list(cluster.clock.running_time());
    status.silences = silences.into_iter().map(to_silence).collect();
    env!("CARGO_PKG_VERSION").clone_into(&mut status.version);
    if view.directory.node(cluster.me.0).is_some_and(|node| node.spare.is_some()) {
        let limit = SPARE_STALENESS + Duration::from_millis(cluster.config.gossip.probe_ms);
        let staleness = cluster.gossip.staleness(now, &[GroupId::DIRECTORY]);
        status.ready_spare = cluster.is_writable()
            && staleness.is_some_and(|staleness| staleness <= limit)
            && readiness(cluster).is_empty();
        let proof = sealing::standby_proof(&view, cluster.cluster_key(), cluster.me.0);
        status.sealing_proof = proof.unwrap_or_default().into();
    }
    status
}
