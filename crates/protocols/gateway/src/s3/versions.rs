//! Protects object versions in moto.
//!
//! moto accepts any change to a retention period. While versioning is suspended, it also discards
//! all versions of a key that is written or deleted, including locked ones.
//!
//! Also enforces `If-Match` for a missing key, which `MinIO` would write.

use std::collections::BTreeSet;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use tidegate_base::UnixMillis;

use super::{
    bucket::{document, request},
    error::{bad_request, no_such_key},
    forward::{Forward, unexpected_response},
    operation::Operation,
    permissions::permission,
    profile::Profile,
    uri::arn,
};
use crate::{Error, ErrorKind, Permission};

/// Maximum number of versions that are examined for one request.
const VERSIONS_MAX: &str = "5000";

/// A check that must pass before a request is forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionCheck {
    /// See [`Forward::check_retention`].
    Retention,
    /// See [`require_unlocked`].
    Suspension,
    /// If versioning [`is_suspended`], see [`Forward::discarded_versions`].
    Replacement,
    /// See [`require_exists`].
    Existence,
}

/// Fails if the status of `HeadObject` shows that there is no object, or only a delete marker.
pub fn require_exists(status: StatusCode) -> Result<(), Error> {
    if matches!(status, StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED) {
        return Err(no_such_key());
    }
    if status.is_server_error() { Err(unexpected_response()) } else { Ok(()) }
}

/// Interprets the response to `GetBucketVersioning`.
pub fn is_suspended(response: &Response<Bytes>) -> Result<bool, Error> {
    if response.status() == StatusCode::NOT_FOUND {
        return Ok(false);
    }
    let root = document(response, "VersioningConfiguration")?;
    Ok(root.field("Status").is_some_and(|status| status != "Enabled"))
}

/// Fails unless the response to `GetObjectLockConfiguration` shows that there is none.
pub fn require_unlocked(response: &Response<Bytes>) -> Result<(), Error> {
    if response.status() == StatusCode::NOT_FOUND {
        return Ok(());
    }
    document(response, "ObjectLockConfiguration")?;
    // Terraform recognizes this message.
    let message = "An Object Lock configuration is present on this bucket, so the versioning \
        state cannot be changed.";
    Err(Error::service(409, "InvalidBucketState", message))
}

impl Forward {
    /// Returns the check that this request needs, and the upstream request that it starts with.
    pub fn version_check(&self) -> Result<Option<(VersionCheck, Request<Bytes>)>, Error> {
        use Operation as Op;
        let head = &self.head;
        if head.profile == Profile::Minio
            && matches!(
                head.operation,
                Op::PutObject | Op::CreateMultipartUpload | Op::CompleteMultipartUpload
            )
            && head.value("if-match").is_some()
        {
            let object = request(Method::HEAD, head.bucket(), head.key(), &[])?;
            return Ok(Some((VersionCheck::Existence, object)));
        }
        if head.profile != Profile::Moto {
            return Ok(None);
        }
        let get = |name| request(Method::GET, head.bucket(), None, &[(name, "")]);
        Ok(Some(match head.operation {
            Op::PutObjectRetention => {
                let query = Vec::from_iter(head.value("versionId").map(|id| ("versionId", id)));
                (VersionCheck::Retention, request(Method::HEAD, head.bucket(), head.key(), &query)?)
            }
            Op::PutBucketVersioning if !self.enables_versioning() => {
                (VersionCheck::Suspension, get("object-lock")?)
            }
            Op::PutObject
            | Op::CopyObject
            | Op::CompleteMultipartUpload
            | Op::DeleteObject
            | Op::DeleteObjects => (VersionCheck::Replacement, get("versioning")?),
            _ => return Ok(None),
        }))
    }

    fn enables_versioning(&self) -> bool {
        self.document.root().is_some_and(|root| {
            root.has_only_fields(&["MfaDelete", "Status"])
                && root.field("Status") == Some("Enabled")
        })
    }

