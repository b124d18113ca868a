//! Sets a bucket's notification configuration in moto.

use std::sync::Arc;

use bytes::Bytes;
use http::Response;
use tidegate_gateway_protocol::{
    Error, ErrorKind, Scope,
    s3::{Forward, notifications},
};
use tidegate_mock_protocol::references::{Reference, S3};

use super::references;
use crate::{
    config::{PARTITION, s3_arn},
    moto::is_in_account,
    namespace::{Namespace, in_account},
    state::RequestContext,
};

/// Sets the configuration of a bucket of `owner`, if S3 could deliver to all its targets.
pub(super) async fn put(
    cx: &mut RequestContext,
    forward: &Forward,
    owner: &str,
    is_owner: bool,
) -> Result<Response<Bytes>, Error> {
    let gateway = Arc::clone(&cx.gateway);
    let (upstream, name) = (&gateway.upstream, forward.head().bucket_name());
    let location = upstream.fetch(notifications::region_request(name)?).await?;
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
    let bucket = s3_arn(name);
    let deliveries: Vec<_> = targets
        .into_iter()
        .filter_map(|arn| Reference::delivery(S3, &bucket, owner, arn))
        .collect();
    references::check_notifications(cx, &deliveries, is_owner).await?;
    upstream.fetch(request).await
}
