//! The S3 operations that involve the resource registry.

mod adopt;
mod carry_over;
mod lease;
mod lifecycle;
mod listing;
mod orphans;
mod registry;
mod reservation;
mod settings;
mod suspension;
mod upload;

use std::sync::Arc;

use bytes::Bytes;
use http::{StatusCode, request::Parts};
use tidegate_gateway_protocol::{
    Error, Permission,
    access_log::{Outcome, S3_CONTROL_TAGS},
    s3::{Forward, Head, Operation, Request, bucket},
    signature::Signature,
};
use tidegate_proto::resource::v1::Resource;

use self::registry::{Claim, is_active, is_deleted};
pub(crate) use self::{
    adopt::describe_unregistered, carry_over::rejection, lease::Lease, listing::list_accessible,
    suspension::check_suspension, upload::UploadTarget,
};
pub use self::{
    adopt::{AdoptError, AdoptOutcome, Adopter},
    carry_over::{PolicyOutcome, StoreAccess},
    orphans::DeleteOutcome,
};
use crate::{
    authorize::{self, Decisions, Signer},
    body::{self, Response},
    config::s3_arn,
    namespace::only_s3,
    s3_replies::{access_denied, denial, no_such_bucket, region},
    state::{Gateway, RequestContext},
};

/// Executes an authorized `CreateBucket`, `DeleteBucket`, `ListBuckets` or
/// `PutBucketNotificationConfiguration` request.
pub(crate) async fn forward(
    cx: &mut RequestContext,
    forward: Forward,
    signature: Option<&Signature>,
    decisions: &Decisions,
) -> Result<Response, Error> {
    let response = match forward.head().operation() {
        Operation::CreateBucket => {
            let region = region(&cx.gateway, signature);
            lifecycle::create(cx, &forward, signer(decisions)?, region).await?
        }
        Operation::DeleteBucket => {
            let resource = resource_to_change(cx, forward.head(), signature, decisions).await?;
            delete(cx, &resource, decisions.signer.as_ref()).await?
        }
        Operation::PutBucketNotificationConfiguration => {
            let resource = resource_to_change(cx, forward.head(), signature, decisions).await?;
            let owner = &resource.account_id;
            let is_owner = decisions.signer.as_ref().is_some_and(|s| s.account_id == *owner);
            let gateway = Arc::clone(&cx.gateway);
            let mock = gateway.moto().ok_or_else(only_s3)?;
            mock.put_notifications(cx, &forward, owner, is_owner).await?
        }
        _ => listing::list_all(&cx.gateway, &forward, signer(decisions)?).await?,
    };
    Ok(body::buffered(response))
}

/// Executes an authorized operation that the registry answers.
pub(crate) async fn local(
    cx: &mut RequestContext,
    head: Head,
    body: Bytes,
    signature: Option<&Signature>,
    decisions: &Decisions,
) -> Result<Response, Error> {
    let resource = if head.operation().changes_registry() {
        resource_to_change(cx, &head, signature, decisions).await?
    } else {
        let resource = cx.gateway.nodes.resource(&bucket_arn(&head), false).await?;
        resource.filter(is_active).ok_or_else(no_such_bucket)?
    };
    let claim = Claim::new(cx, &resource, decisions.signer.as_ref());
    let region = region(&cx.gateway, signature);
    settings::execute(&claim, &head, &body, region).await.map(body::buffered)
}

