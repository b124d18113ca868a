//! Frees the name of a deleted bucket once every node knows of the deletion (ADR 30).
//!
//! A node that has missed the deletion still authorizes the former owner, who could then access the
//! objects of the name's next owner. So could a request that is [on its way](super::lease).

use std::{
    ops::ControlFlow::{self, Break, Continue},
    sync::Arc,
    time::Duration,
};

use tidegate_base::{Tenancy, Timeout};
use tidegate_gateway_protocol::{Error, s3::bucket};
use tidegate_proto::resource::v1::{GetResourceRequest, Resource};
use tokio::time::sleep;

use super::{
    lease::GRACE_PERIOD,
    registry::{self, Claim, is_deleted},
};
use crate::{
    authorize::{Signer, invalid_response},
    config::s3_arn,
    nodes::STRONG,
    state::{Gateway, tenancy_of, tenant_lock},
};

/// Time that `CreateBucket` waits for a deletion to reach every node.
const CREATE_WAIT: Timeout = Timeout::from_secs(2);
/// Time that the task that follows `DeleteBucket` waits for its turn, and then for the nodes.
const BACKGROUND_WAIT: Timeout = Timeout::from_secs(10);
/// Maximum number of times that this task starts, if slow requests keep extending the reservation.
const BACKGROUND_ATTEMPTS_MAX: usize = 4;

/// The result of an attempt to free a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Name {
    /// The name is free.
    Released,
    /// The reservation has changed in the meantime. It may be gone, or may have been extended.
    Changed,
    /// The bucket is deleted, but a node has not confirmed that.
    Reserved,
    /// The name belongs to a bucket that is not deleted.
    InUse,
}

/// Tries to free the name of a bucket that was just deleted, without delaying the response.
pub(super) fn release_later(gateway: &Arc<Gateway>, tenancy: Option<Tenancy>, arn: &str) {
    let (gateway, arn) = (Arc::clone(gateway), arn.to_owned());
    let lock = tenant_lock("deleted bucket", tenancy);
    tokio::spawn(async move {
        // After a failure, the name stays reserved until a `CreateBucket` request needs it.
        for _ in 0..BACKGROUND_ATTEMPTS_MAX {
            let result = release(&gateway, &arn, &lock, BACKGROUND_WAIT.get()).await;
            if !matches!(result, Ok(Name::Changed)) {
                break;
            }
        }
    });
}

/// Tries to free a name for `CreateBucket`. The attempts of a tenant take turns.
pub(super) async fn release_now(
    gateway: &Gateway,
    arn: &str,
    signer: &Signer,
) -> Result<Name, Error> {
    let lock = tenant_lock("reserved name", tenancy_of(signer));
    release(gateway, arn, &lock, CREATE_WAIT.get()).await
}

/// Tries to free one of the account's reserved names, which count toward its quota.
pub(super) async fn make_room(gateway: &Gateway, signer: &Signer) -> Result<bool, Error> {
    let nodes = &gateway.nodes;
    let names = registry::list_matching(nodes, &signer.account_id, None, is_deleted).await;
    let names = names.map_err(|error| nodes.unavailable(&error))?;
    let Some(name) = names.keys().next() else { return Ok(false) };
    let result = release_now(gateway, &s3_arn(name), signer).await?;
    Ok(matches!(result, Name::Released | Name::Changed))
}

/// Waits for up to `wait` for the `lock`, and as long again for the nodes.
async fn release(gateway: &Gateway, arn: &str, lock: &str, wait: Duration) -> Result<Name, Error> {
    let propagation = gateway.locks.run(lock, wait, propagate(gateway, arn, wait)).await;
    let resource = match propagation.ok_or_else(bucket::conflict)?? {
        Continue(resource) => resource,
        Break(name) => return Ok(name),
    };
    sleep(GRACE_PERIOD).await;
    let claim = Claim { gateway, resource: &resource, signer: None, signed: None };
    Ok(if claim.release_propagated().await? { Name::Released } else { Name::Changed })
}

/// Continues with the name's reservation once every node has it.
async fn propagate(
    gateway: &Gateway,
    arn: &str,
    wait: Duration,
) -> Result<ControlFlow<Name, Resource>, Error> {
    let nodes = &gateway.nodes;
    let request = GetResourceRequest { arn: arn.to_owned(), consistency: Some(STRONG) };
    let found = nodes.find(&request).await.map_err(|error| nodes.unavailable(&error))?;
    let Some(found) = found else { return Ok(Break(Name::Released)) };
    let Some(resource) = found.resource.filter(is_deleted) else { return Ok(Break(Name::InUse)) };
    let token = found.consistency_metadata.ok_or_else(invalid_response)?.token;
    if token.is_empty() || !nodes.has_propagated(&token, wait).await {
        return Ok(Break(Name::Reserved));
    }
    Ok(Continue(resource))
}
