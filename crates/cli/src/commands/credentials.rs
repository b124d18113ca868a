//! Saves returned credentials to a new profile, so that secrets need not be printed.

use std::{fs, path::Path};

use prost_reflect::{DynamicMessage, Value};
use tidegate_files::Access;

use super::{BoxError, output::string_field, report::usage_error, verbs::Verb};
use crate::{
    files,
    profile::{self, created_key},
};

/// The RPC of `tidegate user create`, which can also create a key.
pub(super) const CREATE_USER: &str = "tidegate.iam.v1.IamService/CreateUser";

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

/// Writes a copy of the template profile with the response's credentials, then redacts the secrets
/// in the response.
///
/// # Errors
///
/// Fails if `path` exists, since it may contain the only copy of another secret. After any failure,
/// the response still has its secrets, and the caller must print it.
pub(crate) fn save(
    response: &mut DynamicMessage,
    template: &Path,
    path: &Path,
) -> Result<(), BoxError> {
    let field = |path: &str| string_field(response, path);
    let fields = CREDENTIAL_FIELDS.into_iter().find(|(_, id, ..)| field(id).is_some());
    let Some((_, id, secret, session)) = fields else { return Ok(()) };
    let key = field(id).zip(field(secret)).ok_or("the response contains no secret to save")?;
    write_profile(key, field(session), template, path).map_err(|error| not_saved(&error))?;
    for secret in [secret, session] {
        redact(response, secret, &format!("saved to {}", path.display()));
    }
    Ok(())
}

/// Like [`save`], for the output of a change set's `CreateAccessKey` step.
pub(super) fn save_step_output(
    output: &mut serde_json::Value,
    template: &Path,
    path: &Path,
) -> Result<(), BoxError> {
    let key = created_key(output).ok_or("the response contains no secret to save")?;
    write_profile(key, None, template, path).map_err(|error| not_saved(&error))?;
    if let Some(secret) = output.pointer_mut("/AccessKey/SecretAccessKey") {
        *secret = format!("saved to {}", path.display()).into();
    }
    Ok(())
}

fn not_saved(error: &BoxError) -> String {
    format!("the credentials were created and printed, but not saved: {error}")
}

fn write_profile(
    key: (String, String),
    session_token: Option<String>,
    template: &Path,
    path: &Path,
) -> Result<(), BoxError> {
    let mut profile = profile::read(template)?;
    (profile.access_key_id, profile.secret_access_key) = key;
    profile.session_token = session_token;
    // The new profile must not inherit operator privileges.
    profile.recovery_key = None;
    profile.login = None;
    profile.endpoints = profile.endpoints_to_save();
    profile::write_new(path, &profile)?;
    Ok(())
}

/// Fails if `verb` returns no credentials, or if `path` cannot be created. Call this before
/// creating credentials.
pub(crate) fn check_can_save(verb: &Verb, path: &Path) -> Result<(), BoxError> {
    let mut methods = CREDENTIAL_FIELDS.iter().map(|(method, ..)| *method).chain([CREATE_USER]);
    if methods.all(|method| method != verb.method) {
        return Err(usage_error(format!(
            "`{} {}` does not return credentials, so --save-profile does not apply",
            verb.noun, verb.name
        )));
    }
    check_can_create(path)
}

/// Fails if `path` exists or cannot be created. Leaves no file behind.
pub(super) fn check_can_create(path: &Path) -> Result<(), BoxError> {
    if files::exists(path) {
        return Err(usage_error(format!("`{}` already exists", path.display())));
    }
    tidegate_files::create(path, Access::Private).map_err(files::write_error(path))?;
    fs::remove_file(path).map_err(files::write_error(path))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn checks_that_the_file_can_be_created() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("new.toml");
        check_can_create(&path).unwrap();
        assert!(!path.exists());
        check_can_create(&directory.path().join("missing/new.toml")).unwrap_err();
        std::os::unix::fs::symlink("missing", &path).unwrap();
        check_can_create(&path).unwrap_err();
    }

    #[test]
    fn a_secret_that_was_not_saved_stays_in_the_output() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("missing/new.toml");
        let key = json!({"AccessKey": {"AccessKeyId": "AKIA", "SecretAccessKey": "secret"}});
        let mut output = key.clone();
        let error = save_step_output(&mut output, &path, &path).unwrap_err();
        assert!(error.to_string().contains("not saved"), "{error}");
        assert_eq!(output, key);
    }
}
