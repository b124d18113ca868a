//! Quarantines principals and revokes role sessions.
//!
//! Both are written to the node-local log, so they work at any node and without a quorum. Lifting
//! a quarantine restores access, and therefore goes through the account's Raft group.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use prost::Message;
use tidegate_audit::alarms;
use tidegate_audit_log::pull;
use tidegate_authn::payload_hash;
use tidegate_base::{AccountId, UnixMillis};
use tidegate_cluster::clock_status;
use tidegate_model::{
    Command,
    membership::SetIssuing,
    node_local::{Authority, NodeLocalKey, Quarantine, target_kind},
    organization::OrganizationState,
};
use tidegate_proto::region::v1::{self as pb, quarantine_response::Event, target::Target};
use tidegate_replica::{Clock, CoverageScope, GroupId};
use tidegate_service::{
    self as service, QuarantineRequest, QuarantineTarget, Reason, ServiceError, View,
    quarantine_expiry::{describe_end, is_warning_due},
};

use super::{
    admin::accounts::parse_account_id,
    propagation::{Accounts, Progress, parse_timeout, track, track_with_followers},
    wire::{self, MessageStream},
};
use crate::{
    consistency::ReadView,
    context::{ClusterContext, Context},
    error::ApiError,
};

/// The number of hexadecimal digits in a quarantine ID.
const ID_DIGITS: usize = 32;

/// Quarantines a target, and then streams each node's acknowledgment.
pub(crate) async fn create(
    cx: &ClusterContext,
    request: pb::QuarantineRequest,
) -> Result<MessageStream<pb::QuarantineResponse>, ApiError> {
    let (cluster, caller) = (cx.cluster()?, cx.caller()?);
    let target = match request.target.and_then(|target| target.target) {
        Some(Target::PrincipalArn(arn)) => QuarantineTarget::Principal(arn),
        Some(Target::AccessKeyId(id)) => QuarantineTarget::AccessKey(id),
        Some(Target::AccountId(id)) => QuarantineTarget::Account(id),
        Some(Target::TenantAccountId(id)) => QuarantineTarget::Tenant(id),
        None => return Err(ApiError::invalid("the request must specify a target")),
    };
    let duration = request.duration.as_ref().map(wire::parse_duration).transpose()?;
    let input = QuarantineRequest {
        duration_ms: duration.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
        id: quarantine_id(cx, &request.request_id, &target)?,
        target,
        reason: request.reason,
    };
    let timeout = parse_timeout(cx, request.timeout.as_ref())?;
    let view = cluster.views.load();
    let quarantine = service::quarantine(&view, caller, &input, cx.node(), cx.now())?;
    let account = stored_in(&quarantine)?;
    share_with_member(cx, &view, account)?;
    alert_management(cx, &view, account, &quarantine);
    let key = NodeLocalKey::Quarantine(quarantine.account, quarantine.id.clone());
    let position = append(cx, key, &quarantine).await?;
    tracing::warn!(
        quarantine = quarantine.id,
        account = quarantine.account,
        issuer = quarantine.issuer,
        "quarantine created"
    );
    let remaining = service::residual_access(&view, caller, &quarantine).into_iter();
    let remaining = remaining
        .map(|r| pb::RemainingAccess { description: r.description, command: r.command })
        .collect();
    let accepted =
        Event::Accepted(pb::Quarantine { remaining, ..to_quarantine(&quarantine, false) });
    let progress = if request.wait_for_followers {
        let accounts =
            quarantine.tenant().map_or_else(|| Accounts::only(account), Accounts::of_tenant);
        track_with_followers(cx.api()?, accounts, Vec::new(), position, timeout)
    } else {
        track(Arc::clone(cluster), position, CoverageScope::All, timeout).boxed()
    };
    let progress = progress.try_filter_map(|progress| {
        futures::future::ready(Ok(match progress {
            Progress::Arrival(arrival) => Some(Event::Acknowledged(arrival)),
            Progress::Follower(_) => None,
            Progress::Finished(finished) => Some(Event::Finished(finished)),
        }))
    });
    let events = futures::stream::iter([Ok(accepted)]).chain(progress);
    Ok(events.map_ok(|event| pb::QuarantineResponse { event: Some(event) }).boxed())
}

