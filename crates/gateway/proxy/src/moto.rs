//! Keeps each bucket in its owner's account in moto, and reports moto's own failures.
//!
//! moto finds a bucket from any account. However, it sends notifications to the queues and
//! functions of the account that a request runs in, and each account has its own tags. All
//! requests for a bucket must therefore run in the account that it was created in.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{Request, Response};
use tidegate_gateway_protocol::{
    Error,
    access_log::Record,
    s3::{Profile, bucket},
};
use tidegate_mock_protocol::failure;
use tidegate_proto::resource::v1::Resource;

pub(crate) use crate::namespace::in_account;
use crate::{body, config::s3_arn, namespace::Namespace, state::Gateway, upstream::Upstream};

/// Fails if the response to the request in `record` is a failure of moto itself. A real store's
/// response does not change, so that clients retry its internal errors.
pub(crate) async fn check_response(
    upstream: &Upstream,
    record: &Record,
    response: body::Response,
) -> Result<body::Response, Error> {
    if upstream.profile != Profile::Moto || !failure::is_possible(response.status()) {
        return Ok(response);
    }
    let response = Box::pin(upstream.collect(response)).await?;
    match failure::for_operation(&record.service, &record.operation, &response) {
        Some(error) => Err(error),
        None => Ok(body::buffered(response)),
    }
}

/// Returns whether the bucket was created in `account`. An adopted one usually was not.
pub(crate) async fn is_in_account(
    upstream: &Upstream,
    name: &str,
    account: &str,
) -> Result<bool, Error> {
    let request = in_account(bucket::prefix_request(name)?, account)?;
    let names = bucket::names(&upstream.fetch(request).await?)?;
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
            found
                .extend(upstream.has_bucket(name).await?.then_some((name.as_str(), date.as_str())));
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
