//! The operator's commands that move leaders, or wait for them to move.

use std::time::Duration;

use futures::future::join_all;
use tidegate_base::Timeout;
use tidegate_cluster::Cluster;
use tidegate_consensus::Group;
use tidegate_proto::peer::v1::TransferLeaderRequest;
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::{Reason, ServiceError};

/// The timeout of one read or peer request.
const STEP_TIMEOUT: Timeout = Timeout::from_secs(5);
/// The timeout of a leadership transfer: a few elections.
const TRANSFER_TIMEOUT: Timeout = Timeout::from_secs(3);
/// How long the target of a transfer has to respond. It may have only just restarted.
const PROBE_TIMEOUT: Timeout = Timeout::from_secs(2);
/// The delay between two checks for a new leader.
const TRANSFER_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits until other voters lead all groups of a drained node.
pub async fn wait_for_leadership_transfer(
    cluster: &Cluster,
    node: NodeId,
    timeout: Duration,
) -> Result<(), ServiceError> {
    let view = cluster.views.load();
    let groups = view.directory.placements().filter(|p| p.members().any(|n| n == node.0));
    let waits = groups.map(|placement| async move {
        let group = GroupId(placement.group);
        // Only the leader responds to a read.
        while cluster.read_index(group, STEP_TIMEOUT.get()).await.is_err()
            || cluster.last_leader(group) == Some(node)
        {
            tokio::time::sleep(TRANSFER_POLL_INTERVAL).await;
        }
    });
    tokio::time::timeout(timeout, join_all(waits)).await.map(drop).map_err(|_| {
        let message = format!(
            "the drain of {node} is recorded, but it may still lead some Raft groups; repeat the \
             command to keep waiting, or end the drain with `tidegate cluster drain {} --undo`",
            node.0
        );
        // Any other reason tells the client that nothing was changed.
        ServiceError::new(Reason::UnknownOutcome, message)
    })
}

/// Carries out an operator's transfer if this node leads the Raft group. Returns the leader
/// afterward, which is `to` only once that node has recorded the choice.
///
/// # Errors
///
/// Returns a message for the operator if `to` is not a voter or is silent, or the transfer fails.
pub async fn transfer_leader_here(
    cluster: &Cluster,
    group: GroupId,
    to: NodeId,
) -> Result<Option<NodeId>, String> {
    let Some(handle) = cluster.group(group) else { return Ok(None) };
    if to == cluster.me {
        return Ok(cluster.note_operator_choice(group).then_some(to));
    }
    if handle.is_leading() {
        transfer(cluster, &handle, to).await?;
    }
    let leader = handle.leader();
    if leader != Some(to) {
        return Ok(leader);
    }
    // The new leader must learn of the choice, or its planner could undo it.
    ask(cluster, to, group, to, STEP_TIMEOUT.get()).await
}

async fn transfer(cluster: &Cluster, handle: &Group, to: NodeId) -> Result<(), String> {
    let group = handle.id();
    let voters = handle.status().voters;
    if !voters.contains(&to) {
        return Err(format!("{to} is not a voter of {group}"));
    }
    if cluster.clock().agreement(to, &voters).is_outvoted() {
        return Err(format!("the clock of {to} is too far from those of the voters of {group}"));
    }
    // A transfer pauses writes until the successor takes over or an election ends.
    let has_responded = responds(cluster, group, to).await;
    if !has_responded && cluster.peers().contact(to).is_silent() {
        return Err(format!(
            "{to} is not responding to {}, the leader of {group}; start or reconnect it, and retry",
            cluster.me
        ));
    }
    if !has_responded || !handle.is_leading() {
        // The caller asks again until its deadline.
        return Ok(());
    }
    handle.transfer_leader(to).await.map_err(|e| e.to_string())?;
    super::log_moves(&[format!("{group} to {to} (Operator)")]);
    let transfers = async {
        while handle.leader().is_none_or(|leader| leader == cluster.me) {
            tokio::time::sleep(TRANSFER_POLL_INTERVAL).await;
        }
    };
    let _in_time = tokio::time::timeout(TRANSFER_TIMEOUT.get(), transfers).await.is_ok();
    Ok(())
}

/// Returns true if `to` responds in time. The peer table alone lags behind a stop or a restart.
async fn responds(cluster: &Cluster, group: GroupId, to: NodeId) -> bool {
    let timeout = PROBE_TIMEOUT.get();
    let probes = async {
        loop {
            // This request has no effect on a target that does not lead the group.
            let request = TransferLeaderRequest { group: group.0, to: to.0 };
            let response = cluster
                .peers()
                .call(to, timeout, |mut c| async move { c.transfer_leader(request).await });
            if response.await.is_ok() {
                return;
            }
            tokio::time::sleep(TRANSFER_POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(timeout, probes).await.is_ok()
}

/// Runs [`transfer_leader_here`] on `node`. If that does not respond, the leader is unknown.
async fn ask(
    cluster: &Cluster,
    node: NodeId,
    group: GroupId,
    to: NodeId,
    timeout: Duration,
) -> Result<Option<NodeId>, String> {
    let request = TransferLeaderRequest { group: group.0, to: to.0 };
    let response = cluster
        .peers()
        .call(node, timeout, |mut c| async move { c.transfer_leader(request).await });
    match response.await {
        Ok(response) if !response.error.is_empty() => Err(response.error),
        Ok(response) => Ok((response.leader != 0).then_some(NodeId(response.leader))),
        Err(_) => Ok(None),
    }
}

/// Transfers the leadership of a group, wherever its leader is.
pub async fn transfer_leader(
    cluster: &Cluster,
    group: GroupId,
    to: NodeId,
    timeout: Duration,
) -> Result<(), ServiceError> {
    let deadline = cluster.platform.monotonic() + timeout;
    while cluster.platform.monotonic() < deadline {
        for node in cluster.in_turn(cluster.candidates(group)) {
            let remaining =
                deadline.saturating_sub(cluster.platform.monotonic()).min(STEP_TIMEOUT.get());
            let response = if node == cluster.me {
                transfer_leader_here(cluster, group, to).await
            } else {
                ask(cluster, node, group, to, remaining).await
            };
            match response {
                Ok(Some(leader)) if leader == to => {
                    cluster.note_leader(group, leader);
                    return Ok(());
                }
                Ok(_) => {}
                Err(reason) => return Err(ServiceError::new(Reason::ValidationError, reason)),
            }
        }
        tokio::time::sleep(TRANSFER_POLL_INTERVAL).await;
    }
    let message = format!("{to} is not the leader of {group} yet; check again or retry");
    Err(ServiceError::new(Reason::NoQuorum, message))
}