pub(crate) async fn list(
    cx: &ClusterContext,
    request: pb::ListQuarantinesRequest,
) -> Result<pb::ListQuarantinesResponse, ApiError> {
    let (view, caller) = (ReadView::current(cx.cluster()?), cx.caller()?);
    // By default an operator lists all accounts, and anyone else their own.
    let account = match parse_account(&request.account_id)? {
        None if !service::is_operator(&view, caller) => Some(caller.account),
        account => account,
    };
    service::check_list(&view, caller, account)?;
    let active = service::list_quarantines(&view, account, cx.now());
    let items = active.iter().map(|item| (format!("{:012}/{}", item.0.account, item.0.id), item));
    let (page, next_page_token) = cx.page(request.page_size, &request.page_token, items)?;
    let describe = |(quarantine, is_imported): &(Arc<Quarantine>, bool)| {
        let others = active.iter().map(|(other, _)| &**other);
        pb::Quarantine {
            expires_soon: is_warning_due(quarantine, others, cx.now()),
            node_revoked: view.directory.is_revoked(quarantine.node),
            ..to_quarantine(quarantine, *is_imported)
        }
    };
    let quarantines = page.into_iter().map(describe).collect();
    let groups = account.map_or_else(|| vec![GroupId::DIRECTORY], |id| view.groups_of(id));
    let consistency_metadata = wire::read_metadata_for(cx, &view, &groups)?;
    let gaps = pull::gaps(cx.audit_log()?).into_iter();
    Ok(pb::ListQuarantinesResponse {
        quarantines,
        next_page_token,
        consistency_metadata,
        unsynchronized_nodes: gaps.map(|(node, ..)| node.to_string()).collect(),
    })
}

pub(crate) async fn lift(
    cx: &Context,
    request: pb::LiftQuarantineRequest,
) -> Result<pb::LiftQuarantineResponse, ApiError> {
    if request.revoked_node != 0 {
        return lift_all_of_node(cx, &request).await;
    }
    let caller = cx.caller()?;
    let account = parse_account(&request.account_id)?.unwrap_or(caller.account);
    let view = cx.current_view()?;
    let ids = &request.quarantine_ids;
    let command = service::lift(&view, caller, account, ids)?;
    let first = command.quarantines.first();
    let account = stored_in(
        first.ok_or_else(|| ApiError::invalid("the request must specify a quarantine"))?,
    )?;
    // Another account's Raft group cannot look up the caller when it applies the command.
    let caller = if account == caller.account {
        caller.clone()
    } else {
        cx.confirm_with(|view, caller| service::check_foreign_lift(view, caller, &command)).await?
    };
    share_with_member(cx, &view, account)?;
    let result = cx.commit_to_account(&caller, account, Command::LiftQuarantine(command)).await?;
    Ok(pb::LiftQuarantineResponse { metadata: wire::write_metadata(cx, &result)? })
}

/// Lifts every quarantine that a revoked node wrote. This is one write to the directory, so it does
/// not depend on their number, and spares another node's quarantine with the same ID.
async fn lift_all_of_node(
    cx: &Context,
    request: &pb::LiftQuarantineRequest,
) -> Result<pb::LiftQuarantineResponse, ApiError> {
    let action = "tidegate:LiftQuarantine";
    cx.authorize_operator(action, "*")?;
    if !request.account_id.is_empty() || !request.quarantine_ids.is_empty() {
        return Err(ApiError::invalid(
            "a request that lifts the quarantines of a node cannot specify an account or IDs",
        ));
    }
    let caller = cx.confirm(action, "*").await?;
    let command = SetIssuing {
        node: request.revoked_node,
        revoke: true,
        lift_quarantines: true,
        ..SetIssuing::default()
    };
    let result = cx.commit_to_directory(&caller, Command::SetIssuing(command)).await?;
    Ok(pb::LiftQuarantineResponse { metadata: wire::write_metadata(cx, &result)? })
}

pub(crate) async fn revoke_sessions_before(
    cx: &ClusterContext,
    request: pb::RevokeSessionsBeforeRequest,
) -> Result<pb::RevokeSessionsBeforeResponse, ApiError> {
    let before = request.issued_before.as_ref().map(wire::parse_timestamp).transpose()?;
    let (view, node, now) = (cx.current_view()?, cx.node(), cx.now());
    let (account, revocation) =
        service::revoke_sessions_before(&view, cx.caller()?, &request.role_arn, before, node, now)?;
    share_with_member(cx, &view, account)?;
    let (account_id, role) = (account.as_u64(), &revocation.role);
    let is_trusted = service::claim_validator(&view, view.account(account)?);
    let cutoff =
        revocation.before.max(view.region.revoked_before(account_id, role, now.0, &is_trusted));
    let rank = Authority::of(&view.directory, cx.caller()?.account, account);
    let writer = (node, rank.unwrap_or(Authority::Account));
    let slot = view.region.revocation_key(account_id, role, writer, now.0);
    let (key, stored) = slot.ok_or_else(|| {
        let message = format!("{node} has too many future revocations; try another node");
        ServiceError::new(Reason::NotReady, message)
    })?;
    // A record of another node or rank may become invalid, so it does not make the write redundant.
    if revocation.before > stored {
        append(cx, key, &revocation).await?;
    }
    Ok(pb::RevokeSessionsBeforeResponse {
        issued_before: Some(wire::timestamp(UnixMillis(cutoff))),
    })
}

