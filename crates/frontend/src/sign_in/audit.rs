//! Describes sign-in events in `CloudTrail`'s format.
//!
//! Unauthenticated clients cause the failed ones, so those have separate budgets and never throttle
//! the account.

use serde_json::json;
use tidegate_api::{Operation, registry::browser};
use tidegate_audit::{Identity, alarms};
use tidegate_model::{AccountState, Subject};
use tidegate_service::{Caller, ServiceError};

use super::step::Step;

/// With this many unfinished sign-ins, a user's `CheckMfa` events count as a flood.
const PENDING_FLOOD: usize = 5;

/// A failed sign-in.
#[derive(Debug, Default)]
pub(super) struct Failure {
    /// `None` if the form named no existing account.
    pub(super) account: Option<u64>,
    /// `None` if the form named no user who has a password.
    pub(super) identity: Option<Identity>,
    pub(super) name_hash: String,
    pub(super) has_mfa: bool,
    /// True if it counts towards a lockout, which bounds the number of such events.
    pub(super) is_counted: bool,
}

/// Returns the identity of a user who has no session yet. An empty name is the root user.
pub(super) fn identity(state: &AccountState, user: &str) -> Identity {
    let account = state.id();
    let (kind, name, id) = if user.is_empty() {
        ("Root", "root", account.as_str())
    } else {
        ("IAMUser", user, state.entity_of(user).unwrap_or_default())
    };
    Identity {
        kind: kind.to_owned(),
        name: name.to_owned(),
        principal_id: id.to_owned(),
        arn: Subject::user(state, user).arn().to_owned(),
        account: account.as_u64(),
        ..Identity::default()
    }
}

/// Records the request parameters that are not empty.
pub(super) fn parameters(r: &Step<'_>, parameters: &[(&str, &str)]) {
    r.cx.audit().request(|redactor| {
        parameters
            .iter()
            .filter(|(_, text)| !text.is_empty())
            .filter_map(|(name, text)| Some(((*name).to_owned(), redactor.text(name, text)?)))
            .collect()
    });
}

fn record_as(r: &Step<'_>, operation: &Operation, result: &str) {
    r.cx.audit().record_as(operation);
    r.cx.audit().response(|_| [(operation.name.to_owned(), json!(result))].into_iter().collect());
}

fn record_login(r: &Step<'_>, result: &str, path: &str, has_mfa: bool) {
    record_as(r, &browser::CONSOLE_LOGIN, result);
    let audit = r.cx.audit();
    audit.note("LoginTo", format_args!("{}{path}", r.origin()));
    audit.note("MobileVersion", "No");
    audit.note("MFAUsed", if has_mfa { "Yes" } else { "No" });
}

/// Describes a sign-in that leads to the page at `path`.
///
/// # Errors
/// The event cannot be recorded, so the session must not be created.
pub(super) fn succeeded(
    r: &Step<'_>,
    caller: &mut Caller,
    path: &str,
    factor: &str,
) -> Result<(), ServiceError> {
    r.frontend.api.audit_log.check_writable()?;
    r.cx.audit().identify(caller)?;
    record_login(r, "Success", path, !factor.is_empty());
    r.cx.audit().note("MFAIdentifier", factor);
    Ok(())
}

/// Adds that a sign-in changes the password. A log entry has room for only one event, so the
/// sign-in's own event is marked too.
pub(super) fn password_updated(r: &Step<'_>) {
    r.cx.audit().note("passwordUpdated", true);
    r.cx.audit().also_record_as(&browser::PASSWORD_UPDATED);
}

/// Describes a failed sign-in, replacing any earlier description.
pub(super) fn failed(r: &Step<'_>, failure: Failure) {
    let message = if failure.identity.is_some() {
        "Failed authentication"
    } else {
        "No username found in supplied account"
    };
    let identity = failure.identity.unwrap_or_else(|| Identity {
        kind: "IAMUser".to_owned(),
        name: "HIDDEN_DUE_TO_SECURITY_REASONS".to_owned(),
        account: failure.account.unwrap_or_default(),
        ..Identity::default()
    });
    let account = failure.account.unwrap_or_else(|| r.frontend.api.audit_log.operator());
    r.cx.audit().unauthenticated(failure.is_counted, |event| {
        (event.account, event.identity) = (account, identity);
        message.clone_into(&mut event.error_message);
        // Drops the notes about a success that the Raft group has declined.
        event.facts.retain(|name, _| name == "position");
        event.note(alarms::TRIED_NAME, failure.name_hash);
    });
    record_login(r, "Failure", "/", failure.has_mfa);
}

/// Describes a correct password that must be followed by an MFA device.
pub(super) fn mfa_required(r: &Step<'_>, state: &AccountState, user: &str) {
    // No lockout bounds correct passwords, so a flood of them shares the budget of unknown names.
    let is_bounded = state.person(user).is_none_or(|person| person.pending.len() < PENDING_FLOOD);
    r.cx.audit().unauthenticated(is_bounded, |event| {
        (event.account, event.identity) = (state.id().as_u64(), identity(state, user));
    });
    record_as(r, &browser::CHECK_MFA, "Success");
    let kind = match (state.factors(user), state.passkeys(user).len()) {
        (1, 0) => "Virtual MFA",
        (1, _) => "U2F MFA",
        _ => "Multiple MFA Devices",
    };
    r.cx.audit().note("MfaType", kind);
}

/// Describes valid credentials of a user that do not lead to a session yet.
pub(super) fn user_verified(r: &Step<'_>, state: &AccountState, user: &str) {
    let (account, identity) = (state.id().as_u64(), identity(state, user));
    // An error here would reveal that the credentials are valid, before any lockout applies.
    let is_identified = r.frontend.api.audit_log.check_writable().is_ok()
        && r.cx.audit().identify_as(account, identity.clone()).is_ok();
    if is_identified {
        record_as(r, &browser::CREDENTIAL_VERIFICATION, "Success");
    } else {
        verified(r, account, identity);
    }
}

/// Like [`user_verified`], without charging the account: an identity provider's response can be
/// replayed until it has created a session.
pub(super) fn verified(r: &Step<'_>, account: u64, identity: Identity) {
    r.cx.audit().unauthenticated(false, |event| {
        (event.account, event.identity) = (account, identity);
    });
    record_as(r, &browser::CREDENTIAL_VERIFICATION, "Success");
}
