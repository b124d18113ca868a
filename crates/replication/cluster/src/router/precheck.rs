//! Checks that a leader runs against its own view before it appends a proposal to the log.

use std::sync::Arc;

use tidegate_base::AccountId;
use tidegate_model::{
    Command, Envelope, SetQuota,
    command::{ResetTime, caller_kind},
};
use tidegate_service::{
    Caller, Reason, ServiceError, View, account_arn, check_caller_status, check_foreign_lift,
    is_operator,
};

use crate::cluster::ClusterHandle;

/// Rejects a proposal from a quarantined caller, and unauthorized quarantine lifts, quota changes
/// and time resets. An unknown caller is left to the state machine, except for those three: they
/// can cross accounts, and nothing else checks them.
pub(super) fn check(cluster: &ClusterHandle, envelope: &Envelope) -> Result<(), ServiceError> {
    let Some(reference) = envelope.caller.clone().filter(|c| c.kind != caller_kind::SYSTEM) else {
        return Ok(());
    };
    let lift = match &envelope.command {
        Some(Command::LiftQuarantine(lift)) => Some(lift),
        _ => None,
    };
    let resets_time = matches!(envelope.command, Some(Command::ResetTime(_)));
    let crosses_accounts =
        lift.is_some() || resets_time || matches!(envelope.command, Some(Command::SetQuota(_)));
    let unknown = || {
        if crosses_accounts {
            Err(ServiceError::new(Reason::AccessDenied, "the caller is unknown to this node"))
        } else {
            Ok(())
        }
    };
    let view = cluster.views.load();
    let now = cluster.platform.wall();
    let Ok(account) = AccountId::from_u64(reference.account) else { return unknown() };
    let (Ok(state), Ok(group)) = (view.account(account), view.group_of(account)) else {
        return unknown();
    };
    let Ok(resolved) = state.resolve(&reference, now.0) else { return unknown() };
    check_caller_status(&view, state, &reference, &resolved, now)?;
    if !crosses_accounts {
        return Ok(());
    }
    let malformed = |_| ServiceError::new(Reason::ValidationError, "malformed request context");
    let context = envelope.context().map_err(malformed)?;
    let organization = view.organization();
    let state = Arc::clone(state);
    let caller =
        Caller { reference, account, group, state, resolved, context, organization, checks: None };
    match lift {
        Some(lift) => check_foreign_lift(&view, &caller, lift),
        None if resets_time => check_reset_time(&view, &caller),
        None => check_set_quota(&view, &caller, envelope.account),
    }
}

/// Rejects any caller except an operator who is allowed to set this account's quotas.
fn check_set_quota(view: &View, caller: &Caller, account: u64) -> Result<(), ServiceError> {
    let account = AccountId::from_u64(account)
        .map_err(|e| ServiceError::new(Reason::ValidationError, e.to_string()))?;
    if !is_operator(view, caller) {
        return Err(ServiceError::new(Reason::AccessDenied, "only operators can set quotas"));
    }
    tidegate_service::check(caller, SetQuota::ACTION, &account_arn(view, account))
}

/// Rejects any caller except an operator who is allowed to reset a Raft group's time.
fn check_reset_time(view: &View, caller: &Caller) -> Result<(), ServiceError> {
    if !is_operator(view, caller) {
        let message = "only operators can reset a Raft group's time";
        return Err(ServiceError::new(Reason::AccessDenied, message));
    }
    tidegate_service::check(caller, ResetTime::ACTION, "*")
}
