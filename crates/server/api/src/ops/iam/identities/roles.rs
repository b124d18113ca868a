//! IAM roles.

use tidegate_aws_protocol::Fields;
use tidegate_model::{
    Collection, Command, EntityKind, command,
    ids::{self, IdKind},
};
use tidegate_service::display_role;

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::{
        extensions, shapes,
        support::{commit, no_such, page_start, page_with, reply},
    },
};

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let command = command::CreateRole {
        name: input.required_text("RoleName"),
        path: input.text_or_empty("Path"),
        id: ids::unique_id(IdKind::Role, &cx.random_id()),
        trust_policy: input.required_text("AssumeRolePolicyDocument"),
        description: input.text_or_empty("Description"),
        session_seconds_max: input.unsigned("MaxSessionDuration").unwrap_or_default(),
        boundary: input.text_or_empty("PermissionsBoundary"),
        tags: shapes::read_tags(input),
        ..command::CreateRole::default()
    };
    let committed = cx.commit(Command::CreateRole(command)).await?;
    let role = reply!(committed, Role)?;
    // Unlike reads, this response repeats the trust policy exactly as it was sent.
    let fields = shapes::new_role(&committed.account, &role)
        .with("AssumeRolePolicyDocument", input.required_text("AssumeRolePolicyDocument"));
    Ok(Fields::new().with("Role", extensions::role(fields, &role, committed.reply.revision)))
}

pub(crate) async fn get(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("RoleName");
    let (view, account) = cx.read(ResourceRef::Role(&name)).await?;
    let role = account.role(&name).ok_or_else(|| no_such("role", &name))?;
    let used = cx.activity(&view, &account).last_use(&role.value.id, role.value.created);
    let fields = shapes::role(&account, &display_role(&view, &role.value));
    let fields = extensions::role(fields, &role.value, role.revision);
    let fields = extensions::last_used(fields, used);
    Ok(Fields::new().with("Role", fields.with("RoleLastUsed", shapes::role_last_used(used))))
}

pub(crate) async fn update(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let command = command::UpdateRole {
        name: input.required_text("RoleName"),
        description: input.text("Description").map(ToOwned::to_owned),
        session_seconds_max: input.unsigned("MaxSessionDuration").unwrap_or_default(),
        etag: cx.options().etag,
        ..command::UpdateRole::default()
    };
    commit(cx, Command::UpdateRole(command)).await
}

pub(crate) async fn update_description(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let command = command::UpdateRole {
        name: input.required_text("RoleName"),
        description: Some(input.required_text("Description")),
        description_only: true,
        etag: cx.options().etag,
        ..command::UpdateRole::default()
    };
    let committed = cx.commit(Command::UpdateRole(command)).await?;
    let role = reply!(committed, Role)?;
    let fields = shapes::new_role(&committed.account, &role).with("Description", role.description);
    Ok(Fields::new().with("Role", fields))
}

pub(crate) async fn update_trust(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let command = command::UpdateRole {
        name: input.required_text("RoleName"),
        trust_policy: input.required_text("PolicyDocument"),
        etag: cx.options().etag,
        ..command::UpdateRole::default()
    };
    commit(cx, Command::UpdateRole(command)).await
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("RoleName");
    let command = command::Delete::new(EntityKind::Role, name).with_etag(cx.options().etag);
    commit(cx, Command::Delete(command)).await
}

pub(crate) async fn list(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (view, account) = cx.read(ResourceRef::All(Collection::Roles)).await?;
    let prefix = input.text_or_empty("PathPrefix");
    let roles =
        account.roles_from(&page_start(cx, input)).filter(|r| r.value.path.starts_with(&prefix));
    let roles = roles.map(|r| (r.value.name.to_ascii_lowercase(), r));
    page_with(cx, input, "Roles", roles, |r| {
        let fields = shapes::role_summary(&account, &display_role(&view, &r.value));
        extensions::role(fields, &r.value, r.revision)
    })
}
