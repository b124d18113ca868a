//! IAM users.

use tidegate_aws_protocol::Fields;
use tidegate_model::{
    Collection, Command, EntityKind, command,
    ids::{self, IdKind},
};

use crate::{
    context::{CommitResult, Context, ResourceRef},
    error::ApiError,
    ops::iam::{
        extensions, shapes,
        support::{commit, is_root, no_such, page_start, page_with, reply, user_or_caller},
    },
};

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let command = command::CreateUser {
        name: input.required_text("UserName"),
        path: input.text_or_empty("Path"),
        id: ids::unique_id(IdKind::User, &cx.random_id()),
        boundary: input.text_or_empty("PermissionsBoundary"),
        tags: shapes::read_tags(input),
    };
    let committed = cx.commit(Command::CreateUser(command)).await?;
    Ok(Fields::new().with("User", committed_user(&committed)?))
}

fn committed_user(committed: &CommitResult) -> Result<Fields, ApiError> {
    let user = reply!(committed, User)?;
    Ok(extensions::user(shapes::user(&committed.account, &user), &user, committed.reply.revision))
}

pub(crate) async fn get(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = user_or_caller(cx, input)?;
    let (_, account) = cx.read(ResourceRef::User(&name)).await?;
    let user = match account.user(&name) {
        Some(u) => extensions::user(shapes::user(&account, &u.value), &u.value, u.revision),
        None if name.is_empty() && is_root(cx.caller()?) => shapes::root(&account),
        None if name.is_empty() => {
            let message = "Must specify userName when calling with non-User credentials";
            return Err(ApiError::invalid(message));
        }
        None => return Err(no_such("user", &name)),
    };
    Ok(Fields::new().with("User", user))
}

pub(crate) async fn update(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let command = command::UpdateUser {
        name: input.required_text("UserName"),
        new_name: input.text_or_empty("NewUserName"),
        new_path: input.text_or_empty("NewPath"),
        etag: cx.options().etag,
    };
    let committed = cx.commit(Command::UpdateUser(command)).await?;
    Ok(Fields::new().with_extension("User", committed_user(&committed)?))
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("UserName");
    let command = command::Delete::new(EntityKind::User, name).with_etag(cx.options().etag);
    commit(cx, Command::Delete(command)).await
}

pub(crate) async fn list(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::All(Collection::Users)).await?;
    let prefix = input.text_or_empty("PathPrefix");
    let users =
        account.users_from(&page_start(cx, input)).filter(|u| u.value.path.starts_with(&prefix));
    let users = users.map(|u| (u.value.name.to_ascii_lowercase(), u));
    page_with(cx, input, "Users", users, |u| {
        extensions::user(shapes::user_summary(&account, &u.value), &u.value, u.revision)
    })
}
