//! Authorizes and prepares a caller's command before the serving node proposes it.

use bytes::Bytes;
use tidegate_model::{
    Command, check_command, check_control_characters, check_documents, check_reserved_tags,
    command::caller_kind, encode_context, permissions,
};

use crate::{Caller, ServiceError, check_permissions};

/// Checks that the caller may run `command`, including its SCPs, and then validates its text.
///
/// # Errors
///
/// Those of [`check_permissions`], or the rejection of an invalid tag, description or document.
pub fn authorize_command(caller: &Caller, command: &Command) -> Result<(), ServiceError> {
    check_command(&caller.state, &caller.reference, &caller.resolved, command)?;
    check_permissions(caller, &command.permissions(&caller.state))?;
    check_reserved_tags(command)?;
    check_control_characters(command)?;
    Ok(check_documents(command)?)
}

/// Encodes the caller's condition keys for the log, where the command is authorized again. The
/// root user needs them only for SCPs, which the leader checks again before it lifts a quarantine.
pub fn encoded_condition_keys(caller: &Caller) -> Bytes {
    if caller.reference.kind == caller_kind::ROOT && !caller.has_scps() {
        return Bytes::new();
    }
    match caller.membership.as_ref().map(|member| &member.organization) {
        Some(organization) => {
            encode_context(&permissions::with_organization(caller.context.clone(), organization))
        }
        None => encode_context(&caller.context),
    }
}
