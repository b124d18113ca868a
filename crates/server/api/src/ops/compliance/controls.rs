//! An account's controls, and the cluster-wide minimum.

use tidegate_audit::alarms;
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{
    AccountState, Command, Rejection, RejectionKind,
    compliance::{Control, ControlOperation, ControlUpdate, Controls, SetControlMinimum},
    resource::ResourceBody,
};
use tidegate_proto::compliance::v1 as pb;
use tidegate_replica::GroupId;
use tidegate_service::{ServiceError, View, control_preview, inactivity::Coverage};

use crate::{
    context::{ClusterContext, Context, ResourceRef},
    error::ApiError,
    ops::{admin::confirm_operator, iam::support::reply, wire},
};

/// Maximum number of effects that a preview lists.
const IMPACTS_MAX: usize = 1_000;
/// Maximum number of locked-out accounts that a preview or an error lists.
const LOCKOUTS_MAX: usize = 100;
/// The audit fact that lists the accounts whose lockout check was overridden.
const FORCED_ACCOUNTS: &str = "forcedAccounts";

pub(crate) async fn get(
    cx: &Context,
    _request: pb::GetControlsRequest,
) -> Result<pb::GetControlsResponse, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let states = Control::ALL.map(|control| pb::ControlState {
        control: control.name().to_owned(),
        since: account.control_since(control).map(|time| wire::timestamp(UnixMillis(time))),
    });
    let history = account.control_settings().into_iter().flat_map(|settings| &settings.history);
    let history = history.map(|change| pb::ControlChange {
        time: Some(wire::timestamp(UnixMillis(change.time))),
        changed_by: change.by.clone(),
        effective: Some(to_values(change.effective)),
    });
    Ok(pb::GetControlsResponse {
        effective: Some(to_values(account.controls())),
        account: Some(to_values(account.own_controls())),
        minimum: Some(to_values(account.control_minimum().controls)),
        states: states.into(),
        history: history.collect(),
        has_pci_sign_in_rules: account.is_pci(),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn preview(
    cx: &Context,
    request: pb::PreviewControlsRequest,
) -> Result<pb::PreviewControlsResponse, ApiError> {
    let (view, account) = cx.read(ResourceRef::Account).await?;
    let minimum = account.control_minimum().controls;
    let own = to_update(request.update).apply(account.own_controls(), minimum);
    let (after, now) = (own.map_err(ServiceError::from)?.stricter(minimum), cx.now().0);
    let mut preview = new_preview(&view, account.controls(), after, now);
    add_account(&mut preview, &view, &account, after, now);
    Ok(pb::PreviewControlsResponse {
        preview: Some(preview),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn set(
    cx: &Context,
    request: pb::SetControlsRequest,
) -> Result<pb::SetControlsResponse, ApiError> {
    let result = cx.commit(ControlOperation::Update(to_update(request.update)).into()).await?;
    let effective = match &reply!(result, Resource)?.body {
        Some(ResourceBody::ControlSettings(settings)) => Some(to_values(settings.effective())),
        _ => None,
    };
    Ok(pb::SetControlsResponse { effective, metadata: wire::write_metadata(cx, &result)? })
}

pub(crate) async fn get_minimum(
    cx: &Context,
    _request: pb::GetControlMinimumRequest,
) -> Result<pb::GetControlMinimumResponse, ApiError> {
    cx.authorize_operator("tidegate:GetControlMinimum", "*")?;
    let view = cx.view_of(&[GroupId::DIRECTORY]).await?;
    let minimum = view.directory.control_minimum();
    let pending = pending_accounts(&view, minimum.version).count();
    Ok(pb::GetControlMinimumResponse {
        minimum: Some(to_values(minimum.controls)),
        pending_accounts: u32::try_from(pending).unwrap_or(u32::MAX),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn preview_minimum(
    cx: &Context,
    request: pb::PreviewControlMinimumRequest,
) -> Result<pb::PreviewControlMinimumResponse, ApiError> {
    cx.authorize_operator("tidegate:PreviewControlMinimum", "*")?;
    // Lowering the minimum must not depend on every Raft group being available.
    let mut view = cx.view_of(&[GroupId::DIRECTORY]).await?;
    let before = view.directory.control_minimum().controls;
    let after = to_update(request.update).apply(before, Controls::default());
    let (after, now) = (after.map_err(ServiceError::from)?, cx.now().0);
    let mut preview = new_preview(&view, before, after, now);
    if after.stricter_than(before).next().is_some() {
        view = cx.view_of(&all_groups(&view)).await?;
        for id in active_accounts(&view).take_while(|_| !cx.is_cancelled()) {
            let account = view.account(id)?;
            add_account(&mut preview, &view, account, account.own_controls().stricter(after), now);
        }
    }
    Ok(pb::PreviewControlMinimumResponse {
        preview: Some(preview),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn set_minimum(
    cx: &ClusterContext,
    request: pb::SetControlMinimumRequest,
) -> Result<pb::SetControlMinimumResponse, ApiError> {
    let caller = confirm_operator(cx, "tidegate:SetControlMinimum", "*").await?;
    let view = cx.strong_view(&[GroupId::DIRECTORY]).await?;
    let (old, update) = (view.directory.control_minimum(), to_update(request.update));
    let new = update.apply(old.controls, Controls::default()).map_err(ServiceError::from)?;
    let groups = all_groups(&view);
    if new.stricter_than(old.controls).any(|control| control == Control::KeyAge) {
        let view = cx.strong_view(&groups).await?;
        let forced = check_lockouts(&view, new, request.force, cx.now().0)?;
        if !forced.is_empty() {
            cx.audit().note(FORCED_ACCOUNTS, list_accounts(&forced));
        }
    }
    let minimum = Some(to_values(new));
    if request.validate_only {
        return Ok(pb::SetControlMinimumResponse { minimum, metadata: None });
    }
    if let Some(change) = old.controls.weakening(new) {
        cx.audit().note(alarms::WEAKENED, format_args!("the cluster-wide minimum: {change}"));
    }
    let command = Command::SetControlMinimum(SetControlMinimum { update, version: old.version });
    let result = cx.commit_to_directory(&caller, command).await?;
    let index = result.position.map_or(0, |position| position.index);
    let directory = cx.cluster()?.origin(GroupId::DIRECTORY);
    let is_copied = |view: &View| {
        view.positions.get(directory) >= index
            && pending_accounts(view, view.directory.control_minimum().version).next().is_none()
    };
    let timeout_message = "the minimum is saved, but has not reached every account yet".to_owned();
    cx.wait_for_controller(is_copied, timeout_message).await?;
    cx.include_writes_of(&groups).await?;
    Ok(pb::SetControlMinimumResponse { minimum, metadata: wire::write_metadata(cx, &result)? })
}

fn all_groups(view: &View) -> Vec<GroupId> {
    view.directory.placements().map(|placement| GroupId(placement.group)).collect()
}

fn active_accounts(view: &View) -> impl Iterator<Item = AccountId> {
    let active = view.directory.accounts().filter(|account| account.active && !account.closing);
    active.filter_map(|account| AccountId::from_u64(account.account).ok())
}

/// Returns the accounts that are not known to have `version` of the minimum.
fn pending_accounts(view: &View, version: u64) -> impl Iterator<Item = AccountId> {
    active_accounts(view).filter(move |id| {
        !view.account(*id).is_ok_and(|account| account.control_minimum().version >= version)
    })
}

/// Returns the accounts that would be locked out, if `force` allows that. It never does for the
/// operator's account, without which the change could not be undone.
fn check_lockouts(
    view: &View,
    minimum: Controls,
    force: bool,
    now: u64,
) -> Result<Vec<AccountId>, ServiceError> {
    let operator = view.directory.cluster().map(|cluster| cluster.operator);
    let (mut forced, mut refused) = (Vec::new(), Vec::new());
    for id in active_accounts(view) {
        let account = view.account(id)?;
        if !account.would_lock_out(account.own_controls().stricter(minimum), now) {
            continue;
        }
        if force && operator != Some(id.as_u64()) {
            forced.push(id);
        } else {
            refused.push(id);
        }
    }
    if refused.is_empty() {
        return Ok(forced);
    }
    let message = format!(
        "This would lock out the last administrator of: {}. An administrator or the root user of \
         each account needs a new access key or a password first. The change can be forced on any \
         account except the operator's.",
        list_accounts(&refused)
    );
    Err(Rejection::new(RejectionKind::UnmodifiableEntity, message).into())
}

fn list_accounts(accounts: &[AccountId]) -> String {
    let mut names: Vec<_> = accounts.iter().take(LOCKOUTS_MAX).map(ToString::to_string).collect();
    if accounts.len() > LOCKOUTS_MAX {
        names.push(format!("and {} more", accounts.len() - LOCKOUTS_MAX));
    }
    names.join(", ")
}

fn new_preview(view: &View, before: Controls, after: Controls, now: u64) -> pb::ControlPreview {
    let mut warnings = Vec::new();
    if after.stricter_than(before).any(|control| control == Control::Inactivity) {
        warnings.extend(Coverage::of(view, now).missing_nodes.iter().map(|node| {
            format!("The last-used data of {node} is incomplete, so those listed may be in use.")
        }));
    }
    if let Some(change) = before.weakening(after) {
        warnings.push(format!("This weakens {change}, which raises an alarm."));
    }
    pb::ControlPreview {
        before: Some(to_values(before)),
        after: Some(to_values(after)),
        warnings,
        ..pb::ControlPreview::default()
    }
}

/// Adds the effects of changing an account's effective controls to `after`.
fn add_account(
    preview: &mut pb::ControlPreview,
    view: &View,
    account: &AccountState,
    after: Controls,
    now: u64,
) {
    for impact in control_preview::impacts(view, account, after, now) {
        preview.impact_count = preview.impact_count.saturating_add(1);
        if preview.impacts.len() < IMPACTS_MAX {
            preview.impacts.push(pb::ControlImpact {
                control: impact.control.name().to_owned(),
                subject: impact.subject,
                access_key_id: impact.access_key,
                effect: impact.effect,
            });
        }
    }
    if preview.locked_out_accounts.len() < LOCKOUTS_MAX && account.would_lock_out(after, now) {
        preview.locked_out_accounts.push(account.id().to_string());
    }
}

fn to_update(update: Option<pb::ControlUpdate>) -> ControlUpdate {
    let update = update.unwrap_or_default();
    ControlUpdate {
        inactive_days: update.inactive_days,
        inactive_warning_days: update.inactive_warning_days,
        key_age_days_max: update.key_age_days_max,
        require_mfa: update.require_mfa,
        require_root_reason: update.require_root_reason,
        preset: update.preset,
    }
}

fn to_values(controls: Controls) -> pb::ControlValues {
    pb::ControlValues {
        inactive_days: controls.inactive_days,
        inactive_warning_days: controls.inactive_warning_days,
        key_age_days_max: controls.key_age_days_max,
        require_mfa: controls.require_mfa,
        require_root_reason: controls.require_root_reason,
    }
}
