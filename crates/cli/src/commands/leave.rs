//! Takes a node out permanently: `cluster decommission` and `cluster revoke-node`.
//!
//! Each command first reads how far the node has got, so repeating it finishes the job.

pub(super) mod cut_off;

use std::{process::ExitCode, time::Duration};

use clap::ArgMatches;
use tidegate_client::Client;
use tidegate_proto::{
    cluster::v1::{Node, RegisterNodeRequest, RemoveNodeRequest, SetIssuingRequest},
    membership::v1::{DescribeMembershipRequest, ListEndpointsRequest, RetireNodeRequest},
};
use tokio::time::{Instant, sleep, timeout_at};

use super::{
    BoxError, GlobalOptions, call,
    output::{notice, print_result},
    quarantine::revoked_node,
    refresh,
    report::exit_code,
    verbs::Verb,
};
use crate::{
    init::{Layout, topology},
    profile,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A node's place in the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Member,
    Evicted,
    Removed,
    NeverJoined,
    /// The node never joined, and this command has just registered its ID.
    Withdrawn,
    /// The responding node cannot tell.
    Unknown,
}

pub(super) fn handles(verb: &Verb) -> bool {
    verb.noun == "cluster" && matches!(verb.name, "decommission" | "revoke-node")
}

async fn standing(client: &Client, node: u64) -> Standing {
    let Ok(list) = client.send(&ListEndpointsRequest {}).await else { return Standing::Unknown };
    if list.removed.contains(&node) {
        Standing::Removed
    } else if list.evicted.contains(&node) {
        Standing::Evicted
    } else if list.endpoints.is_empty()
        || list.untrusted.contains(&node)
        || list.endpoints.iter().any(|endpoint| endpoint.id == node)
    {
        Standing::Member
    } else {
        Standing::NeverJoined
    }
}

/// Connects to other nodes than `node`, which may be compromised or about to stop responding,
/// unless `--at` is set or there are no others.
async fn connect_without(node: u64, globals: &GlobalOptions) -> Result<Client, BoxError> {
    let mut profile = profile::read(&globals.profile)?;
    let has_others = profile.endpoints.iter().any(|e| !e.untrusted && e.id() != Some(node));
    if globals.at.is_empty() && has_others {
        profile.endpoints.retain(|endpoint| endpoint.id() != Some(node));
    }
    refresh::connect(profile, globals).await
}

pub(super) async fn remove(client: &Client, node: u64) -> Result<(), BoxError> {
    client.send(&RemoveNodeRequest { request_id: tidegate_client::request_id(), id: node }).await?;
    Ok(())
}

/// Runs one of the commands that [`handles`] accepts.
pub(super) async fn run(
    verb: &Verb,
    matches: &ArgMatches,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let is_revocation = verb.name == "revoke-node";
    let node = if is_revocation {
        call::request::<SetIssuingRequest>(verb, matches, globals)?.id
    } else {
        call::request::<RetireNodeRequest>(verb, matches, globals)?.id
    };
    let client = connect_without(node, globals).await?;
    if !is_revocation {
        Box::pin(cut_off::check(&client, node, globals)).await?;
    }
    let mut standing = standing(&client, node).await;
    if standing == Standing::NeverJoined
        && let Some(invited) = find_invited(node, globals)?
    {
        claim_id(&client, &invited).await?;
        notice!("n{node} never joined, and no longer can. Its invitation still contains keys.");
        standing = Standing::Withdrawn;
    }
    let send = || Box::pin(call::run_on(&client, verb, matches, globals));
    let finished = || print_result(globals.output, &serde_json::json!({}), String::new);
    let mut code = ExitCode::SUCCESS;
    match standing {
        _ if is_revocation => {
            let quarantines = revoked_node::written_by(&client, node).await;
            code = send().await?;
            revoked_node::report(&client, node, quarantines).await;
            remove_revoked(&client, node).await;
        }
        Standing::Removed => {
            notice!("n{node} has already left the cluster.");
            finished()?;
        }
        Standing::Evicted | Standing::Withdrawn => {
            remove(&client, node).await?;
            notice!("n{node} has left the cluster.");
            finished()?;
        }
        _ => {
            code = send().await?;
            if code == ExitCode::SUCCESS && !wait_until_gone(&client, node, *globals.timeout).await
            {
                code = ExitCode::from(exit_code::NOT_PROPAGATED);
            }
        }
    }
    refresh::after_change(&client, &globals.profile).await;
    Ok(code)
}

/// Registers an invited node in the operator's name, so that its invitation can no longer do so.
pub(super) async fn claim_id(client: &Client, node: &topology::Node) -> Result<(), BoxError> {
    // Without a client address, the machine does not mistake the entry for its own.
    let node = Node {
        id: node.id,
        region: node.region.clone(),
        peer_address: node.address(node.ports.peer),
        client_address: String::new(),
    };
    let request =
        RegisterNodeRequest { request_id: tidegate_client::request_id(), node: Some(node) };
    client.send(&request).await?;
    Ok(())
}

/// Returns a node from the topology of the profile's `admin` directory.
fn find_invited(node: u64, globals: &GlobalOptions) -> Result<Option<topology::Node>, BoxError> {
    let profile = profile::read(&globals.profile)?;
    let Some(layout) = Layout::of_profile(&globals.profile, &profile) else { return Ok(None) };
    Ok(layout.topology()?.nodes.into_iter().find(|listed| listed.id == node))
}

/// Removes a node that was just revoked, or says what that takes. The revocation stands either way.
async fn remove_revoked(client: &Client, node: u64) {
    let members = client.send(&DescribeMembershipRequest {}).await.map(|response| response.nodes);
    let member = members.iter().flatten().find(|member| member.id == node);
    if member.is_some_and(|member| matches!(member.role.as_str(), "voter" | "learner")) {
        notice!(
            "n{node} is revoked, and counts as a voter that is down. Replace it with `tidegate \
             invite KEY --voter REGION=HOST --replace {node}`."
        );
    } else if member.is_none() && members.is_ok() {
        notice!("n{node} is revoked, and has left the cluster.");
    } else if let Err(error) = remove(client, node).await {
        notice!("warning: n{node} is revoked, but removing it failed: {error}");
    } else {
        notice!("n{node} is revoked, and has left the cluster.");
    }
    notice!("Now replace the keys that it had; see docs/concepts/threat-model.md.");
}

/// Waits until a decommissioned node has left. Returns `false` if it is still a member after
/// `timeout`.
async fn wait_until_gone(client: &Client, node: u64, timeout: Duration) -> bool {
    let deadline = Instant::now() + timeout;
    let is_member = async || {
        let members = client.send(&DescribeMembershipRequest {}).await;
        members.map(|members| members.nodes.iter().any(|member| member.id == node))
    };
    while let Ok(result) = timeout_at(deadline, is_member()).await {
        match result {
            Ok(false) => {
                notice!("n{node} has left the cluster. Stop it, and erase its disk and keys.");
                return true;
            }
            Err(error) if !error.retryable() => {
                notice!("n{node} is leaving, but reading its progress failed: {error}");
                return true;
            }
            Ok(true) | Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
    notice!("Timed out. n{node} is still leaving; repeat the command to keep waiting.");
    false
}
