//! Returns the leadership of each Raft group to its home region (ADR 54).
//!
//! Any voter can win an election. A leader outside the home region hands over once a voter there
//! has been able to serve writes for a while.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use tidegate_base::Timeout;
use tidegate_cluster::Cluster;
use tidegate_model::record::{Placement, node_state};
use tidegate_proto::peer::v1::ReadVoterStatusRequest;
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::View;

use super::decommission::transfer_leader_here;
use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The delay between passes. A successor must be available in two consecutive ones.
const PASS_INTERVAL: Duration = Duration::from_secs(2);
/// How long to wait for a voter's status.
const RESPONSE_TIMEOUT: Timeout = Timeout::from_secs(2);
/// The minimum interval between two transfers of one Raft group. Each one pauses its writes, so a
/// home region that keeps failing must not get the leadership back every time.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(30);

/// Transfers the Raft groups that this node leads from outside their home regions.
#[derive(Default)]
pub(crate) struct HomeLeader {
    /// The voters that could have led each group in the last pass.
    available: BTreeSet<(GroupId, NodeId)>,
    /// The monotonic time of each group's last transfer.
    last_transfers: BTreeMap<GroupId, Duration>,
}

impl Controller for HomeLeader {
    const NAME: &'static str = "home_leader";

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let (view, now) = (cluster.views.load(), cluster.platform.monotonic());
        self.last_transfers.retain(|_, at| now < *at + TRANSFER_INTERVAL);
        let is_due = |placement: &&Placement| {
            let group = GroupId(placement.group);
            placement.region != cluster.region.as_str()
                && !placement.is_changing()
                && !self.last_transfers.contains_key(&group)
                && cluster.leads(group)
        };
        let placements: Vec<&Placement> = view.directory.placements().filter(is_due).collect();
        let voters: BTreeSet<NodeId> =
            placements.iter().flat_map(|placement| home_voters(&view, placement)).collect();
        let statuses = join_all(voters.into_iter().map(|voter| read_available(cluster, voter)));
        let available = statuses.await.into_iter().flatten().collect();
        let before = core::mem::replace(&mut self.available, available);

        let mut transfers = Vec::new();
        for placement in placements {
            let group = GroupId(placement.group);
            let mut successors = home_voters(&view, placement);
            successors.retain(|voter| {
                before.contains(&(group, *voter)) && self.available.contains(&(group, *voter))
            });
            // Spreads the groups over the voters of the region.
            let index = (placement.group as usize).checked_rem(successors.len());
            if let Some(successor) = index.and_then(|index| successors.get(index)) {
                self.last_transfers.insert(group, now);
                transfers.push(transfer(cluster, group, *successor));
            }
        }
        join_all(transfers).await;
        Ok(Requeue::Every(PASS_INTERVAL))
    }
}

/// Returns the active voters in a Raft group's home region.
fn home_voters(view: &View, placement: &Placement) -> Vec<NodeId> {
    let nodes = placement.voters.iter().filter_map(|id| view.directory.node(*id));
    nodes
        .filter(|node| node.region == placement.region && node.state == node_state::ACTIVE)
        .map(|node| NodeId(node.id))
        .collect()
}

/// Returns the Raft groups that `voter` could lead now.
async fn read_available(cluster: &Cluster, voter: NodeId) -> Vec<(GroupId, NodeId)> {
    let request = cluster.peers().call(voter, RESPONSE_TIMEOUT.get(), |mut client| async move {
        client.read_voter_status(ReadVoterStatusRequest {}).await
    });
    match request.await {
        Ok(status) if status.writable == Some(true) => {
            status.available.into_iter().map(|group| (GroupId(group), voter)).collect()
        }
        _ => Vec::new(),
    }
}

async fn transfer(cluster: &Cluster, group: GroupId, successor: NodeId) {
    match transfer_leader_here(cluster, group, successor).await {
        Ok(leader) => tracing::info!(%group, ?leader, "returned leadership to the home region"),
        Err(error) => {
            tracing::info!(%group, %successor, error, "leadership transfer failed; will retry");
        }
    }
}
