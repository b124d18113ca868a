//! Helpers that the IAM and STS handlers share: commits, pagination, names and errors.

use std::sync::Arc;

use tidegate_aws_protocol::{Fields, Value};
use tidegate_base::ArnRef;
use tidegate_model::{
    AccountState, Command, EntityKind, ResourceKind, no_such_resource,
    resource::{ChangeResource, Resource, ResourceBody, ResourceChange},
};
use tidegate_service::{Caller, Reason};

pub(crate) use crate::ops::wire::no_such;
use crate::{
    context::{CommitResult, Context, ResourceRef},
    error::ApiError,
};

/// Returns a clone of the `$variant` of a commit's reply, or an internal error if it is another.
macro_rules! reply {
    ($committed:expr, $variant:ident) => {
        match &$committed.reply.reply {
            Some(tidegate_model::Reply::$variant(value)) => Ok(value.clone()),
            _ => Err($crate::error::ApiError::internal("a command returned an unexpected reply")),
        }
    };
}
pub(crate) use reply;

/// Commits a command whose operation has no output.
pub(crate) async fn commit(cx: &Context, command: Command) -> Result<Fields, ApiError> {
    cx.commit(command).await?;
    Ok(Fields::new())
}

/// Handles a failed precondition that an earlier attempt of the same request could have caused.
/// Returns that attempt's result if there was one, and `error` otherwise.
///
/// Only the Raft group has the idempotency records, so `command` is submitted to it. It must have
/// the fingerprint of the original command, and the state machine must reject it unless it is a
/// replay or the precondition holds after all.
pub(crate) async fn replay_or(
    cx: &Context,
    command: Command,
    error: ApiError,
) -> Result<CommitResult, ApiError> {
    if !cx.is_retryable() {
        return Err(error);
    }
    cx.commit(command).await.map_err(|failure| match failure.reason {
        Reason::NoQuorum | Reason::NotReady | Reason::NotYetPropagated | Reason::UnknownOutcome => {
            failure.into()
        }
        _ => error,
    })
}

/// Returns the command that changes a resource.
pub(crate) fn change_resource(kind: ResourceKind, name: String, change: ResourceChange) -> Command {
    Command::ChangeResource(ChangeResource::new(kind, name, change))
}

/// Returns the command that creates a resource.
pub(crate) fn create_resource(kind: ResourceKind, new: Resource) -> Command {
    change_resource(kind, new.name.clone(), ResourceChange::Create(new))
}

/// Returns the command that deletes a resource.
pub(crate) fn delete_resource(kind: ResourceKind, name: String) -> Command {
    change_resource(kind, name, ResourceChange::Delete(true))
}

/// Commits a change to a resource, for an operation that has no output.
pub(crate) async fn commit_change(
    cx: &Context,
    kind: ResourceKind,
    name: String,
    change: ResourceChange,
) -> Result<Fields, ApiError> {
    commit(cx, change_resource(kind, name, change)).await
}

/// Returns the command that updates the body of a resource.
pub(crate) fn update_resource(kind: ResourceKind, name: &str, body: ResourceBody) -> Command {
    change_resource(kind, name.to_owned(), ResourceChange::Update(new_resource(name, body)))
}

/// Returns a resource without an ID, path or tags.
pub(crate) fn new_resource(name: &str, body: ResourceBody) -> Resource {
    Resource { name: name.to_owned(), body: Some(body), ..Resource::default() }
}

/// Returns the request's `UserName`, or else the caller's; empty if the caller is not a user.
pub(crate) fn user_or_caller(cx: &Context, input: &Fields) -> Result<String, ApiError> {
    let caller_name = cx.caller()?.resolved.principal.username.as_deref();
    let requested = input.text("UserName").filter(|name| !name.is_empty());
    Ok(requested.or(caller_name).unwrap_or_default().to_owned())
}

/// Returns a user's name in its original case, if the user exists.
pub(crate) fn canonical_user_name(account: &AccountState, name: &str) -> String {
    account.user(name).map_or_else(|| name.to_owned(), |u| u.value.name.clone())
}

/// Returns true if the caller acts as its account's root user.
pub(crate) fn is_root(caller: &Caller) -> bool {
    ArnRef::parse(&caller.resolved.principal.arn).is_some_and(|arn| arn.resource == "root")
}

/// Returns the name at the end of an IAM ARN or path.
pub(crate) fn name_in(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

/// Returns the input member that names an entity of `kind`.
pub(crate) fn name_member(kind: EntityKind) -> &'static str {
    match kind {
        EntityKind::User => "UserName",
        EntityKind::Group => "GroupName",
        EntityKind::Role => "RoleName",
    }
}

