//! Tests lifecycle rules, tags, `UploadPartCopy` and directory markers.

use tidegate_gateway_protocol::s3::probed::{Capabilities, Capability, accepts_upload_id};

use super::{
    Check, ProbeFailure, is_rejected, require,
    scratch::{Bucket, Pending, WRITES, header, version},
};
use crate::upstream::element;

const RULES: &str = "<LifecycleConfiguration><Rule><ID>probe-rule</ID><Filter><Prefix>old/</Prefix>\
    </Filter><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule>\
    </LifecycleConfiguration>";
const TAGS: &str = "<Tagging><TagSet><Tag><Key>k</Key><Value>probe-tag</Value></Tag></TagSet>\
    </Tagging>";
const TAG: &str = ">probe-tag<";
/// S3 copies a range only from an object of more than 5 MiB.
const SOURCE_BYTES: usize = (5 << 20) + 1;

/// Requires that a configuration is stored, and ends with its bucket or when it is deleted.
async fn check_configuration(bucket: &Bucket<'_>, target: &str, body: &str, text: &str) -> Check {
    bucket.configure(target, body).await?;
    require(bucket.shows(target, text).await?, "the configuration is not stored")?;
    bucket.remove(target, &[]).await?;
    require(!bucket.shows(target, text).await?, "the configuration cannot be deleted")?;
    let exists = !is_rejected(bucket.send("HEAD", &[], "").await)?;
    require(exists, "deleting the configuration deletes the bucket")?;
    if !bucket.is_versioned() {
        bucket.put(target, body).await?;
        bucket.recreate().await?;
        let is_inherited = bucket.shows(target, text).await?;
        require(!is_inherited, "a new bucket inherits the configuration of a deleted one")?;
    }
    Ok(())
}

/// Expiry takes at least a day, so its announcement is the only effect that can be seen.
pub(super) async fn lifecycle(bucket: &Bucket<'_>) -> Check {
    check_configuration(bucket, "?lifecycle", RULES, ">probe-rule<").await?;
    bucket.put("?lifecycle", RULES).await?;
    let mut expires = Vec::new();
    for key in ["old/key", "new/key"] {
        let replies = [
            bucket.put(key, "content").await?,
            bucket.send(&format!("HEAD {key}"), &[], "").await?,
        ];
        expires.push(replies.iter().any(|reply| !header(reply, "x-amz-expiration").is_empty()));
    }
    require(expires.last() == Some(&false), "a rule applies outside of its prefix")?;
    if expires.first() == Some(&false) {
        let reason = "rules are stored, but no x-amz-expiration header shows that they apply";
        return Err(ProbeFailure::Unknown(reason.into()));
    }
    Ok(())
}

/// Policies read an object's tags, so it must have exactly those that were authorized.
pub(super) async fn tags(bucket: &Bucket<'_>) -> Check {
    check_configuration(bucket, "?tagging", TAGS, TAG).await?;
    let first = bucket.put("key", "content").await?;
    bucket.put("key?tagging", TAGS).await?;
    require(bucket.shows("key?tagging", TAG).await?, "an object's tags are not stored")?;
    let source = bucket.source("key");
    let headers = [("x-amz-copy-source", source.as_str()), ("x-amz-tagging-directive", "REPLACE")];
    bucket.send("PUT copy", &headers, "").await?;
    require(!bucket.shows("copy?tagging", TAG).await?, "a copy inherits tags despite REPLACE")?;
    bucket.remove("key?tagging", &[]).await?;
    require(!bucket.shows("key?tagging", TAG).await?, "an object's tags cannot be deleted")?;
    bucket.holds("key", "content", "changing an object's tags changes its content").await?;
    for operation in WRITES {
        let name = operation.name();
        bucket.write(operation, "key", &[("x-amz-tagging", "k=probe-tag")], "content").await?;
        require(bucket.shows("key?tagging", TAG).await?, &format!("{name} ignores tags"))?;
        bucket.write(operation, "key", &[], "content").await?;
        let is_kept = bucket.shows("key?tagging", TAG).await?;
        require(!is_kept, &format!("{name} keeps the tags of the object that it replaces"))?;
    }
    if bucket.is_versioned() {
        let query = format!("?tagging&versionId={}", version(&first)?);
        let (old, problem) = (format!("key{query}"), "tags ignore the version ID");
        is_rejected(bucket.put(&format!("copy{query}"), TAGS).await)?;
        require(!bucket.shows(&old, TAG).await?, "a version ID reaches the tags of another key")?;
        bucket.put(&old, TAGS).await?;
        require(bucket.shows(&old, TAG).await?, problem)?;
        require(!bucket.shows("key?tagging", TAG).await?, problem)?;
        bucket.remove(&old, &[]).await?;
        require(!bucket.shows(&old, TAG).await?, problem)?;
    }
    Ok(())
}

