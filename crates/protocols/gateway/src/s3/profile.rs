//! The operations and names that are safe to forward to each kind of upstream.
//!
//! The profiles record the results of `tidegate gateway probe` and `testdata/s3/probe.py` for the
//! versions named below.

use bytes::Bytes;
use tidegate_base::xml;

use super::{
    error::{bad_request, invalid_argument, no_such_upload, not_implemented},
    garage, minio,
    operation::{Feature, Operation},
    probed::{Capabilities, Capability},
    uri::is_bucket_name,
};
use crate::Error;

const KEY_BYTES_MAX: usize = 1024;
const ID_BYTES_MAX: usize = 1024;
/// The start of the name of a bucket that identifies a store.
pub(super) const MARKER_PREFIX: &str = "tidegate-store-";

/// A kind of upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// An unknown store. It has the restrictions of all other profiles, and its listings are
    /// checked against the requested prefix. A probe can add the features of [`Capability`].
    Conservative(Capabilities),
    /// moto 5.2.7.
    Moto,
    /// Garage 2.2.0.
    Garage,
    /// `SeaweedFS` 4.18.
    SeaweedFs,
    /// `MinIO` 2025-01-20.
    Minio,
    /// `rclone serve s3` 1.73.
    Rclone,
}

impl Profile {
    /// An unknown store that has not been probed.
    pub const UNPROBED: Self = Self::Conservative(Capabilities::NONE);
    /// All built-in profiles.
    pub const ALL: [Self; 6] =
        [Self::UNPROBED, Self::Moto, Self::Garage, Self::SeaweedFs, Self::Minio, Self::Rclone];

