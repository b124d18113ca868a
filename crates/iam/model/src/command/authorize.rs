//! Restrictions on sessions and non-root callers that apply regardless of policies.

use tidegate_policy::PrincipalKind;

use crate::{
    Command, ResolvedCaller,
    command::{CallerRef, caller_kind},
    rejection::{Rejection, RejectionKind},
    sign_in::sign_in_session_name,
};

/// Rejects IAM commands from federated user sessions and from user sessions created without MFA
/// (AWS, "Comparing the AWS STS API operations").
pub(super) fn check_command(caller: &CallerRef, command: &Command) -> Result<(), Rejection> {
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

/// Allows only the root user to change the root user's access keys and MFA devices. Otherwise a
/// caller could become the root user by creating a key for it.
pub(super) fn check_root_credentials_access(
    command: &Command,
    resolved: &ResolvedCaller,
) -> Result<(), Rejection> {
    use crate::sign_in::{
        ChangeSignIn,
        SignInChange::{AddDevice, AddPasskey, RemovePasskey, SetRecoveryCodes, Unlock},
    };
    let user = match command {
        Command::CreateAccessKey(c) => &c.user,
        Command::UpdateAccessKey(c) => &c.user,
        Command::EnableMfaDevice(c) => &c.user,
        Command::ResyncMfaDevice(c) => &c.user,
        Command::DeactivateMfaDevice(c) => &c.user,
        // A caller that could unlock the root user would have unlimited password guesses.
        Command::ChangeSignIn(ChangeSignIn {
            user,
            change:
                Some(
                    AddDevice(_) | AddPasskey(_) | RemovePasskey(_) | SetRecoveryCodes(_)
                    | Unlock(_),
                ),
        }) => user,
        _ => return Ok(()),
    };
    if !user.is_empty() || resolved.principal.kind == PrincipalKind::Root {
        return Ok(());
    }
    Err(Rejection::invalid("Must specify userName when calling with non-User credentials"))
}
