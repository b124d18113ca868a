//! Operations that administer the cluster: accounts, quotas, nodes, Raft groups and backups.
//!
//! Most are restricted to the operator's account. Those that change anything authorize twice: first
//! on the local view, which is cheap, and then after a strong read (see [`Context::confirm`]).

pub(crate) mod access_keys;
pub(crate) mod accounts;
pub(crate) mod backup;
pub(crate) mod cluster;
pub(crate) mod development;
pub(crate) mod group_time;
pub(crate) mod membership;
pub(crate) mod migration;
pub(crate) mod node;
pub(crate) mod organization_members;
pub(crate) mod quotas;
pub(crate) mod recovery;
mod serve;
pub(crate) mod spares;

use tidegate_controllers::sealing_keys::can_decrypt_secrets;
use tidegate_model::Command;
use tidegate_proto::common::v1::ResponseMetadata;
use tidegate_service::{Caller, Reason, ServiceError};

use super::wire;
use crate::context::Context;

/// Authorizes an operator, and returns the caller as of a strong read.
pub(super) async fn confirm_operator(
    cx: &Context,
    action: &str,
    resource: &str,
) -> Result<Caller, ServiceError> {
    cx.authorize_operator(action, resource)?;
    cx.confirm(action, resource).await
}

/// Commits a command to the directory if the caller is an operator who is allowed `action` on `*`.
pub(super) async fn commit_as_operator(
    cx: &Context,
    action: &str,
    command: Command,
) -> Result<Option<ResponseMetadata>, ServiceError> {
    let caller = confirm_operator(cx, action, "*").await?;
    let result = cx.commit_to_directory(&caller, command).await?;
    wire::write_metadata(cx, &result)
}

/// When a node that a request names starts to vote.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Promotion {
    Immediate,
    /// The node can start later. The group's leader checks its sealing keys then.
    AfterCatchUp,
}

/// Checks that the caller may make `nodes` voters, and that they can serve as voters. Returns the
/// caller as of a strong read.
async fn check_new_voters(
    cx: &Context,
    nodes: &[u64],
    promotion: Promotion,
) -> Result<Caller, ServiceError> {
    let caller = confirm_operator(cx, "tidegate:ChangeVoters", "*").await?;
    check_can_vote(cx, nodes, promotion)?;
    Ok(caller)
}

/// Checks that `nodes` can serve as voters.
fn check_can_vote(cx: &Context, nodes: &[u64], promotion: Promotion) -> Result<(), ServiceError> {
    let view = cx.current_view()?;
    let directory = &view.directory;
    // A change can always be canceled by naming the old voters.
    let is_new = |id| !directory.placements().any(|p| p.settled_voters.contains(&id));
    for node in directory.nodes().filter(|node| nodes.contains(&node.id) && is_new(node.id)) {
        let has_started = node.apply_version_max != 0;
        let problem = if directory.is_revoked(node.id) {
            "it is permanently revoked"
        } else if (has_started || promotion == Promotion::Immediate)
            && !can_decrypt_secrets(&view, node.id)
        {
            "it has not reported the sealing key. Set `sealing_key` there, start or restart the \
             node, and try again"
        } else {
            continue;
        };
        let message = format!("n{} cannot become a voter, because {problem}", node.id);
        return Err(ServiceError::new(Reason::ValidationError, message));
    }
    Ok(())
}

/// Declares that the request disconnects `node` from the cluster. If that is this node, its peers
/// may stop replicating to it before it receives the change, so it must not wait for it.
fn disconnects(cx: &Context, node: u64) {
    if node == cx.node().0 {
        cx.skip_visibility_wait();
    }
}
