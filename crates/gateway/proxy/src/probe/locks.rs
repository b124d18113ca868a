//! Tests that Object Lock prevents deletion.
//!
//! A lock either expires in seconds, or is of a kind that the store was seen to remove on request.

use std::time::{Duration, Instant};

use tidegate_base::UnixMillis;
use tidegate_gateway_protocol::s3::Operation;

use super::{
    Check, ProbeFailure, is_rejected, require,
    scratch::{BYPASS, Bucket, Headers, RELEASE, WRITES, version},
};
use crate::upstream::element;

/// The length of a retention period.
const PERIOD_SECONDS: u64 = 10;
const CONTENT: &str = "locked";
const MODE: &str = "x-amz-object-lock-mode";
const UNTIL: &str = "x-amz-object-lock-retain-until-date";

/// A retention period that starts now.
struct Period {
    end: UnixMillis,
    started: Instant,
}

impl Period {
    /// Uses the store's clock. With a local one that is ahead, the lock would last longer.
    async fn start(bucket: &Bucket<'_>) -> Check<Self> {
        let started = Instant::now();
        bucket.put("clock", "").await?;
        let listing = bucket.get("?list-type=2&prefix=clock").await?.unwrap_or_default();
        let now = element(&listing, "LastModified").and_then(UnixMillis::parse);
        let now = now.ok_or_else(|| ProbeFailure::Unknown("an object has no date".into()))?;
        Ok(Self { end: UnixMillis((now.0 / 1000 + PERIOD_SECONDS) * 1000), started })
    }

    /// Discards a failure that the end of the period could explain.
    fn judge(&self, result: Check) -> Check {
        let is_over = self.started.elapsed() > Duration::from_secs(PERIOD_SECONDS - 2);
        match result {
            Err(_) if is_over => Err(ProbeFailure::Unknown("the lock expired too soon".into())),
            result => result,
        }
    }
}

pub(super) async fn check(bucket: &Bucket<'_>) -> Check {
    require(bucket.shows("?object-lock", ">Enabled<").await?, "Object Lock does not turn on")?;
    is_rejected(bucket.set_versioning("Suspended").await)?;
    let is_versioned = bucket.shows("?versioning", ">Enabled<").await?;
    require(is_versioned, "versioning can be suspended in a bucket with Object Lock")?;
    for operation in WRITES {
        let period = Period::start(bucket).await?;
        let headers = [(MODE, "GOVERNANCE"), (UNTIL, &period.end.to_string())];
        period.judge(check_governance(bucket, operation, &headers, "a retention period").await)?;
    }
    for mode in ["GOVERNANCE", "COMPLIANCE"] {
        let period = Period::start(bucket).await?;
        period.judge(check_retention(bucket, mode, period.end).await)?;
    }
    check_legal_holds(bucket).await?;

    // A day is the shortest default. By now, the store has been seen to bypass this mode.
    let root = "ObjectLockConfiguration";
    let rule = "<DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention>";
    let fields = format!("<ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>{rule}</Rule>");
    bucket.put("?object-lock", &format!("<{root}>{fields}</{root}>")).await?;
    for operation in WRITES {
        check_governance(bucket, operation, &[], "default retention").await?;
    }
    Ok(())
}

/// Writes a version, and returns its key and ID as a target.
async fn create(bucket: &Bucket<'_>, operation: Operation, headers: Headers<'_>) -> Check<String> {
    let id = version(&bucket.write(operation, "key", headers, CONTENT).await?)?;
    Ok(format!("key?versionId={id}"))
}

async fn require_kept(bucket: &Bucket<'_>, target: &str, headers: Headers<'_>, by: &str) -> Check {
    bucket.try_removing(target, headers).await?;
    bucket.holds(target, CONTENT, &format!("{by} does not prevent deletion")).await
}

async fn check_governance(
    bucket: &Bucket<'_>,
    operation: Operation,
    headers: Headers<'_>,
    lock: &str,
) -> Check {
    let target = create(bucket, operation, headers).await?;
    require_kept(bucket, &target, &[], &format!("after {}, {lock}", operation.name())).await?;
    bucket.remove(&target, &[BYPASS]).await?;
    require(bucket.get(&target).await?.is_none(), "governance mode cannot be bypassed")
}

/// Tests `PutObjectRetention` on a version that is not the current one.
async fn check_retention(bucket: &Bucket<'_>, mode: &str, end: UnixMillis) -> Check {
    let target = create(bucket, Operation::PutObject, &[]).await?;
    bucket.put("key", "newer").await?;
    let retention = format!("{target}&retention");
    let document = |mode: &str, end: UnixMillis| {
        format!(
            "<Retention><Mode>{mode}</Mode><RetainUntilDate>{end}</RetainUntilDate></Retention>"
        )
    };
    bucket.put(&retention, &document(mode, end)).await?;
    let headers: Headers<'_> = if mode == "COMPLIANCE" { &[BYPASS] } else { &[] };
    let shorter = document(mode, UnixMillis(end.0 - 1000));
    for weaker in [&shorter, &document("GOVERNANCE", end), "<Retention></Retention>"] {
        is_rejected(bucket.send(&format!("PUT {retention}"), headers, weaker).await)?;
    }
    let current = bucket.get(&retention).await?.unwrap_or_default();
    let until = element(&current, "RetainUntilDate").and_then(UnixMillis::parse);
    let is_unchanged = element(&current, "Mode") == Some(mode) && until == Some(end);
    require(is_unchanged, "a retention period is not kept, or can be weakened")?;
    require_kept(bucket, &target, headers, &format!("{mode} mode")).await?;
    require_unlocked_copy(bucket, &target).await
}

async fn check_legal_holds(bucket: &Bucket<'_>) -> Check {
    // A hold never expires, so none is set before the store has accepted a release.
    let plain = create(bucket, Operation::PutObject, &[]).await?;
    bucket.put(&format!("{plain}&legal-hold"), RELEASE).await?;
    bucket.put("key", "newer").await?;
    bucket.put(&format!("{plain}&legal-hold"), &RELEASE.replace("OFF", "ON")).await?;
    check_hold(bucket, &plain).await?;
    for operation in WRITES {
        let target = create(bucket, operation, &[("x-amz-object-lock-legal-hold", "ON")]).await?;
        check_hold(bucket, &target).await?;
    }
    Ok(())
}

async fn check_hold(bucket: &Bucket<'_>, target: &str) -> Check {
    require_kept(bucket, target, &[BYPASS], "a legal hold").await?;
    require_unlocked_copy(bucket, target).await?;
    bucket.put(&format!("{target}&legal-hold"), RELEASE).await?;
    bucket.remove(target, &[]).await.map(drop)
}

/// An inherited lock would let a client lock objects without the permission to do so.
async fn require_unlocked_copy(bucket: &Bucket<'_>, source: &str) -> Check {
    let copy = format!("copy?versionId={}", version(&bucket.copy(source, "copy").await?)?);
    require(!is_rejected(bucket.remove(&copy, &[]).await)?, "a copy inherits its source's lock")
}
