//! Inline policies of users, groups and roles.

use tidegate_aws_protocol::Fields;
use tidegate_model::{Command, EntityKind, command};

use crate::{
    context::Context,
    error::ApiError,
    ops::iam::support::{commit, name_member, no_such, page, read_entity},
};

async fn write(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
    document: String,
) -> Result<Fields, ApiError> {
    let name = input.required_text(name_member(kind));
    let policy = input.required_text("PolicyName");
    commit(cx, Command::PutInline(command::PutInline::new(kind, name, policy, document))).await
}

pub(crate) async fn put(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
) -> Result<Fields, ApiError> {
    write(cx, input, kind, input.required_text("PolicyDocument")).await
}

pub(crate) async fn delete(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
) -> Result<Fields, ApiError> {
    write(cx, input, kind, String::new()).await
}

pub(crate) async fn get(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
) -> Result<Fields, ApiError> {
    let (name, account) = read_entity(cx, input, kind).await?;
    let policy = input.required_text("PolicyName");
    let found = account
        .inline(kind, &name)
        .find(|i| i.name.eq_ignore_ascii_case(&policy))
        .ok_or_else(|| no_such(&format!("{} policy", kind.as_str()), &policy))?;
    Ok(Fields::new()
        .with(name_member(kind), name.as_str())
        .with("PolicyName", &*found.name)
        .with("PolicyDocument", &*found.document))
}

pub(crate) async fn list(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
) -> Result<Fields, ApiError> {
    let (name, account) = read_entity(cx, input, kind).await?;
    let names = account.inline(kind, &name).map(|i| (i.name.to_ascii_lowercase(), i.name.clone()));
    page(cx, input, "PolicyNames", names)
}
