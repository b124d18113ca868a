//! Forwards whole requests to a voter.
//!
//! Voters do not trust other nodes to authenticate clients. A node that does not vote in an
//! account's Raft group therefore proposes nothing for it: it sends the original request, with its
//! signature, to a voter that verifies it again. See
//! `docs/adr/0010-no-secrets-on-read-replicas.md`.

mod encoding;
pub mod sessions;
pub mod signing_keys;
#[cfg(test)]
mod tests;

use core::time::Duration;

use tidegate_authn::merkle;
use tidegate_cluster::{
    Cluster,
    peer_authz::is_reachable,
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

/// How long one voter gets before the next is tried. Doubled after each round, for slow links.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// A sign-in fails immediately if the node has had no contact with the account's Raft group for
/// this long.
const PARTITIONED_AFTER: Duration = Duration::from_secs(3);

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

/// Sends a request to the target's voters in turn until one responds or `timeout` expires.
/// Resending is safe because every voter derives the same idempotency keys from it.
///
/// Returns `None` if this node should respond itself: it has become a voter of the group, or the
/// target is optional and no voter succeeded.
pub(crate) async fn send(
    cluster: &Cluster,
    target: Target,
    request: &ForwardedCall,
    timeout: Duration,
) -> Result<Option<ForwardCallResponse>, ServiceError> {
    let mut group = target.group;
    if target.is_optional {
        return Ok(sessions::try_voters(cluster, group, request, timeout).await);
    }
    // A sign-in step consumes its code, so a slow voter must not be overtaken by the next one.
    let is_sign_in = request.endpoint() == Endpoint::SignIn;
    if is_sign_in && is_partitioned(cluster, group) {
        return Err(no_quorum(group));
    }
    let mut attempt_timeout = if is_sign_in { 3 * ATTEMPT_TIMEOUT } else { ATTEMPT_TIMEOUT };
    let deadline = cluster.platform.monotonic() + timeout;
    let mut last_error = must_forward();
    loop {
        for node in voters(cluster, group, is_sign_in.then_some(&request.source)) {
            let remaining = deadline.saturating_sub(cluster.platform.monotonic());
            if remaining.is_zero() {
                return Err(last_error);
            }
            last_error = match send_to(cluster, node, request, remaining.min(attempt_timeout)).await
            {
                // The account was migrated, and this node has not seen the migration yet.
                Ok(ForwardCallResponse { group: Some(other), .. }) => {
                    group = GroupId(other);
                    last_error = must_forward();
                    break;
                }
                Ok(response) => return Ok(Some(response)),
                Err(PeerCallError::Unknown(_) | PeerCallError::Connect(..)) => no_quorum(group),
                Err(PeerCallError::Status(status)) if was_not_processed(&status) => {
                    ServiceError::new(Reason::NotReady, format!("{node}: {}", status.message()))
                }
                Err(_) => unknown_outcome(group),
            };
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

async fn send_to(
    cluster: &Cluster,
    node: NodeId,
    request: &ForwardedCall,
    timeout: Duration,
) -> Result<ForwardCallResponse, PeerCallError> {
    let request = ForwardCallRequest { call: Some(request.clone()) };
    cluster
        .peers()
        .call(node, timeout, |mut client| async move { client.forward_call(request).await })
        .await
}

/// Returns the other voters of `group`, the likely leader first. Sign-ins are instead spread by
/// `source`, so that voters share the password hashing and each source stays with one voter.
fn voters(cluster: &Cluster, group: GroupId, source: Option<&String>) -> Vec<NodeId> {
    let mut voters = cluster.candidates(group);
    voters.retain(|node| *node != cluster.me);
    if let Some(source) = source {
        voters.sort_by_cached_key(|voter| {
            (
                !is_reachable(cluster, *voter),
                merkle::leaf([source.as_bytes(), &voter.0.to_be_bytes()]),
            )
        });
    }
    voters
}

fn is_partitioned(cluster: &Cluster, group: GroupId) -> bool {
    // In a large cluster, a group's updates may arrive only through relays.
    let age = cluster.gossip().staleness(cluster.platform.monotonic(), &[group]);
    age.is_none_or(|age| age > PARTITIONED_AFTER)
        && !cluster.candidates(group).into_iter().any(|voter| is_reachable(cluster, voter))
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