    /// Returns the name for use in settings and messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Conservative(_) => "conservative",
            Self::Moto => "moto",
            Self::Garage => "garage",
            Self::SeaweedFs => "seaweedfs",
            Self::Minio => "minio",
            Self::Rclone => "rclone",
        }
    }

    /// Returns whether the operation is available with this upstream, on any cluster.
    pub fn supports(self, operation: Operation) -> bool {
        self.has(operation.definition().feature) && !self.requires_development(operation)
    }

    /// Returns whether the operation is available only on a cluster in development mode.
    pub fn requires_development(self, operation: Operation) -> bool {
        use Feature::{ReadSettings, Restore, Simulated};
        self == Self::Moto
            && matches!(operation.definition().feature, ReadSettings | Restore | Simulated)
    }

    pub(super) fn has(self, feature: Feature) -> bool {
        use Profile::{Garage, Minio, Moto, SeaweedFs};
        if let Self::Conservative(seen) = self {
            return match feature {
                Feature::Local | Feature::Core => true,
                Feature::Versioning | Feature::VersionListing => seen.has_versioning(),
                Feature::Lifecycle | Feature::Expiry => seen.has(Capability::Lifecycle),
                Feature::Tagging => seen.has(Capability::Tags),
                Feature::Lock | Feature::ReadRetention => {
                    seen.has(Capability::ObjectLock) && seen.has_versioning()
                }
                Feature::PartCopy => seen.has(Capability::PartCopy),
                _ => false,
            };
        }
        match feature {
            Feature::Local | Feature::Core => true,
            Feature::PartCopy | Feature::Lifecycle | Feature::VersionListing => {
                matches!(self, Moto | Garage | SeaweedFs | Minio)
            }
            Feature::Attributes | Feature::Lock | Feature::Tagging | Feature::Versioning => {
                matches!(self, Moto | SeaweedFs | Minio)
            }
            // SeaweedFS keeps the rules of all buckets in one file, which it rewrites without a
            // lock, so a change to one bucket can restore a deleted rule of another.
            Feature::Expiry => matches!(self, Moto | Garage | Minio),
            Feature::Encryption => matches!(self, Moto | SeaweedFs | Minio),
            Feature::Notifications | Feature::Simulated => self == Moto,
            Feature::ReadNotifications => matches!(self, Moto | Minio),
            // moto returns the object's content instead.
            Feature::ReadRetention => matches!(self, SeaweedFs | Minio),
            Feature::ReadSettings | Feature::Restore => matches!(self, Moto | Minio),
        }
    }

    pub(super) fn require(self, feature: Feature, name: &str) -> Result<(), Error> {
        if self.has(feature) { Ok(()) } else { Err(self.unsupported(name)) }
    }

    pub(super) fn unsupported(self, name: &str) -> Error {
        not_implemented(format!("{name} is not supported in front of {}", self.description()))
    }

    /// Returns whether the store is unrecognized, whether or not it has been probed.
    pub fn is_unrecognized(self) -> bool {
        matches!(self, Self::Conservative(_))
    }

    fn was_seen(self, capability: Capability) -> bool {
        matches!(self, Self::Conservative(seen) if seen.has(capability))
    }

    pub(super) fn may_be_minio(self) -> bool {
        matches!(self, Self::Conservative(_) | Self::Minio)
    }

    /// Returns whether `DeleteBucket` can succeed for a bucket that has objects, and delete them.
    pub fn deletes_contents(self) -> bool {
        matches!(self, Self::Conservative(_) | Self::SeaweedFs)
    }

    fn description(self) -> &'static str {
        if self.is_unrecognized() { "an unrecognized store" } else { self.name() }
    }

    /// Returns whether the upstream rejects an upload ID that it did not issue for the key.
    ///
    /// `SeaweedFS` copies a part to an upload that was never created, or has been aborted, and can
    /// then complete it. That would evade the conditions on `CreateMultipartUpload`.
    pub(super) fn verifies_upload_id(self, operation: Operation) -> bool {
        use Operation::{CompleteMultipartUpload, UploadPartCopy};
        match self {
            Self::Conservative(_) | Self::Moto => false,
            Self::SeaweedFs => !matches!(operation, UploadPartCopy | CompleteMultipartUpload),
            Self::Garage | Self::Minio | Self::Rclone => true,
        }
    }

    /// Checks the characters of an upload ID, or of a marker that is one. Ceph's IDs start with
    /// `2~`, which has no special meaning in a path, a URL or XML.
    pub(super) fn check_upload_syntax(self, name: &str, id: &str) -> Result<(), Error> {
        check_id(name, id.strip_prefix("2~").filter(|_| self.is_unrecognized()).unwrap_or(id))
    }

    pub(super) fn check_upload_id(self, id: &str) -> Result<(), Error> {
        self.check_upload_syntax("upload ID", id)?;
        if self == Self::Minio && !minio::is_upload_id(id) {
            return Err(no_such_upload());
        }
        Ok(())
    }

    /// Rejects a marker or continuation token that the upstream would use as a path.
    pub(super) fn check_position(self, name: &str, value: &str) -> Result<(), Error> {
        let is_safe = match name {
            _ if !self.may_be_minio() => true,
            "continuation-token" => minio::is_safe_token(value),
            _ => minio::is_safe_marker(value),
        };
        if is_safe { Ok(()) } else { Err(invalid_argument(format!("Invalid {name} specified"))) }
    }

    /// Rejects a continuation token that starts a listing before its prefix.
    ///
    /// Garage ends a listing at the first key that lacks the prefix. An empty page would show that
    /// there is a key between the token and the prefix, and a binary search would find its name.
    pub(super) fn check_token(self, token: &str, prefix: &str) -> Result<(), Error> {
        if token.is_empty() || !matches!(self, Self::Conservative(_) | Self::Garage) {
            return Ok(());
        }
        match garage::token_key(token) {
            Some(key) if key.as_str() >= prefix => Ok(()),
            None if self.is_unrecognized() => Ok(()),
            _ => Err(invalid_argument("Invalid continuation-token specified")),
        }
    }

    /// Returns whether the upstream is told the checksum algorithm of a multipart upload. An
    /// unrecognized store could then require each part's checksum, but may not read trailers.
    pub(super) fn accepts_multipart_checksums(self) -> bool {
        !matches!(self, Self::Conservative(_) | Self::Rclone)
    }

    /// Returns whether the upstream stores a checksum that arrives in a trailer.
    pub(super) fn stores_trailer(self, operation: Operation) -> bool {
        matches!(
            (self, operation),
            (Self::Garage | Self::Minio, _) | (Self::Moto, Operation::PutObject)
        )
    }

    /// Returns whether the upstream accepts a header or parameter that is a condition key, but does
    /// not apply it. It must not satisfy a policy that requires it. Encryption and locks that would
    /// be ignored are rejected instead.
    pub(super) fn ignores(self, operation: Operation, name: &str, value: &str) -> bool {
        use Operation::{CompleteMultipartUpload, CopyObject, DeleteObject, ListObjectVersions};
        use Profile::{Conservative, Garage, Minio, Moto, Rclone, SeaweedFs};
        match name {
            "if-match" | "if-none-match" => match self {
                // MinIO's Go SDK sends the condition of a multipart upload only in this request.
                _ if operation == Operation::CreateMultipartUpload => self != Minio,
                _ if operation == DeleteObject && name == "if-none-match" => true,
                SeaweedFs => false,
                Minio => matches!(operation, CopyObject | DeleteObject),
                Moto => {
                    operation == CopyObject
                        || (name == "if-match" && operation == CompleteMultipartUpload)
                }
                Conservative(seen) => !seen.enforces(operation, name),
                Garage | Rclone => true,
            },
            "delimiter" => self == Rclone && value != "/",
            // They return a full page, or one key in the case of Garage.
            "max-keys" if value == "0" => matches!(
                (self, operation),
                (Conservative(_) | Garage | Rclone, _) | (SeaweedFs, ListObjectVersions)
            ),
            "x-amz-metadata-directive" => self == Rclone,
            "x-amz-server-side-encryption-customer-algorithm" => self.is_unrecognized(),
            "x-amz-storage-class" => matches!(self, Garage | Rclone) && value != "STANDARD",
            "x-amz-website-redirect-location" => matches!(self, Minio | SeaweedFs),
            _ => false,
        }
    }

    /// Returns a header value whose signature the upstream can verify. Signature Version 4 folds
    /// ASCII whitespace, but Garage folds none, and other stores fold all of Unicode's.
    pub(super) fn signable(self, value: &str) -> String {
        match self {
            Self::Moto => value.into(),
            Self::Garage => value.split_whitespace().collect::<Vec<_>>().join(" "),
            _ => value.trim().replace(|c: char| c.is_whitespace() && !c.is_ascii(), " "),
        }
    }

    /// Escapes the carriage returns in the upstream's XML. Garage writes them literally, so a
    /// parser would read line feeds, and get the name of another object.
    pub fn repair_xml(self, body: Bytes) -> Bytes {
        if self != Self::Garage || !body.contains(&b'\r') {
            return body;
        }
        body.split(|byte| *byte == b'\r').collect::<Vec<_>>().join(b"&#13;".as_slice()).into()
    }

    /// Returns whether the upstream reads a form-encoded object as request parameters.
    pub(super) fn parses_forms(self) -> bool {
        matches!(self, Self::Conservative(_) | Self::Moto)
    }

    /// Returns whether a continuation token is a plain key, which can override the prefix.
    pub(super) fn uses_keys_as_tokens(self) -> bool {
        self == Self::SeaweedFs
    }

    /// Returns whether a listing stays within its prefix, regardless of the marker.
    pub(super) fn confines_listings(self) -> bool {
        !matches!(self, Self::Conservative(_) | Self::SeaweedFs)
    }

    pub(super) fn check_bucket(self, name: &str) -> Result<(), Error> {
        // Except for markers, these paths belong to other APIs on the same port.
        let is_reserved = match name {
            "v20180820" => true,
            _ if is_marker(name) => true,
            "latest" | "favicon.ico" => matches!(self, Self::Conservative(_) | Self::Moto),
            _ if name.starts_with("moto-api") => matches!(self, Self::Conservative(_) | Self::Moto),
            "minio" | "crossdomain.xml" => self.may_be_minio(),
            "status" | "healthz" | "buckets" | "get-table" | "namespaces" | "tables" | "tag" => {
                matches!(self, Self::Conservative(_) | Self::SeaweedFs)
            }
            _ => false,
        };
        if is_reserved || !is_bucket_name(name) {
            return Err(bad_request("InvalidBucketName", "The specified bucket is not valid."));
        }
        Ok(())
    }

    /// Returns `dir` for the directory marker `dir/`, if the upstream can confuse the two keys.
    ///
    /// `SeaweedFS` tells them apart only when it reads a marker or creates an empty one. Deleting
    /// `dir/` deletes the object `dir`, and so requires the permissions for both.
    pub(super) fn marker_alias(self, key: &str) -> Option<&str> {
        key.strip_suffix('/').filter(|_| self == Self::SeaweedFs)
    }

    /// Checks the key of an operation that can also address a directory marker.
    pub(super) fn check_key_or_marker(self, key: &str) -> Result<(), Error> {
        // A listing can end at this key, and must then be able to continue from it.
        self.check_prefix(key)?;
        self.check_key(self.marker_alias(key).unwrap_or(key))
    }

    pub(super) fn check_key(self, key: &str) -> Result<(), Error> {
        self.check_prefix(key)?;
        if key.bytes().all(|b| b == b'/') {
            return Err(self.unsafe_key(key, "no name"));
        }
        // This is the marker at which the listing of a directory starts, so it would be skipped.
        if self == Self::SeaweedFs && key.ends_with("/\t") {
            return Err(self.unsafe_key(key, "only a tab as its last segment"));
        }
        if key.ends_with('/')
            && matches!(self, Self::Conservative(_) | Self::SeaweedFs | Self::Rclone)
            && !self.was_seen(Capability::DirectoryMarkers)
        {
            return Err(self.unsafe_key(key, "a trailing slash"));
        }
        Ok(())
    }

    /// Checks a prefix or marker. Unlike a key, it can be empty or end with a slash.
    pub(super) fn check_prefix(self, key: &str) -> Result<(), Error> {
        if key.len() > KEY_BYTES_MAX {
            return Err(bad_request("KeyTooLongError", "Your key is too long"));
        }
        let resolves_paths = !matches!(self, Self::Moto | Self::Garage);
        let has_filer_layout = matches!(self, Self::Conservative(_) | Self::SeaweedFs);
        // Parts and old versions are files that an ordinary key could address.
        let is_internal = |segment: &str| segment == ".uploads" || segment.ends_with(".versions");
        // The other stores keep tabs and carriage returns. They must not disguise a segment,
        // because MinIO trims them when it looks for `..`.
        let is_tested = !matches!(self, Self::Conservative(_) | Self::Rclone);
        let is_kept = |c: char| is_tested && matches!(c, '\t' | '\r');
        let stripped = key.contains(is_kept).then(|| key.replace(is_kept, ""));
        let path = stripped.as_deref().unwrap_or(key);
        let problem = if path.chars().any(|c| c.is_ascii_control() || !xml::is_char(c)) {
            "a control character"
        } else if self != Self::Moto && path.starts_with('/') {
            "a leading slash"
        } else if resolves_paths && path.contains("//") {
            "consecutive slashes"
        } else if resolves_paths && path.split('/').any(|segment| matches!(segment, "." | "..")) {
            "a dot segment"
        } else if has_filer_layout && path.contains('\\') {
            "a backslash"
        } else if (has_filer_layout && path.split('/').any(is_internal))
            || (self.may_be_minio() && path.split('/').any(minio::is_reserved_segment))
        {
            "a reserved segment"
        } else {
            return Ok(());
        };
        Err(self.unsafe_key(key, problem))
    }

    /// Returns whether no valid key starts with `prefix`. That is not so for every invalid prefix:
    /// `.` is the start of `.profile`.
    pub(super) fn excludes_prefix(self, prefix: &str) -> bool {
        self.check_prefix(prefix).is_err() && self.check_prefix(&format!("{prefix}x")).is_err()
    }

    /// Checks the position at which a listing continues. For a versioned object, `SeaweedFS`
    /// returns the name of the directory that contains the versions.
    pub(super) fn check_marker(self, marker: &str) -> Result<(), Error> {
        let key = marker.strip_suffix(".versions").filter(|_| self == Self::SeaweedFs);
        self.check_prefix(key.unwrap_or(marker))
    }

    fn unsafe_key(self, key: &str, problem: &str) -> Error {
        invalid_argument(format!(
            "The key {key:?} has {problem}, which the gateway rejects in front of {}",
            self.description()
        ))
    }

    pub(super) fn check_version(self, version: &str) -> Result<(), Error> {
        check_id("version ID", version)?;
        let has_uuids = self == Self::Minio || self.was_seen(Capability::UuidVersioning);
        if has_uuids && !minio::is_version_id(version) {
            return Err(invalid_argument("Invalid version ID specified"));
        }
        // A store without versioning can ignore the ID and act on the current object.
        if version == "null" { Ok(()) } else { self.require(Feature::Versioning, "A version ID") }
    }
}

/// Returns whether a bucket name is reserved for identifying a store.
pub(super) fn is_marker(bucket: &str) -> bool {
    bucket.starts_with(MARKER_PREFIX)
}

/// Checks a version or upload ID. An upstream can use it as a file name, so an ID that contains a
/// path would reach another object.
pub(super) fn check_id(name: &str, id: &str) -> Result<(), Error> {
    let is_valid = (1..=ID_BYTES_MAX).contains(&id.len())
        && !id.starts_with('.')
        && id.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b));
    if is_valid { Ok(()) } else { Err(invalid_argument(format!("Invalid {name} specified"))) }
}
