//! Stops an operator from giving up on a node that is only cut off from its peers.
//!
//! A leaving node that stays silent is evicted, and waits no longer count it. That is right for a
//! lost node, but not for one that still serves its clients and cannot learn that it has left.

use std::time::Duration;

use tidegate_client::{Client, Credentials, Retries};
use tidegate_proto::propagation::v1::GetReplicationStatusRequest;
use tokio::time::{sleep, timeout};

use crate::{
    commands::{BoxError, GlobalOptions},
    profile::{self, Endpoint, Profile},
};

/// How long the node has to respond, and then to get in touch with its peers.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Fails if `node` responds to this command, but not to the node that `client` talks to.
pub(crate) async fn check(
    client: &Client,
    node: u64,
    globals: &GlobalOptions,
) -> Result<(), BoxError> {
    if !is_silent(client, node).await || !responds(&profile::read(&globals.profile)?, node).await {
        return Ok(());
    }
    // It may only just have started.
    sleep(RESPONSE_TIMEOUT).await;
    if !is_silent(client, node).await {
        return Ok(());
    }
    Err(format!(
        "n{node} is cut off from its peers but still serves clients, so it would keep accepting \
         revoked credentials. Stop or reconnect it, and retry. If it is not under your control, \
         use `tidegate cluster revoke-node {node}`"
    )
    .into())
}

async fn is_silent(client: &Client, node: u64) -> bool {
    let name = format!("n{node}");
    client.send(&GetReplicationStatusRequest {}).await.is_ok_and(|status| {
        status.nodes.iter().any(|peer| peer.node == name && !peer.alive && !peer.unknown)
    })
}

/// Returns true if `node` completes a TLS handshake.
///
/// Its response to a request proves nothing. A node that still serves other clients rejects a key
/// that was created after the cut, and is slow or not ready if it needs a voter to verify one.
async fn responds(profile: &Profile, node: u64) -> bool {
    let Some(endpoint) = profile.endpoints.iter().find(|e| e.id() == Some(node)) else {
        return false;
    };
    let anonymous = Credentials {
        access_key_id: String::new(),
        secret_access_key: String::new(),
        session_token: None,
    };
    let endpoints = [endpoint];
    let connect = profile::connect_with(profile, &endpoints, anonymous, Retries::default());
    let is_running = timeout(RESPONSE_TIMEOUT, connect).await.is_ok_and(|result| result.is_ok());
    is_running && !is_another_node(profile, endpoint).await
}

/// Returns true if another node says that it has taken over the endpoint's address.
async fn is_another_node(profile: &Profile, endpoint: &Endpoint) -> bool {
    // A read replica could reuse a session.
    if endpoint.untrusted && (profile.login.is_some() || profile.session_token.is_some()) {
        return false;
    }
    let query = async {
        let client = profile::connect_for_status(profile, endpoint).await.ok()?;
        client.send(&GetReplicationStatusRequest {}).await.ok()
    };
    let status = timeout(RESPONSE_TIMEOUT, query).await.ok().flatten();
    status.is_some_and(|status| status.node != endpoint.node)
}
