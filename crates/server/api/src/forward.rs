//! Forwards whole requests to a voter.
//!
//! Voters do not trust other nodes to authenticate clients. A node that does not vote in an
//! account's Raft group therefore proposes nothing for it: it sends the original request, with its
//! signature, to a voter that verifies it again. See
//! `docs/adr/0010-no-secrets-on-read-replicas.md`. A gateway's call can also go to a standby.

mod encoding;
pub mod sessions;
pub mod signing_keys;
#[cfg(test)]
mod tests;

use core::time::Duration;

use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue};
use tidegate_authn::merkle;
use tidegate_base::Timeout;
use tidegate_cluster::{
    Cluster,
    forwarding::{self, Attempt, Doubt, Effect, Policy, Turn, millis},
    peer_authz::is_gateway_call,
    peers::PeerCallError,
    router::no_quorum,
};
use tidegate_proto::peer::v1::{Endpoint, ForwardCallRequest, ForwardCallResponse, ForwardedCall};
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::{Reason, ServiceError};
use tonic::{Code, Status};

pub use self::encoding::{
    ForwardedRequest, ForwardedResponse, decode_request, encode_request, encode_response,
};
use crate::{error::ApiError, operation::Kind};

/// A sign-in or a gateway's call fails immediately if the node has had no contact with the nodes
/// that could serve it for this long.
const PARTITIONED_AFTER: Timeout = Timeout::from_secs(3);
/// The number of the [`Reason`] for which a voter could not handle a request. Decoding removes it.
pub const VOTER_FAILURE_HEADER: &str = "x-tidegate-voter-failure";

/// Where a request is forwarded to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) group: GroupId,
    /// This node's own response is used if no voter returns a successful one.
    pub(crate) is_optional: bool,
}

/// A response extension: the forwarded request belongs to the voters of this other Raft group.
#[derive(Clone, Copy, Debug)]
pub struct Redirect(pub GroupId);

/// The error that ends a handler whose request must be forwarded. A client sees it only if no voter
/// was reached in time.
pub(crate) fn must_forward() -> ServiceError {
    ServiceError::new(
        Reason::NotReady,
        "this node is not a voter of the Raft group and cannot write to it",
    )
}

/// Marks the response to a forwarded request if its error says nothing about the outcome of an
/// earlier attempt. The forwarding node does not parse the bodies of responses.
pub(crate) fn mark_voter_failure(headers: &mut HeaderMap, kind: Kind, error: &ApiError) {
    let reason = error.service().reason;
    // An earlier attempt at a write may have removed the caller's own key or permission.
    let is_caller_rejected = matches!(
        reason,
        Reason::AccessDenied
            | Reason::AccountNotFound
            | Reason::ExpiredToken
            | Reason::InvalidClientTokenId
            | Reason::Quarantined
            | Reason::SessionRevoked
    );
    let is_unavailable = error.is_node_failure() || reason == Reason::Overloaded;
    if is_unavailable || (kind == Kind::Write && is_caller_rejected) {
        headers.insert(VOTER_FAILURE_HEADER, HeaderValue::from(reason as i32));
    }
}

/// Returns the reason that [`mark_voter_failure`] added to a response.
fn voter_failure(response: &ForwardCallResponse) -> Option<Reason> {
    let header = response.headers.iter().find(|header| header.name == VOTER_FAILURE_HEADER)?;
    Reason::from_number(str::from_utf8(&header.value).ok()?.parse().ok()?)
}

/// Classifies a voter's response. `is_overdue` is true if the voter has used up the time that it
/// had for a command, and would have kept trying otherwise.
fn classify(
    response: ForwardCallResponse,
    is_sign_in: bool,
    is_overdue: bool,
) -> Attempt<Option<ForwardCallResponse>> {
    match voter_failure(&response) {
        None => Attempt::Done(Some(response)),
        // A sign-in step consumes its code, so it is not repeated after a response.
        Some(_) if is_sign_in => Attempt::Refused(Some(response)),
        Some(Reason::UnknownOutcome) if is_overdue => Attempt::Unknown,
        Some(Reason::NoQuorum) if is_overdue => Attempt::Leaderless,
        Some(Reason::AccountFenced | Reason::DiskFull | Reason::NotReady) => {
            Attempt::Unavailable(Some(response))
        }
        Some(_) => Attempt::Refused(Some(response)),
    }
}

/// Sends a request to the target's voters in turn until one responds or `timeout` expires.
/// Resending is safe because every voter derives the same idempotency keys from it. The error of a
/// voter that has, for example, a full disk is returned only if no other voter responds.
///
/// Returns `None` if this node should respond itself: it has become a voter of the group, or the
/// target is optional and no voter succeeded.
///
/// # Errors
///
/// [`Reason::UnknownOutcome`] if a voter received the request without responding, and no other
/// voter could handle it.
pub(crate) async fn send(
    cluster: &Cluster,
    target: Target,
    request: &ForwardedCall,
    timeout: Duration,
) -> Result<Option<ForwardCallResponse>, ServiceError> {
    if target.is_optional {
        return Ok(sessions::try_voters(cluster, target.group, request, timeout).await);
    }
    let group = target.group;
    let mut call = Call {
        cluster,
        group,
        request,
        is_sign_in: request.endpoint() == Endpoint::SignIn,
        is_for_gateway: is_gateway_call(request),
        last_error: must_forward(),
    };
    if (call.is_sign_in || call.is_for_gateway) && is_partitioned(cluster, group, &call.nodes()) {
        return Err(no_quorum(group));
    }
    let answer = cluster.forward(&mut call, timeout, &mut Doubt::default()).await?;
    answer.ok_or(call.last_error)
}

