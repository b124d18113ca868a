//! SSH public keys.

use tidegate_authn::{SshKey, SshKeyError};
use tidegate_aws_protocol::{Code, Fields};
use tidegate_base::UnixMillis;
use tidegate_model::{
    EntityKind, ResourceKind,
    ids::{self, IdKind},
    resource::{Resource, ResourceBody, SshPublicKey, owned_name, split_owned_name},
};

use crate::{
    context::Context,
    error::ApiError,
    ops::iam::{
        credentials::owned,
        shapes,
        support::{
            canonical_user_name, create_resource, find_resource, new_resource, read_entity, reply,
        },
    },
};

const KIND: ResourceKind = ResourceKind::SshPublicKey;

fn to_api_error(error: SshKeyError) -> ApiError {
    let code = match error {
        SshKeyError::UnknownEncoding => Code::UnrecognizedPublicKeyEncoding,
        SshKeyError::Invalid => Code::InvalidPublicKey,
    };
    ApiError::new(code, error.to_string())
}

fn body(resource: &Resource) -> SshPublicKey {
    match &resource.body {
        Some(ResourceBody::SshPublicKey(body)) => body.clone(),
        _ => SshPublicKey::default(),
    }
}

/// Returns the `SSHPublicKeyMetadata` of a key.
fn key_metadata(user: &str, resource: &Resource) -> Fields {
    Fields::new()
        .with("UserName", user)
        .with("SSHPublicKeyId", split_owned_name(&resource.name).1)
        .with("Status", shapes::status(body(resource).active))
        .with("UploadDate", UnixMillis(resource.created))
}

fn key_output(user: &str, resource: &Resource, encoded: &str) -> Fields {
    let fields = key_metadata(user, resource)
        .with("Fingerprint", body(resource).fingerprint)
        .with("SSHPublicKeyBody", encoded);
    Fields::new().with("SSHPublicKey", fields)
}

pub(crate) async fn upload(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let user = input.required_text("UserName");
    let id = ids::unique_id(IdKind::PublicKey, &cx.random_id());
    let name = owned_name(&user, &id);
    let command = |body| {
        let new =
            Resource { id: id.clone(), ..new_resource(&name, ResourceBody::SshPublicKey(body)) };
        create_resource(KIND, new)
    };
    cx.authorize_command(&command(SshPublicKey::default()))?;
    let key = SshKey::parse(&input.required_text("SSHPublicKeyBody")).map_err(to_api_error)?;
    let body =
        SshPublicKey { key: key.to_open_ssh(), fingerprint: key.fingerprint(), active: true };
    let committed = cx.commit(command(body)).await?;
    let created = reply!(committed, Resource)?;
    let user = canonical_user_name(&committed.account, &user);
    Ok(key_output(&user, &created, &key.to_open_ssh()))
}

pub(crate) async fn get(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (user, account) = read_entity(cx, input, EntityKind::User).await?;
    let name = owned_name(&user, &input.required_text("SSHPublicKeyId"));
    let found = &owned::effective(&account, find_resource(&account, KIND, &name)?, cx.now().0);
    let stored = body(found).key;
    let encoded = if input.required_text("Encoding") == "PEM" {
        let key = SshKey::parse(&stored).map_err(ApiError::internal)?;
        key.to_pem().ok_or_else(|| ApiError::internal(SshKeyError::Invalid))?
    } else {
        stored
    };
    Ok(key_output(&canonical_user_name(&account, &user), found, &encoded))
}

pub(crate) async fn list(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    owned::list(cx, input, KIND, "SSHPublicKeys", key_metadata).await
}

pub(crate) async fn update(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let active = owned::read_status(input)?;
    let body = ResourceBody::SshPublicKey(SshPublicKey { active, ..SshPublicKey::default() });
    owned::update(cx, input, KIND, "SSHPublicKeyId", body).await
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    owned::delete(cx, input, KIND, "SSHPublicKeyId").await
}
