//! Has a voter begin the sessions that would count at this node alone.
//!
//! The handler decides on this node's own view and makes a session. If that counts nowhere else, the
//! door brings the client's call to a voter and gives the voter's session in its place. Without a voter
//! the client gets the one of this node, so a region that is cut off goes on working.

use std::time::Duration;

use tidegate_authn::Session;
use tidegate_policy::AccountId;
use tidegate_proto::peer::v1::{CarriedCall, CarryRequest, CarryResponse};
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError};

use crate::forward;
use tidegate_cluster::{cluster::Cluster, peer_authz::hears};

/// A call looks this often if its voter has fallen silent.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The group whose voters should begin a session that this node has made. `None`: it counts everywhere.
///
/// # Errors
/// Another node brought the call, and its client has no use for a session that counts only here.
pub(crate) fn better_at(
    cluster: &Cluster,
    session: &Session,
) -> Result<Option<GroupId>, ServiceError> {
    let view = cluster.views.load();
    let account = AccountId::from_u64(session.account).ok();
    let Some(account) = account.filter(|a| !view.directory.issues_everywhere(cluster.me.0, *a))
    else {
        return Ok(None);
    };
    if forward::is_brought() {
        let message = "the caller and the role have different voters: give the code of the MFA device to GetSessionToken, and assume the role with that session";
        return Err(ServiceError::new(Reason::ValidationError, message));
    }
    view.group_of(account).map(Some)
}

/// Tells the door that the present call answers with a session.
pub(crate) fn begun(cluster: &Cluster, session: &Session) -> Result<(), ServiceError> {
    if let Some(group) = better_at(cluster, session)? {
        forward::prefer(group);
    }
    Ok(())
}

fn is_success(answer: &CarryResponse) -> bool {
    let mut all = answer.headers.iter().chain(&answer.trailers);
    answer.status == 200 && !all.any(|h| h.name == "grpc-status" && h.value != "0")
}

/// The first good answer of a voter. It waits for a voter as long as it hears it, however slow the
/// link is, and leaves the caller time to get this node's own answer.
pub(crate) async fn from_voter(
    cluster: &Cluster,
    group: GroupId,
    call: &CarriedCall,
) -> Option<CarryResponse> {
    let end = cluster.platform.monotonic() + cluster.patience() * 3 / 4;
    let voters = cluster.candidates(group);
    let mut others = cluster.candidates(GroupId::DIRECTORY);
    others.retain(|node| !voters.contains(node));
    for node in voters.into_iter().chain(others) {
        let request = CarryRequest { call: Some(call.clone()) };
        let left = end.saturating_sub(cluster.platform.monotonic());
        let silent = async {
            while hears(cluster, node) {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        };
        let answer = tokio::select! {
            biased;
            () = silent => None,
            answer = cluster.peers.call(node, left, |mut c| async move { c.carry(request).await }) => answer.ok(),
        };
        if answer.as_ref().is_some_and(is_success) {
            return answer;
        }
    }
    tracing::info!(%group, "no voter has begun a session: it counts at this node alone");
    None
}
