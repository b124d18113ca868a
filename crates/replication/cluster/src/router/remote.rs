//! Both ends of `Forward` and `ReadIndex`.
//!
//! A request lists the voters that its sender cannot reach. If the receiver's leader is one of
//! them, it relays the request with an empty list, so there is at most one more hop. A relay makes
//! one attempt and returns its result. The leader authorizes both the sender and the relay.

use std::time::Duration;

use tidegate_base::Timeout;
use tidegate_proto::peer::v1::{
    Applied, ForwardRequest, ForwardResponse, GroupPosition, ReadIndexRequest, ReadIndexResponse,
    forward_response::Result as Forwarded,
};
use tidegate_replica::{GroupId, NodeId, Origin};
use tidegate_service::{Reason, ServiceError};
use tonic::Code;

use super::ProposeFailure;
use crate::{cluster::Cluster, forks, peers::PeerCallError};

/// How long a peer's request may wait here.
const WAIT_MAX: Timeout = Timeout::from_secs(30);

/// Sends a command to another node.
pub(super) async fn propose(
    cluster: &Cluster,
    node: NodeId,
    request: ForwardRequest,
    timeout: Duration,
) -> Result<Applied, ProposeFailure> {
    let call =
        cluster.peers.transfer(node, timeout, |mut c| async move { c.forward(request).await });
    match call.await.map(|response| response.result) {
        Ok(Some(Forwarded::Applied(applied))) => Ok(applied),
        Ok(Some(Forwarded::Leader(leader))) => {
            Err(ProposeFailure::NotLeader((leader != 0).then_some(NodeId(leader))))
        }
        Ok(Some(Forwarded::Reason(number))) => match Reason::from_number(number) {
            Some(Reason::UnknownOutcome) | None => Err(ProposeFailure::Unknown),
            Some(Reason::NoQuorum) => Err(ProposeFailure::Leaderless),
            Some(reason) => Err(ProposeFailure::Rejected(ServiceError::new(
                reason,
                format!("{node} rejected the change: {}", reason.row().0),
            ))),
        },
        Ok(None) | Err(PeerCallError::Unknown(_) | PeerCallError::Connect(..)) => {
            Err(ProposeFailure::NotLeader(None))
        }
        // The peer did not process the command; it may not know yet that this node is a voter.
        Err(PeerCallError::Status(status)) if status.code() == Code::PermissionDenied => {
            Err(ProposeFailure::NotLeader(None))
        }
        Err(PeerCallError::Timeout | PeerCallError::Status(_) | PeerCallError::ConnectionLost) => {
            Err(ProposeFailure::Unknown)
        }
    }
}

/// Asks another node for a confirmed position.
pub(super) async fn read_index(
    cluster: &Cluster,
    node: NodeId,
    request: ReadIndexRequest,
    timeout: Duration,
) -> Result<ReadIndexResponse, PeerCallError> {
    cluster.peers.call(node, timeout, |mut c| async move { c.read_index(request).await }).await
}

/// Returns true if this node reaches its `leader`, and the sender of a request does not.
fn should_relay(cluster: &Cluster, leader: NodeId, unreachable: &[u64]) -> bool {
    leader != cluster.me && unreachable.contains(&leader.0) && cluster.is_responsive(leader)
}

/// Proposes or relays a command that peer authorization has admitted from `peer`.
pub async fn handle_forward(
    cluster: &Cluster,
    peer: NodeId,
    request: ForwardRequest,
) -> ForwardResponse {
    let group = GroupId(request.group);
    let timeout = Duration::from_millis(request.timeout_ms).min(WAIT_MAX.get());
    let envelope = request.envelope.clone();
    let local = cluster.propose_in_generation(group, request.generation, envelope, timeout).await;
    let result = match local {
        Ok((index, outcome)) => Ok(Applied { index, outcome, relayed_to: 0 }),
        Err(ProposeFailure::NotLeader(Some(leader)))
            if request.origin == 0 && should_relay(cluster, leader, &request.unreachable) =>
        {
            let generation =
                cluster.generation(&cluster.views.load(), group).max(request.generation);
            let relayed =
                ForwardRequest { generation, unreachable: Vec::new(), origin: peer.0, ..request };
            let result = propose(cluster, leader, relayed, timeout).await;
            result.map(|applied| Applied { relayed_to: leader.0, ..applied })
        }
        Err(failure) => Err(failure),
    };
    let result = match result {
        Ok(applied) => Forwarded::Applied(applied),
        Err(ProposeFailure::NotLeader(leader)) => Forwarded::Leader(leader.map_or(0, |l| l.0)),
        Err(ProposeFailure::Leaderless) => Forwarded::Reason(Reason::NoQuorum as i32),
        Err(ProposeFailure::Unknown) => Forwarded::Reason(Reason::UnknownOutcome as i32),
        Err(ProposeFailure::Rejected(error)) => Forwarded::Reason(error.reason as i32),
    };
    ForwardResponse { result: Some(result) }
}

/// Confirms the positions of the requested Raft groups that this node leads, or relays the request.
pub async fn handle_read_index(cluster: &Cluster, request: ReadIndexRequest) -> ReadIndexResponse {
    let ReadIndexRequest { groups, unreachable } = request;
    if let [group] = *groups.as_slice()
        && let Some(leader) = cluster.group(GroupId(group)).and_then(|log| log.leader())
        && should_relay(cluster, leader, &unreachable)
        && forks::check(cluster, GroupId(group)).is_ok()
    {
        let relayed = ReadIndexRequest { groups, unreachable: Vec::new() };
        let response = read_index(cluster, leader, relayed, WAIT_MAX.get()).await;
        return ReadIndexResponse { relayed_to: leader.0, ..response.unwrap_or_default() };
    }
    let groups: Vec<GroupId> = groups.into_iter().map(GroupId).collect();
    let positions = cluster.local_read_index(groups).await;
    let positions = positions.into_iter().filter_map(|(origin, index)| match origin {
        Origin::Group { group, generation } => {
            Some(GroupPosition { group: group.0, index, generation })
        }
        Origin::Node { .. } => None,
    });
    ReadIndexResponse { positions: positions.collect(), relayed_to: 0 }
}