/// The store need not verify the upload ID, because the gateway looks it up in the store's listing.
pub(super) async fn part_copy(bucket: &Bucket<'_>) -> Check {
    let first = bucket.put("source", &format!("-part{}", "-".repeat(SOURCE_BYTES))).await?;
    let mut source = bucket.source("source");
    if bucket.is_versioned() {
        source = format!("{source}?versionId={}", version(&first)?);
        bucket.remove("source", &[]).await?;
    }
    let id = bucket.start_upload("key", &[]).await?;
    require(accepts_upload_id(&id), "the gateway rejects the characters in an upload ID")?;
    let line = format!("PUT key?uploadId={id}&partNumber=1");
    let range = ("x-amz-copy-source-range", "bytes=1-4");
    if bucket.is_versioned() {
        let deleted = [("x-amz-copy-source", &*bucket.source("source")), range];
        let is_refused = is_rejected(bucket.send(&line, &deleted, "").await)?;
        require(is_refused, "a part can be copied from a deleted key")?;
    }
    let part = bucket.send(&line, &[("x-amz-copy-source", &source), range], "").await?;
    require(bucket.get("key").await?.is_none(), "copying a part writes the object")?;
    require(part.body().contains("<CopyPartResult"), "the source of a part is ignored")?;
    let (listing, etag) = ("?uploads&prefix=key", element(part.body(), "ETag").unwrap_or_default());
    require(bucket.shows(listing, &id).await?, "uploads are not listed")?;
    bucket.commit(&Pending::completion("key", &id, etag), &[]).await?;
    bucket.holds("key", "part", "a copied part has the wrong content").await?;

    let aborted = bucket.start_upload("key", &[]).await?;
    bucket.remove(&format!("key?uploadId={aborted}"), &[]).await?;
    let is_listed = bucket.shows(listing, &id).await? || bucket.shows(listing, &aborted).await?;
    require(!is_listed, "an upload is listed after it has ended")
}

/// `dir/` and `dir` have different ARNs, so no request for one may reach the other. The store may
/// be unable to store both.
pub(super) async fn markers(bucket: &Bucket<'_>, seen: Capabilities) -> Check {
    bucket.put("a/", "").await?;
    bucket.holds("a/", "", "a marker cannot be read").await?;
    require(bucket.shows("?list-type=2", "<Key>a/</Key>").await?, "a marker is not listed")?;
    bucket.put("a/child", "content").await?;
    is_rejected(bucket.remove("a/", &[]).await)?;
    bucket.holds("a/child", "content", "deleting a marker deletes the objects under it").await?;

    for (key, content, other) in [("b", "content", "b/"), ("c/", "", "c")] {
        let problem = |verb: &str| format!("{verb} `{other}` reaches `{key}`");
        let written = bucket.put(key, content).await?;
        let mut targets = vec![other.to_owned()];
        if bucket.is_versioned() {
            // Some stores keep no versions of a marker.
            let id = version(&written).unwrap_or_else(|_| "null".into());
            targets.push(format!("{other}?versionId={id}"));
        }
        if seen.has(Capability::Tags) {
            is_rejected(bucket.put(&format!("{other}?tagging"), TAGS).await)?;
            require(!bucket.shows(&format!("{key}?tagging"), TAG).await?, &problem("tagging"))?;
        }
        for target in &targets {
            let read = bucket.send(&format!("GET {target}"), &[], "").await;
            require(is_rejected(read)?, &problem("reading"))?;
            require(is_rejected(bucket.copy(target, "copy").await)?, &problem("copying"))?;
            bucket.try_removing(target, &[]).await?;
            bucket.holds(key, content, &problem("deleting")).await?;
        }
        is_rejected(bucket.put(other, "").await)?;
        bucket.holds(key, content, &problem("writing")).await?;
        for operation in WRITES {
            is_rejected(bucket.write(operation, other, &[], "other").await)?;
            bucket.holds(key, content, &problem("writing")).await?;
        }
        bucket.try_removing(other, &[]).await?;
        bucket.holds(key, content, &problem("deleting")).await?;
        bucket.remove(key, &[]).await?;
        require(bucket.get(key).await?.is_none(), &format!("`{key}` cannot be deleted"))?;
    }
    Ok(())
}
