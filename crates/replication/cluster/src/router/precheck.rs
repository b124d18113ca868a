//! Checks that a leader runs against its own view before it appends a proposal to the log.

use tidegate_base::AccountId;
use tidegate_consensus::{ENTRY_MAX, Group, ProposeError};
use tidegate_model::{
    Command, Envelope,
    command::{ResetTime, caller_kind},
};
use tidegate_service::{
    Caller, Reason, ServiceError, View, account_arn, check_caller_status, check_foreign_lift,
    is_operator,
};

use crate::cluster::ClusterHandle;

/// Rejects a command that exceeds one row of the log, unless it is a change set. Only the apply
/// version of change sets guarantees that every voter can store such an entry.
pub(super) fn check_size(envelope: &Envelope, bytes: usize) -> Result<(), ServiceError> {
    if bytes <= ENTRY_MAX || matches!(envelope.command, Some(Command::ChangeSet(_))) {
        return Ok(());
    }
    Err(ServiceError::new(Reason::TooLarge, ProposeError::TooLarge(bytes).to_string()))
}

/// Rejects a command that is newer than the Raft group's apply version. A voter with an older build
/// could skip the part that it cannot decode, and apply the rest.
pub(super) fn check_version(
    cluster: &ClusterHandle,
    group: &Group,
    envelope: &Envelope,
) -> Result<(), ServiceError> {
    if envelope.command.is_some() {
        envelope.supported_command(cluster.views.load().apply_version(group.id()))?;
    }
    Ok(())
}

/// Rejects a claim on a Raft ID during a recovery of the directory. Until its last step, the new
/// generation would grant the same IDs as the old one.
pub(super) fn check_claim(
    cluster: &ClusterHandle,
    group: &Group,
    envelope: &Envelope,
) -> Result<(), ServiceError> {
    let is_recovering = || {
        let recorded = cluster.views.load().generation_ends(group.id()).len();
        recorded < group.identity().generation as usize
    };
    if matches!(envelope.command, Some(Command::ClaimLogs(_))) && is_recovering() {
        return Err(ServiceError::new(Reason::NotReady, "the recovery has not finished"));
    }
    Ok(())
}

/// Rejects a proposal from a quarantined caller, and unauthorized quarantine lifts, time resets
/// and operator commands. An unknown caller is left to the state machine, except for those three:
/// they can cross accounts, and nothing else checks them.
pub(super) fn check(cluster: &ClusterHandle, envelope: &Envelope) -> Result<(), ServiceError> {
    let Some(reference) = envelope.caller.as_ref().filter(|c| c.kind != caller_kind::SYSTEM) else {
        return Ok(());
    };
    let lift = match &envelope.command {
        Some(Command::LiftQuarantine(lift)) => Some(lift),
        _ => None,
    };
    let resets_time = matches!(envelope.command, Some(Command::ResetTime(_)));
    let operator_action = envelope.command.as_ref().and_then(Command::operator_action);
    let crosses_accounts = lift.is_some() || resets_time || operator_action.is_some();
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
    let (Ok(state), Ok(_)) = (view.account(account), view.group_of(account)) else {
        return unknown();
    };
    let Ok(resolved) = state.resolve(reference, now.0) else { return unknown() };
    check_caller_status(&view, state, reference, &resolved, now)?;
    if !crosses_accounts {
        return Ok(());
    }
    let malformed = |_| ServiceError::new(Reason::ValidationError, "malformed request context");
    let context = envelope.context().map_err(malformed)?;
    let caller = Caller::resolve(&view, state, reference.clone(), now, context)?;
    match (lift, operator_action) {
        (Some(lift), _) => check_foreign_lift(&view, &caller, lift),
        (None, Some(action)) => check_operator(&view, &caller, action, envelope.account),
        (None, None) => check_reset_time(&view, &caller),
    }
}

/// Rejects any caller except an operator who is allowed `action` on this account.
fn check_operator(
    view: &View,
    caller: &Caller,
    action: &str,
    account: u64,
) -> Result<(), ServiceError> {
    let account = AccountId::from_u64(account)
        .map_err(|e| ServiceError::new(Reason::ValidationError, e.to_string()))?;
    if !is_operator(view, caller) {
        let message = format!("only operators can perform {action}");
        return Err(ServiceError::new(Reason::AccessDenied, message));
    }
    tidegate_service::check_in(view, caller, action, &account_arn(view, account))
}

/// Rejects any caller except an operator who is allowed to reset a Raft group's time.
fn check_reset_time(view: &View, caller: &Caller) -> Result<(), ServiceError> {
    if !is_operator(view, caller) {
        let message = "only operators can reset a Raft group's time";
        return Err(ServiceError::new(Reason::AccessDenied, message));
    }
    tidegate_service::check(caller, ResetTime::ACTION, "*")
}
