//! Requests and cancels account migrations, and describes what they are waiting for.

use std::time::Duration;

use tidegate_base::{AccountId, Timeout};
use tidegate_model::{
    Reply,
    membership::{MembershipChange, MigrateAccount, ResumeMigration},
    record::AccountPlacement,
};
use tidegate_proto::membership::v1 as pb;
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError, is_operator};

use super::{accounts::parse_account_id, confirm_operator};
use crate::{
    consistency::ReadView,
    context::{ClusterContext, Context},
    error::ApiError,
    ops::wire,
};

/// How long the destination has to confirm its quorum. A new Raft group needs an election first.
const QUORUM_TIMEOUT: Timeout = Timeout::from_secs(3);
/// A Raft group that this node has not heard from for this long is described as having no quorum.
const QUORUM_SILENCE: Duration = Duration::from_secs(5);

/// Returns the migrations that the caller may see. Only operators see those of other accounts.
pub(super) fn describe(
    cx: &ClusterContext,
    view: &ReadView,
) -> Result<Vec<pb::AccountMigration>, ApiError> {
    let (caller, cluster) = (cx.caller()?, cx.cluster()?);
    let is_visible = |placement: &&AccountPlacement| {
        is_operator(view, caller) || placement.account == caller.account.as_u64()
    };
    let placements: Vec<_> = view.directory.migrations().filter(is_visible).collect();
    let mut unreachable = Vec::new();
    if placements.iter().any(|placement| placement.moved) {
        let peers = cluster.peers();
        let silent = peers.known().into_iter().filter(|node| peers.contact(*node).is_silent());
        unreachable.extend(silent.map(|node| node.0));
    }
    let lacks_quorum = |group: &u32| {
        view.staleness(cluster, &[GroupId(*group)]).is_none_or(|age| age > QUORUM_SILENCE)
    };
    let to_migration = |placement: &AccountPlacement| {
        let cancelable = placement.requested_group != 0;
        let (from, to) = if cancelable {
            (placement.group, placement.requested_group)
        } else {
            (placement.previous, placement.group)
        };
        let account = AccountId::from_u64(placement.account).ok();
        let needed = [GroupId::DIRECTORY.0, from, to].into_iter();
        let migration = pb::AccountMigration {
            account_id: format!("{:012}", placement.account),
            from,
            to,
            arrived: account.is_some_and(|account| view.group_of(account) == Ok(GroupId(to))),
            moved: placement.moved,
            cancelable,
            waiting_for: String::new(),
            groups_without_quorum: needed.filter(lacks_quorum).collect(),
            unreachable_nodes: if placement.moved { unreachable.clone() } else { Vec::new() },
        };
        let needs_upgrade = view.apply_version(GroupId(to)) < view.apply_version(GroupId(from));
        pb::AccountMigration { waiting_for: waiting_for(&migration, needs_upgrade), ..migration }
    };
    Ok(placements.into_iter().map(to_migration).collect())
}

/// Describes the condition for a migration's next step.
fn waiting_for(migration: &pb::AccountMigration, needs_upgrade: bool) -> String {
    let pb::AccountMigration { from, to, .. } = migration;
    let groups: Vec<_> = migration.groups_without_quorum.iter().map(|g| format!("g{g}")).collect();
    let nodes: Vec<_> = migration.unreachable_nodes.iter().map(|n| format!("n{n}")).collect();
    if !groups.is_empty() {
        format!("a quorum in {}", groups.join(", "))
    } else if !nodes.is_empty() {
        format!("{} to return, so that g{from} can delete its copy", nodes.join(", "))
    } else if migration.moved {
        format!("every node to catch up, so that g{from} can delete its copy")
    } else if needs_upgrade {
        format!("g{to} to reach the apply version of g{from}")
    } else if migration.cancelable {
        format!("the leader of g{from} to start the transfer")
    } else {
        format!("g{to} to receive the account")
    }
}

/// Fails if the directory has yet to resume a migration that a recovery discarded. Another one
/// would start from the source's copy, and lose the writes at the destination.
async fn check_no_lost_migration(cx: &Context, account: AccountId) -> Result<(), ServiceError> {
    let view = cx.current_view()?;
    // The directory accepts commands before it has recorded its recovery.
    let is_fenced = |placement: &AccountPlacement| {
        let source = view.groups.get(&placement.group);
        placement.requested_group != 0 && source.is_some_and(|group| group.has_fenced(placement))
    };
    if view.directory.account(account).is_some_and(is_fenced) {
        let message = format!("the migration of account {account} has already started; retry");
        return Err(ServiceError::new(Reason::NotReady, message));
    }
    if view.generation_ends(GroupId::DIRECTORY).is_empty() {
        return Ok(());
    }
    let view = cx.strong_view(&view.groups_of(account)).await?;
    let find = |placement| ResumeMigration::find(&view.directory, &view.groups, placement);
    let Some(lost) = view.directory.account(account).and_then(find) else { return Ok(()) };
    let message = format!(
        "the migration of account {account} to g{} is about to resume after a recovery; retry when \
         it has finished",
        lost.to
    );
    Err(ServiceError::new(Reason::NotReady, message))
}

/// Fails if the request would begin a migration to a Raft group that has no quorum.
async fn check_destination(
    cx: &ClusterContext,
    account: AccountId,
    to: GroupId,
) -> Result<(), ServiceError> {
    let view = cx.current_view()?;
    let is_new = |placement: &AccountPlacement| {
        placement.previous == 0 && placement.group != to.0 && placement.requested_group != to.0
    };
    // The directory decides about a repetition, a cancellation and an invalid request.
    if !view.directory.account(account).is_some_and(is_new) {
        return Ok(());
    }
    let Some(destination) = view.directory.placement(to) else { return Ok(()) };
    let timeout = QUORUM_TIMEOUT.get().min(cx.remaining());
    cx.cluster()?.read_index(to, timeout).await.map(drop).map_err(|mut error| {
        if error.reason == Reason::NoQuorum {
            let voters: Vec<_> = destination.members().map(|id| format!("n{id}")).collect();
            error.message = format!(
                "the destination {to} has no quorum among its voters ({})",
                voters.join(", ")
            );
        }
        error
    })
}

pub(crate) async fn migrate_account(
    cx: &ClusterContext,
    request: pb::MigrateAccountRequest,
) -> Result<pb::MigrateAccountResponse, ApiError> {
    let account = parse_account_id(&request.account_id)?;
    let caller = confirm_operator(cx, "tidegate:MigrateAccount", &cx.account_arn(account)).await?;
    check_no_lost_migration(cx, account).await?;
    check_destination(cx, account, GroupId(request.group)).await?;
    let change =
        MembershipChange::Move(MigrateAccount { account: account.as_u64(), group: request.group });
    let result = cx.commit_to_directory(&caller, change.into()).await?;
    let from = match &result.reply.reply {
        Some(Reply::AccountPlacement(placement)) if placement.requested_group != 0 => {
            placement.group
        }
        Some(Reply::AccountPlacement(placement)) => placement.previous,
        _ => 0,
    };
    Ok(pb::MigrateAccountResponse { from, metadata: wire::write_metadata(cx, &result)? })
}
