//! Stops a slow upload whose credentials, permissions or bucket have changed in the meantime.

use std::time::Duration;

use tidegate_base::UnixMillis;
use tidegate_gateway_protocol::{
    Error,
    s3::{Head, bucket},
    signature::Signature,
};
use tidegate_net::platform::age_clock_now;

use super::{bucket_arn, registry::is_active};
use crate::{
    authorize::{self, Decisions},
    s3_replies::no_such_bucket,
    state::{RequestContext, now},
};

/// An upload that ends within this time is not checked, which saves calls to a node.
const UNCHECKED_DURATION: Duration = Duration::from_secs(1);

/// The bucket that an upload was authorized for.
///
/// An upstream can look up the bucket when the body ends. Without a check, a client could hold an
/// upload open, delete its own bucket, and finish once another account has taken the name. It
/// could also open uploads in advance, and choose their content after it has been quarantined.
pub(crate) struct UploadTarget<'a> {
    cx: &'a RequestContext,
    head: &'a Head,
    /// The uploader's account, or `None` if it is anonymous.
    account: Option<&'a str>,
    started: Duration,
    started_at: UnixMillis,
}

impl<'a> UploadTarget<'a> {
    pub(crate) fn new(cx: &'a RequestContext, head: &'a Head, decisions: &'a Decisions) -> Self {
        let account = decisions.signer.as_ref().map(|signer| signer.account_id.as_str());
        Self { cx, head, account, started: age_clock_now(), started_at: now() }
    }

    /// Fails unless the upload is still authorized, and the bucket is the uploader's own or is
    /// older than the upload.
    pub(crate) async fn check(&self, signature: Option<&Signature>) -> Result<(), Error> {
        if age_clock_now().saturating_sub(self.started) < UNCHECKED_DURATION {
            return Ok(());
        }
        Box::pin(authorize::reauthorize(self.cx, signature)).await?;
        let gateway = &self.cx.gateway;
        let resource = Box::pin(gateway.nodes.resource(&bucket_arn(self.head), false)).await?;
        let resource = resource.filter(is_active).ok_or_else(no_such_bucket)?;
        Box::pin(gateway.check_store(&resource)).await?;
        let created = resource.create_date.and_then(|date| {
            Some(
                u64::try_from(date.seconds).ok()? * 1000
                    + u64::try_from(date.nanos).ok()? / 1_000_000,
            )
        });
        let is_older = created.is_some_and(|millis| millis <= self.started_at.0);
        let is_own = self.account == Some(resource.account_id.as_str());
        if is_own || is_older { Ok(()) } else { Err(bucket::conflict()) }
    }
}
