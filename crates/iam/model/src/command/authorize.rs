//! Authorizes a command at its log index, including the restrictions that no policy can override.

use std::sync::Arc;

use tidegate_policy::{Budget, Context, PrincipalKind};

use super::{
    ChangeSignIn, CredentialChange, CredentialKind, Effect, ImportAccessKey, LiftQuarantine,
    SetQuota, SignInChange, SignInStep, effect::credential_changes,
};
use crate::{
    AccountState, CallerRef, Command, Envelope, Rejection, RejectionKind, RequiredPermission,
    ResolvedCaller, ResourceKind, check_reserved_tags,
    permissions::{guardrail_digest, reauthorize},
    record::{
        caller::caller_kind, mfa::as_mfa_device, node_local::target_kind,
        sign_in::sign_in_session_name,
    },
    state::caller::origins::Origins,
    state::node_local::{
        rules::check_can_lift,
        status::{QuarantineSubject, find_quarantine, is_session_revoked},
    },
};

impl Command {
    /// Returns the action that lets an operator apply this command to any account, if there is one.
    /// The proposing leader must check it on the account's root ARN.
    pub fn operator_action(&self) -> Option<&'static str> {
        match self {
            Self::SetQuota(_) => Some(SetQuota::ACTION),
            Self::ImportAccessKey(_) => Some(ImportAccessKey::ACTION),
            _ => None,
        }
    }
}

/// Rejects IAM commands from federated user sessions and from user sessions created without MFA
/// (AWS, "Comparing the AWS STS API operations").
fn check_session_can_call_iam(caller: &CallerRef, command: &Command) -> Result<(), Rejection> {
    let is_iam_command = !matches!(
        command,
        Command::UseMfaCode(_) | Command::LiftQuarantine(_) | Command::SetQuota(_)
    );
    let can_call_iam = match caller.kind {
        caller_kind::FEDERATED_SESSION => false,
        caller_kind::USER_SESSION => {
            caller.mfa_at.is_some() || sign_in_session_name(&caller.lineage).is_some()
        }
        _ => true,
    };
    if can_call_iam || !is_iam_command {
        return Ok(());
    }
    Err(Rejection::new(
        RejectionKind::InvalidClientTokenId,
        "The session cannot call IAM: it was created without MFA or for a federated user.",
    ))
}

/// Allows only the root user to change the root user's credentials. Otherwise a caller could become
/// the root user by creating a key for it, or get unlimited password guesses by unlocking it.
fn check_root_credentials_access(
    change: CredentialChange,
    kind: CredentialKind,
    caller: &CallerRef,
    resolved: &ResolvedCaller,
) -> Result<(), Rejection> {
    if kind == CredentialKind::Password && change.gives_caller_a_secret() {
        return check_caller_is_root(caller);
    }
    if resolved.principal.kind == PrincipalKind::Root {
        return Ok(());
    }
    Err(Rejection::invalid("Must specify userName when calling with non-User credentials"))
}

/// Enforces the restrictions that no policy can override: commands that the caller's kind of
/// session cannot use, the root user's credentials, and other users' MFA codes and passwords.
///
/// The serving node calls this before it checks a secret, and `apply` calls it again at the
/// command's log index.
pub fn check_command(
    account: &AccountState,
    caller: &CallerRef,
    resolved: &ResolvedCaller,
    command: &Command,
) -> Result<(), Rejection> {
    check_session_can_call_iam(caller, command)?;
    for effect in command.effects() {
        if let Effect::Credential(change, kind, owner) = effect {
            let user = owner.user(account);
            if change == CredentialChange::Rotate {
                check_own_password(user, resolved)?;
            }
            if user == Some("") {
                check_root_credentials_access(change, kind, caller, resolved)?;
            }
        } else if let Effect::UsesMfaCode(device) = effect {
            check_device_owner(account, device, caller, resolved)?;
        } else if let Effect::RootRecovery = effect {
            check_caller_is_root(caller)?;
        }
    }
    Ok(())
}

