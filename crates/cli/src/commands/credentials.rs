//! Saves returned credentials to a new profile, so that secrets are never printed.

use std::path::Path;

use prost_reflect::{DynamicMessage, Value};

use super::{BoxError, report::UsageError};
use crate::profile;

/// RPCs that return credentials, with the field paths of the access key ID, secret and session
/// token.
const CREDENTIAL_FIELDS: [(&str, &str, &str, &str); 3] = [
    (
        "tidegate.iam.v1.AccountService/CreateAccount",
        "root_access_key.access_key.access_key_id",
        "root_access_key.secret_access_key",
        "",
    ),
    (
        "tidegate.iam.v1.IamService/CreateAccessKey",
        "access_key.access_key.access_key_id",
        "access_key.secret_access_key",
        "",
    ),
    (
        "tidegate.sts.v1.StsService/AssumeRole",
        "credentials.access_key_id",
        "credentials.secret_access_key",
        "credentials.session_token",
    ),
];

/// Returns `true` if `method` returns credentials.
pub(crate) fn returns_credentials(method: &str) -> bool {
    CREDENTIAL_FIELDS.iter().any(|(m, ..)| *m == method)
}

fn get_field(message: &DynamicMessage, path: &str) -> Option<String> {
    match path.split_once('.') {
        Some((head, rest)) => get_field(message.get_field_by_name(head)?.as_message()?, rest),
        None => Some(message.get_field_by_name(path)?.as_str()?.to_owned()),
    }
}

fn redact(message: &mut DynamicMessage, path: &str, replacement: &str) {
    match path.split_once('.') {
        Some((head, rest)) => {
            let inner = message.get_field_by_name_mut(head).and_then(Value::as_message_mut);
            if let Some(inner) = inner {
                redact(inner, rest, replacement);
            }
        }
        None if !path.is_empty() => {
            message.set_field_by_name(path, Value::String(replacement.to_owned()));
        }
        None => {}
    }
}

/// Returns the entry of `CREDENTIAL_FIELDS` that matches the response.
fn credential_fields(
    response: &DynamicMessage,
) -> Option<&'static (&'static str, &'static str, &'static str, &'static str)> {
    CREDENTIAL_FIELDS
        .iter()
        .find(|(_, id, ..)| get_field(response, id).is_some_and(|id| !id.is_empty()))
}

/// Writes a copy of the template profile with the response's credentials, then redacts the secrets
/// in the response.
///
/// # Errors
///
/// Fails if `path` exists, since it may contain the only copy of another secret.
pub(crate) fn save(
    response: &mut DynamicMessage,
    template: &Path,
    path: &Path,
) -> Result<(), BoxError> {
    let Some((_, id, secret, session)) = credential_fields(response) else { return Ok(()) };
    let mut profile = profile::read(template)?;
    let field = |path: &str| get_field(response, path).filter(|text| !text.is_empty());
    (profile.access_key_id, profile.secret_access_key) =
        field(id).zip(field(secret)).ok_or("the response contains no secret to save")?;
    profile.session_token = field(session);
    // The new profile must not inherit operator privileges.
    profile.recovery_key = None;
    profile.login = None;
    profile::write_new(path, &profile)?;
    for secret in [secret, session] {
        redact(response, secret, &format!("saved to {}", path.display()));
    }
    Ok(())
}

/// Fails if `path` exists. Call this before creating credentials, so that their secret is not lost.
pub(crate) fn ensure_not_exists(path: &Path) -> Result<(), BoxError> {
    if path.exists() {
        return Err(UsageError(format!("`{}` already exists", path.display())).into());
    }
    Ok(())
}
