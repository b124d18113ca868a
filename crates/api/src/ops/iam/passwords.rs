//! Passwords, what they must be like, and the alias under which people sign in.

use tidegate_aws_protocol::{AwsError, Code, Fields, Value};
use tidegate_model::{
    Command, Envelope, Reply, ResourceKind,
    command::{ReleaseAlias, ReserveAlias},
    mfa::ChangePassword,
    resource::{
        AccountAlias, Body, Change, ChangeResource, LoginProfile, PasswordPolicy, Resource,
    },
};
use tidegate_policy::UnixMillis;
use tidegate_replica::GroupId;

use super::providers::missing;
use crate::{
    context::{self, Authorized, Done, Subject},
    passwords,
};
use tidegate_frontend::aws::{
    call::{Call, given, no_such},
    response::Outcome,
};

const ALIAS: ResourceKind = ResourceKind::AccountAlias;
const POLICY: ResourceKind = ResourceKind::PasswordPolicy;
const LOGIN: ResourceKind = ResourceKind::LoginProfile;
/// Least length of a password where an update of the policy names none.
const LENGTH_DEFAULT: u32 = 6;

fn change(kind: ResourceKind, name: String, change: Change) -> Command {
    Command::ChangeResource(ChangeResource { kind: kind as u32, name, change: Some(change) })
}

fn resource(name: &str, body: Body) -> Resource {
    Resource { name: name.to_owned(), body: Some(body), ..Resource::default() }
}

/// Brings a command about aliases into the directory; what counts is the account's own check of what follows or came before.
async fn in_directory(call: &Call<'_>, command: Command) -> Result<u64, AwsError> {
    let envelope = Envelope {
        request_id: context::request_id(call.cluster, String::new()),
        caller: Some(call.caller.reference.clone()),
        command: Some(command),
        ..Envelope::default()
    };
    let cluster = call.cluster;
    let proposed = cluster.propose(GroupId::DIRECTORY, &envelope, cluster.patience());
    let (index, _) = Box::pin(proposed).await?;
    Ok(index)
}

/// Gives up what the account has reserved up to the index in `reply`, but `kept`: none of it comes into use any more. Where that fails it
/// stays reserved for the account until its alias changes again, and does no harm.
async fn release(call: &Call<'_>, done: &Done, kept: String) {
    let reserved = given(done, |reply| match reply {
        Reply::Resource(Resource { body: Some(Body::AccountAlias(alias)), .. }) => {
            Some(alias.reserved)
        }
        _ => None,
    });
    let Ok(upto) = reserved else { return };
    let account = call.caller.account.as_u64();
    let command = ReleaseAlias { account, upto, kept, ..ReleaseAlias::default() };
    if let Err(error) = in_directory(call, Command::ReleaseAlias(command)).await {
        tracing::warn!(%error, "an alias stays reserved");
    }
}

/// An alias is one account's in the whole cluster: it is reserved in the directory before the account has it.
pub(super) async fn create_alias(call: &Call<'_>) -> Outcome {
    let alias = call.text("AccountAlias");
    let command = |reserved| {
        let new = resource(&alias, Body::AccountAlias(AccountAlias { reserved }));
        change(ALIAS, alias.clone(), Change::Create(new))
    };
    call.may(&command(0))?;
    call.settles(ALIAS);
    let reserve = ReserveAlias { alias: alias.clone(), account: call.caller.account.as_u64() };
    let reserved = in_directory(call, Command::ReserveAlias(reserve)).await?;
    let done = call.change(command(reserved)).await?;
    release(call, &done, alias).await;
    call.changed(&done, Fields::new())
}

pub(super) async fn delete_alias(call: &Call<'_>) -> Outcome {
    let alias = call.text("AccountAlias");
    let done = call.change(change(ALIAS, alias, Change::Delete(true))).await?;
    release(call, &done, String::new()).await;
    call.changed(&done, Fields::new())
}