fn stored_in(quarantine: &Quarantine) -> Result<AccountId, ServiceError> {
    AccountId::from_u64(quarantine.account)
        .map_err(|_| ServiceError::internal("invalid account in a quarantine"))
}

/// Gives `account` a copy of the audit record if the caller acts as its management account.
fn share_with_member(cx: &Context, view: &View, account: AccountId) -> Result<(), ServiceError> {
    let authority = Authority::of(&view.directory, cx.caller()?.account, account);
    if authority == Some(Authority::Organization) {
        cx.audit().note(alarms::MEMBER_ACCOUNT, account);
    }
    Ok(())
}

/// Raises an alarm in the management account of `account`. Every target does, because a session's
/// key ID does not reveal its role. The alarm has the quarantine's ID, which is needed to resume a
/// sink even after the quarantine has expired.
fn alert_management(cx: &Context, view: &View, account: AccountId, quarantine: &Quarantine) {
    let manager =
        view.directory.organization_of(account).map(OrganizationState::management_account);
    if let Some((manager, target)) =
        manager.filter(|id| *id != account).zip(quarantine.target.as_ref())
    {
        let (id, until) = (&quarantine.id, describe_end(quarantine));
        let change = format!("added quarantine {id} of {} until {until}", target.arn);
        cx.audit().note(alarms::MANAGEMENT_ACCOUNT, manager);
        cx.audit().note(alarms::MEMBER_QUARANTINE, change);
    }
}

/// Appends a record to the node-local log and returns its position. The record is visible at this
/// node on return; waiting for other nodes would fail during a partition.
async fn append(
    cx: &ClusterContext,
    key: NodeLocalKey,
    value: &impl Message,
) -> Result<Clock, ServiceError> {
    // Other nodes would consider a record with a wrong time expired or not yet in effect.
    clock_status::check(cx.cluster()?).await?;
    cx.run_to_completion();
    let dot = cx.cluster()?.local_log().append(vec![(key, value.encode_to_vec().into())]).await?;
    let position = Clock::from_iter([(dot.origin, dot.sequence)]);
    cx.add_committed(&position);
    Ok(position)
}

/// Returns a random ID or, for an idempotent request, one derived from the key. The hash covers the
/// caller's ARN, so that one principal cannot consume another's IDs.
fn quarantine_id(
    cx: &Context,
    key: &str,
    target: &QuarantineTarget,
) -> Result<String, ServiceError> {
    if key.is_empty() {
        return Ok(hex::encode(cx.random_id()));
    }
    let arn = &cx.caller()?.resolved.principal.arn;
    // Retries may reach another build, so this encoding must not change.
    let (kind, name) = match target {
        QuarantineTarget::Principal(name) => ("principal", name),
        QuarantineTarget::AccessKey(name) => ("access-key", name),
        QuarantineTarget::Account(name) => ("account", name),
        QuarantineTarget::Tenant(name) => ("tenant", name),
    };
    let hash = payload_hash(format!("quarantine v1\0{arn}\0{key}\0{kind}\0{name}").as_bytes());
    Ok(hash.chars().take(ID_DIGITS).collect())
}

fn parse_account(text: &str) -> Result<Option<AccountId>, ApiError> {
    (!text.is_empty()).then(|| parse_account_id(text)).transpose()
}

fn to_quarantine(quarantine: &Quarantine, imported: bool) -> pb::Quarantine {
    let target = quarantine.target.clone().unwrap_or_default();
    let tenant = quarantine.tenant();
    let is_key = target.kind == target_kind::ACCESS_KEY;
    let is_principal = target.kind == target_kind::PRINCIPAL;
    pb::Quarantine {
        quarantine_id: quarantine.id.clone(),
        account_id: format!("{:012}", tenant.map_or(quarantine.account, AccountId::as_u64)),
        covers_tenant: tenant.is_some(),
        target_arn: target.arn,
        principal_id: if is_principal { target.id.clone() } else { String::new() },
        access_key_id: if is_key { target.id } else { String::new() },
        reason: quarantine.reason.clone(),
        issued_by: quarantine.issuer.clone(),
        issue_date: Some(wire::timestamp(UnixMillis(quarantine.issued))),
        expire_date: quarantine.expiry().map(|expiry| wire::timestamp(UnixMillis(expiry))),
        node: format!("n{}", quarantine.node),
        imported,
        ..pb::Quarantine::default()
    }
}
