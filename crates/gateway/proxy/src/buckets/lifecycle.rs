//! Creates and deletes buckets, in an order that is safe to interrupt at any step (ADR 30).

use bytes::Bytes;
use http::{Request, Response};
use tidegate_gateway_protocol::{
    Error, ErrorKind,
    s3::{
        Forward, Profile, bucket, remnants,
        store::{Status, in_other_store, unconfirmed},
    },
};
use tidegate_proto::{common::v1::ErrorReason, resource::v1::ClaimResourceRequest};

use super::{
    bucket_arn, no_content,
    registry::{self, Claim, is_active},
    reservation::{self, Name},
    suspension::without_uploads,
};
use crate::{
    authorize::{Signer, invalid_response},
    config::PARTITION,
    moto,
    namespace::Namespace,
    state::{Gateway, RequestContext},
    store::binding_of,
};

/// Maximum number of times that `CreateBucket` starts, if other requests keep changing its claim.
const CREATE_ATTEMPTS_MAX: usize = 4;

/// The response to the client, or `None` to start over.
type Attempt = Result<Option<Response<Bytes>>, Error>;

pub(super) async fn create(
    cx: &RequestContext,
    forward: &Forward,
    signer: &Signer,
    region: &str,
) -> Result<Response<Bytes>, Error> {
    let gateway = &*cx.gateway;
    let request = ClaimResourceRequest {
        arn: bucket_arn(forward.head()),
        account_id: signer.account_id.clone(),
        signed_request: cx.signed.clone(),
        request_id: String::new(),
    };
    for _ in 0..CREATE_ATTEMPTS_MAX {
        let response = match gateway.nodes.write(request.clone()).await {
            Ok(claimed) => {
                let resource = claimed.resource.ok_or_else(invalid_response)?;
                finish(&Claim::new(cx, &resource, Some(signer)), forward, region).await?
            }
            Err(error) => match error.kind() {
                ErrorReason::UnmodifiableEntity => {
                    create_again(cx, forward, signer, region).await?
                }
                ErrorReason::EntityAlreadyExists => {
                    match reservation::release_now(gateway, &request.arn, signer).await? {
                        Name::Released | Name::Changed => None,
                        Name::Reserved => return Err(bucket::conflict()),
                        Name::InUse => return Err(bucket::already_exists()),
                    }
                }
                ErrorReason::LimitExceeded => {
                    if reservation::make_room(gateway, signer).await? {
                        continue;
                    }
                    let kind = ErrorKind::Service(400, "TooManyBuckets");
                    return Err(Error::new(kind, registry::message(&error)));
                }
                _ => return Err(gateway.nodes.unavailable(&error)),
            },
        };
        if let Some(response) = response {
            return Ok(response);
        }
    }
    Err(bucket::conflict())
}

/// Takes an unfinished claim to the state `ACTIVE`.
async fn finish(claim: &Claim<'_>, forward: &Forward, region: &str) -> Attempt {
    let upstream = &claim.gateway.upstream;
    let mut store_id = claim.gateway.store.identify(upstream).await?;
    let mut resource = claim.resource.clone();
    if claim.is_pending() {
        if claim.exists().await? {
            return if claim.release().await? { Err(bucket::already_exists()) } else { Ok(None) };
        }
        let Some(confirmed) = claim.confirm(store_id.clone()).await? else { return Ok(None) };
        resource = confirmed;
    }
    if !resource.store_id.is_empty() {
        require_own_store(&Claim { resource: &resource, ..*claim }).await?;
        store_id = resource.store_id;
    }
    let mut request = match upstream.profile {
        Profile::Moto => forward.regional_create_request(PARTITION, region)?,
        _ => forward.upstream_request()?,
    };
    if claim.gateway.namespace == Namespace::Separate {
        request = moto::in_account(request, &claim.resource.account_id)?;
    }
    let response = upstream.fetch(request).await?;
    if !bucket::was_created(&response) {
        // The claim stays, because a concurrent request may still create the bucket.
        return Ok(Some(response));
    }
    remove_remnants(claim).await?;
    claim.activate(store_id).await?.then(|| bucket::created(claim.bucket())).transpose()
}

