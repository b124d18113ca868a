//! Access keys.

use tidegate_aws_protocol::{Code, Fields};
use tidegate_base::UnixMillis;
use tidegate_model::{AccountState, Collection, Command, command, ids};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::{
        credentials::owned,
        extensions, shapes,
        support::{commit, no_such, page_with, reply, user_or_caller},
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
    } else if cx.options().idempotency_key.is_empty() {
        // A transport-level retry: the client never saw the first attempt's secret.
        cx.check_secret_retry(&key.id)?;
        let stored = cx.open_secret(cx.caller()?.account, &key.id, &key.sealed_secret)?;
        String::from_utf8_lossy(&stored).into_owned()
    } else {
        // A request ID that the client chose may be guessable, so it does not unlock the secret.
        String::new()
    };
    let key = shapes::access_key(&committed.account, &key).with("SecretAccessKey", secret);
    Ok(Fields::new().with("AccessKey", key))
}

pub(crate) async fn update(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    commit(
        cx,
        Command::UpdateAccessKey(command::UpdateAccessKey {
            user: user_or_caller(cx, input)?,
            id: input.text_or_empty("AccessKeyId"),
            active: owned::read_status(input)?,
            delete: false,
        }),
    )
    .await
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    commit(
        cx,
        Command::UpdateAccessKey(command::UpdateAccessKey {
            user: user_or_caller(cx, input)?,
            id: input.text_or_empty("AccessKeyId"),
            active: false,
            delete: true,
        }),
    )
    .await
}

pub(crate) async fn list(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = user_or_caller(cx, input)?;
    let (view, account) = cx.read(ResourceRef::User(&name)).await?;
    if !name.is_empty() {
        account.user(&name).ok_or_else(|| no_such("user", &name))?;
    }
    let keys = account.access_keys(&name).map(|k| (k.id.clone(), k));
    let uses = view.last_uses(cx.now().0);
    page_with(cx, input, "AccessKeyMetadata", keys, |k| {
        extensions::last_used(shapes::access_key(&account, k), uses, &account, &k.id)
    })
}

pub(crate) async fn last_used(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let id = input.text_or_empty("AccessKeyId");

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
    let name = account.user(&user).map_or(user, |u| u.value.name.clone());
    let used = view.last_uses(cx.now().0).last_used(account.id().as_u64(), &id);
    let or_not_applicable = |text: Option<&str>| text.unwrap_or("N/A").to_owned();
    let fields = Fields::new()
        .with_some("LastUsedDate", used.map(|u| UnixMillis(u.minute.saturating_mul(60_000))))
        .with("ServiceName", or_not_applicable(used.map(|u| u.service.as_str())))
        .with("Region", or_not_applicable(used.map(|u| u.region.as_str())));
    Ok(Fields::new().with_text("UserName", &name).with("AccessKeyLastUsed", fields))
}
