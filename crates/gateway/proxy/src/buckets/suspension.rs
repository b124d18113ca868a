//! Keeps uploads out of a bucket while a store that would delete them with it deletes the bucket.
//!
//! Once every node knows of the suspension, no new upload is forwarded. One that was decided before
//! either ends within its [lease](super::lease), which the deletion waits out, or finds the
//! suspension when it ends. So an upload that has succeeded is there when the bucket is listed.

use std::{convert::Infallible, time::Duration};

use tidegate_base::Timeout;
use tidegate_gateway_protocol::{
    Error,
    s3::{Head, bucket},
};
use tokio::time::{sleep, timeout};

use super::{lease::LEASE_DURATION, registry::Claim};
use crate::{authorize::Decisions, config::bucket_name};

/// Time to wait for a suspension to reach every node.
const PROPAGATION_WAIT: Timeout = Timeout::from_secs(5);
/// Time between the writes that renew a suspension, and the limit for each. Three of these must be
/// shorter than a suspension.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

/// Fails if an authorized request would add an object to a bucket that is being deleted.
pub(crate) fn check_suspension(head: &Head, decisions: &Decisions) -> Result<(), Error> {
    let is_target = |arn: &String| bucket_name(arn) == head.bucket_name();
    if head.creates_object() && decisions.suspended_buckets.iter().any(is_target) {
        return Err(bucket::conflict());
    }
    Ok(())
}

/// Runs `work` while no upload to the bucket can succeed, through any gateway.
pub(super) async fn without_uploads<T>(
    claim: &Claim<'_>,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let token = suspend(claim).await?;
    let suspended_work = async {
        if !claim.gateway.nodes.has_propagated(&token, PROPAGATION_WAIT.get()).await {
            let mut error = bucket::conflict();
            error.hint =
                "In this store, a bucket can be deleted only while all nodes are up".into();
            return Err(error);
        }
        sleep(LEASE_DURATION).await;
        work.await
    };
    tokio::select! {
        Err(error) = renew(claim) => Err(error),
        result = suspended_work => result,
    }
}

async fn renew(claim: &Claim<'_>) -> Result<Infallible, Error> {
    loop {
        sleep(RENEWAL_INTERVAL).await;
        suspend(claim).await?;
    }
}

/// Returns the consistency token of the suspension.
async fn suspend(claim: &Claim<'_>) -> Result<String, Error> {
    let written = timeout(RENEWAL_INTERVAL, claim.suspend_uploads()).await;
    written.map_err(|_| bucket::conflict())??.ok_or_else(bucket::conflict)
}
