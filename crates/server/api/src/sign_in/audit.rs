//! Describes sign-in events in `CloudTrail`'s format.
//!
//! Unauthenticated clients cause the failed ones, so those have separate budgets and never throttle
//! the account.

use serde_json::json;
use tidegate_audit::{Identity, alarms};
use tidegate_model::{AccountState, TargetResource};
use tidegate_service::{Caller, ServiceError};

use super::step::StepContext;
use crate::{operation::Operation, registry::browser};

/// With this many unfinished sign-ins, a user's `CheckMfa` events count as a flood.
const PENDING_FLOOD_THRESHOLD: usize = 5;

/// A failed sign-in.
#[derive(Debug, Default)]
pub(super) struct SignInFailure {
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
        ("IAMUser", user, state.user_id(user).unwrap_or_default())
    };
    Identity {
        kind: kind.to_owned(),
        name: name.to_owned(),
        principal_id: id.to_owned(),
        arn: TargetResource::user(state, user).arn().to_owned(),
        account: account.as_u64(),
        ..Identity::default()
    }
}

/// Records the request parameters that are not empty.
pub(super) fn record_parameters(req: &StepContext<'_>, parameters: &[(&str, &str)]) {
    req.cx.audit().request(|redactor| {
        parameters
            .iter()
            .filter(|(_, text)| !text.is_empty())
            .filter_map(|(name, text)| {
                Some(((*name).to_owned(), redactor.filter_text(name, text)?))
            })
            .collect()
    });
}

/// Names the event after `operation`, with `result` as its only response element.
pub(super) fn record_as(req: &StepContext<'_>, operation: &Operation, result: &str) {
    req.cx.audit().record_as(operation);
    req.cx.audit().response(|_| [(operation.name.to_owned(), json!(result))].into_iter().collect());
}

fn record_login(req: &StepContext<'_>, result: &str, path: &str, has_mfa: bool) {
    record_as(req, &browser::CONSOLE_LOGIN, result);
    let audit = req.cx.audit();
    audit.note("LoginTo", format_args!("{}{path}", req.origin()));
    audit.note("MobileVersion", "No");
    audit.note("MFAUsed", if has_mfa { "Yes" } else { "No" });
}

/// Describes a sign-in that leads to the page at `path`.
///
/// # Errors
/// The event cannot be recorded, so the session must not be created.
pub(super) fn record_success(
    req: &StepContext<'_>,
    caller: &mut Caller,
    path: &str,
    factor: &str,
) -> Result<(), ServiceError> {
    req.cx.audit().identify(caller)?;
    req.cx.audit().check_room()?;
    record_login(req, "Success", path, !factor.is_empty());
    req.cx.audit().note("MFAIdentifier", factor);
    Ok(())
}

/// Adds that a sign-in changes the password. A log entry has room for only one event, so the
/// sign-in's own event is marked too.
pub(super) fn record_password_updated(req: &StepContext<'_>) {
    req.cx.audit().note("passwordUpdated", true);
    req.cx.audit().also_record_as(&browser::PASSWORD_UPDATED);
}

/// Adds that a sign-in enrolls an MFA device, like [`record_password_updated`].
pub(super) fn record_enrollment(
    req: &StepContext<'_>,
    state: &AccountState,
    user: &str,
    serial: &str,
) {
    // A step that ends without a session has no caller to derive the resource from.
    let resource = TargetResource::user(state, user);
    req.cx.audit().unauthenticated(false, |event| event.add_resource(resource.arn()));
    record_parameters(req, &[("userName", user), ("serialNumber", serial)]);
    req.cx.audit().note("enrolledMfaDevice", serial);
    req.cx.audit().also_record_as(&browser::ENABLE_MFA_DEVICE);
}

/// Attributes a step to the user whom its ticket identifies, in case the input is rejected.
pub(super) fn record_ticket_holder(req: &StepContext<'_>, state: &AccountState, user: &str) {
    req.cx.audit().unauthenticated(false, |event| {
        (event.account, event.identity) = (state.id().as_u64(), identity(state, user));
    });
}

/// Describes a failed sign-in, replacing any earlier description.
pub(super) fn record_failure(req: &StepContext<'_>, failure: SignInFailure) {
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
    let account = failure.account.unwrap_or_else(|| req.api.audit_log.operator());
    req.cx.audit().unauthenticated(failure.is_counted, |event| {
        (event.account, event.identity) = (account, identity);
        message.clone_into(&mut event.error_message);
        // Drops the notes about a success that the Raft group has declined.
        event.facts.retain(|name, _| name == "position");
        event.set_fact(alarms::NAME_HASH, failure.name_hash);
    });
    record_login(req, "Failure", "/", failure.has_mfa);
}

/// Like [`record_failure`], for an identity that a broker or an identity provider has presented.
pub(super) fn record_rejection(req: &StepContext<'_>, account: u64, identity: Identity) {
    let (account, identity) = (Some(account), Some(identity));
    record_failure(req, SignInFailure { account, identity, ..SignInFailure::default() });
}

/// Describes a correct password that must be followed by an MFA device, or by its enrollment.
pub(super) fn record_mfa_required(req: &StepContext<'_>, state: &AccountState, user: &str) {
    // No lockout bounds correct passwords, so a flood of them shares the budget of unknown names.
    let is_bounded = state
        .sign_in_state(user)
        .is_none_or(|sign_in_state| sign_in_state.pending.len() < PENDING_FLOOD_THRESHOLD);
    req.cx.audit().unauthenticated(is_bounded, |event| {
        (event.account, event.identity) = (state.id().as_u64(), identity(state, user));
    });
    record_as(req, &browser::CHECK_MFA, "Success");
    let kind = match (state.factor_count(user), state.passkeys(user).len()) {
        (0, _) => "Enrollment required",
        (1, 0) => "Virtual MFA",
        (1, _) => "U2F MFA",
        _ => "Multiple MFA Devices",
    };
    req.cx.audit().note("MfaType", kind);
}

/// Describes valid credentials of a user that do not lead to a session yet.
pub(super) fn record_user_verified(req: &StepContext<'_>, state: &AccountState, user: &str) {
    let (account, identity) = (state.id().as_u64(), identity(state, user));
    // An error here would reveal that the credentials are valid, before any lockout applies.
    let is_identified = req.cx.audit().identify_as(account, identity.clone()).is_ok()
        && req.cx.audit().check_room().is_ok();
    if is_identified {
        record_as(req, &browser::CREDENTIAL_VERIFICATION, "Success");
    } else {
        record_verified(req, account, identity);
    }
}

/// Like [`record_user_verified`], without charging the account: an identity provider's response can
/// be replayed until it has created a session.
pub(super) fn record_verified(req: &StepContext<'_>, account: u64, identity: Identity) {
    req.cx.audit().unauthenticated(false, |event| {
        (event.account, event.identity) = (account, identity);
    });
    record_as(req, &browser::CREDENTIAL_VERIFICATION, "Success");
}
