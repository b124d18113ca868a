//! Tests that a version ID addresses one version of one key, and that only it can destroy data.

use tidegate_gateway_protocol::s3::probed::{Capabilities, Capability};

use super::{
    Check, is_rejected, require,
    scratch::{Bucket, WRITES, version},
};

/// Returns the kind of versioning that the store has.
pub(super) async fn check(bucket: &Bucket<'_>) -> Check<Capability> {
    require(bucket.shows("?versioning", ">Enabled<").await?, "versioning does not turn on")?;
    let foreign = version(&bucket.put("other", "other").await?)?;
    let first = version(&bucket.put("key", "first").await?)?;
    let kind = Capability::versioning_with(&first);
    let is_forwarded = |id: &str| Capabilities::of(&[kind]).accepts_version(id);
    let mut versions = vec![(first.clone(), "first")];
    for operation in WRITES {
        let reply = bucket.write(operation, "key", &[], operation.name()).await?;
        versions.push((version(&reply)?, operation.name()));
    }
    let are_forwarded = versions.iter().all(|(id, _)| is_forwarded(id));
    require(are_forwarded, "the gateway rejects the characters in a version ID")?;
    require_all(bucket, &versions, "a write replaces an earlier version").await?;
    bucket.copy(&format!("key?versionId={first}"), "copy").await?;
    bucket.holds("copy", "first", "a copy ignores the version ID of its source").await?;

    // A second spelling of an ID would evade a condition on `s3:versionid`.
    let spellings = [
        first.to_uppercase(),
        first.to_lowercase(),
        first.replace('-', ""),
        format!("0{first}"),
        format!("{first}0"),
        first.chars().take(first.len() - 1).collect(),
    ];
    let wrong = [foreign.clone(), "null".into()].into_iter().chain(spellings);
    for id in wrong.filter(|id| is_forwarded(id) && versions.iter().all(|(own, _)| own != id)) {
        let target = format!("key?versionId={id}");
        let problem = "a version ID that the key does not have reads an object";
        require(is_rejected(bucket.send(&format!("GET {target}"), &[], "").await)?, problem)?;
        require(is_rejected(bucket.copy(&target, "copy").await)?, problem)?;
        bucket.try_removing(&target, &[]).await?;
    }
    let problem = "a version ID that the key does not have deletes an object";
    bucket.holds(&format!("other?versionId={foreign}"), "other", problem).await?;
    require_all(bucket, &versions, problem).await?;
    require(bucket.get("key").await?.is_some(), problem)?;
    check_deletions(bucket, versions).await?;
    Ok(kind)
}

async fn check_deletions(bucket: &Bucket<'_>, mut versions: Vec<(String, &str)>) -> Check {
    bucket.remove("key", &[]).await?;
    bucket.remove_in_batch("key", &[]).await?;
    require(bucket.get("key").await?.is_none(), "a deleted key can be read")?;
    require_all(bucket, &versions, "deleting a key destroys its versions").await?;
    let listing = bucket.get("?versions&prefix=key").await?.unwrap_or_default();
    let is_listed = versions.iter().all(|(id, _)| listing.contains(id));
    require(is_listed && listing.contains("<DeleteMarker>"), "versions are not listed")?;

    for is_batch in [false, true] {
        let target = format!("key?versionId={}", versions.remove(0).0);
        if is_batch {
            bucket.remove_in_batch(&target, &[]).await?;
        } else {
            bucket.remove(&target, &[]).await?;
        }
        let is_gone = is_rejected(bucket.send(&format!("GET {target}"), &[], "").await)?;
        require(is_gone, "a deleted version can be read")?;
    }
    require_all(bucket, &versions, "deleting a version destroys another").await?;

    bucket.set_versioning("Suspended").await?;
    for operation in WRITES {
        bucket.write(operation, "key", &[], "suspended").await?;
    }
    bucket.try_removing("key", &[]).await?;
    require_all(bucket, &versions, "versions are lost while versioning is suspended").await
}

async fn require_all(bucket: &Bucket<'_>, versions: &[(String, &str)], problem: &str) -> Check {
    for (id, content) in versions {
        bucket.holds(&format!("key?versionId={id}"), content, problem).await?;
    }
    Ok(())
}