/// A client's request on its way to a voter.
struct Call<'a> {
    cluster: &'a Cluster,
    group: GroupId,
    request: &'a ForwardedCall,
    is_sign_in: bool,
    is_for_gateway: bool,
    /// The error to return if no voter takes the request.
    last_error: ServiceError,
}

impl Call<'_> {
    fn nodes(&self) -> Vec<NodeId> {
        if self.is_for_gateway {
            return secret_holders(self.cluster, self.group);
        }
        voters(self.cluster, self.group, self.is_sign_in.then_some(&self.request.source))
    }

    async fn try_at(&mut self, turn: Turn) -> Attempt<Option<ForwardCallResponse>> {
        let (cluster, group) = (self.cluster, self.group);
        // The voter responds before the attempt times out, so that waiting for a leader does not
        // put the request in doubt.
        let request = ForwardedCall {
            proposal_timeout_ms: millis(turn.timeout * 9 / 10),
            ..self.request.clone()
        };
        let overdue_at = cluster.platform.monotonic() + turn.timeout * 3 / 4;
        match send_to(cluster, group, request, turn).await {
            // That node does not vote in the group yet, or lacks the sealing key.
            Ok(response) if response.group == Some(group.0) => {
                self.last_error = must_forward();
                Attempt::Declined
            }
            // The account was migrated, and this node has not seen the migration yet.
            Ok(ForwardCallResponse { group: Some(other), .. }) => {
                self.group = GroupId(other);
                self.last_error = must_forward();
                Attempt::Redirected
            }
            Ok(response) => {
                self.last_error = no_quorum(group);
                classify(response, self.is_sign_in, cluster.platform.monotonic() >= overdue_at)
            }
            Err(PeerCallError::Unknown(_) | PeerCallError::Connect(..)) => {
                self.last_error = no_quorum(group);
                Attempt::Declined
            }
            Err(PeerCallError::Status(status)) if was_not_processed(&status) => {
                let message = format!("{}: {}", turn.node, status.message());
                self.last_error = ServiceError::new(Reason::NotReady, message);
                Attempt::Declined
            }
            Err(_) => Attempt::Unknown,
        }
    }
}

/// The answer is `None` if this node has become a voter.
impl forwarding::Request<Option<ForwardCallResponse>> for Call<'_> {
    fn policy(&self) -> Policy {
        let mut policy = Policy::new(Effect::Idempotent);
        if self.is_sign_in {
            // A sign-in step consumes its code, so the next voter must not overtake a slow one.
            policy.attempt_timeout *= 3;
        }
        policy
    }

    fn group(&self) -> GroupId {
        self.group
    }

    fn candidates(&self) -> Vec<NodeId> {
        self.nodes()
    }

    fn attempt(&mut self, turn: Turn) -> BoxFuture<'_, Attempt<Option<ForwardCallResponse>>> {
        Box::pin(self.try_at(turn))
    }

    fn before_retry(&self) -> Attempt<Option<ForwardCallResponse>> {
        match self.cluster.group(self.group) {
            Some(_) => Attempt::Refused(None),
            None => Attempt::Declined,
        }
    }
}

/// Sends `call` to one node, addressed to the latest generation of `group` that this node knows.
async fn send_to(
    cluster: &Cluster,
    group: GroupId,
    call: ForwardedCall,
    turn: Turn,
) -> Result<ForwardCallResponse, PeerCallError> {
    let request = ForwardCallRequest {
        call: Some(ForwardedCall { timeout_ms: millis(turn.remaining), ..call }),
        group: group.0,
        generation: cluster.generation(&cluster.views.load(), group),
    };
    let peers = cluster.peers();
    peers
        .transfer(turn.node, turn.timeout, |mut c| async move { c.forward_call(request).await })
        .await
}

/// Returns the other voters of `group`, the likely leader first. Sign-ins are instead spread by
/// `source`, so that voters share the password hashing and each source stays with one voter.
fn voters(cluster: &Cluster, group: GroupId, source: Option<&String>) -> Vec<NodeId> {
    let mut voters = cluster.candidates(group);
    voters.retain(|node| *node != cluster.me);
    if let Some(source) = source {
        voters
            .sort_by_cached_key(|voter| merkle::leaf([source.as_bytes(), &voter.0.to_be_bytes()]));
    }
    voters
}

/// Returns the other voters of `group`, the nearest first, and then the standbys, for a request
/// that needs only a secret.
fn secret_holders(cluster: &Cluster, group: GroupId) -> Vec<NodeId> {
    let mut voters = cluster.nearest_voters(group);
    voters.retain(|node| *node != cluster.me);
    // Standbys that lack a secret would otherwise pass a request around among themselves.
    if cluster.is_read_replica() && !cluster.config.standby {
        let view = cluster.views.load();
        for node in view.directory.standbys().map(NodeId) {
            if node != cluster.me && !voters.contains(&node) {
                voters.push(node);
            }
        }
    }
    voters
}

fn is_partitioned(cluster: &Cluster, group: GroupId, nodes: &[NodeId]) -> bool {
    let age = cluster.gossip().staleness(cluster.platform.monotonic(), &[group]);
    age.is_none_or(|age| age > PARTITIONED_AFTER.get())
        && nodes.iter().all(|node| cluster.peers().contact(*node).is_silent())
}

/// Returns true if the voter rejected the request without looking at it.
fn was_not_processed(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::FailedPrecondition
            | Code::PermissionDenied
            | Code::ResourceExhausted
            | Code::Unimplemented
    )
}
