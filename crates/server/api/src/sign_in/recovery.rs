//! Root user recovery: a request signed with the recovery key, a day of waiting, then its code.
//!
//! The audit log raises the `RootRecovery` alarm from the events of these two steps.

use serde_json::json;
use tidegate_audit::alarms;
use tidegate_authn::{ROOT_RECOVERY_PURPOSE, payload_hash, verify_signature};
use tidegate_base::UnixMillis;
use tidegate_console::sign_in::RecoverRoot;
use tidegate_model::{
    AccountState,
    sign_in::{DAY_MILLIS, FRESH_MILLIS, RootRecovery, SignInStep},
};
use tidegate_service::{Reason, ServiceError};

use super::{
    audit,
    reply::{self, HandlerResult, busy, denied, invalid, page, redirect, retry},
    step::StepContext,
};
use crate::passwords;

const ALREADY_USED: &str = "This recovery request has already been used.";

/// Commits a step together with its event. An attacker who has taken over the account must not be
/// able to prevent this by exhausting its audit budget.
async fn commit(
    req: &StepContext<'_>,
    state: &AccountState,
    step: SignInStep,
) -> Result<(), ServiceError> {
    req.cx.audit().exempt_from_limits();
    req.cx.audit().identify_as(state.id().as_u64(), audit::identity(state, ""))?;
    req.commit(state.id(), step).await?.map(drop).ok_or_else(|| denied(ALREADY_USED))
}

pub(super) async fn request(req: &StepContext<'_>) -> HandlerResult {
    let cluster = req.cluster;
    let state = req.read_at_voter(req.field("account").parse().unwrap_or_default()).await?;
    let key = cluster.recovery_key().ok_or_else(|| {
        denied("The cluster has no recovery key. Set recovery_key on every voter.")
    })?;
    let signed = [
        &cluster.config.console.host(),
        req.field("account"),
        req.field("time"),
        req.field("code_hash"),
    ]
    .map(str::to_owned);
    let signature = hex::decode(req.field("signature")).unwrap_or_default();
    let verify = move || {
        let signed = signed.each_ref().map(String::as_bytes);
        verify_signature(&key, ROOT_RECOVERY_PURPOSE, &signed, &signature)
    };
    if !req.cx.limits().parsers.run(req.address, verify).await.ok_or_else(busy)? {
        return Err(denied("The request is not signed with this cluster's recovery key.").into());
    }
    let is_recent = |time: &u64| req.real_now().abs_diff(*time) < FRESH_MILLIS;
    let requested_at = req.field("time").parse().ok().filter(is_recent);
    let requested_at = requested_at
        .ok_or_else(|| denied("The request is more than five minutes old, or a clock is wrong."))?;
    let state = state
        .filter(|state| state.id().as_str() == req.field("account"))
        .ok_or_else(|| invalid("No such account. Specify the 12-digit account ID."))?;
    // The Raft group checks this too, but a replay must not get the exemption from audit limits.
    if state.sign_in_state("").is_some_and(|root| requested_at <= root.recovery.requested_at) {
        return Err(denied(ALREADY_USED).into());
    }
    let due = UnixMillis(req.now() + DAY_MILLIS).to_string();
    req.cx.audit().note(alarms::RECOVERY_DUE, &due);
    let recovery = RootRecovery { requested_at, code: req.field("code_hash").into(), due: 0 };
    commit(req, &state, SignInStep::StartRecovery(recovery)).await?;
    Ok(reply::json(&json!({ "due": due })))
}

pub(super) async fn complete(req: &StepContext<'_>) -> HandlerResult {
    let form = |error: &str| page(&RecoverRoot { account: req.field("account"), error });
    if !req.is_post() {
        return form("");
    }
    let state =
        req.read_at_voter(req.resolve_account(req.field("account")).unwrap_or_default()).await?;
    let code = payload_hash(req.field("code").trim().as_bytes()).into_bytes();
    let recovery =
        state.as_ref().and_then(|state| state.sign_in_state("")).map(|root| &root.recovery);
    let recovery = recovery.filter(|recovery| recovery.is_open(req.now()) && recovery.code == code);
    let Some((state, recovery)) = state.as_ref().zip(recovery) else {
        let message = "Incorrect account or code. The recovery request may have been canceled, \
             replaced or used";
        return retry(denied(message), form);
    };
    if req.now() < recovery.due {
        let due = UnixMillis(recovery.due);
        let message = format!("The waiting period ends at {due}. Try again after that");
        return retry(denied(message), form);
    }
    if !passwords::is_confirmed(req.field("new"), req.field("again")) {
        return retry(invalid("The passwords do not match"), form);
    }
    let password = match passwords::hash(req.cx, state, "", req.field("new"), 1).await {
        Err(error) if error.reason == Reason::PasswordPolicyViolation => return retry(error, form),
        hashed => hashed?,
    };
    let step = SignInStep::RecoverRoot(tidegate_model::sign_in::RecoverRoot { code, password });
    commit(req, state, step).await?;
    Ok(redirect("/signin?as=root&why=changed"))
}
