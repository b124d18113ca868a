//! Authorizes the use of the KMS keys that encrypt objects in moto.

use std::sync::Arc;

use http::{Method, StatusCode};
use parking_lot::Mutex;
use tidegate_gateway_protocol::{
    Error, Scope,
    s3::{
        Forward, bucket,
        kms::{DECRYPT, Encryption, GENERATE_DATA_KEY, Object, UploadKeys, lookup_failed},
        notifications,
    },
    signature::Signature,
};
use tidegate_mock_protocol::services::kms::KeyUse;

use crate::{
    authorize::Signer,
    config::{PARTITION, s3_arn},
    mock::kms,
    s3_replies::{access_denied, no_such_bucket},
    state::RequestContext,
    upstream::Upstream,
};

/// Fails unless an authorized request may use the keys of the objects that it reads and writes.
pub(super) async fn check(
    cx: &mut RequestContext,
    client: Option<(&Signature, &Signer)>,
    forward: &mut Forward,
    upload_keys: &Mutex<UploadKeys>,
) -> Result<(), Error> {
    let gateway = Arc::clone(&cx.gateway);
    let upstream = &gateway.upstream;
    if let Some(object) = forward.decrypted_object() {
        check_read(cx, client, object).await?;
    }
    let Some((object, actions)) = forward.encrypted_object() else { return Ok(()) };
    let remembered = upload_keys.lock().get(forward).cloned();
    let encryption = match remembered {
        Some(encryption) => encryption,
        None => forward.encryption(of_bucket(upstream, object.bucket).await?),
    };
    if let Some(mut encryption) = encryption {
        authorize(cx, client, object, &mut encryption, actions).await?;
        forward.pin_encryption(encryption);
    }
    Ok(())
}

/// Fails unless a client that may read an object may also use its key.
pub(crate) async fn check_read(
    cx: &mut RequestContext,
    client: Option<(&Signature, &Signer)>,
    object: Object<'_>,
) -> Result<(), Error> {
    let Some(mut encryption) = of_object(&cx.gateway.upstream, object).await? else {
        return Ok(());
    };
    authorize(cx, client, object, &mut encryption, DECRYPT).await
}

async fn of_bucket(upstream: &Upstream, name: &str) -> Result<Option<Encryption>, Error> {
    let request = bucket::setting_request(name, "encryption")?;
    Encryption::of_bucket(&upstream.fetch(request).await?)
}

async fn of_object(upstream: &Upstream, object: Object<'_>) -> Result<Option<Encryption>, Error> {
    let mut response = upstream.send(object.request(Method::HEAD)?).await?;
    // moto rejects `HEAD` for a version unless versioning is enabled.
    if response.status() == StatusCode::BAD_REQUEST {
        response = upstream.send(object.request(Method::GET)?).await?;
    }
    let (head, _) = response.into_parts();
    if head.status.is_server_error() {
        return Err(lookup_failed());
    }
    let hides_key = Encryption::hides_key(&head.headers);
    let default = if hides_key { of_bucket(upstream, object.bucket).await? } else { None };
    Ok(Encryption::of_object(&head.headers, default.as_ref()))
}

/// Authorizes `actions`, and replaces the name of a customer managed key with its ARN.
async fn authorize(
    cx: &mut RequestContext,
    client: Option<(&Signature, &Signer)>,
    object: Object<'_>,
    encryption: &mut Encryption,
    actions: &'static [&'static str],
) -> Result<(), Error> {
    if encryption.key.starts_with("alias/aws/") {
        return Ok(());
    }
    // An anonymous client has no account for KMS to look in, and must learn nothing about the key.
    let (signature, signer) = client.ok_or_else(access_denied)?;
    let gateway = Arc::clone(&cx.gateway);
    let (upstream, caller) = (&gateway.upstream, signer.account_id.as_str());
    let location = upstream.fetch(notifications::region_request(object.bucket)?);
    let region = notifications::region(&location.await?)?;
    let bucket = gateway.nodes.resource(&s3_arn(object.bucket), false).await?;
    let owner = bucket.ok_or_else(no_such_bucket)?.account_id;
    if gateway.namespace.check(&owner, &region).is_err() {
        return Ok(());
    }
    // As in AWS, a new object's key is in the caller's account unless it is given by an ARN.
    let is_new = actions == GENERATE_DATA_KEY && !encryption.key.starts_with("arn:");
    let account = if is_new || encryption.is_requested { caller } else { &owner };
    let scope = Scope { partition: PARTITION, region: &region, account };
    let context = encryption.context(object, PARTITION);
    let key = KeyUse { service: "s3", scope, key: encryption.key.clone(), actions, context };
    if let Some(arn) = kms::authorize(cx, signature, caller, &key).await? {
        encryption.key = arn;
    }
    Ok(())
}
