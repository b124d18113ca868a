//! Root user recovery: a request signed with the recovery key, a day of waiting, then its code.
//!
//! The audit log raises the `RootRecovery` alarm from the events of these two steps.

use serde_json::json;
use tidegate_api::passwords;
use tidegate_audit::alarms;
use tidegate_authn::{ROOT_RECOVERY_PURPOSE, payload_hash, verify_signature};
use tidegate_console::sign_in::RecoverRoot;
use tidegate_model::{
    AccountState,
    sign_in::{DAY_MILLIS, FRESH_MILLIS, Recover, Recovery, SignInStep},
};
use tidegate_policy::UnixMillis;
use tidegate_service::{Reason, ServiceError};

use super::{
    audit,
    reply::{self, Outcome, busy, denied, fail_with, invalid, page, redirect},
    step::Step,
};

const ALREADY_USED: &str = "The order was used before.";

/// Commits a step together with its event. An attacker who has taken over the account must not be
/// able to prevent this by exhausting its audit budget.
async fn commit(r: &Step<'_>, state: &AccountState, step: SignInStep) -> Result<(), ServiceError> {
    r.cx.audit().exempt_from_limits();
    r.cx.audit().identify_as(state.id().as_u64(), audit::identity(state, ""))?;
    r.commit(state.id(), step).await?.map(drop).ok_or_else(|| denied(ALREADY_USED))
}

pub(super) async fn request(r: &Step<'_>) -> Outcome {
    let cluster = r.cluster;
    let state = r.read_at_voter(r.field("account").parse().unwrap_or_default()).await?;
    let key = cluster.recovery_key.ok_or_else(|| {
        denied("The cluster has no recovery key: give every voter the setting recovery_key.")
    })?;
    let signed =
        [&cluster.config.console.host(), r.field("account"), r.field("time"), r.field("code_hash")]
            .map(str::to_owned);
    let signature = hex::decode(r.field("signature")).unwrap_or_default();
    let verify = move || {
        let signed = signed.each_ref().map(String::as_bytes);
        verify_signature(&key, ROOT_RECOVERY_PURPOSE, &signed, &signature)
    };
    if !r.cx.limits().parsers.read(r.address, verify).await.ok_or_else(busy)? {
        return Err(denied("The recovery key of this cluster has not signed the order.").into());
    }
    let is_recent = |time: &u64| cluster.platform.real_wall().0.abs_diff(*time) < FRESH_MILLIS;
    let ordered = r.field("time").parse().ok().filter(is_recent);
    let ordered = ordered
        .ok_or_else(|| denied("The order is older than five minutes, or a clock is wrong."))?;
    let state = state
        .filter(|state| state.id().as_str() == r.field("account"))
        .ok_or_else(|| invalid("There is no such account. Give its twelve digits."))?;
    // The Raft group checks this too, but a replay must not get the exemption from audit limits.
    if state.person("").is_some_and(|root| ordered <= root.recovery.ordered) {
        return Err(denied(ALREADY_USED).into());
    }
    let due = UnixMillis(r.now() + DAY_MILLIS).to_string();
    r.cx.audit().note(alarms::RECOVERY_DUE, &due);
    let recovery = Recovery { ordered, code: r.field("code_hash").into(), due: 0 };
    commit(r, &state, SignInStep::OrderRecovery(recovery)).await?;
    Ok(reply::json(&json!({ "due": due })))
}

pub(super) async fn complete(r: &Step<'_>) -> Outcome {
    let form = |problem: &str| page(&RecoverRoot { account: r.field("account"), problem });
    if !r.is_post() {
        return form("");
    }
    let ask_again = |error: ServiceError| {
        let form = form(&error.message);
        fail_with(error, form)
    };
    let state = r.read_at_voter(r.resolve_account(r.field("account")).unwrap_or_default()).await?;
    let code = payload_hash(r.field("code").trim().as_bytes()).into_bytes();
    let recovery = state.as_ref().and_then(|state| state.person("")).map(|root| &root.recovery);
    let recovery = recovery.filter(|recovery| recovery.is_open(r.now()) && recovery.code == code);
    let Some((state, recovery)) = state.as_ref().zip(recovery) else {
        let message = "That did not match. The order may have been cancelled, replaced or used";
        return ask_again(denied(message));
    };
    if r.now() < recovery.due {
        let due = UnixMillis(recovery.due);
        return ask_again(denied(format!("The waiting time ends at {due}. Come back then")));
    }
    if r.field("new") != r.field("again") {
        return ask_again(invalid("The two passwords differ"));
    }
    let password = match passwords::hash(r.cx, state, "", r.field("new"), 1).await {
        Err(error) if error.reason == Reason::PasswordPolicyViolation => return ask_again(error),
        hashed => hashed?,
    };
    commit(r, state, SignInStep::Recover(Recover { code, password })).await?;
    Ok(redirect("/signin?as=root&why=changed"))
}
