//! Keeps a request from reaching a later bucket than the one that it was decided for (ADR 30).
//!
//! A gateway cannot recall a request from the store. A deleted bucket's name therefore stays
//! reserved for [`GRACE_PERIOD`] after every node knows of the deletion, which covers most requests
//! at no cost to them. A slower request watches its buckets, and extends their reservations until
//! the store has responded. In case that has failed, it checks them again before it responds.

use std::{convert::Infallible, pin::Pin, time::Duration};

use futures::future::select_all;
use tidegate_gateway_protocol::{
    Error,
    s3::{Head, Operation, bucket},
};
use tidegate_net::platform::age_clock_now;
use tidegate_proto::gateway::v1::BucketBinding;
use tokio::time::sleep;

use super::{
    bucket_arn,
    registry::{Claim, is_active, is_deleted},
};
use crate::{body::Response, s3_replies::no_such_bucket, state::Gateway};

/// Time for which a request relies on its decision's view of a bucket.
pub(super) const LEASE_DURATION: Duration = Duration::from_secs(1);
/// Time between the checks of a slow request's buckets.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// Time that slow requests get to extend a reservation. It exceeds both of the other times.
pub(super) const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// A request's use of the buckets that it is decided for.
pub(crate) struct Lease<'a> {
    gateway: &'a Gateway,
    started: Duration,
    is_deletion: bool,
    /// ARN of the bucket that gets a new object, if the store could delete that with the bucket.
    upload_target: Option<String>,
}

impl<'a> Lease<'a> {
    /// Starts the lease. Call it before the request is decided.
    pub(crate) fn start(gateway: &'a Gateway, head: &Head) -> Self {
        let can_be_lost = head.creates_object() && gateway.upstream.profile.deletes_contents();
        Self {
            gateway,
            started: age_clock_now(),
            is_deletion: head.operation() == Operation::DeleteBucket,
            upload_target: can_be_lost.then(|| bucket_arn(head)),
        }
    }

    /// Runs `work`, and keeps other accounts from taking the names of `buckets` in the meantime.
    pub(crate) async fn protect(
        &self,
        buckets: &[BucketBinding],
        work: Pin<&mut impl Future<Output = Result<Response, Error>>>,
    ) -> Result<Response, Error> {
        if buckets.is_empty() {
            return work.await;
        }
        self.check(buckets).await?;
        let response = tokio::select! {
            biased;
            result = work => result?,
            never = self.watch_all(buckets) => match never {},
        };
        if !self.is_deletion {
            self.check(buckets).await?;
        }
        Ok(response)
    }

    fn age(&self) -> Duration {
        age_clock_now().saturating_sub(self.started)
    }

    /// Fails if the lease has run out, and a bucket was replaced or may have lost the upload.
    async fn check(&self, buckets: &[BucketBinding]) -> Result<(), Error> {
        if self.age() < LEASE_DURATION {
            return Ok(());
        }
        let Gateway { bucket_lookups, nodes, .. } = self.gateway;
        for decided in buckets {
            let current = Box::pin(bucket_lookups.read(nodes, &decided.arn)).await?;
            let current = current.filter(|current| current.account_id == decided.account_id);
            let current = current.ok_or_else(no_such_bucket)?;
            let is_changed = current.store_creation_date != decided.store_creation_date;
            if self.upload_target.as_ref() == Some(&decided.arn) {
                if !is_active(&current) {
                    return Err(no_such_bucket());
                }
                if current.uploads_suspended || is_changed {
                    return Err(bucket::conflict());
                }
            }
            // The same account has created the bucket again, without the policy that allowed this.
            if is_changed && is_active(&current) && !decided.store_creation_date.is_empty() {
                return Err(no_such_bucket());
            }
        }
        Ok(())
    }

    async fn watch_all(&self, buckets: &[BucketBinding]) -> Infallible {
        sleep(WATCH_INTERVAL.saturating_sub(self.age())).await;
        select_all(buckets.iter().map(|bucket| Box::pin(self.watch(&bucket.arn)))).await.0
    }

    /// Extends the bucket's reservation whenever it is deleted. One request does this for all.
    async fn watch(&self, arn: &str) -> Infallible {
        let gateway = self.gateway;
        let _turn = gateway.locks.lock(&format!("watch {arn}")).await;
        loop {
            if let Ok(Some(resource)) = gateway.bucket_lookups.read(&gateway.nodes, arn).await
                && is_deleted(&resource)
            {
                let claim = Claim { gateway, resource: &resource, signer: None, signed: None };
                let _already_logged = claim.extend_reservation().await;
            }
            sleep(WATCH_INTERVAL).await;
        }
    }
}
