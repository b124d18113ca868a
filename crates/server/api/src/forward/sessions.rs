//! Has a voter issue the sessions that would otherwise be valid only at this node.
//!
//! The handler creates a session from this node's view. If other nodes would not accept it, the
//! pipeline forwards the request and returns the voter's session instead. If no voter responds, the
//! client gets this node's session, so a partitioned region keeps working.

use std::time::Duration;

use futures::future::BoxFuture;
use tidegate_authn::Session;
use tidegate_base::AccountId;
use tidegate_cluster::{
    Cluster, ClusterHandle,
    forwarding::{Attempt, Doubt, Effect, Policy, Request, Turn},
};
use tidegate_proto::peer::v1::{ForwardCallResponse, ForwardedCall};
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::{Reason, ServiceError};

use super::send_to;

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
    let mut issuance = Issuance { cluster, group, request };
    let answer = cluster.forward(&mut issuance, timeout * 3 / 4, &mut Doubt::default()).await;
    let response = answer.ok().flatten();
    if response.is_none() {
        tracing::info!(%group, "no voter issued the session, so this node has issued a short one");
    }
    response
}

/// A request for a session, on its way to a voter.
struct Issuance<'a> {
    cluster: &'a Cluster,
    group: GroupId,
    request: &'a ForwardedCall,
}

impl Request<ForwardCallResponse> for Issuance<'_> {
    fn policy(&self) -> Policy {
        Policy { attempt_timeout: Duration::MAX, is_one_round: true, ..Policy::new(Effect::None) }
    }

    fn group(&self) -> GroupId {
        self.group
    }

    fn candidates(&self) -> Vec<NodeId> {
        let voters = self.cluster.nearest_voters(self.group);
        let mut directory_voters = self.cluster.nearest_voters(GroupId::DIRECTORY);
        directory_voters.retain(|node| !voters.contains(node));
        [voters, directory_voters].concat()
    }

    fn attempt(&mut self, turn: Turn) -> BoxFuture<'_, Attempt<ForwardCallResponse>> {
        let (cluster, group) = (self.cluster, self.group);
        let request = self.request.clone();
        Box::pin(async move {
            let response = tokio::select! {
                biased;
                () = cluster.wait_until_silent(turn.node) => None,
                response = send_to(cluster, group, request, turn) => response.ok(),
            };
            response.filter(is_success).map_or(Attempt::Declined, Attempt::Done)
        })
    }
}
