//! The features that `tidegate gateway probe` has seen in an unrecognized store, and their file.

use bytes::Bytes;
use http::{Method, Request};
use serde::{Deserialize, Serialize};

use super::{
    bucket, document::content_md5, forward::unbuildable, minio, operation::Operation,
    profile::Profile,
};
use crate::Error;

/// A feature that a probe can turn on. Nothing else about an unrecognized store can be relaxed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Capability {
    /// Versions and their listing.
    Versioning,
    /// The same, in a store whose version IDs are UUIDs. Only their canonical form is forwarded.
    #[serde(rename = "versioning:uuid")]
    UuidVersioning,
    /// Lifecycle rules.
    Lifecycle,
    /// Bucket and object tags.
    Tags,
    /// Retention periods and legal holds.
    ObjectLock,
    /// `UploadPartCopy`.
    PartCopy,
    /// Keys that end with a slash.
    DirectoryMarkers,
    /// `If-None-Match` in `PutObject`.
    #[serde(rename = "if-none-match:PutObject")]
    PutIfNoneMatch,
    /// `If-Match` in `PutObject`.
    #[serde(rename = "if-match:PutObject")]
    PutIfMatch,
    /// `If-None-Match` in `CopyObject`.
    #[serde(rename = "if-none-match:CopyObject")]
    CopyIfNoneMatch,
    /// `If-Match` in `CopyObject`.
    #[serde(rename = "if-match:CopyObject")]
    CopyIfMatch,
    /// `If-None-Match` in `CompleteMultipartUpload`.
    #[serde(rename = "if-none-match:CompleteMultipartUpload")]
    CompleteIfNoneMatch,
    /// `If-Match` in `CompleteMultipartUpload`.
    #[serde(rename = "if-match:CompleteMultipartUpload")]
    CompleteIfMatch,
    /// `If-Match` in `DeleteObject`.
    #[serde(rename = "if-match:DeleteObject")]
    DeleteIfMatch,
}

impl Capability {
    /// The conditional writes, with their operations and headers.
    pub const CONDITIONS: [(Self, Operation, &str); 7] = [
        (Self::PutIfNoneMatch, Operation::PutObject, "if-none-match"),
        (Self::PutIfMatch, Operation::PutObject, "if-match"),
        (Self::CopyIfNoneMatch, Operation::CopyObject, "if-none-match"),
        (Self::CopyIfMatch, Operation::CopyObject, "if-match"),
        (Self::CompleteIfNoneMatch, Operation::CompleteMultipartUpload, "if-none-match"),
        (Self::CompleteIfMatch, Operation::CompleteMultipartUpload, "if-match"),
        (Self::DeleteIfMatch, Operation::DeleteObject, "if-match"),
    ];

    /// Returns the kind of versioning in a store that issued this version ID.
    pub fn versioning_with(id: &str) -> Self {
        if minio::is_version_id(id) { Self::UuidVersioning } else { Self::Versioning }
    }
}

impl std::fmt::Display for Capability {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(serde_json::json!(self).as_str().unwrap_or_default())
    }
}

/// A set of capabilities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities(u16);

impl Capabilities {
    /// The set for a store that has not been probed.
    pub const NONE: Self = Self(0);

    /// Returns the set of these capabilities.
    pub fn of(capabilities: &[Capability]) -> Self {
        Self(capabilities.iter().fold(0, |bits, capability| bits | (1 << *capability as u16)))
    }

    /// Returns whether the set contains `capability`.
    pub fn has(self, capability: Capability) -> bool {
        self.0 & Self::of(&[capability]).0 != 0
    }

    /// Returns whether the set contains either kind of versioning.
    pub fn has_versioning(self) -> bool {
        self.has(Capability::Versioning) || self.has(Capability::UuidVersioning)
    }

    /// Returns whether the store enforces a conditional header in this operation.
    pub(super) fn enforces(self, operation: Operation, header: &str) -> bool {
        let mut conditions = Capability::CONDITIONS.into_iter();
        conditions.any(|(known, op, name)| (op, name) == (operation, header) && self.has(known))
    }

    /// Returns whether the gateway would forward this version ID.
    pub fn accepts_version(self, id: &str) -> bool {
        Profile::Conservative(self).check_version(id).is_ok()
    }
}

/// The contents of a profile file.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ProfileFile {
    /// The URL at which the store was probed.
    pub url: String,
    /// The store's `Server` header, or empty if it sends none.
    pub server: String,
    /// The [bucket that identifies the store](super::store), or empty if it had none yet.
    pub store_id: String,
    /// The features whose effects were seen.
    pub features: Vec<Capability>,
}

/// Returns whether the gateway would forward this upload ID to an unrecognized store.
pub fn accepts_upload_id(id: &str) -> bool {
    Profile::UNPROBED.check_upload_id(id).is_ok()
}

/// Returns a request in `bucket`, given a line such as `PUT key?tagging` or `GET ?versions`.
pub fn request(
    bucket: &str,
    line: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Result<Request<Bytes>, Error> {
    let (method, target) = line.split_once(' ').unwrap_or((line, ""));
    let (key, query) = target.split_once('?').unwrap_or((target, ""));
    let query = query.split_terminator('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let key = Some(key).filter(|key| !key.is_empty());
    let target = bucket::request(Method::GET, Some(bucket), key, &query.collect::<Vec<_>>())?;
    let mut request = Request::builder().method(method).uri(target.uri());
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    // S3 requires the digest of most documents.
    if body.starts_with('<') {
        request = request.header("content-md5", content_md5(body.as_bytes()));
    }
    request.body(Bytes::copy_from_slice(body.as_bytes())).map_err(unbuildable)
}
