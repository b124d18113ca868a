//! Login profiles (console passwords) and `ChangePassword`.

use tidegate_aws_protocol::{Code, Fields};
use tidegate_base::UnixMillis;
use tidegate_model::{
    AccountState, Command, ResourceKind,
    mfa::ChangePassword,
    resource::{LoginProfile, Resource, ResourceBody},
};

use crate::{
    context::{Authorized, Context, ResourceRef},
    error::ApiError,
    ops::iam::support::{
        canonical_user_name, commit, create_resource, delete_resource, find_resource, new_resource,
        no_such, replay_or, reply, update_resource, user_or_caller,
    },
    passwords,
};

const LOGIN: ResourceKind = ResourceKind::LoginProfile;

/// Validates and hashes the request's password; empty if it has none. Hashing takes tens of
/// milliseconds, so the caller must be authorized first.
///
/// As in AWS, an unknown user takes precedence over a policy violation.
async fn hash(
    cx: &Context,
    input: &Fields,
    _authorized: Authorized,
    name: &str,
) -> Result<String, ApiError> {
    let Some(password) = input.text("Password") else { return Ok(String::new()) };
    let view = cx.current_view()?;
    let account = view.account(cx.caller()?.account)?;
    match passwords::hash(cx, account, name, password, 0).await {
        Err(_) if !name.is_empty() && account.user(name).is_none() => Err(no_such("user", name)),
        hashed => Ok(hashed?),
    }
}

fn profile(hash: String, reset_required: Option<bool>) -> LoginProfile {
    LoginProfile { hash, reset_required, ..LoginProfile::default() }
}

fn login_profile_fields(resource: &Resource) -> Fields {
    let reset = match &resource.body {
        Some(ResourceBody::LoginProfile(login)) => login.reset_required.unwrap_or(false),
        _ => false,
    };
    Fields::new()
        .with("UserName", &*resource.name)
        .with("CreateDate", UnixMillis(resource.created))
        .with("PasswordResetRequired", reset)
}

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = canonical_user_name(&cx.caller()?.state, &user_or_caller(cx, input)?);
    let reset_required = Some(input.boolean("PasswordResetRequired").unwrap_or(false));
    let command = |hash| {
        let new = new_resource(&name, ResourceBody::LoginProfile(profile(hash, reset_required)));
        create_resource(LOGIN, new)
    };
    let authorized = cx.authorize_command(&command(String::new()))?;
    let hash = hash(cx, input, authorized, &name).await?;
    if hash.is_empty() {
        return Err(ApiError::invalid("A password is required."));
    }
    let committed = cx.commit(command(hash)).await?;
    let created = reply!(committed, Resource)?;
    Ok(Fields::new().with("LoginProfile", login_profile_fields(&created)))
}

/// Returns the error for a user or root user who has no password.
fn no_password(name: &str) -> ApiError {
    ApiError::new(Code::NoSuchEntity, format!("Login Profile for User {name} cannot be found."))
}

pub(crate) async fn get(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = user_or_caller(cx, input)?;
    let (_, account) = cx.read(ResourceRef::User(&name)).await?;
    if name.is_empty() {
        let account_name = account.account().map_or("", |account| &account.name);
        let password = account.password("").ok_or_else(|| no_password(account_name))?;
        let body = ResourceBody::LoginProfile(password.clone());
        let root = Resource { created: password.changed, ..new_resource(account_name, body) };
        return Ok(Fields::new().with("LoginProfile", login_profile_fields(&root)));
    }
    let found = find_resource(&account, LOGIN, &name)?;
    Ok(Fields::new().with("LoginProfile", login_profile_fields(found)))
}

pub(crate) async fn update(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = canonical_user_name(&cx.caller()?.state, &user_or_caller(cx, input)?);
    let reset_required = input.boolean("PasswordResetRequired");
    let command = |hash| {
        update_resource(LOGIN, &name, ResourceBody::LoginProfile(profile(hash, reset_required)))
    };
    let authorized = cx.authorize_command(&command(String::new()))?;
    let hash = hash(cx, input, authorized, &name).await?;
    commit(cx, command(hash)).await
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    commit(cx, delete_resource(LOGIN, user_or_caller(cx, input)?)).await
}

/// Changes the caller's own password.
pub(crate) async fn change_password(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let Some(name) = cx.caller()?.resolved.principal.username.as_deref() else {
        let message = "Only IAM Users can change their own password";
        return Err(ApiError::new(Code::InvalidUserType, message));
    };
    let mut change = ChangePassword { user: name.to_owned(), ..ChangePassword::default() };
    cx.authorize_command(&Command::ChangePassword(change.clone()))?;
    let view = cx.current_view()?;
    let account = view.account(cx.caller()?.account)?;
    change.old_hash.clone_from(&account.password(name).ok_or_else(|| no_password(name))?.hash);
    match passwords::is_current(cx, account, name, &input.required_text("OldPassword")).await? {
        None => return Err(ApiError::throttled()),
        Some(false) => {
            let error = ApiError::new(Code::AccessDenied, "The old password was incorrect.");
            if !(cx.is_retryable() && is_already_changed(cx, input, account, name).await?) {
                return Err(error);
            }
            // Without a new hash the command can only succeed as a replay.
            replay_or(cx, Command::ChangePassword(change), error).await?;
            return Ok(Fields::new());
        }
        Some(true) => {}
    }
    let remembered = account.password_history_len(name);
    change.hash =
        passwords::hash(cx, account, name, &input.required_text("NewPassword"), remembered).await?;
    commit(cx, Command::ChangePassword(change)).await
}

/// Returns true if the user's password history looks as it would after this very request.
async fn is_already_changed(
    cx: &Context,
    input: &Fields,
    account: &AccountState,
    user: &str,
) -> Result<bool, ApiError> {
    let (old, new) = (input.required_text("OldPassword"), input.required_text("NewPassword"));
    Ok(account.password(user).is_some_and(|login| !login.previous.is_empty())
        && passwords::is_recent(cx, account, user, &old, 2).await?
        && passwords::is_recent(cx, account, user, &new, 1).await?)
}
