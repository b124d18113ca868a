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
pub(crate) mod node;
pub(crate) mod organization_members;
pub(crate) mod quotas;
pub(crate) mod recovery;

use tidegate_model::Command;
use tidegate_proto::common::v1::ResponseMetadata;
use tidegate_service::{Caller, ServiceError};

use super::wire;
use crate::context::Context;

/// Authorizes an operator, and returns the caller as of a strong read.
async fn confirm_operator(
    cx: &Context,
    action: &str,
    resource: &str,
) -> Result<Caller, ServiceError> {
    cx.authorize_operator(action, resource)?;
    cx.confirm(action, resource).await
}

/// Commits a command to the directory if the caller is an operator who is allowed `action` on `*`.
async fn commit_as_operator(
    cx: &Context,
    action: &str,
    command: Command,
) -> Result<Option<ResponseMetadata>, ServiceError> {
    let caller = confirm_operator(cx, action, "*").await?;
    let result = cx.commit_to_directory(&caller, command).await?;
    wire::write_metadata(cx, &result)
}

/// Declares that the request disconnects `node` from the cluster. If that is this node, its peers
/// may stop replicating to it before it receives the change, so it must not wait for it.
fn disconnects(cx: &Context, node: u64) {
    if node == cx.node().0 {
        cx.skip_visibility_wait();
    }
}
