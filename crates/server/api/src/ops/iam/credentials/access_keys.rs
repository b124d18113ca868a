//! Access keys.

use tidegate_aws_protocol::{Code, Fields};
use tidegate_base::UnixMillis;
use tidegate_model::{AccountState, Collection, Command, command, ids};
use tidegate_service::inactivity::LastUse;

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::{
        credentials::owned,
        extensions, shapes,
        support::{canonical_user_name, check_user, commit, page_with, reply, user_or_caller},
    },
};

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let id = ids::access_key_id(cx.caller()?.account.as_u64(), &cx.random_id());
    let (secret, sealed_secret) = cx.generate_secret(&id)?;
    let user = user_or_caller(cx, input)?;
    let command = command::CreateAccessKey { user, id: id.clone(), sealed_secret };
    let committed = cx.commit(Command::CreateAccessKey(command)).await?;
    let key = reply!(committed, AccessKey)?;
    let secret = if key.id == id {
        secret
    } else {
        let remedy = "The key is active. Delete it with DeleteAccessKey, and create another.";
        cx.replayed_secret(&key, remedy)?
    };
    let key = shapes::access_key(&committed.account, &key).with("SecretAccessKey", secret);
    Ok(Fields::new().with("AccessKey", key))
}

pub(crate) async fn update(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (user, id) = (user_or_caller(cx, input)?, input.required_text("AccessKeyId"));
    let active = owned::read_status(input)?;
    let command = command::UpdateAccessKey { user, id, active, delete: false };
    commit(cx, Command::UpdateAccessKey(command)).await
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (user, id) = (user_or_caller(cx, input)?, input.required_text("AccessKeyId"));
    let command = command::UpdateAccessKey { user, id, active: false, delete: true };
    commit(cx, Command::UpdateAccessKey(command)).await
}

pub(crate) async fn list(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = user_or_caller(cx, input)?;
    let (view, account) = cx.read(ResourceRef::User(&name)).await?;
    check_user(&account, &name)?;
    let keys = account.access_keys(&name).map(|k| (k.id.clone(), k));
    let activity = cx.activity(&view, &account);
    page_with(cx, input, "AccessKeyMetadata", keys, |k| {
        let fields = extensions::service_account(shapes::access_key(&account, k), k);
        extensions::last_used(fields, activity.last_use(&k.id, k.created))
    })
}

pub(crate) async fn last_used(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let id = input.required_text("AccessKeyId");

    let owner = |account: &AccountState| account.access_key(&id).map(|k| k.user.clone());
    let user = owner(&cx.caller()?.state);
    let resource =
        user.as_deref().map_or(ResourceRef::All(Collection::Users), ResourceRef::CredentialOwner);
    let (view, account) = cx.read(resource).await?;
    let Some(user) = owner(&account) else {
        // AWS reports an unknown key like a key of another account.
        let message = format!(
            "User: {} is not authorized to perform iam:GetAccessKeyLastUsed on resource: access \
             key {id}",
            cx.caller()?.resolved.principal.arn
        );
        let error = ApiError::new(Code::AccessDenied, message);
        return Err(error.with_hint("(the account has no access key with this ID)"));
    };
    let name = canonical_user_name(&account, &user);
    let created = account.access_key(&id).map_or(0, |key| key.created);
    let used = cx.activity(&view, &account).last_use(&id, created);
    let place = |service: &str, region: &str| {
        Fields::new().with("ServiceName", service).with("Region", region)
    };
    let fields = match used {
        LastUse::Recorded(used) => place(&used.service, &used.region)
            .with("LastUsedDate", UnixMillis(used.minute.saturating_mul(60_000))),
        LastUse::Never => place("N/A", "N/A"),
        LastUse::Unknown => place(LastUse::UNKNOWN, LastUse::UNKNOWN),
    };
    Ok(Fields::new().with_text("UserName", &name).with("AccessKeyLastUsed", fields))
}