pub(super) async fn list_aliases(call: &Call<'_>) -> Outcome {
    let (seen, account) = call.read(Subject::Account).await?;
    let aliases =
        account.resources(ALIAS).map(|r| (r.value.name.clone(), Value::Text(r.value.name.clone())));
    call.seen(&seen, call.page("AccountAliases", aliases)?)
}

/// What is not named goes back to its default: an update is no partial one.
pub(super) async fn update_policy(call: &Call<'_>) -> Outcome {
    let yes = |name: &str| call.input.boolean(name).unwrap_or(false);
    let number = |name: &str| call.input.integer(name).and_then(|n| u32::try_from(n).ok());
    let policy = PasswordPolicy {
        length_min: number("MinimumPasswordLength").unwrap_or(LENGTH_DEFAULT),
        symbols: yes("RequireSymbols"),
        numbers: yes("RequireNumbers"),
        uppercase: yes("RequireUppercaseCharacters"),
        lowercase: yes("RequireLowercaseCharacters"),
        users_may_change: yes("AllowUsersToChangePassword"),
        age_days_max: number("MaxPasswordAge").unwrap_or(0),
        reuse_prevention: number("PasswordReusePrevention").unwrap_or(0),
        hard_expiry: call.input.boolean("HardExpiry"),
    };
    let name = call.caller.account.to_string();
    let update = resource(&name, Body::PasswordPolicy(policy));
    call.just(change(POLICY, name, Change::Update(update))).await
}

pub(super) async fn get_policy(call: &Call<'_>) -> Outcome {
    let (seen, account) = call.read(Subject::Account).await?;
    let policy = account.password_policy().ok_or_else(|| {
        let message =
            format!("The Password Policy with domain name {} cannot be found.", account.id());
        AwsError::new(Code::NoSuchEntity, message)
    })?;
    let set = |number: u32| (number > 0).then_some(number);
    let fields = Fields::new()
        .with("MinimumPasswordLength", policy.length_min)
        .with("RequireSymbols", policy.symbols)
        .with("RequireNumbers", policy.numbers)
        .with("RequireUppercaseCharacters", policy.uppercase)
        .with("RequireLowercaseCharacters", policy.lowercase)
        .with("AllowUsersToChangePassword", policy.users_may_change)
        .with("ExpirePasswords", policy.age_days_max > 0)
        .with_some("MaxPasswordAge", set(policy.age_days_max))
        .with_some("PasswordReusePrevention", set(policy.reuse_prevention))
        .with_some("HardExpiry", policy.hard_expiry);
    call.seen(&seen, Fields::new().with("PasswordPolicy", fields))
}

pub(super) async fn delete_policy(call: &Call<'_>) -> Outcome {
    call.just(change(POLICY, call.caller.account.to_string(), Change::Delete(true))).await
}

/// The hash of the password that the call gives, if the account's policy takes it; empty where the call
/// gives none. It takes tens of milliseconds, so only a caller who may set the password gets it.
///
/// AWS looks for the user before it looks at the password.
async fn hash(call: &Call<'_>, _may: Authorized, name: &str) -> Result<String, AwsError> {
    let Some(password) = call.input.text("Password") else { return Ok(String::new()) };
    let view = call.cluster.views.load();
    let account = view.account(call.caller.account)?;
    match passwords::hash(call.cluster, account, name, password, 0).await {
        Err(_) if !name.is_empty() && account.user(name).is_none() => Err(no_such("user", name)),
        hashed => Ok(hashed?),
    }
}

fn profile(hash: String, reset_required: Option<bool>) -> LoginProfile {
    LoginProfile { hash, reset_required, ..LoginProfile::default() }
}

fn login(r: &Resource) -> Fields {
    let reset = match &r.body {
        Some(Body::LoginProfile(login)) => login.reset_required.unwrap_or(false),
        _ => false,
    };
    Fields::new()
        .with("UserName", &*r.name)
        .with("CreateDate", UnixMillis(r.created))
        .with("PasswordResetRequired", reset)
}

