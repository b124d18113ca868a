//! Helpers that the IAM and STS handlers share: commits, pagination, names and errors.

use tidegate_aws_protocol::{Code, Fields, Value};
use tidegate_base::ArnRef;
use tidegate_model::{
    AccountState, Command, EntityKind, ResourceKind, no_such_resource,
    resource::{ChangeResource, Resource, ResourceBody, ResourceChange},
};
use tidegate_service::{Caller, Reason};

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

/// Returns the resource on which reads of an entity are authorized.
pub(crate) fn entity_ref(kind: EntityKind, name: &str) -> ResourceRef<'_> {
    match kind {
        EntityKind::User => ResourceRef::User(name),
        EntityKind::Group => ResourceRef::Group(name),
        EntityKind::Role => ResourceRef::Role(name),
    }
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
pub(crate) fn page(
    cx: &Context,
    input: &Fields,
    member: &str,
    items: impl Iterator<Item = (String, Value)>,
) -> Result<Fields, ApiError> {
    let (page, output) = paginate(cx, input, items)?;
    Ok(output.with(member, Value::List(page)))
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

/// Returns AWS's `NoSuchEntity` error for a user, group, role or inline policy.
pub(crate) fn no_such(kind: &str, name: &str) -> ApiError {
    ApiError::new(Code::NoSuchEntity, format!("The {kind} with name {name} cannot be found."))
}

/// Fails with `NoSuchEntity` unless the user exists. An empty name means the root user.
pub(crate) fn check_user(account: &AccountState, name: &str) -> Result<(), ApiError> {
    if name.is_empty() { Ok(()) } else { check_exists(account, EntityKind::User, name) }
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

/// Fails with `NoSuchEntity` unless the entity exists.
pub(crate) fn check_exists(
    account: &AccountState,
    kind: EntityKind,
    name: &str,
) -> Result<(), ApiError> {
    let exists = match kind {
        EntityKind::User => account.user(name).is_some(),
        EntityKind::Group => account.group(name).is_some(),
        EntityKind::Role => account.role(name).is_some(),
    };
    if exists { Ok(()) } else { Err(no_such(kind.as_str(), name)) }
}
