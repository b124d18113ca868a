//! Moves a Raft group's time back after wrong clocks have advanced it.

use tidegate_cluster::clock_status;
use tidegate_model::{
    CallerRef, Command, Envelope, Reply,
    command::{ResetTime, caller_kind},
};
use tidegate_proto::membership::v1 as pb;
use tidegate_replica::GroupId;
use tidegate_service::encoded_condition_keys;

use super::confirm_operator;
use crate::{context::ClusterContext, error::ApiError, ops::wire};

/// The caller is authorized by the clocks of this node and of the leader, never by the group's
/// time, so an operator's session works even if the group considers it expired. The reset then
/// ends that session.
pub(crate) async fn reset(
    cx: &ClusterContext,
    request: pb::ResetGroupTimeRequest,
) -> Result<pb::ResetGroupTimeResponse, ApiError> {
    let caller = confirm_operator(cx, ResetTime::ACTION, "*").await?;
    let (cluster, group) = (cx.cluster()?, GroupId(request.group));
    if cluster.views.load().directory.placement(group).is_none() {
        return Err(wire::no_such("group", &group.to_string()));
    }
    cx.forward_unless_voter(group)?;
    clock_status::check(cluster).await?;
    let (previous, started) = (clock_status::group_time(cluster, group)?, cx.now());
    cx.audit().note("previousTime", previous);
    let command =
        |moves_time| Some(Command::ResetTime(ResetTime { started: started.0, moves_time }));
    let first = Envelope {
        request_context: encoded_condition_keys(&caller),
        caller: Some(caller.reference),
        command: command(false),
        ..Envelope::default()
    };
    cx.submit(group, &first).await?;
    // The first entry was authorized and carries the audit record. It may have ended the caller's
    // session, so the cluster proposes the others.
    let system = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    for moves_time in [false, true] {
        let (caller, command) = (Some(system.clone()), command(moves_time));
        let envelope = Envelope { caller, command, ..Envelope::default() };
        loop {
            let (index, reply) = cluster.propose(group, &envelope, cx.remaining()).await?;
            cx.add_committed(&[(cluster.origin(group), index)].into_iter().collect());
            if reply.reply == Some(Reply::Done(true)) {
                break;
            }
        }
    }
    cx.wait_until_visible().await?;
    tracing::warn!(%group, %previous, time = %started, "reset the Raft group's time");
    Ok(pb::ResetGroupTimeResponse {
        previous_time: Some(wire::timestamp(previous)),
        time: Some(wire::timestamp(started)),
    })
}
