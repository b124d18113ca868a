//! IAM groups and their members.

use tidegate_aws_protocol::Fields;
use tidegate_model::{
    Collection, Command, EntityKind, command,
    ids::{self, IdKind},
    resource,
};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::{
        extensions, shapes,
        support::{commit, no_such, page_start, page_with, reply},
    },
};

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let committed = cx
        .commit(Command::CreateGroup(command::CreateGroup {
            name: input.required_text("GroupName"),
            path: input.text_or_empty("Path"),
            id: ids::unique_id(IdKind::Group, &cx.random_id()),
        }))
        .await?;
    let group = reply!(committed, Group)?;
    let group = shapes::group(&committed.account, &group);
    Ok(Fields::new().with("Group", extensions::etag(group, committed.reply.revision)))
}

pub(crate) async fn get(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("GroupName");
    let (_, account) = cx.read(ResourceRef::Group(&name)).await?;
    let group = account.group(&name).ok_or_else(|| no_such("group", &name))?;
    let members =
        account.members_from(&name, &page_start(cx, input)).filter_map(|n| account.user(n));
    let members = members.map(|u| (u.value.name.to_ascii_lowercase(), u));
    let page = page_with(cx, input, "Users", members, |u| {
        extensions::user(shapes::user_summary(&account, &u.value), &u.value, u.revision)
    })?;
    Ok(page.with("Group", extensions::etag(shapes::group(&account, &group.value), group.revision)))
}

pub(crate) async fn update(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let command = resource::UpdateGroup {
        name: input.required_text("GroupName"),
        new_name: input.text_or_empty("NewGroupName"),
        new_path: input.text_or_empty("NewPath"),
    };
    commit(cx, Command::UpdateGroup(command)).await
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("GroupName");
    let command = command::Delete::new(EntityKind::Group, name).with_etag(cx.options().etag);
    commit(cx, Command::Delete(command)).await
}

pub(crate) async fn list(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::All(Collection::Groups)).await?;
    let prefix = input.text_or_empty("PathPrefix");
    let groups =
        account.groups_from(&page_start(cx, input)).filter(|g| g.value.path.starts_with(&prefix));
    let groups = groups.map(|g| (g.value.name.to_ascii_lowercase(), g));
    page_with(cx, input, "Groups", groups, |g| {
        extensions::etag(shapes::group(&account, &g.value), g.revision)
    })
}

async fn membership(cx: &Context, input: &Fields, member: bool) -> Result<Fields, ApiError> {
    let (group, user) = (input.required_text("GroupName"), input.required_text("UserName"));
    commit(cx, Command::Membership(command::Membership { group, user, member })).await
}

pub(crate) async fn add_user(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    membership(cx, input, true).await
}

pub(crate) async fn remove_user(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    membership(cx, input, false).await
}

pub(crate) async fn list_for_user(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("UserName");
    let (_, account) = cx.read(ResourceRef::User(&name)).await?;
    account.user(&name).ok_or_else(|| no_such("user", &name))?;
    let groups = account.groups_of(&name).filter_map(|n| Some((n.to_string(), account.group(n)?)));
    page_with(cx, input, "Groups", groups, |g| {
        extensions::etag(shapes::group(&account, &g.value), g.revision)
    })
}