/// Authorizes a read of the entity that the request names, and fails unless it exists. Returns its
/// name and account.
pub(crate) async fn read_entity(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
) -> Result<(String, Arc<AccountState>), ApiError> {
    let name = input.required_text(name_member(kind));
    let resource = match kind {
        EntityKind::User => ResourceRef::User(&name),
        EntityKind::Group => ResourceRef::Group(&name),
        EntityKind::Role => ResourceRef::Role(&name),
    };
    let (_, account) = cx.read(resource).await?;
    find_entity(&account, kind, &name)?;
    Ok((name, account))
}

/// Returns a random ID in the format of a UUID.
pub(crate) fn random_uuid(cx: &Context) -> String {
    tidegate_audit::uuid(&cx.random_id())
}

/// Returns the key that `Marker` continues from; see [`Context::page_start`].
pub(crate) fn page_start(cx: &Context, input: &Fields) -> String {
    cx.page_start(input.text("Marker").unwrap_or_default())
}

/// Returns an output with one page of `items` under `member`. The items must be sorted by key.
pub(crate) fn page<V: Into<Value>>(
    cx: &Context,
    input: &Fields,
    member: &str,
    items: impl Iterator<Item = (String, V)>,
) -> Result<Fields, ApiError> {
    let (page, output) = paginate(cx, input, items)?;
    Ok(output.with(member, page.into_iter().collect::<Value>()))
}

/// Like [`page`], but converts only the items that are on the page.
pub(crate) fn page_with<T>(
    cx: &Context,
    input: &Fields,
    member: &str,
    items: impl Iterator<Item = (String, T)>,
    convert: impl FnMut(T) -> Fields,
) -> Result<Fields, ApiError> {
    let (page, output) = paginate(cx, input, items)?;
    Ok(output.with(member, page.into_iter().map(convert).collect::<Value>()))
}

/// Returns the page that `Marker` and `MaxItems` select, and an output with `IsTruncated` and the
/// next `Marker`.
pub(crate) fn paginate<T>(
    cx: &Context,
    input: &Fields,
    items: impl Iterator<Item = (String, T)>,
) -> Result<(Vec<T>, Fields), ApiError> {
    // Set for gRPC responses that have no page token.
    if input.extension("Unpaged").is_some() {
        let all = items.map(|(_, item)| item).collect();
        return Ok((all, Fields::new().with("IsTruncated", false)));
    }
    // `ListPoliciesGrantingServiceAccess` has no `MaxItems`.
    let size = input.probe("MaxItems").and_then(Value::as_unsigned).unwrap_or(0);
    let marker = input.text("Marker").unwrap_or_default();
    let (page, next) =
        cx.page(size, marker, items).map_err(|_| ApiError::invalid("Invalid Marker."))?;
    Ok((page, Fields::new().with("IsTruncated", !next.is_empty()).with_text("Marker", &next)))
}

/// Fails with `NoSuchEntity` unless the user exists. An empty name means the root user.
pub(crate) fn check_user(account: &AccountState, name: &str) -> Result<(), ApiError> {
    if name.is_empty() { Ok(()) } else { find_entity(account, EntityKind::User, name).map(drop) }
}

/// Returns `NoSuchEntity` in place of `error` if the user does not exist, because AWS reports that
/// first. An empty name means the root user. Use it only after authorization.
pub(crate) fn missing_user_or(account: &AccountState, user: &str, error: ApiError) -> ApiError {
    check_user(account, user).err().unwrap_or(error)
}

/// Returns a resource, or AWS's `NoSuchEntity` error for it.
pub(crate) fn find_resource<'a>(
    account: &'a AccountState,
    kind: ResourceKind,
    name: &str,
) -> Result<&'a Resource, ApiError> {
    let found = account.resource(kind, name).map(|stored| &stored.value);
    found.ok_or_else(|| no_such_resource(account, kind, name).into())
}

/// The attributes that users, groups and roles share.
pub(crate) struct Entity<'a> {
    pub(crate) name: &'a str,
    pub(crate) path: &'a str,
    pub(crate) id: &'a str,
    pub(crate) created: u64,
}

/// Returns an entity, or AWS's `NoSuchEntity` error for it.
pub(crate) fn find_entity<'a>(
    account: &'a AccountState,
    kind: EntityKind,
    name: &str,
) -> Result<Entity<'a>, ApiError> {
    let found = match kind {
        EntityKind::User => {
            account.user(name).map(|u| &u.value).map(|u| (&u.name, &u.path, &u.id, u.created))
        }
        EntityKind::Group => {
            account.group(name).map(|g| &g.value).map(|g| (&g.name, &g.path, &g.id, g.created))
        }
        EntityKind::Role => {
            account.role(name).map(|r| &r.value).map(|r| (&r.name, &r.path, &r.id, r.created))
        }
    };
    let (name, path, id, created) = found.ok_or_else(|| no_such(kind.as_str(), name))?;
    Ok(Entity { name, path, id, created })
}
