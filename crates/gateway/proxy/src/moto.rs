//! Keeps each bucket in its owner's account in moto.
//!
//! moto finds a bucket from any account. However, it sends notifications to the queues and
//! functions of the account that a request runs in, and each account has its own tags. All
//! requests for a bucket must therefore run in the account that it was created in.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{Request, Response};
use tidegate_gateway_protocol::{
    Error, ErrorKind, Scope, UpstreamBody,
    references::Reference,
    s3::{Forward, bucket, notifications},
};
use tidegate_proto::resource::v1::Resource;

pub(crate) use crate::namespace::in_account;
use crate::{
    config::{PARTITION, s3_arn},
    namespace::Namespace,
    state::Gateway,
    upstream::Upstream,
};

/// Returns whether the bucket was created in `account`. An adopted one usually was not.
pub(crate) async fn is_in_account(
    upstream: &Upstream,
    name: &str,
    account: &str,
) -> Result<bool, Error> {
    let request = in_account(bucket::prefix_request(name)?, account)?;
    let names = bucket::names(&upstream.fetch(request, upstream.s3()).await?)?;
    Ok(names.iter().any(|listed| listed == name))
}

/// Returns the body of a `ListBuckets` response, with those of the `owned` buckets added that moto
/// keeps in a former owner's account.
pub(crate) async fn with_reassigned(
    upstream: &Upstream,
    listing: &Response<Bytes>,
    owned: &BTreeMap<String, Resource>,
) -> Result<Bytes, Error> {
    let (listed, mut found) = (bucket::names(listing)?, Vec::new());
    for (name, Resource { store_creation_date: date, .. }) in owned {
        if listed.binary_search(name).is_err() && !date.is_empty() {
            let head = upstream.fetch(bucket::head_request(name)?, upstream.s3()).await?;
            found.extend(bucket::exists(head.status())?.then_some((name.as_str(), date.as_str())));
        }
    }
    bucket::merge_listings(listing, &bucket::listing(&found))
}

/// Makes a request for a bucket of `owner` run in that account if the bucket is there, and
/// otherwise in moto's default account. Requests for other upstreams do not change.
pub(crate) async fn route_owned<B>(
    gateway: &Gateway,
    name: &str,
    owner: &str,
    request: Request<B>,
) -> Result<Request<B>, Error> {
    if gateway.namespace == Namespace::Separate
        && is_in_account(&gateway.upstream, name, owner).await?
    {
        return in_account(request, owner);
    }
    Ok(request)
}

/// Like [`route_owned`], but looks up the owner.
pub(crate) async fn route<B>(
    gateway: &Gateway,
    name: &str,
    request: Request<B>,
) -> Result<Request<B>, Error> {
    if gateway.namespace != Namespace::Separate {
        return Ok(request);
    }
    match Box::pin(gateway.nodes.resource(&s3_arn(name), false)).await? {
        Some(resource) => Box::pin(route_owned(gateway, name, &resource.account_id, request)).await,
        None => Ok(request),
    }
}

/// Returns the request that sets the notification configuration of a bucket of `owner`, and the
/// references that must be valid.
pub(crate) async fn notification_request(
    gateway: &Gateway,
    forward: &Forward,
    owner: &str,
) -> Result<(Request<UpstreamBody>, Vec<Reference>), Error> {
    let (upstream, name) = (&gateway.upstream, forward.head().bucket().unwrap_or_default());
    let location = upstream.fetch(notifications::region_request(name)?, upstream.s3()).await?;
    let region = &notifications::region(&location)?;
    gateway.namespace.check(owner, region)?;
    let scope = Scope { partition: PARTITION, region, account: owner };
    let targets = forward.check_notification_targets(scope)?;
    let mut request = forward.upstream_request()?;
    if gateway.namespace == Namespace::Separate {
        if !is_in_account(upstream, name, owner).await? {
            let message = "This bucket is in another account of moto, which would receive its \
                notifications. Delete it, and create it through the gateway.";
            return Err(Error::new(ErrorKind::InvalidRequest, message));
        }
        request = in_account(request, owner)?;
    }
    Ok((request, targets))
}
