//! Logic shared by credentials that a user owns: signing certificates, SSH public keys and
//! service-specific credentials.

use tidegate_aws_protocol::{Code, Fields};
use tidegate_model::{
    AccountState, ResourceKind,
    resource::{Resource, ResourceBody, owned_name, split_owned_name},
};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::support::{
        canonical_user_name, check_user, commit, delete_resource, page, update_resource,
        user_or_caller,
    },
};

/// Returns true if the request's `Status` is `Active`. `Expired` cannot be set.
pub(crate) fn read_status(input: &Fields) -> Result<bool, ApiError> {
    match input.required_text("Status").as_str() {
        "Active" => Ok(true),
        "Inactive" => Ok(false),
        other => {
            let message = format!("Invalid status {other}: must be Active or Inactive.");
            Err(ApiError::new(Code::InvalidInput, message))
        }
    }
}

/// Returns a credential as it is reported: inactive while its owner is disabled or past their end
/// date. Other systems verify these credentials, and rely on that status.
pub(crate) fn effective(account: &AccountState, stored: &Resource, now: u64) -> Resource {
    let mut credential = stored.clone();
    let owner = account.user_id(split_owned_name(&stored.name).0);
    let is_allowed = owner.is_none_or(|id| account.check_user_active(id, now).is_ok());
    match &mut credential.body {
        Some(ResourceBody::ServiceCredential(body)) => body.active &= is_allowed,
        Some(ResourceBody::SigningCertificate(body)) => body.active &= is_allowed,
        Some(ResourceBody::SshPublicKey(body)) => body.active &= is_allowed,
        _ => {}
    }
    credential
}

/// Returns a page of the credentials of the request's user, who defaults to the caller.
pub(crate) async fn list(
    cx: &Context,
    input: &Fields,
    kind: ResourceKind,
    list: &str,
    to_fields: impl Fn(&str, &Resource) -> Fields,
) -> Result<Fields, ApiError> {
    let name = user_or_caller(cx, input)?;
    let (_, account) = cx.read(ResourceRef::User(&name)).await?;
    check_user(&account, &name)?;
    let user = canonical_user_name(&account, &name);
    let now = cx.now().0;
    let items = account.owned_by(kind, &name).map(|r| {
        (
            split_owned_name(&r.value.name).1.to_ascii_lowercase(),
            to_fields(&user, &effective(&account, &r.value, now)),
        )
    });
    page(cx, input, list, items)
}

/// Updates the credential whose ID is in `member`.
pub(crate) async fn update(
    cx: &Context,
    input: &Fields,
    kind: ResourceKind,
    member: &str,
    body: ResourceBody,
) -> Result<Fields, ApiError> {
    let name = owned_name(&user_or_caller(cx, input)?, &input.required_text(member));
    commit(cx, update_resource(kind, &name, body)).await
}

/// Deletes the credential whose ID is in `member`.
pub(crate) async fn delete(
    cx: &Context,
    input: &Fields,
    kind: ResourceKind,
    member: &str,
) -> Result<Fields, ApiError> {
    let name = owned_name(&user_or_caller(cx, input)?, &input.required_text(member));
    commit(cx, delete_resource(kind, name)).await
}
