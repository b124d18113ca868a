//! Maps MinIO's actions to the actions that a gateway requires for the same requests.
//!
//! MinIO checks other actions than AWS for several operations. For example, `s3:GetObject` also
//! decides reads of earlier versions, so a copy of a `Deny` would not protect those. The tables
//! describe the release of January 2025.

use tidegate_policy::wildcard_matches;

/// An AWS action, and the MinIO actions that allow and deny it. Empty lists mean the same name.
type Row = (&'static str, &'static [&'static str], &'static [&'static str]);

const fn same(action: &'static str) -> Row {
    (action, &[], &[])
}

const fn by(action: &'static str, minio: &'static [&'static str]) -> Row {
    (action, minio, minio)
}

const BUCKET_ACTIONS: &[Row] = &[
    same("CreateBucket"),
    same("DeleteBucket"),
    same("DeleteBucketPolicy"),
    by("GetAccelerateConfiguration", &["GetBucketPolicy"]),
    by("GetBucketAcl", &["GetBucketPolicy"]),
    by("GetBucketCORS", &["GetBucketCors"]),
    same("GetBucketLocation"),
    by("GetBucketLogging", &["GetBucketPolicy"]),
    same("GetBucketNotification"),
    same("GetBucketObjectLockConfiguration"),
    by("GetBucketOwnershipControls", &["GetBucketPolicy"]),
    same("GetBucketPolicy"),
    same("GetBucketPolicyStatus"),
    by("GetBucketPublicAccessBlock", &["GetBucketPolicy"]),
    by("GetBucketRequestPayment", &["GetBucketPolicy"]),
    same("GetBucketTagging"),
    same("GetBucketVersioning"),
    by("GetBucketWebsite", &["GetBucketPolicy"]),
    same("GetEncryptionConfiguration"),
    same("GetLifecycleConfiguration"),
    same("GetReplicationConfiguration"),
    same("ListAllMyBuckets"),
    same("ListBucket"),
    same("ListBucketMultipartUploads"),
    by("ListBucketVersions", &["ListBucketVersions", "ListBucket"]),
    by("PutBucketAcl", &["PutBucketPolicy"]),
    ("PutBucketCORS", &["PutBucketCors"], &["PutBucketCors", "DeleteBucketCors"]),
    same("PutBucketNotification"),
    same("PutBucketObjectLockConfiguration"),
    by("PutBucketOwnershipControls", &["PutBucketPolicy"]),
    same("PutBucketPolicy"),
    by("PutBucketPublicAccessBlock", &["PutBucketPolicy"]),
    same("PutBucketTagging"),
    same("PutBucketVersioning"),
    same("PutEncryptionConfiguration"),
    same("PutLifecycleConfiguration"),
];

const OBJECT_ACTIONS: &[Row] = &[
    same("AbortMultipartUpload"),
    same("BypassGovernanceRetention"),
    same("DeleteObject"),
    same("DeleteObjectTagging"),
    ("DeleteObjectVersion", &["DeleteObject"], &["DeleteObject", "DeleteObjectVersion"]),
    (
        "DeleteObjectVersionTagging",
        &["DeleteObjectTagging"],
        &["DeleteObjectTagging", "DeleteObjectVersionTagging"],
    ),
    same("GetObject"),
    by("GetObjectAcl", &["GetBucketPolicy"]),
    same("GetObjectAttributes"),
    same("GetObjectLegalHold"),
    same("GetObjectRetention"),
    same("GetObjectTagging"),
    ("GetObjectVersion", &["GetObject"], &["GetObject", "GetObjectVersion"]),
    by("GetObjectVersionAcl", &["GetBucketPolicy"]),
    same("GetObjectVersionAttributes"),
    (
        "GetObjectVersionTagging",
        &["GetObjectTagging"],
        &["GetObjectTagging", "GetObjectVersionTagging"],
    ),
    same("ListMultipartUploadParts"),
    same("PutObject"),
    by("PutObjectAcl", &["PutBucketPolicy"]),
    same("PutObjectLegalHold"),
    same("PutObjectRetention"),
    same("PutObjectTagging"),
    by("PutObjectVersionAcl", &["PutBucketPolicy"]),
    (
        "PutObjectVersionTagging",
        &["PutObjectTagging"],
        &["PutObjectTagging", "PutObjectVersionTagging"],
    ),
    same("RestoreObject"),
];

/// AWS actions whose requests also need this second action in MinIO.
const ALSO_REQUIRED: [(&str, &str); 2] =
    [("GetObjectVersionAttributes", "GetObjectVersion"), ("PutBucketCORS", "DeleteBucketCors")];

/// The object actions that MinIO decides by the bucket alone.
pub(super) const OBJECT_ACLS: [&str; 4] =
    ["s3:GetObjectAcl", "s3:GetObjectVersionAcl", "s3:PutObjectAcl", "s3:PutObjectVersionAcl"];

/// The AWS actions that a statement decides.
pub(super) struct Actions {
    pub(super) bucket: Vec<String>,
    pub(super) object: Vec<String>,
}

impl Actions {
    /// Translates a statement's `Action` and `NotAction`. An empty list is absent.
    pub(super) fn new(listed: &[String], excepted: &[String], is_deny: bool) -> Self {
        let applies = |action: &&str| {
            (listed.is_empty() || matches(listed, action)) && !matches(excepted, action)
        };
        let select = |rows: &[Row]| {
            let is_selected = |(action, allowed_by, denied_by): &&Row| {
                let others = if is_deny { denied_by } else { allowed_by };
                let mut second = ALSO_REQUIRED.iter().filter(|(first, _)| first == action);
                (is_deny || second.all(|(_, second)| applies(second)))
                    && if others.is_empty() { applies(action) } else { others.iter().any(applies) }
            };
            rows.iter().filter(is_selected).map(|(action, ..)| format!("s3:{action}")).collect()
        };
        Self { bucket: select(BUCKET_ACTIONS), object: select(OBJECT_ACTIONS) }
    }

    /// Returns the actions on both buckets and objects.
    pub(super) fn all(&self) -> Vec<String> {
        if self.bucket.len() + self.object.len() == BUCKET_ACTIONS.len() + OBJECT_ACTIONS.len() {
            return vec!["s3:*".to_owned()];
        }
        [self.bucket.as_slice(), &self.object].concat()
    }
}

/// Returns whether a gateway serves an operation that `pattern` decides in MinIO.
pub(super) fn is_served(pattern: &String) -> bool {
    !Actions::new(std::slice::from_ref(pattern), &[], true).all().is_empty()
}

/// Matches as MinIO does: case-sensitively, and with `s3:GetObjectVersion` implying `s3:GetObject`.
fn matches(patterns: &[String], action: &str) -> bool {
    patterns.iter().any(|pattern| {
        wildcard_matches(pattern, &format!("s3:{action}"))
            || (action == "GetObject" && pattern == "s3:GetObjectVersion")
    })
}