/// Fails unless `CreateBucket` may continue with this claim in this gateway's store.
async fn require_own_store(claim: &Claim<'_>) -> Result<(), Error> {
    let Gateway { store, upstream, .. } = claim.gateway;
    match store.status(upstream, &binding_of(claim.resource)).await? {
        Status::Bound | Status::Unlisted => Ok(()),
        Status::OtherStore => Err(in_other_store(claim.bucket(), true)),
        Status::Unconfirmed => Err(unconfirmed(claim.bucket())),
    }
}

/// Removes the state that the upstream has kept from a deleted bucket with the same name, which
/// may have belonged to another account.
async fn remove_remnants(claim: &Claim<'_>) -> Result<(), Error> {
    let (upstream, name) = (&claim.gateway.upstream, claim.bucket());
    let mut requests = Vec::from_iter(remnants::reset_request(upstream.profile, name)?);
    if let Some(request) = remnants::uploads_request(upstream.profile, name)? {
        let listing = upstream.fetch(request).await?;
        requests.extend(remnants::abort_requests(name, &listing)?);
    }
    // If another request has finished or canceled the claim, the state may be in use.
    if requests.is_empty() || !claim.is_unfinished().await? {
        return Ok(());
    }
    for request in requests {
        let request = route(claim, request).await?;
        remnants::require_removed(upstream.fetch(request).await?.status())?;
    }
    Ok(())
}

async fn route(claim: &Claim<'_>, request: Request<Bytes>) -> Result<Request<Bytes>, Error> {
    moto::route_owned(claim.gateway, claim.bucket(), &claim.resource.account_id, request).await
}

/// Handles a name that is already active in the caller's account. If the upstream has lost the
/// bucket, it is created again and keeps its policy: only `DeleteBucket` can release a bucket.
async fn create_again(
    cx: &RequestContext,
    forward: &Forward,
    signer: &Signer,
    region: &str,
) -> Attempt {
    let resource = cx.gateway.nodes.resource(&bucket_arn(forward.head()), true).await?;
    let resource = resource.filter(|r| is_active(r) && r.account_id == signer.account_id);
    let Some(resource) = resource else { return Ok(None) };
    let claim = Claim::new(cx, &resource, Some(signer));
    require_own_store(&claim).await?;
    if claim.exists().await? {
        return bucket::created_again(claim.bucket(), region).map(Some);
    }
    // A `DeleteBucket` request may be about to release the claim.
    let Some(renewed) = claim.renew().await? else { return Ok(None) };
    finish(&Claim::new(cx, &renewed, Some(signer)), forward, region).await
}

/// Deletes a bucket in any state. The claim is given up only when the upstream no longer has it.
pub(super) async fn delete(claim: &Claim<'_>) -> Result<Response<Bytes>, Error> {
    if claim.is_pending() {
        // If the upstream has a bucket with this name, it is not the claimant's.
        return if claim.release().await? { Ok(no_content()) } else { Err(bucket::conflict()) };
    }
    let upstream = &claim.gateway.upstream;
    // Another store would report the bucket as missing, and its policy would be lost. The upstream
    // may have been replaced since the last listing.
    if is_active(claim.resource) || !claim.resource.store_id.is_empty() {
        claim.gateway.store.list(upstream, &claim.resource.account_id).await?;
        claim.gateway.check_store(claim.resource).await?;
    }
    let response = if upstream.profile.deletes_contents() && is_active(claim.resource) {
        // A request that is bound to fail must not interrupt the uploads to a bucket in use.
        require_empty(claim).await?;
        Box::pin(without_uploads(claim, delete_if_empty(claim))).await?
    } else {
        delete_if_empty(claim).await?
    };
    // Stores differ in the error for a missing bucket.
    if !response.status().is_success() && claim.exists().await? {
        return Ok(response);
    }
    claim.release().await?;
    Ok(no_content())
}

/// Fails if the bucket has objects, unless the upstream checks that itself.
async fn require_empty(claim: &Claim<'_>) -> Result<(), Error> {
    let upstream = &claim.gateway.upstream;
    match bucket::contents_request(upstream.profile, claim.bucket())? {
        Some(request) => bucket::require_empty(&upstream.fetch(request).await?),
        None => Ok(()),
    }
}

async fn delete_if_empty(claim: &Claim<'_>) -> Result<Response<Bytes>, Error> {
    require_empty(claim).await?;
    let request = route(claim, bucket::delete_request(claim.bucket())?).await?;
    claim.gateway.upstream.fetch(request).await
}
