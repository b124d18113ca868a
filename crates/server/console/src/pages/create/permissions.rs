//! Resolves the names in a form before anything is created, so that a typo changes nothing.

use tidegate_policy::aws_managed;

use super::{controls::list_values, steps::Step};
use crate::{
    context::PageContext,
    humanize::short_name,
    kind::{Kind, is_valid_name},
    managed_policies::policy_arn,
    node::ConsoleError,
};

/// Returns the submitted path, or the default one.
pub(super) fn path<'a>(ctx: &PageContext<'a>) -> Result<&'a str, ConsoleError> {
    match ctx.posted("Path").trim() {
        "" => Ok("/"),
        path if path.starts_with('/') && path.ends_with('/') => Ok(path),
        _ => Err(ConsoleError::invalid("The path must start and end with a slash.")),
    }
}

/// Returns the submitted name of the new user or role, and its ARN.
pub(super) fn name_and_arn<'a>(
    ctx: &PageContext<'a>,
    kind: Kind,
) -> Result<(&'a str, String), ConsoleError> {
    let name = ctx.posted(kind.parameter()).trim();
    if !is_valid_name(name) {
        return Err(ConsoleError::invalid(
            "The name must have 1 to 64 letters, digits or any of +=,.@_- and no spaces.",
        ));
    }
    Ok((name, ctx.arn(&format!("{}{}{name}", kind.as_str(), path(ctx)?))))
}

/// Returns the ARN of the account's policy with this name, or `Err` if the user cannot find out.
async fn own_policy(ctx: &PageContext<'_>, name: &str) -> Result<Option<String>, ConsoleError> {
    let snapshot = ctx.list_snapshot(Kind::Policy).await?;
    let mut all = snapshot.account.policies().map(|policy| &policy.meta);
    let found = all.find(|policy| policy.name.eq_ignore_ascii_case(name));
    Ok(found.map(|policy| ctx.arn(&format!("policy{}{}", policy.path, policy.name))))
}

/// Resolves a policy's name or ARN to its ARN.
async fn policy(ctx: &PageContext<'_>, input: &str) -> Result<String, ConsoleError> {
    let missing = || ConsoleError::invalid(format!("The policy {input} does not exist."));
    if input.starts_with("arn:") {
        return match ctx.iam_if_permitted("GetPolicy", input, &[("PolicyArn", input)]).await {
            Err(error) if matches!(error.status(), 400 | 404) => Err(missing()),
            _ => Ok(input.to_owned()),
        };
    }
    let is_built_in = aws_managed::all().iter().any(|policy| *policy.name == *input);
    match (own_policy(ctx, input).await, is_built_in) {
        (Ok(Some(arn)), false) => Ok(arn),
        (Ok(None), false) => Err(missing()),
        (Ok(None), true) | (Err(_), false) => Ok(policy_arn(ctx, input)),
        // The account's policy may be much narrower than the AWS managed policy of the same name.
        (Ok(Some(_)) | Err(_), true) => Err(ConsoleError::invalid(format!(
            "Choose {input} from the list or enter its ARN. The AWS managed policy is {}.",
            policy_arn(ctx, input)
        ))),
    }
}

/// Returns the step that creates the user or role.
pub(super) async fn creation(ctx: &PageContext<'_>, kind: Kind) -> Result<Step, ConsoleError> {
    let (name, arn) = name_and_arn(ctx, kind)?;
    let boundary = match ctx.posted("PermissionsBoundary").trim() {
        "" => String::new(),
        input => policy(ctx, input).await?,
    };
    let operation = if kind == Kind::Role { "CreateRole" } else { "CreateUser" };
    Ok(Step::new(format!("Create the {} {name}", kind.as_str()), operation, Some(&arn))
        .with(kind.parameter(), name)
        .with("Path", ctx.posted("Path").trim())
        .with("PermissionsBoundary", &boundary))
}

/// Returns the steps that attach the policies with the ARNs in `preset`, and those in the form.
pub(super) async fn attachments(
    ctx: &PageContext<'_>,
    kind: Kind,
    preset: Vec<String>,
) -> Result<Vec<Step>, ConsoleError> {
    let (name, arn) = name_and_arn(ctx, kind)?;
    let mut policies = preset;
    for input in list_values(ctx, "policy") {
        policies.push(policy(ctx, input).await?);
    }
    let operation = if kind == Kind::Role { "AttachRolePolicy" } else { "AttachUserPolicy" };
    let attach = |policy: &String| {
        Step::new(format!("Attach {}", short_name(policy)), operation, Some(&arn))
            .with(kind.parameter(), name)
            .with("PolicyArn", policy)
    };
    Ok(policies.iter().map(attach).collect())
}

/// Returns the steps that add `user` to the groups in the form.
pub(super) async fn memberships(
    ctx: &PageContext<'_>,
    user: &str,
) -> Result<Vec<Step>, ConsoleError> {
    let mut steps = Vec::new();
    for group in list_values(ctx, "group") {
        let mut arn = None;
        if ctx.is_offered("iam:GetGroup") {
            match ctx.iam("GetGroup", &[("GroupName", group), ("MaxItems", "1")]).await {
                Ok(found) => arn = Some(found.child("Group").get("Arn").to_owned()),
                Err(error) if matches!(error.status(), 400 | 404) => {
                    return Err(ConsoleError::invalid(format!(
                        "The group {group} does not exist."
                    )));
                }
                Err(_) => {}
            }
        }
        let step = Step::new(format!("Add to {group}"), "AddUserToGroup", arn.as_deref());
        steps.push(step.with("GroupName", group).with("UserName", user));
    }
    Ok(steps)
}