/// Answers a request for a bucket that is not registered and active. The client is authenticated,
/// but no policy was evaluated.
///
/// `DeleteBucket` cancels the account's unfinished claim. Such a bucket has never been accessible,
/// and canceling its creation requires `s3:CreateBucket`.
pub(crate) async fn unregistered(
    cx: &mut RequestContext,
    request: Request,
    signature: Option<&Signature>,
    decisions: &Decisions,
) -> Result<Response, Error> {
    let is_delete = request.head().operation() == Operation::DeleteBucket;
    let signer = decisions.signer.as_ref().filter(|_| is_delete).ok_or_else(no_such_bucket)?;
    let arn = bucket_arn(request.head());
    let resource = cx.gateway.find_unknown_bucket(signer, &arn).await?;
    let resource = resource
        .filter(|resource| resource.account_id == signer.account_id && !is_active(resource))
        .filter(|resource| !is_deleted(resource))
        .ok_or_else(no_such_bucket)?;
    let permission = Permission {
        action: "s3:CreateBucket".into(),
        resource: resource.arn.clone(),
        context: [].into(),
    };
    require(cx, signature, &[permission]).await?;
    delete(cx, &resource, Some(signer)).await.map(body::buffered)
}

async fn delete(
    cx: &RequestContext,
    resource: &Resource,
    signer: Option<&Signer>,
) -> Result<http::Response<Bytes>, Error> {
    let response = lifecycle::delete(&Claim::new(cx, resource, signer)).await?;
    if response.status().is_success() {
        reservation::release_later(&cx.gateway, cx.tenancy, &resource.arn);
    }
    Ok(response)
}

/// Returns whether a normalized head is that of an S3 Control request.
pub(crate) fn is_control(head: &Parts) -> bool {
    head.uri.path().starts_with("/v20180820/") && head.headers.contains_key("x-amz-account-id")
}

/// Rejects an S3 Control request.
pub(crate) fn control(cx: &mut RequestContext, head: &Parts) -> Response {
    if head.uri.path().starts_with("/v20180820/tags/") {
        S3_CONTROL_TAGS.clone_into(&mut cx.record.operation);
    }
    cx.record.error = Some("S3 Control is not supported".into());
    cx.record.outcome = Outcome::Rejected;
    body::buffered(bucket::control_unsupported(&cx.record.request_id))
}

/// Returns the bucket's owner if the response to this request names one, or else an empty string.
pub(crate) async fn listed_owner(gateway: &Gateway, forward: &Forward) -> Result<String, Error> {
    if !forward.lists_owners() {
        return Ok(String::new());
    }
    let resource = gateway.nodes.resource(&bucket_arn(forward.head()), false).await?;
    Ok(resource.ok_or_else(no_such_bucket)?.account_id)
}

/// Returns the current registration of a bucket that an authorized request changes.
///
/// The name may have changed hands since the view that the decision was made on. A change to
/// another account's bucket is therefore decided again, after the strong read.
async fn resource_to_change(
    cx: &mut RequestContext,
    head: &Head,
    signature: Option<&Signature>,
    decisions: &Decisions,
) -> Result<Resource, Error> {
    let resource = cx.gateway.nodes.resource(&bucket_arn(head), true).await?;
    let resource = resource.filter(is_active).ok_or_else(no_such_bucket)?;
    cx.gateway.check_store(&resource).await?;
    if decisions.signer.as_ref().is_none_or(|signer| signer.account_id != resource.account_id) {
        require(cx, signature, &decisions.permissions()).await?;
    }
    Ok(resource)
}

/// Replaces the request's decisions with new ones, and fails unless all of them permit it.
async fn require(
    cx: &mut RequestContext,
    signature: Option<&Signature>,
    permissions: &[Permission],
) -> Result<(), Error> {
    cx.record.permissions.clear();
    let decisions = authorize::decide(cx, signature, permissions, None).await?;
    let denied = permissions.iter().find(|permission| !decisions.permits(permission));
    denied.map_or(Ok(()), |permission| Err(denial(&decisions, permission)))
}

fn signer(decisions: &Decisions) -> Result<&Signer, Error> {
    decisions.signer.as_ref().ok_or_else(access_denied)
}

fn bucket_arn(head: &Head) -> String {
    s3_arn(head.bucket_name())
}

fn no_content() -> http::Response<Bytes> {
    let mut response = http::Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}
