//! The root user's way back in: an order signed with the recovery key, a day of waiting, then its code.

use serde_json::json;
use tidegate_audit::{Identity, alarms::Rule};
use tidegate_authn::{ROOT_RECOVERY_PURPOSE, payload_hash, verify_signature};
use tidegate_console::sign_in::RecoverRoot;
use tidegate_model::{
    AccountState,
    sign_in::{DAY_MILLIS, FRESH_MILLIS, Recover, Recovery, SignInStep},
};
use tidegate_policy::UnixMillis;
use tidegate_service::{Reason, ServiceError};

use super::{
    busy, denied, invalid,
    reply::{self, Outcome, page, redirect},
    request::Request,
};
use tidegate_api::passwords;
use tidegate_audit_log::log;

/// Commits and records a step, and tells the account and the operator.
async fn announce(
    r: &Request<'_>,
    state: &AccountState,
    event: &str,
    step: SignInStep,
    news: &str,
) -> Result<(), ServiceError> {
    let account = state.id();
    r.commit(account, step).await?.ok_or_else(|| denied("The order was used before."))?;
    for told in std::collections::BTreeSet::from([account.as_u64(), log::operator(r.cluster)]) {
        log::report(
            r.cluster,
            Rule::RootRecovery,
            told,
            format!("the root user of {account} {news}, by an order from {}", r.address),
        );
    }
    let root = Identity {
        kind: "Root".to_owned(),
        name: "root".to_owned(),
        principal_id: account.to_string(),
        arn: state.root_arn(),
        account: account.as_u64(),
        ..Identity::default()
    };
    // The step is made, so a full trail is no reason to withhold the answer.
    if let Err(error) =
        r.recorded(event, async { log::call::vouch(r.cluster, account.as_u64(), root) }).await
    {
        tracing::warn!(%error, "only its alarm records a step of a root user's recovery");
    }
    Ok(())
}

pub(super) async fn order(r: &Request<'_>) -> Outcome {
    let cluster = r.cluster;
    let state = r.home(r.field("account").parse().unwrap_or_default()).await?;
    let key = cluster.recovery_key.ok_or_else(|| {
        denied("The cluster has no recovery key: give every voter the setting recovery_key.")
    })?;
    let signed =
        [&cluster.config.console.host(), r.field("account"), r.field("time"), r.field("code_hash")]
            .map(str::to_owned);
    let signature = hex::decode(r.field("signature")).unwrap_or_default();
    let verify = move || {
        verify_signature(
            &key,
            ROOT_RECOVERY_PURPOSE,
            &signed.each_ref().map(String::as_bytes),
            &signature,
        )
    };
    if !cluster.heavy.strangers.read(r.address, verify).await.ok_or_else(busy)? {
        return Err(denied("The recovery key of this cluster has not signed the order.").into());
    }
    let ordered = r
        .field("time")
        .parse()
        .ok()
        .filter(|time| cluster.platform.real_wall().0.abs_diff(*time) < FRESH_MILLIS);
    let ordered = ordered
        .ok_or_else(|| denied("The order is older than five minutes, or a clock is wrong."))?;
    let state = state
        .filter(|state| state.id().as_str() == r.field("account"))
        .ok_or_else(|| invalid("There is no such account. Give its twelve digits."))?;
    let step =
        SignInStep::OrderRecovery(Recovery { ordered, code: r.field("code_hash").into(), due: 0 });
    let due = UnixMillis(r.now() + DAY_MILLIS).to_string();
    announce(
        r,
        &state,
        "signin:PasswordRecoveryRequested",
        step,
        &format!("can be recovered from {due} on"),
    )
    .await?;
    Ok(reply::json(&json!({ "due": due })))
}

pub(super) async fn complete(r: &Request<'_>) -> Outcome {
    let form = |problem: &str| page(&RecoverRoot { account: r.field("account"), problem });
    if !r.is_post() {
        return form("");
    }
    let state = r.home(r.account_named(r.field("account")).unwrap_or_default()).await?;
    let code = payload_hash(r.field("code").trim().as_bytes()).into_bytes();
    let order = state.as_ref().and_then(|state| state.person("")).map(|root| &root.recovery);
    let Some((state, order)) =
        state.as_ref().zip(order.filter(|order| order.is_open(r.now()) && order.code == code))
    else {
        return form("That did not match. The order may have been cancelled, replaced or used");
    };
    if r.now() < order.due {
        return form(&format!(
            "The waiting time ends at {}. Come back then",
            UnixMillis(order.due)
        ));
    }
    if r.field("new") != r.field("again") {
        return form("The two passwords differ");
    }
    let password = match passwords::hash(r.cluster, state, "", r.field("new"), 1).await {
        Err(error) if error.reason == Reason::PasswordPolicyViolation => {
            return form(&error.message);
        }
        hashed => hashed?,
    };
    announce(
        r,
        state,
        "signin:PasswordRecoveryCompleted",
        SignInStep::Recover(Recover { code, password }),
        "was recovered",
    )
    .await?;
    Ok(redirect("/signin?as=root&why=changed"))
}
