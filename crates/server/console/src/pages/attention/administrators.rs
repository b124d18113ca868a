//! Finds the administrators who have a password or an access key, but no MFA device.

use std::{sync::Arc, time::Duration};

use tidegate_account_analysis::Administrators;
use tidegate_model::{
    AccountState, EntityKind,
    compliance::{Administrator, AdministratorStatus, Basis},
};
use tidegate_policy_analysis::{
    escalation::{Goal, Options},
    snapshot::Account,
};

use super::report::{Finding, Report, require, within};
use crate::{
    context::PageContext,
    kind::Kind,
    node::{ConsoleError, Snapshot},
};

pub(super) async fn check(
    ctx: &PageContext<'_>,
    snapshot: Snapshot,
    model: Arc<Account>,
    limit: Duration,
) -> Result<Report, ConsoleError> {
    require(ctx, &["iam:GenerateCredentialReport", "iam:GetCredentialReport"])?;
    ctx.node.snapshot("GetCredentialReport", None).await?;
    within(ctx, limit, move |should_continue| find(&snapshot, model, should_continue)).await
}

/// Returns `true` if a user has credentials but no MFA device. The root user's name is empty.
fn lacks_mfa(account: &AccountState, name: &str) -> bool {
    (account.password(name).is_some() || account.own_access_keys(name).any(|key| key.active))
        && account.factor_count(name) == 0
}

fn find(snapshot: &Snapshot, model: Arc<Account>, should_continue: &dyn Fn() -> bool) -> Report {
    let (account, now) = (&*snapshot.account, snapshot.now);
    let finding = |name: &str, reason: &Administrator| {
        let has_password = account.password(name).is_some();
        let credential = if has_password { "a password" } else { "an access key" };
        Finding {
            is_severe: has_password,
            name: if name.is_empty() { "Root user" } else { name }.to_owned(),
            url: if name.is_empty() { String::new() } else { Kind::User.page_url(name) },
            status: "No MFA.",
            text: format!("Uses {credential}, and {reason}."),
        }
    };
    let mut report = Report::default();
    if lacks_mfa(account, "") {
        report.findings.push(finding("", &Basis::FullAccess.into()));
    }
    let users: Vec<_> = account
        .users()
        .map(|user| &user.value)
        .filter(|user| account.check_can_sign_in(&user.id, now.0).is_ok())
        .filter(|user| lacks_mfa(account, &user.name))
        .collect();
    if users.is_empty() {
        return report;
    }
    let mut administrators = Administrators::default();
    let options = Options { hide_guardrails: true, ..Options::new(Goal::Administrator, now) };
    let can_grant = |arn: &str| account.is_administrator(arn);
    let input = Arc::unwrap_or_clone(model).into();
    administrators.advance(&can_grant, &input, &options, should_continue);
    for user in users {
        let found = administrators.get(&account.arn(EntityKind::User, &user.path, &user.name));
        match found.status() {
            AdministratorStatus::Yes => report.findings.push(finding(&user.name, &found)),
            AdministratorStatus::Unknown => report.undecided.push(user.name.clone()),
            AdministratorStatus::No => {}
        }
    }
    report
}