/// The name of the user as it was created, where it is known here.
fn user(call: &Call<'_>) -> Result<String, AwsError> {
    let name = call.user_name();
    let view = call.cluster.views.load();
    let user = view.account(call.caller.account)?.user(&name).map(|u| u.value.name.clone());
    Ok(user.unwrap_or(name))
}

pub(super) async fn create_login(call: &Call<'_>) -> Outcome {
    let name = user(call)?;
    let reset_required = Some(call.input.boolean("PasswordResetRequired").unwrap_or(false));
    let command = |hash| {
        let new = resource(&name, Body::LoginProfile(profile(hash, reset_required)));
        change(LOGIN, name.clone(), Change::Create(new))
    };
    let may = call.may(&command(String::new()))?;
    let hash = hash(call, may, &name).await?;
    if hash.is_empty() {
        return Err(AwsError::new(Code::ValidationError, "A password is needed."));
    }
    let done = call.change(command(hash)).await?;
    let made = given(&done, |r| if let Reply::Resource(r) = r { Some(r.clone()) } else { None })?;
    call.changed(&done, Fields::new().with("LoginProfile", login(&made)))
}

pub(super) async fn get_login(call: &Call<'_>) -> Outcome {
    let name = call.user_name();
    let (seen, account) = call.read(Subject::User(&name)).await?;
    if name.is_empty() {
        let own = account.account().map_or("", |account| &account.name);
        let password = account.password("").ok_or_else(|| missing(LOGIN, own))?;
        let body = Body::LoginProfile(password.clone());
        let root = Resource { created: password.changed, ..resource(own, body) };
        return call.seen(&seen, Fields::new().with("LoginProfile", login(&root)));
    }
    account.user(&name).ok_or_else(|| no_such("user", &name))?;
    let found = account.resource(LOGIN, &name).ok_or_else(|| missing(LOGIN, &name))?;
    call.seen(&seen, Fields::new().with("LoginProfile", login(&found.value)))
}

pub(super) async fn update_login(call: &Call<'_>) -> Outcome {
    let name = user(call)?;
    let reset_required = call.input.boolean("PasswordResetRequired");
    let command = |hash| {
        let update = resource(&name, Body::LoginProfile(profile(hash, reset_required)));
        change(LOGIN, name.clone(), Change::Update(update))
    };
    let may = call.may(&command(String::new()))?;
    let hash = hash(call, may, &name).await?;
    call.just(command(hash)).await
}

pub(super) async fn delete_login(call: &Call<'_>) -> Outcome {
    call.just(change(LOGIN, call.user_name(), Change::Delete(true))).await
}

/// The caller's own password.
pub(super) async fn change_own(call: &Call<'_>) -> Outcome {
    let Some(name) = call.caller.resolved.principal.username.as_deref() else {
        let message = "Only IAM Users can change their own password";
        return Err(AwsError::new(Code::InvalidUserType, message));
    };
    let mut change = ChangePassword { user: name.to_owned(), ..ChangePassword::default() };
    call.may(&Command::ChangePassword(change.clone()))?;
    let (cluster, view) = (call.cluster, call.cluster.views.load());
    let account = view.account(call.caller.account)?;
    change.old_hash.clone_from(&account.password(name).ok_or_else(|| missing(LOGIN, name))?.hash);
    match passwords::is_present(cluster, account, name, &call.text("OldPassword")).await? {
        None => return Err(AwsError::new(Code::Throttling, "Rate exceeded")),
        Some(false) => {
            return Err(AwsError::new(Code::AccessDenied, "The old password was incorrect."));
        }
        Some(true) => {}
    }
    let remembered = account.passwords_remembered(name);
    change.hash =
        passwords::hash(cluster, account, name, &call.text("NewPassword"), remembered).await?;
    call.just(Command::ChangePassword(change)).await
}