/// Authorizes the command against the state at this log index.
pub(super) fn check_caller(
    account: &AccountState,
    envelope: &Envelope,
    command: &Command,
    time: u64,
    budget: Budget<'_>,
) -> Result<(), Rejection> {
    let Some(caller) = &envelope.caller else {
        return Err(Rejection::denied("The request has no caller."));
    };
    let is_sign_in_endpoint = caller.kind == caller_kind::SIGN_IN_ENDPOINT
        && matches!(
            command,
            Command::SignIn(c) if !matches!(c.step, Some(SignInStep::RecoverRootOffline(_)))
        );
    if caller.kind == caller_kind::SYSTEM || is_sign_in_endpoint {
        return Ok(());
    }
    // For a caller in another account, no Raft group has both accounts, so the proposing leader
    // has already authorized the command.
    if caller.account != envelope.account
        && !matches!(command, Command::LiftQuarantine(c) if c.outranks_account)
        && command.operator_action().is_none()
    {
        let message = format!(
            "The caller's account {:012} is not the account {:012}.",
            caller.account, envelope.account
        );
        return Err(Rejection::denied(message));
    }
    if caller.account != envelope.account {
        return Ok(());
    }
    let resolved = account.resolve(caller, time)?.for_apply();
    check_not_quarantined_or_revoked(account, caller, &resolved, time)?;
    account
        .check_caller_user(caller, &resolved.principal.entity_id, time)
        .map_err(|d| Rejection::new(RejectionKind::InvalidClientTokenId, d.to_string()))?;
    if let Command::LiftQuarantine(lift) = command {
        check_lift(account, lift, caller, &resolved)?;
    }
    check_command(account, caller, &resolved, command)?;
    let effects = command.effects();
    check_recent_sign_in(account, caller, &effects, time)?;
    check_keeps_required_mfa(account, caller, &resolved, &effects, time)?;
    if matches!(command, Command::UseMfaCode(_)) || ends_own_sessions(command) {
        return Ok(());
    }
    // Each required permission layers its own keys on top, so share the context instead of copying
    // it.
    let request_context = if resolved.uses_request_context() {
        Context::default().with_fallback(Arc::new(envelope.context()?))
    } else {
        Context::default()
    };
    let required = command.permissions(account);
    check_permissions(&required, &resolved, &request_context, budget)?;
    let checked = &envelope.guardrail_digest;
    if !checked.is_empty() && **checked != guardrail_digest(&resolved.principal, &required) {
        let message = "The entity or the caller changed while the request was being authorized. \
                       Nothing was changed. Try again.";
        return Err(Rejection::new(RejectionKind::GuardrailsOutdated, message));
    }
    check_reserved_tags(command)
}

fn check_permissions(
    required: &[RequiredPermission],
    resolved: &ResolvedCaller,
    request_context: &Context,
    budget: Budget<'_>,
) -> Result<(), Rejection> {
    if required.is_empty() {
        return Err(cluster_only());
    }
    reauthorize(required, resolved, request_context, budget)
}

pub(super) fn cluster_only() -> Rejection {
    Rejection::denied("Only the cluster itself may do this.")
}

/// Checks that the caller owns the MFA device and is using long-term credentials or a user session.
fn check_device_owner(
    account: &AccountState,
    device: &str,
    caller: &CallerRef,
    resolved: &ResolvedCaller,
) -> Result<(), Rejection> {
    let uses_own_identity =
        matches!(caller.kind, caller_kind::ROOT | caller_kind::USER | caller_kind::USER_SESSION);
    let caller_name = match (resolved.principal.kind, resolved.principal.username.as_deref()) {
        (PrincipalKind::Root, _) => Some(String::new()),
        (_, name) => name.map(str::to_ascii_lowercase),
    };
    let device = account.resource(ResourceKind::MfaDevice, device);
    let user = device.and_then(|d| as_mfa_device(&d.value)).and_then(|d| d.user.clone());
    if uses_own_identity && caller_name.is_some() && caller_name == user {
        return Ok(());
    }
    Err(Rejection::denied("The MFA device does not belong to the caller."))
}

/// Rejects an attempt to change another user's password.
fn check_own_password(user: Option<&str>, resolved: &ResolvedCaller) -> Result<(), Rejection> {
    let caller_name = resolved.principal.username.as_deref();
    if caller_name.zip(user).is_some_and(|(name, user)| name.eq_ignore_ascii_case(user)) {
        return Ok(());
    }
    Err(Rejection::denied("Users can change only their own password."))
}

/// Rejects a caller that is covered by a previously imported quarantine or session revocation.
/// `time` is the log entry's timestamp.
fn check_not_quarantined_or_revoked(
    account: &AccountState,
    caller: &CallerRef,
    resolved: &ResolvedCaller,
    time: u64,
) -> Result<(), Rejection> {
    let subject = QuarantineSubject::from_caller(caller, resolved);
    if let Some(q) = find_quarantine(None, account, &subject, time, &|_| true) {
        return Err(Rejection::new(
            RejectionKind::Quarantined,
            format!("The caller is quarantined by {}: {}", q.id, q.reason),
        ));
    }
    // The leader validated each revocation time before importing it, so all of them apply here.
    if caller.kind == caller_kind::SESSION
        && is_session_revoked(None, account, &caller.id, caller.issued, u64::MAX, &|_| true)
    {
        return Err(Rejection::new(
            RejectionKind::SessionRevoked,
            "The session has been revoked: it was issued before the role's session revocation \
             time.",
        ));
    }
    Ok(())
}

