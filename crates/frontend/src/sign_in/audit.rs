//! Records sign-ins as `CloudTrail` does. Strangers cause the failed ones, so those have budgets of
//! their own and never throttle the account.

use serde_json::json;
use tidegate_audit::{Event, Identity, alarms};
use tidegate_aws_protocol::Code;
use tidegate_model::AccountState;
use tidegate_service::{Caller, ServiceError};

use tidegate_api::audit::record;
use tidegate_audit_log::log::{Call, operator};
use tidegate_cluster::cluster::Cluster;

/// A failed sign-in.
#[derive(Debug, Default)]
pub(crate) struct Failed {
    /// `None`: the form named no account.
    pub(crate) account: Option<u64>,
    /// `None`: it named no user who has a password.
    pub(crate) identity: Option<Identity>,
    pub(crate) name_hash: String,
    pub(crate) has_mfa: bool,
    pub(crate) page: String,
    /// True if it counts towards a lockout, which bounds their number.
    pub(crate) is_counted: bool,
}

fn facts(page: &str, has_mfa: bool) -> [(&'static str, &str); 3] {
    [("LoginTo", page), ("MobileVersion", "No"), ("MFAUsed", if has_mfa { "Yes" } else { "No" })]
}

/// Notes the parameters of the present call.
pub(crate) fn parameters(all: &[(&str, &str)]) {
    record::request(|sieve| {
        all.iter()
            .filter(|(_, text)| !text.is_empty())
            .filter_map(|(name, text)| Some(((*name).to_owned(), sieve.text(name, text)?)))
            .collect()
    });
}

/// Describes the present call as a sign-in that leads to `page`.
pub(crate) fn succeeded(
    cluster: &Cluster,
    caller: &mut Caller,
    page: &str,
    factor: &str,
) -> Result<(), ServiceError> {
    for (name, value) in
        facts(page, !factor.is_empty()).into_iter().chain([("MFAIdentifier", factor)])
    {
        record::note(name, &value);
    }
    record::response(|_| [("ConsoleLogin".to_owned(), json!("Success"))].into_iter().collect());
    record::identify(cluster, caller)
}

/// Writes the event if its budget has room, and else counts it with the other failures of its address.
fn write(cluster: &Cluster, event: Event, is_counted: bool) {
    let address = event.address.clone();
    if !cluster
        .trail
        .backlog
        .lock()
        .push_try(&Event { service: "signin".to_owned(), ..event }, is_counted)
    {
        record::count(cluster, &address, "", Code::AccessDenied);
    }
}

pub(crate) fn failed(cluster: &Cluster, record: Call<'_>, failed: Failed) {
    let message = if failed.identity.is_some() {
        "Failed authentication"
    } else {
        "No username found in supplied account"
    };
    let hidden = Identity {
        kind: "IAMUser".to_owned(),
        name: "HIDDEN_DUE_TO_SECURITY_REASONS".to_owned(),
        account: failed.account.unwrap_or_default(),
        ..Identity::default()
    };
    let mut event = Event {
        name: "ConsoleLogin".to_owned(),
        account: failed.account.unwrap_or_else(|| operator(cluster)),
        identity: failed.identity.unwrap_or(hidden),
        response: json!({ "ConsoleLogin": "Failure" }).to_string(),
        error_message: message.to_owned(),
        ..record.into_event()
    };
    for (name, value) in facts(&failed.page, failed.has_mfa) {
        event.note(name, value);
    }
    event.note(alarms::TRIED_NAME, failed.name_hash);
    write(cluster, event, failed.is_counted);
}

/// Records that a password was right and a second factor is asked for.
pub(crate) fn waits(
    cluster: &Cluster,
    record: Call<'_>,
    identity: Identity,
    account: &AccountState,
    user: &str,
) {
    let mut event = Event {
        name: "CheckMfa".to_owned(),
        account: identity.account,
        identity,
        response: json!({ "CheckMfa": "Success" }).to_string(),
        ..record.into_event()
    };
    let kind = match (account.factors(user), account.passkeys(user).len()) {
        (1, 0) => "Virtual MFA",
        (1, _) => "U2F MFA",
        _ => "Multiple MFA Devices",
    };
    event.note("MfaType", kind);
    // No lockout bounds right passwords, so a flood of them shares the budget of unknown names.
    write(cluster, event, account.person(user).is_none_or(|person| person.pending.len() < 5));
}
