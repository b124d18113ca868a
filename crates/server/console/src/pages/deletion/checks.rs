//! Finds the reasons why a deletion must not start, so that it does not stop halfway.

use std::{collections::BTreeSet, time::Duration};

use tidegate_model::{AccountState, EntityKind, record::User};

use super::plan::{Plan, Subject};
use crate::{
    context::PageContext,
    humanize::{self, short_name},
    kind::Kind,
    node::{ConsoleError, PermissionTarget},
};

/// How long the permission checks of one plan may take.
const CHECK_MILLIS_MAX: u64 = 2_000;
/// How long a sign-in must stay recent for the steps to reach the MFA devices.
const SIGN_IN_MARGIN: Duration = Duration::from_secs(20);

pub(super) struct Obstacles {
    pub(super) messages: Vec<String>,
    /// True if one of the obstacles is that the sign-in is too old.
    pub(super) needs_sign_in: bool,
}

pub(super) async fn find_obstacles(
    ctx: &PageContext<'_>,
    plan: &Plan,
) -> Result<Obstacles, ConsoleError> {
    let subject = &plan.subject;
    let mut messages = plan.conflicts.clone();
    if ctx.node.depends_on(&subject.arn, &subject.id) {
        messages.push(own_access_message(subject.kind).to_owned());
    } else if would_lock_out(ctx, subject).await? {
        messages.push(format!(
            "This could lock the account out: no administrator would remain without this {}, and \
             the root user has no password or active access key. Add another administrator first.",
            subject.kind.as_str()
        ));
    }
    messages.extend(missing_permissions(ctx, plan)?);
    let needs_sign_in = messages.is_empty()
        && plan.steps.iter().any(|step| step.operation == "DeactivateMFADevice")
        && !ctx.node.has_recent_sign_in(SIGN_IN_MARGIN);
    if needs_sign_in {
        let message = "Removing an MFA device requires a sign-in within the last five minutes.";
        messages.push(message.to_owned());
    }
    Ok(Obstacles { messages, needs_sign_in })
}

fn own_access_message(kind: Kind) -> &'static str {
    match kind {
        Kind::User => "You are signed in as this user. Ask another administrator to delete it.",
        Kind::Role => "Your session uses this role. Delete it as a different user or role.",
        Kind::Group => {
            "You are a member of this group, so you could lose access halfway. Remove yourself \
             from it first."
        }
        Kind::Policy => {
            "This policy applies to you, so you could lose access halfway. Detach it from your \
             user, groups or role first."
        }
    }
}

/// Returns one message for each action that the user lacks, with the resources that it needs.
fn missing_permissions(ctx: &PageContext<'_>, plan: &Plan) -> Result<Vec<String>, ConsoleError> {
    let deadline = ctx.node.system_time().0.saturating_add(CHECK_MILLIS_MAX);
    let required: BTreeSet<_> = plan.steps.iter().map(|step| &step.permission).collect();
    let mut missing = Vec::new();
    for permission in required {
        if ctx.node.system_time().0 > deadline {
            let message = "Checking your permissions for every step took too long. Try again, or \
                           remove some members or attachments first.";
            return Err(ConsoleError::new("ServiceUnavailable", message));
        }
        if !ctx.node.has_permission(permission) {
            let (PermissionTarget::Arn(name) | PermissionTarget::Entity(_, name)) =
                &permission.target;
            missing.push((permission.action.as_str(), short_name(name)));
        }
    }
    missing.dedup();
    let message = |same_action: &[(&str, &str)]| {
        let (actions, names): (Vec<&str>, Vec<&str>) = same_action.iter().copied().unzip();
        let action = actions.first().copied().unwrap_or_default();
        let alternative = if action.ends_with("PermissionsBoundary") {
            " Alternatively, remove the policies and memberships yourself first."
        } else {
            ""
        };
        let names = humanize::join_names(&names);
        format!("You need the {action} permission for {names}.{alternative}")
    };
    Ok(missing.chunk_by(|a, b| a.0 == b.0).map(message).collect())
}

/// Returns whether all remaining administrators depend on the entity. If the user may not read the
/// account's policies, only the guard of `DisableUser` applies.
async fn would_lock_out(ctx: &PageContext<'_>, subject: &Subject) -> Result<bool, ConsoleError> {
    if subject.kind == Kind::Role || !ctx.is_allowed("iam:GetAccountAuthorizationDetails", "*") {
        return Ok(false);
    }
    let snapshot = ctx.node.snapshot("GetAccountAuthorizationDetails", None).await?;
    let administrators = snapshot.account.remaining_administrators(ctx.viewer.now.0);
    Ok(!administrators.is_empty()
        && administrators.iter().all(|user| administers_through(&snapshot.account, user, subject)))
}

fn administers_through(account: &AccountState, user: &User, subject: &Subject) -> bool {
    let mut groups = account.groups_of(&user.name);
    let has_policy =
        |kind, name: &str| account.attached(kind, name).any(|arn| **arn == *subject.arn);
    match subject.kind {
        Kind::User => user.id == subject.id,
        Kind::Group => {
            account.is_administrator(&subject.arn)
                && groups.any(|group| group.eq_ignore_ascii_case(&subject.name))
        }
        Kind::Policy => {
            account.policy_can_grant(&subject.arn)
                && (has_policy(EntityKind::User, &user.name)
                    || groups.any(|group| has_policy(EntityKind::Group, group)))
        }
        Kind::Role => false,
    }
}
