//! Has a voter issue the sessions that would otherwise be valid only at this node.
//!
//! The handler creates a session from this node's view. If other nodes would not accept it, the
//! pipeline forwards the request and returns the voter's session instead. If no voter responds, the
//! client gets this node's session, so a partitioned region keeps working.

use std::time::Duration;

use tidegate_authn::Session;
use tidegate_base::AccountId;
use tidegate_cluster::{Cluster, ClusterHandle, peer_authz::is_reachable};
use tidegate_proto::peer::v1::{ForwardCallResponse, ForwardedCall};
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError};

use super::{address, send_to};

/// How often a waiting request checks whether its voter is still reachable.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the Raft group whose voters should issue `session`, or `None` if every node accepts this
/// node's.
///
/// # Errors
/// `ValidationError` if the request `is_forwarded`: its client cannot use a session that is valid
/// only here.
pub fn issuing_group(
    cluster: &ClusterHandle,
    session: &Session,
    is_forwarded: bool,
) -> Result<Option<GroupId>, ServiceError> {
    let view = cluster.views.load();
    let account = AccountId::from_u64(session.account).ok();
    let is_local_only = |account: &_| !view.directory.issues_everywhere(cluster.me.0, *account);
    let Some(account) = account.filter(is_local_only) else { return Ok(None) };
    if is_forwarded {
        let message = "the caller and the role have different voters: pass the MFA code to \
             GetSessionToken, then assume the role with that session";
        return Err(ServiceError::new(Reason::ValidationError, message));
    }
    view.group_of(account).map(Some)
}

fn is_success(response: &ForwardCallResponse) -> bool {
    let mut headers = response.headers.iter().chain(&response.trailers);
    response.status == 200 && !headers.any(|h| h.name == "grpc-status" && h.value != "0")
}

/// Returns the first successful response of a voter. It waits for a reachable voter however slow
/// the link is, but leaves a quarter of `timeout` for returning this node's own session.
pub(super) async fn try_voters(
    cluster: &Cluster,
    group: GroupId,
    request: &ForwardedCall,
    timeout: Duration,
) -> Option<ForwardCallResponse> {
    let deadline = cluster.platform.monotonic() + timeout * 3 / 4;
    let voters = cluster.nearest_voters(group);
    let mut directory_voters = cluster.nearest_voters(GroupId::DIRECTORY);
    directory_voters.retain(|node| !voters.contains(node));
    let mut turns = cluster.in_turn([voters, directory_voters].concat());
    while let Some(node) = turns.next() {
        let remaining = deadline.saturating_sub(cluster.platform.monotonic());
        let unreachable = async {
            while is_reachable(cluster, node) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let request = address(cluster, group, request);
        let response = tokio::select! {
            biased;
            () = unreachable => None,
            response = send_to(&turns, node, request, remaining) => response.ok(),
        };
        if response.as_ref().is_some_and(is_success) {
            return response;
        }
    }
    tracing::info!(%group, "no voter issued the session, so this node has issued a short one");
    None
}
