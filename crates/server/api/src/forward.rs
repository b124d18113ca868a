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

use http::{HeaderMap, HeaderValue};
use tidegate_authn::merkle;
use tidegate_base::Timeout;
use tidegate_cluster::{
    Cluster,
    peer_authz::{is_gateway_call, is_reachable},
    peer_choice::Turns,
    peers::PeerCallError,
    router::{LEADER_RETRY, no_quorum, unknown_outcome},
};
use tidegate_proto::peer::v1::{Endpoint, ForwardCallRequest, ForwardCallResponse, ForwardedCall};
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::{Reason, ServiceError};
use tonic::{Code, Status};

pub use self::encoding::{
    ForwardedRequest, ForwardedResponse, decode_request, encode_request, encode_response,
};
use crate::{error::ApiError, operation::Kind};

/// How long one voter gets before the next is tried. Doubled after each round, for slow links.
const ATTEMPT_TIMEOUT: Timeout = Timeout::from_secs(3);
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

/// Returns true if the error comes from the voter's own condition, so the next one may succeed.
fn should_try_next(response: &ForwardCallResponse) -> bool {
    let reason = voter_failure(response);
    matches!(reason, Some(Reason::AccountFenced | Reason::DiskFull | Reason::NotReady))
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
    let mut in_doubt = None;
    let result = send_in_turn(cluster, target.group, request, timeout, &mut in_doubt).await;
    let is_handled = matches!(&result, Ok(Some(response)) if voter_failure(response).is_none());
    match in_doubt {
        Some(group) if !is_handled => Err(unknown_outcome(group)),
        _ => result,
    }
}

/// Makes the attempts of [`send`]. Sets `in_doubt` to the group in which an attempt that got no
/// response may have committed.
async fn send_in_turn(
    cluster: &Cluster,
    mut group: GroupId,
    request: &ForwardedCall,
    timeout: Duration,
    in_doubt: &mut Option<GroupId>,
) -> Result<Option<ForwardCallResponse>, ServiceError> {
    // A sign-in step consumes its code, so a slow voter must not be overtaken by the next one.
    let is_sign_in = request.endpoint() == Endpoint::SignIn;
    let is_for_gateway = is_gateway_call(request);
    let nodes = |group| {
        if is_for_gateway {
            return secret_holders(cluster, group);
        }
        voters(cluster, group, is_sign_in.then_some(&request.source))
    };
    if (is_sign_in || is_for_gateway) && is_partitioned(cluster, group, &nodes(group)) {
        return Err(no_quorum(group));
    }
    let mut attempt_timeout =
        if is_sign_in { 3 * ATTEMPT_TIMEOUT.get() } else { ATTEMPT_TIMEOUT.get() };
    let deadline = cluster.platform.monotonic() + timeout;
    let mut last_error = must_forward();
    loop {
        let mut turns = cluster.in_turn(nodes(group));
        let mut rejection = None;
        while let Some(node) = turns.next() {
            let remaining = deadline.saturating_sub(cluster.platform.monotonic());
            if remaining.is_zero() {
                return Err(last_error);
            }
            let (request, wait) =
                (address(cluster, group, request), remaining.min(attempt_timeout));
            last_error = match send_to(&turns, node, request, wait).await {
                // That node does not vote in the group yet, or lacks the sealing key.
                Ok(response) if response.group == Some(group.0) => must_forward(),
                // The account was migrated, and this node has not seen the migration yet.
                Ok(ForwardCallResponse { group: Some(other), .. }) => {
                    group = GroupId(other);
                    last_error = must_forward();
                    rejection = None;
                    break;
                }
                Ok(response) if should_try_next(&response) && !is_sign_in => {
                    rejection = Some(response);
                    continue;
                }
                Ok(response) => return Ok(Some(response)),
                Err(PeerCallError::Unknown(_) | PeerCallError::Connect(..)) => no_quorum(group),
                Err(PeerCallError::Status(status)) if was_not_processed(&status) => {
                    ServiceError::new(Reason::NotReady, format!("{node}: {}", status.message()))
                }
                Err(_) => {
                    *in_doubt = Some(group);
                    unknown_outcome(group)
                }
            };
        }
        if rejection.is_some() && in_doubt.is_none() {
            return Ok(rejection);
        }
        attempt_timeout = attempt_timeout.saturating_mul(2);
        tokio::time::sleep(LEADER_RETRY).await;
        if cluster.platform.monotonic() >= deadline {
            return Err(last_error);
        }
        if cluster.group(group).is_some() {
            return Ok(None);
        }
    }
}

/// Addresses `call` to the latest generation of `group` that this node knows.
fn address(cluster: &Cluster, group: GroupId, call: &ForwardedCall) -> ForwardCallRequest {
    let generation = cluster.generation(&cluster.views.load(), group);
    ForwardCallRequest { call: Some(call.clone()), group: group.0, generation }
}

async fn send_to(
    turns: &Turns<'_>,
    node: NodeId,
    request: ForwardCallRequest,
    timeout: Duration,
) -> Result<ForwardCallResponse, PeerCallError> {
    turns.call(node, timeout, |mut client| async move { client.forward_call(request).await }).await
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
    // In a large cluster, a group's updates may arrive only through relays.
    let age = cluster.gossip().staleness(cluster.platform.monotonic(), &[group]);
    age.is_none_or(|age| age > PARTITIONED_AFTER.get())
        && !nodes.iter().any(|node| is_reachable(cluster, *node))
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