    /// Applies AWS's rules for changing a retention period, given the response to `HeadObject`.
    /// Restricts the request to the version that was checked.
    pub fn check_retention(
        &mut self,
        status: StatusCode,
        object: &HeaderMap,
        now: UnixMillis,
    ) -> Result<(), Error> {
        require_exists(status)?;
        let header = |name: &str| object.get(name).and_then(|value| value.to_str().ok());
        let version = header("x-amz-version-id").filter(|_| status == StatusCode::OK);
        let version = version.ok_or_else(|| {
            bad_request("InvalidRequest", "Bucket is missing Object Lock Configuration")
        })?;
        self.head.parameters.insert("versionId".into(), version.into());

        let millis = |date: Option<&str>| Some(UnixMillis::parse(date?)?.0);
        let Some(mode) = header("x-amz-object-lock-mode") else { return Ok(()) };
        let until = millis(header("x-amz-object-lock-retain-until-date")).unwrap_or(u64::MAX);
        let extends = self.document.field("Mode") == Some(mode)
            && millis(self.document.field("RetainUntilDate")).is_some_and(|new| new >= until);
        // This header has been authorized as `s3:BypassGovernanceRetention`.
        let bypasses = self.head.value("x-amz-bypass-governance-retention").is_some();
        if until <= now.0 || extends || (bypasses && mode == "GOVERNANCE") {
            return Ok(());
        }
        let message = "Access Denied because object protected by object lock.";
        Err(Error::new(ErrorKind::AccessDenied, message))
    }

    /// Returns the keys that the request writes or deletes, with any version IDs.
    fn targets(&self) -> BTreeSet<(&str, Option<&str>)> {
        if let Some(key) = self.head.key() {
            return [(key, self.head.value("versionId"))].into();
        }
        let objects = self.document.root().into_iter().flat_map(|root| root.all("Object"));
        objects.filter_map(|o| Some((o.field("Key")?, o.field("VersionId")))).collect()
    }

    /// Returns the request for [`Self::discarded_versions`].
    pub fn versions_request(&self) -> Result<Request<Bytes>, Error> {
        let targets = self.targets();
        let [first, last] = [targets.first(), targets.last()].map(|t| t.map_or("", |t| t.0));
        let common = first.chars().zip(last.chars()).take_while(|(a, b)| a == b);
        let prefix: String = common.map(|(a, _)| a).collect();
        let query = [("versions", ""), ("prefix", prefix.as_str()), ("max-keys", VERSIONS_MAX)];
        request(Method::GET, self.head.bucket(), None, &query)
    }

    /// Returns the permissions to delete the versions that moto would discard but AWS would keep.
    pub fn discarded_versions(
        &self,
        response: &Response<Bytes>,
        partition: &str,
    ) -> Result<Vec<Permission>, Error> {
        let listing = document(response, "ListVersionsResult")?;
        let entries = listing.all("Version").chain(listing.all("DeleteMarker"));
        let entries = entries.map(|entry| entry.field("Key").zip(entry.field("VersionId")));
        let entries: BTreeSet<_> =
            entries.collect::<Option<_>>().ok_or_else(unexpected_response)?;
        let targets = self.targets();
        let keys: BTreeSet<&str> = targets.iter().map(|target| target.0).collect();
        if listing.field("IsTruncated") == Some("true")
            && entries.last().map(|entry| entry.0) <= keys.last().copied()
        {
            let message = "The bucket has too many versions to check while versioning is \
                suspended. Enable versioning, or delete fewer keys at a time.";
            return Err(Error::new(ErrorKind::InvalidRequest, message));
        }
        let is_discarded = |&(key, id): &(&str, &str)| {
            let is_target = targets.contains(&(key, Some(id)))
                || (id == "null" && targets.contains(&(key, None)));
            keys.contains(key) && !is_target
        };
        let bucket = self.head.bucket_name();
        let to_permission = |(key, id): (&str, &str)| {
            permission("DeleteObject", arn(partition, bucket, Some(key)), Some(id), [].into())
        };
        Ok(entries.into_iter().filter(is_discarded).map(to_permission).collect())
    }
}
