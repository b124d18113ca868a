//! Managed policy attachments and permissions boundaries.

use tidegate_aws_protocol::Fields;
use tidegate_model::{Command, EntityKind, command};

use crate::{
    context::Context,
    error::ApiError,
    ops::iam::{
        shapes,
        support::{commit, name_member, page, read_entity},
    },
};

async fn change(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
    attached: bool,
) -> Result<Fields, ApiError> {
    let (name, arn) = (input.required_text(name_member(kind)), input.required_text("PolicyArn"));
    commit(cx, Command::Attach(command::Attach::new(kind, name, arn, attached))).await
}

pub(crate) async fn attach(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
) -> Result<Fields, ApiError> {
    change(cx, input, kind, true).await
}

pub(crate) async fn detach(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
) -> Result<Fields, ApiError> {
    change(cx, input, kind, false).await
}

pub(crate) async fn list(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
) -> Result<Fields, ApiError> {
    let (name, account) = read_entity(cx, input, kind).await?;
    let prefix = input.text_or_empty("PathPrefix");
    let policies = account
        .attached(kind, &name)
        .filter(|arn| shapes::policy_path(arn).starts_with(&prefix))
        .map(|arn| (arn.to_string(), shapes::attached(arn)));
    page(cx, input, "AttachedPolicies", policies)
}

pub(crate) async fn put_boundary(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
) -> Result<Fields, ApiError> {
    let name = input.required_text(name_member(kind));
    let arn = input.required_text("PermissionsBoundary");
    commit(cx, Command::PutBoundary(command::PutBoundary::new(kind, name, arn))).await
}

pub(crate) async fn delete_boundary(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
) -> Result<Fields, ApiError> {
    let name = input.required_text(name_member(kind));
    commit(cx, Command::PutBoundary(command::PutBoundary::new(kind, name, String::new()))).await
}