/// Checks that the caller is allowed to lift every quarantine in the command.
fn check_lift(
    account: &AccountState,
    command: &LiftQuarantine,
    caller: &CallerRef,
    resolved: &ResolvedCaller,
) -> Result<(), Rejection> {
    let lifter = QuarantineSubject::from_caller(caller, resolved);
    let origins = Origins::trace(account, lifter.child_lineage());
    for quarantine in &command.quarantines {
        check_can_lift(quarantine, &lifter, command.outranks_account)?;
        if let Some(target) = &quarantine.target
            && target.kind == target_kind::PRINCIPAL
        {
            origins.check_independent(&target.id, "lift this quarantine")?;
        }
    }
    Ok(())
}

/// Restricts root password and recovery changes to the root user's own keys and sign-in sessions.
///
/// This excludes `AssumeRoot` sessions, which count as the root user elsewhere.
fn check_caller_is_root(caller: &CallerRef) -> Result<(), Rejection> {
    let is_root = caller.kind == caller_kind::ROOT
        || caller.kind == caller_kind::USER_SESSION && caller.id.is_empty();
    if !is_root {
        return Err(Rejection::denied("Only the root user can perform this operation."));
    }
    Ok(())
}

/// Requires a recent sign-in to change an authentication factor (PCI DSS 8.3.3). Applies to every
/// API.
fn check_recent_sign_in(
    account: &AccountState,
    caller: &CallerRef,
    effects: &[Effect<'_>],
    now: u64,
) -> Result<(), Rejection> {
    use CredentialChange::{Create, Enroll, Remove, Repair, Rotate, Update};
    use CredentialKind::{Key, Mfa, Password, RecoveryCode, RoleAccess};
    let Some(session) =
        sign_in_session_name(&caller.lineage).and_then(|name| account.sign_in_session(&name, now))
    else {
        return Ok(());
    };
    let changes_factor =
        credential_changes(effects).any(|(change, kind, owner)| match (change, kind) {
            (Rotate | Repair, _) | (Remove, Key | RoleAccess) => false,
            (Create | Enroll | Update | Remove, Mfa | RecoveryCode) => true,
            // Otherwise a stolen session could bypass the check by creating its own credential.
            (Create | Enroll | Update | Remove, Key | Password | RoleAccess) => {
                owner.entity_id(account) == Some(&session.entity)
            }
        });
    if changes_factor && !session.is_fresh(now) {
        let message = "This change requires a sign-in within the last five minutes. Sign in again.";
        return Err(Rejection::denied(message));
    }
    Ok(())
}

/// Prevents users who must use MFA from removing their own last device, after which anyone with the
/// password could enroll another. An independent administrator can still remove a lost device, and
/// so can the root user's access key.
fn check_keeps_required_mfa(
    account: &AccountState,
    caller: &CallerRef,
    resolved: &ResolvedCaller,
    effects: &[Effect<'_>],
    now: u64,
) -> Result<(), Rejection> {
    let removals: Vec<&str> = credential_changes(effects)
        .filter(|(change, kind, _)| {
            (*change, *kind) == (CredentialChange::Remove, CredentialKind::Mfa)
        })
        .filter_map(|(.., owner)| owner.user(account))
        .collect();
    for user in &removals {
        let Some(entity) = account.user_id(user) else { continue };
        let removed = removals.iter().filter(|other| other.eq_ignore_ascii_case(user)).count();
        let is_last_required = account.requires_mfa(entity, now)
            && account.password(user).is_some()
            && (1..=removed).contains(&account.factor_count(user));
        let is_root_key = user.is_empty() && sign_in_session_name(&caller.lineage).is_none();
        if !is_last_required || is_root_key {
            continue;
        }
        let lineage = QuarantineSubject::from_caller(caller, resolved).child_lineage();
        if let Some(conflict) = Origins::trace(account, lineage).conflict(entity) {
            return Err(Rejection::invalid(format!(
                "You cannot remove the last device of a user whose sign-in requires MFA: \
                 {conflict}. Add another MFA device first, or ask an independent administrator."
            )));
        }
    }
    Ok(())
}

fn ends_own_sessions(command: &Command) -> bool {
    matches!(
        command,
        Command::ChangeSignIn(ChangeSignIn {
            change: Some(SignInChange::RevokeSignIns(request)),
            ..
        })
            if request.is_own
    )
}
